//! Tests HTTP/2 frame floods and stalled streams.
//!
//! Each attack must end in bounded time and memory, while another client is served. Server,
//! attacker and bystander share one thread, whose allocations are counted.

use std::path::Path;
use std::time::Duration;

use allocation_counter::measure;
use server::Options;
use server::options::STREAMS_MAX;
use tokio::time::{Instant, sleep};

use crate::clock::simulate_time;
use crate::frames::{
    CONTINUATION, DATA, END_HEADERS, HEADERS, Http2, INITIAL_WINDOW_SIZE, PING, REFUSED_STREAM,
    RST_STREAM, WINDOW_UPDATE, field, frame, head, request, settings,
};
use crate::harness::{Node, start_tls_with};

const GET: &str = r#"{"action":"get","payload":{"collection":"c","key":"k"}}"#;
const PUT: &str = r#"{"action":"put","payload":{"collection":"c","key":"b","value":"v"}}"#;
const ALL: &str = r#"{"action":"range","payload":{"collection":"c","key":""}}"#;

/// The memory limit for two clients, a server, and the TLS between them.
const MEMORY_MAX: u64 = 24 << 20;

/// The same while all streams of a connection are in use.
const STREAMS_MEMORY_MAX: u64 = MEMORY_MAX + STREAMS_MAX as u64 * (8 << 10);

/// The error code of a stream that is no longer needed.
const CANCEL: u32 = 8;

/// `:status: 200` in the static table.
const OK: u8 = 0x88;

/// Runs an attack on a server with short timeouts in simulated time, and returns the peak memory.
fn attacked(attack: impl AsyncFnOnce(&Node, &Path)) -> u64 {
    let folder = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let taken = measure(|| {
        runtime.block_on(async {
            simulate_time();
            let (node, _tls) = start_tls_with(folder.path(), short_timeouts).await;
            node.fake.plant("c", b"k", b"value");
            attack(&node, folder.path()).await;
            serves(&node).await;
        });
    });
    taken.bytes_max
}

fn short_timeouts(options: &mut Options) {
    options.timeouts.header = Duration::from_millis(500);
    options.timeouts.body = Duration::from_millis(300);
    options.timeouts.idle = Duration::from_millis(500);
    options.timeouts.stall = Duration::from_millis(800);
}

/// Checks that a bystander gets a timely response.
async fn serves(node: &Node) {
    let started = Instant::now();
    assert_eq!(node.post(PUT).await.status, 200);
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
}

/// Opens streams, and resets each at once.
fn cancelled(count: u32) -> Vec<u8> {
    let streams = (0..count).map(|n| 2 * n + 1);
    Vec::from_iter(streams.flat_map(|stream| {
        let cancel = frame(RST_STREAM, 0, stream, &CANCEL.to_be_bytes());
        [frame(HEADERS, END_HEADERS, stream, &head()), cancel].concat()
    }))
}

#[test]
fn more_resets_than_a_client_has_streams_end_the_connection() {
    let memory = attacked(async |node, folder| {
        let mut http2 = Http2::open(node, folder, &[]).await;
        http2.send(&cancelled(5 * STREAMS_MAX)).await;
        assert!(http2.closes_within(Duration::from_secs(20)).await);
        assert_eq!(node.fake.calls(), 0);
    });
    assert!(memory < STREAMS_MEMORY_MAX, "{memory} bytes");
}

#[tokio::test]
async fn calls_that_time_out_together_leave_their_connection_open() {
    let folder = tempfile::tempdir().unwrap();
    let (node, _tls) = start_tls_with(folder.path(), |_| {}).await;
    let mut http2 = Http2::open(&node, folder.path(), &[]).await;
    assert!(http2.send(&[cancelled(1_000), request(2_001, PUT)].concat()).await);
    http2.wait_for("a response", |received| received.statuses.contains(&OK)).await;
    assert_eq!(http2.received.lock().goaway, None);
}

#[test]
fn a_head_without_end_ends_the_connection() {
    let memory = attacked(async |node, folder| {
        let mut http2 = Http2::open(node, folder, &[]).await;
        assert!(http2.send(&frame(HEADERS, 0, 1, &head())).await);
        let more = frame(CONTINUATION, 0, 1, &field("x", &"a".repeat(120)).repeat(100));
        let sent = http2.flood(&more, 10_000).await;
        assert!(sent < 1_000, "{sent} frames of a head were taken");
        assert!(http2.closes_within(Duration::from_secs(20)).await);
        assert_eq!(node.fake.calls(), 0);
    });
    assert!(memory < MEMORY_MAX, "{memory} bytes");
}

#[test]
fn a_head_of_nothing_but_empty_frames_ends_the_connection() {
    let memory = attacked(async |node, folder| {
        let mut http2 = Http2::open(node, folder, &[]).await;
        assert!(http2.send(&frame(HEADERS, 0, 1, &head())).await);
        let empty = frame(CONTINUATION, 0, 1, &[]).repeat(100);
        let sent = http2.flood(&empty, 100_000).await;
        assert!(sent < 100_000, "the server never closed the connection");
        assert!(http2.closes_within(Duration::from_secs(20)).await);
        assert_eq!(node.fake.calls(), 0);
    });
    assert!(memory < MEMORY_MAX, "{memory} bytes");
}

/// Floods frames that need an acknowledgement, with and without an earlier request.
#[test]
fn floods_of_settings_and_pings_end_with_the_time_for_a_request() {
    let floods = [settings(&[(INITIAL_WINDOW_SIZE, 65_535)]), frame(PING, 0, 0, &[7; 8])];
    for flood in floods.map(|frame| frame.repeat(200)) {
        for has_request in [false, true] {
            let memory = attacked(async |node, folder| {
                let mut http2 = Http2::open(node, folder, &[]).await;
                if has_request {
                    assert!(http2.send(&request(1, GET)).await);
                    http2.wait_for("a response", |received| received.statuses == [OK]).await;
                }
                let started = Instant::now();
                while http2.send(&flood).await && http2.received.lock().goaway.is_none() {
                    assert!(started.elapsed() < Duration::from_secs(20), "it goes on");
                    serves(node).await;
                }
                // After a request, the server sends GOAWAY first and aborts only later.
                assert!(has_request || http2.closes_within(Duration::from_secs(20)).await);
            });
            assert!(memory < MEMORY_MAX, "{memory} bytes");
        }
    }
}

#[test]
fn a_head_that_is_too_long_is_rejected_and_the_connection_goes_on() {
    let memory = attacked(async |node, folder| {
        let mut http2 = Http2::open(node, folder, &[]).await;
        // More than a list of headers may have, in as many frames as it takes.
        let fields = field("x", &"a".repeat(100)).repeat(400);
        let mut pieces = fields.chunks(16_000);
        let first = [head().as_slice(), pieces.next().unwrap()].concat();
        assert!(http2.send(&frame(HEADERS, 1, 1, &first)).await);
        let rest: Vec<_> = pieces.collect();
        for (number, piece) in rest.iter().enumerate() {
            let flags = if number + 1 == rest.len() { END_HEADERS } else { 0 };
            assert!(http2.send(&frame(CONTINUATION, flags, 1, piece)).await);
        }
        http2
            .wait_for("a rejection", |received| received.statuses.len() + received.resets.len() > 0)
            .await;
        assert_ne!(http2.received.lock().statuses, [OK]);
        assert!(http2.send(&request(3, GET)).await);
        http2.wait_for("a response", |received| received.statuses.last() == Some(&OK)).await;
        assert_eq!(node.fake.calls(), 1);
    });
    assert!(memory < MEMORY_MAX, "{memory} bytes");
}

#[test]
fn streams_beyond_the_limit_are_rejected_and_those_within_it_time_out() {
    let memory = attacked(async |node, folder| {
        let mut http2 = Http2::open(node, folder, &[]).await;
        let open = |stream| frame(HEADERS, END_HEADERS, stream, &head());
        let streams: Vec<_> = (0..STREAMS_MAX + 44).flat_map(|n| open(2 * n + 1)).collect();
        assert!(http2.send(&streams).await);
        http2
            .wait_for("resets", |received| received.resets.len() >= 44 || received.goaway.is_some())
            .await;
        let rejected = |received: &crate::frames::Received| {
            received.resets.iter().all(|code| *code == REFUSED_STREAM)
        };
        assert!(rejected(&http2.received.lock()), "{:?}", http2.received.lock());
        serves(node).await;
        http2
            .wait_for("time-outs", |received| received.statuses.len() == STREAMS_MAX as usize)
            .await;
        assert_eq!(node.fake.calls(), 1, "only the bystander's request reaches the service");
    });
    assert!(memory < STREAMS_MEMORY_MAX, "{memory} bytes");
}

#[test]
fn a_body_of_nothing_but_empty_frames_ends_with_its_time() {
    let memory = attacked(async |node, folder| {
        let mut http2 = Http2::open(node, folder, &[]).await;
        assert!(http2.send(&frame(HEADERS, END_HEADERS, 1, &head())).await);
        let empty = frame(DATA, 0, 1, &[]).repeat(100);
        let started = Instant::now();
        while http2.received.lock().statuses.is_empty() && http2.send(&empty).await {
            assert!(started.elapsed() < Duration::from_secs(20), "it goes on");
        }
        assert_eq!(node.fake.calls(), 0);
    });
    assert!(memory < MEMORY_MAX, "{memory} bytes");
}

/// The client requests large responses, reads none of them, and keeps the connection active.
#[test]
fn unread_responses_are_reset() {
    for window in [0, 1] {
        let memory = attacked(async |node, folder| {
            node.fake.plant("c", b"large", &vec![b'v'; 1_000_000]);
            let mut http2 = Http2::open(node, folder, &[(INITIAL_WINDOW_SIZE, window)]).await;
            for stream in 0..4 {
                assert!(http2.send(&request(2 * stream + 1, ALL)).await);
            }
            let started = Instant::now();
            while http2.received.lock().resets != [CANCEL; 4] {
                assert!(http2.send(&frame(PING, 0, 0, &[7; 8])).await);
                assert!(started.elapsed() < Duration::from_secs(20), "window {window}: it goes on");
                sleep(Duration::from_millis(50)).await;
                serves(node).await;
            }
        });
        assert!(memory < MEMORY_MAX, "{memory} bytes");
    }
}

/// The client leaves one response unread, while it keeps making and reading other requests.
#[test]
fn an_unread_response_ends_alone() {
    let memory = attacked(async |node, folder| {
        let mut http2 = Http2::open(node, folder, &[(INITIAL_WINDOW_SIZE, 0)]).await;
        assert!(http2.send(&request(1, GET)).await);
        let started = Instant::now();
        for stream in 1.. {
            let stream = 2 * stream + 1;
            let taken = frame(WINDOW_UPDATE, 0, stream, &10_000_u32.to_be_bytes());
            assert!(http2.send(&[request(stream, GET), taken].concat()).await);
            if http2.received.lock().resets == [CANCEL] {
                break;
            }
            assert!(started.elapsed() < Duration::from_secs(20), "it goes on");
            sleep(Duration::from_millis(20)).await;
        }
        assert!(http2.received.lock().statuses.len() > 5);
        assert_eq!(node.counters.cut_slow.get(), 0);
    });
    assert!(memory < MEMORY_MAX, "{memory} bytes");
}
