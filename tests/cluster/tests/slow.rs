//! Tests that slow clients are disconnected in time, and do not affect other clients.
//!
//! The slow clients connect to the proxy and to a node at the same time.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{join_all, try_join_all};
use reqwest::Certificate;
use tests::clock::ProbeClock;
use tests::deadline::until;
use tests::proxy::{CLIENT_TIMEOUT_SECONDS, Proxy};
use tests::raw::{Raw, ReadError, request, tcp};
use tests::{Client, Cluster, Command, Options, Protocol, process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Clients of each kind at each endpoint.
const EACH: usize = 40;
/// The pause between two bytes of a client that sends them one by one.
const PAUSE: Duration = Duration::from_millis(500);
/// How often a client's unread bytes are polled. Each poll reads the list of all connections.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// What polling may add to a documented time, on a [`ProbeClock`].
const SLACK: Duration = Duration::from_secs(8);
/// The time allowed before the timeout starts, for the buffers of clients that never read to fill.
const FILLED_MAX: Duration = Duration::from_secs(60);
/// More than any buffer on the way takes.
const READS: usize = 24;
const VALUE_BYTES: usize = 1 << 20;
/// The HTTP/2 flow control window of a client that does not read its response.
const WINDOW_BYTES: u32 = 64 << 10;
/// More than the proxy reads of a request before it passes it on.
const PASSED_ON_BYTES: usize = 80 << 10;
/// The number of requests from which a healthy client's latency is measured.
const LATENCY_SAMPLES: usize = 100;
/// On a busy machine, differences in latency below this are noise.
const LATENCY_FLOOR: Duration = Duration::from_millis(400);
/// Hundreds of concurrent handshakes may take this long. Most slow connections stay open longer.
const SETTLED_MAX: Duration = Duration::from_secs(20);
const RELEASED_MAX: Duration = Duration::from_secs(20);
/// Descriptors that the proxy or a node opens and closes for other reasons.
const OTHER_DESCRIPTORS: usize = 60;

/// The kinds of slow client, with their timeouts in seconds at the proxy and at a node.
const KINDS: [(Kind, u64, u64); 6] = [
    (Kind::Handshake, CLIENT_TIMEOUT_SECONDS, 5),
    (Kind::Head, CLIENT_TIMEOUT_SECONDS, 10),
    (Kind::Body, 10, 30),
    (Kind::Chunks, 10, 30),
    (Kind::MoreChunks, CLIENT_TIMEOUT_SECONDS, 30),
    (Kind::Reader, CLIENT_TIMEOUT_SECONDS + 10, 30),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Sends the start of a handshake, one byte at a time.
    Handshake,
    /// Sends a head, one byte at a time, that has no end.
    Head,
    /// Sends a body, one byte at a time.
    Body,
    /// Sends chunks, one byte each, without a last one.
    Chunks,
    /// Like `Chunks`, but after enough bytes that the proxy has forwarded the request.
    MoreChunks,
    /// Requests large values and reads none of them.
    Reader,
}

impl Kind {
    /// Returns the bytes to send first, and the bytes to send repeatedly after them.
    fn sends(self) -> (Vec<u8>, &'static [u8]) {
        let head = "POST /command HTTP/1.1\r\nhost: localhost\r\n";
        let chunked = format!("{head}transfer-encoding: chunked\r\n\r\n");
        match self {
            Self::Handshake => (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03".to_vec(), b"a"),
            Self::Head => (format!("{head}x: ").into(), b"a"),
            Self::Body => (format!("{head}content-length: 50000\r\n\r\n").into(), b" "),
            Self::Chunks => (chunked.into(), b"1\r\n \r\n"),
            Self::MoreChunks => {
                let spaces = " ".repeat(PASSED_ON_BYTES);
                (format!("{chunked}{PASSED_ON_BYTES:x}\r\n{spaces}\r\n").into(), b"1\r\n \r\n")
            }
            Self::Reader => {
                let get = Command::get_key("slow", "large").body.to_string();
                (request(get.as_bytes()).repeat(READS), b"")
            }
        }
    }

    /// Runs the slow client until it is disconnected, and returns how long that took.
    async fn attack(self, base: &str, ca: &Path, limit: Duration, clock: &ProbeClock) -> Duration {
        let cut = async {
            if self == Self::Handshake {
                let start = Instant::now();
                self.without_tls(base).await;
                return clock.since(start);
            }

            let raw = self.begin(base, ca).await;
            if self == Self::Reader {
                return Self::unread(raw, clock).await;
            }

            let start = Instant::now();
            self.trickle(raw).await;
            clock.since(start)
        };
        let took = tokio::time::timeout(limit + SLACK + FILLED_MAX, cut).await;
        let took = took.unwrap_or_else(|_| panic!("{self:?} at {base} is not cut"));
        assert!(took < limit + SLACK, "{self:?} at {base} is cut after {took:?}, not {limit:?}");
        took
    }

    async fn without_tls(self, base: &str) {
        let (first, then) = self.sends();
        let mut stream = tcp(base).await.unwrap();
        stream.write_all(&first).await.unwrap();
        let mut byte = [0];
        loop {
            match tokio::time::timeout(PAUSE, stream.read(&mut byte)).await {
                Err(_waiting) if stream.write_all(then).await.is_ok() => {}
                Ok(Ok(1)) => {}
                _ => return,
            }
        }
    }

    /// Connects, and sends the first bytes. On a busy machine, some of the many concurrent
    /// handshakes exceed the node's timeout, so they are retried.
    async fn begin(self, base: &str, ca: &Path) -> Raw {
        let first = &self.sends().0;
        until("a slow client's connection", FILLED_MAX, || async move {
            let mut raw = Raw::connect(base, ca).await?;
            raw.send(first).await.map_err(|error| format!("{error:?}"))?;
            Ok(raw)
        })
        .await
    }

    async fn trickle(self, mut raw: Raw) {
        let (_, then) = self.sends();
        loop {
            match raw.read_response(PAUSE).await {
                Err(ReadError::Waiting) if raw.send(then).await.is_ok() => {}
                Ok(response) => {
                    assert!(matches!(response.status, 400 | 408), "{self:?}: {response:?}")
                }
                Err(_) => return,
            }
        }
    }

    /// Reads only after the disconnect. Returns how long the buffers were full, because on a busy
    /// machine with many such clients they take a while to fill.
    async fn unread(mut raw: Raw, clock: &ProbeClock) -> Duration {
        let (mut untaken, mut since) = (0, Instant::now());
        while let Some(now) = raw.untaken() {
            if now != untaken {
                (untaken, since) = (now, Instant::now());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let took = clock.since(since);
        let (mut read, piece) = (0, 4096);
        while raw.bytes(piece, PAUSE).await.is_ok() {
            read += piece;
        }
        assert!(read < READS * VALUE_BYTES / 2, "all of {read} bytes was still there");
        took
    }
}

/// Returns the 99th percentile of the latency, or an error if any request fails.
async fn p99_latency(clients: &[&Client], clock: &ProbeClock) -> Result<Duration, String> {
    let measured = clients.iter().map(|client| async move {
        let mut took = Vec::new();
        for number in 0..LATENCY_SAMPLES {
            let key = format!("k{number}");
            let sent = Instant::now();
            let response = client.response_to(&Command::put_key("healthy", &key, "v")).await;
            if response.status != 200 {
                return Err(format!("{} after {:?}", response.text(), response.took));
            }
            took.push(clock.since(sent));
        }
        Ok(took)
    });
    let mut took = try_join_all(measured).await?.concat();
    took.sort();
    Ok(took[took.len() * 99 / 100])
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_clients_time_out_without_delaying_others() {
    let cluster = Cluster::start_with(Options::default().alone()).await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let node = cluster.node(0);
    let large = Command::put_key("slow", "large", &"v".repeat(VALUE_BYTES));
    node.client.ok(&large).await;
    let through = proxy.client(Protocol::Http2);
    let healthy = [&through, &node.client];
    let clock = Arc::new(ProbeClock::start(&cluster).await);
    let quiet = p99_latency(&healthy, &clock).await.unwrap();
    let endpoints = [(proxy.pid(), &*proxy.base), (node.pid().unwrap(), node.client.base())];
    let before = endpoints.map(|(pid, _)| process::descriptors(pid).unwrap());

    let attacks = KINDS.iter().flat_map(|&(kind, at_proxy, at_node)| {
        let targets = [(&proxy.base, at_proxy), (&node.client.base().to_owned(), at_node)]
            .map(|(base, seconds)| (base.clone(), Duration::from_secs(seconds)));
        targets.into_iter().flat_map(move |endpoint| std::iter::repeat_n((kind, endpoint), EACH))
    });
    let attacked = attacks.map(|(kind, (base, limit))| {
        let ca = cluster.ca.clone();
        let clock = Arc::clone(&clock);
        tokio::spawn(async move { (kind, limit, kind.attack(&base, &ca, limit, &clock).await) })
    });
    let attacked: Vec<_> = attacked.collect();
    for ((pid, base), before) in endpoints.into_iter().zip(before) {
        // At either endpoint, half of the kinds have a long timeout.
        until("slow connections", RELEASED_MAX, async || {
            let open = process::descriptors(pid).unwrap();
            let enough = before + KINDS.len() / 2 * EACH;
            if open >= enough { Ok(()) } else { Err(format!("{open} of {enough} at {base}")) }
        })
        .await;
    }
    until("normal latency beside slow connections", SETTLED_MAX, async || {
        let disturbed = p99_latency(&healthy, &clock).await?;
        let latencies = format!("p99 latency is {disturbed:?}, and {quiet:?} without slow clients");
        eprintln!("{latencies}");
        if disturbed < (2 * quiet).max(LATENCY_FLOOR) { Ok(()) } else { Err(latencies) }
    })
    .await;
    let ended = join_all(attacked).await;
    for (kind, ..) in KINDS {
        let took = ended.iter().map(|ended| ended.as_ref().unwrap());
        let took: Vec<_> = took.filter(|(of, ..)| *of == kind).map(|(.., took)| *took).collect();
        eprintln!("{kind:?}: cut after {:?} to {:?}", took.iter().min(), took.iter().max());
    }
    for ((pid, base), before) in endpoints.into_iter().zip(before) {
        until("the end of every slow connection", RELEASED_MAX, async || {
            let open = process::descriptors(pid).unwrap();
            if open < before + OTHER_DESCRIPTORS {
                Ok(())
            } else {
                Err(format!("{open} at {base}"))
            }
        })
        .await;
    }
}

/// Calls a node's `rdb.v1.Kv/Get` through the proxy, on a connection of its own.
async fn call(proxy: &Proxy, key: &str) -> reqwest::Response {
    let ca = Certificate::from_pem(&std::fs::read(&proxy.ca).unwrap()).unwrap();
    let http = reqwest::Client::builder().tls_certs_only([ca]).no_proxy();
    let http = http.http2_initial_stream_window_size(WINDOW_BYTES).build().unwrap();
    let mut message = Vec::new();
    for (tag, text) in [(0x0a, "slow"), (0x12, key)] {
        message.extend([tag, u8::try_from(text.len()).unwrap()]);
        message.extend(text.bytes());
    }
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    let framed = [&[0], &length[..], &message].concat();
    let call = http.post(format!("{}/rdb.v1.Kv/Get", proxy.base)).body(framed);
    let called = call.header("content-type", "application/grpc").header("te", "trailers").send();
    called.await.unwrap()
}

#[tokio::test]
async fn slow_clients_with_unread_grpc_responses_do_not_block_others() {
    let cluster = Cluster::start_with(Options::default().alone()).await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let node = &cluster.node(0).client;
    node.ok(&Command::put_key("slow", "large", &"v".repeat(VALUE_BYTES))).await;
    node.ok(&Command::put_key("slow", "small", "v")).await;
    // Each call has received its response headers, and its body is stalled in transit.
    let untaken = join_all((0..READS).map(|_| call(&proxy, "large"))).await;
    for _ in 0..READS {
        let taken = async { call(&proxy, "small").await.bytes().await.unwrap() };
        let taken = tokio::time::timeout(SETTLED_MAX, taken).await;
        assert!(!taken.expect("a response while other callers stall").is_empty());
    }
    drop(untaken);
}
