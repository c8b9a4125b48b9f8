//! Tests that nodes reject malformed, oversized and excess requests, and keep serving.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::limits::KEY_BYTES_MAX;
use tests::clock::ProbeClock;
use tests::deadline::until;
use tests::raw::{Raw, ReadError, request, tcp};
use tests::{Client, Cluster, Command, Effect, Node, Options, process};
use tokio::io::AsyncWriteExt;

/// Bounds on the median and the maximum latency, on a [`ProbeClock`].
const FAST_MEDIAN: Duration = Duration::from_millis(250);
const FAST_MAX: Duration = Duration::from_secs(3);
const RESPONSE_MAX: Duration = Duration::from_secs(8);
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Longer than a node waits for a head or a body, on the same clock.
const CUT_MAX: Duration = Duration::from_secs(60);
const MEGABYTE: u64 = 1 << 20;

/// Returns the sum of the data groups' highest commit indexes.
async fn committed(cluster: &Cluster) -> u64 {
    let statuses = cluster.statuses().await;
    let of = |gid| statuses.iter().filter_map(|s| Some(s.group(gid)?.committed)).max().unwrap_or(0);
    of(1) + of(2)
}

/// Writes through every node until a round is fast. No write may fail.
async fn is_writable(cluster: &Cluster, value: &str) {
    let clock = ProbeClock::start(cluster).await;
    until("fast writes", WAIT_MAX, async || {
        let mut latencies = Vec::new();
        for node in &cluster.nodes {
            let sent = Instant::now();
            node.client.ok(&Command::put("well", value)).await;
            latencies.push(clock.since(sent));
        }
        check_fast(latencies)
    })
    .await;
}

/// Checks the median and the maximum.
fn check_fast(mut latencies: Vec<Duration>) -> Result<(), String> {
    latencies.sort();
    let median = latencies[latencies.len() / 2];
    let longest = latencies[latencies.len() - 1];
    if median <= FAST_MEDIAN && longest <= FAST_MAX {
        return Ok(());
    }
    Err(format!("the median is {median:?}, and the maximum {longest:?}"))
}

/// Waits until every node accepts a write. A resumed node may first have to find the new leader.
async fn serves_again(cluster: &Cluster) {
    for node in &cluster.nodes {
        until(&format!("a write through {}", node.name), WAIT_MAX, async || {
            let response = node.send(&Command::put("well", "again")).await;
            let response = response.map_err(|none| none.why)?;
            if response.status == 200 { Ok(()) } else { Err(response.text()) }
        })
        .await;
    }
}

fn nonsense() -> Vec<Vec<u8>> {
    let deep = |open: &str, close: &str| [open.repeat(20_000), close.repeat(20_000)].concat();
    let nested = format!(r#"{{"action":"put","x":{},"payload":null}}"#, deep("[", "]"));
    let put = |payload: &str| format!(r#"{{"action":"put","payload":{payload}}}"#).into_bytes();
    let key = "k".repeat(KEY_BYTES_MAX + 1);
    let name = "n".repeat(256);
    let mut bodies: Vec<Vec<u8>> = [
        "",
        " ",
        "{",
        "}",
        "[]",
        "1",
        "\"put\"",
        "null",
        "{}",
        "true",
        "{\"action\":1}",
        "{\"action\":null}",
        "{\"action\":\"\"}",
        "{\"action\":[]}",
        "{\"payload\":{}}",
        "{\"action\":\"put\"}",
        "{\"action\":\"put\",\"payload\":[]}",
        "NaN",
        "\u{feff}{}",
        "{\"action\":\"put\",\"action\":\"get\",\"payload\":{\"collection\":\"c\"}}",
        "{\"action\":\"PUT\",\"payload\":{\"collection\":\"c\",\"value\":\"v\"}}",
        "{\"action\":\"put\",\"payload\":{\"collection\":\"c\",\"value\":\"v\"}} trailing",
    ]
    .into_iter()
    .map(|text| text.as_bytes().to_vec())
    .collect();
    bodies.extend([
        put("{}"),
        put(r#"{"collection":"c"}"#),
        put(r#"{"value":"v"}"#),
        put(r#"{"collection":"","value":"v"}"#),
        put(r#"{"collection":"c","value":""}"#),
        put(r#"{"collection":"c","value":null}"#),
        put(r#"{"collection":"c","value":1}"#),
        put(r#"{"collection":"c","value":{"a":1}}"#),
        put(r#"{"collection":"c","key":"","value":"v"}"#),
        put(r#"{"collection":"c","value":"\ud800"}"#),
        put(r#"{"collection":"c","value":"v","if_version":1e999}"#),
        put(r#"{"collection":"c","key":"k","value":"v","if_version":-1}"#),
        put(r#"{"collection":"c","key":"k","value":"v","limit":3}"#),
        put(&format!(r#"{{"collection":"c","key":"{key}","value":"v"}}"#)),
        put(&format!(r#"{{"collection":"{name}","value":"v"}}"#)),
        b"{\"action\":\"put\",\"payload\":{\"collection\":\"c\",\"value\":\"\xff\xfe\"}}".to_vec(),
        b"\xff\xff\xff\xff".to_vec(),
        vec![0; 1000],
        deep("[", "]").into_bytes(),
        deep("{\"a\":", "}").into_bytes(),
        nested.into_bytes(),
    ]);
    bodies
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_requests_are_rejected_fast_and_reach_no_log() {
    let cluster = Cluster::start().await;
    is_writable(&cluster, "before").await;
    cluster.wait_caught_up(WAIT_MAX).await;
    let before = committed(&cluster).await;
    let bodies = nonsense();
    let clock = ProbeClock::start(&cluster).await;
    let mut latencies = Vec::new();
    for node in &cluster.nodes {
        for body in &bodies {
            let start = Instant::now();
            let response = node.client.request("POST", "/command", body.clone()).await.unwrap();
            latencies.push(clock.since(start));

            let shown = String::from_utf8_lossy(body).chars().take(80).collect::<String>();
            assert_eq!(response.status, 400, "{shown}: {}", response.text());
            assert_eq!(response.effect(), Effect::None, "{shown}");
            assert!(response.body.len() < 1000, "{shown}: {}", response.text());
        }
    }
    let sent = latencies.len() as u64;
    check_fast(latencies).unwrap();
    let after = committed(&cluster).await;
    assert!(after - before < sent / 4, "{sent} rejected requests, {} new entries", after - before);
    let poison = Command::drop_collection("collection");
    cluster.node(0).client.ok(&poison).await;
    is_writable(&cluster, "after").await;
    let listed = cluster.node(1).client.ok(&Command::list_collections()).await.json();
    assert_eq!(listed["collections"], serde_json::json!(["well"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn sizes_beyond_the_limits_are_rejected_and_sizes_at_them_work() {
    let cluster = Cluster::start().await;
    let client = &cluster.node(0).client;
    let reader = &cluster.node(1).client;
    let (key, value) = ("k".repeat(KEY_BYTES_MAX), "v".repeat(1 << 20));
    client.ok(&Command::put_key("large", &key, &value)).await;
    assert_eq!(reader.ok(&Command::get_key("large", &key)).await.triple().value, value);
    client.ok(&Command::put("large", &value)).await;
    assert_eq!(reader.ok(&Command::get("large", &value)).await.triple().value, value);
    let more = client.response_to(&Command::append("large", &key, "one more")).await;
    assert_eq!((more.status, more.effect()), (413, Effect::None), "{}", more.text());
    let larger = format!("{value}v");
    for command in [Command::put_key("large", "k", &larger), Command::put("large", &larger)] {
        let response = client.response_to(&command).await;
        assert_eq!(
            (response.status, response.effect()),
            (413, Effect::None),
            "{}",
            response.text()
        );
    }
    let key = "k".repeat(KEY_BYTES_MAX + 1);
    assert_eq!(client.response_to(&Command::put_key("large", &key, "v")).await.status, 400);
    let escaped = "\u{1}".repeat(1 << 20);
    client.ok(&Command::put_key("large", "escaped", &escaped)).await;
    assert_eq!(reader.ok(&Command::get_key("large", "escaped")).await.triple().value, escaped);

    oversized_frames(&cluster).await;
    is_writable(&cluster, "after").await;
}

async fn oversized_frames(cluster: &Cluster) {
    let node = cluster.node(2);
    let connect = async || Raw::connect(node.client.base(), &cluster.ca).await.unwrap();
    let rejected = async |bytes: Vec<u8>, statuses: &[u16]| {
        let mut raw = connect().await;
        // The node may close the connection before it has read everything.
        let _cut = raw.send(&bytes).await;
        match raw.read_response(RESPONSE_MAX).await {
            Ok(response) => assert!(statuses.contains(&response.status), "{response:?}"),
            Err(error) => assert_eq!(error, ReadError::Closed),
        }
    };
    rejected(
        b"POST /command HTTP/1.1\r\nhost: localhost\r\ncontent-length: 99999999999\r\n\r\n{"
            .to_vec(),
        &[413],
    )
    .await;
    rejected(request(&vec![b' '; 8 << 20]), &[413]).await;
    let header =
        format!("POST /command HTTP/1.1\r\nhost: localhost\r\nx: {}\r\n\r\n", "h".repeat(100_000));
    rejected(header.into_bytes(), &[400, 431]).await;
    let url = format!("GET /{} HTTP/1.1\r\nhost: localhost\r\n\r\n", "u".repeat(100_000));
    rejected(url.into_bytes(), &[400, 404, 414, 431]).await;
    rejected(b"\x16\x03\x01 not http\r\n\r\n".to_vec(), &[400]).await;
    rejected(
        b"POST /command HTTP/1.1\r\nhost: a\r\ncontent-length: 2\r\ncontent-length: 3\r\n\r\n{}"
            .to_vec(),
        &[400],
    )
    .await;
    rejected(
        b"POST /command HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\nzz\r\n".to_vec(),
        &[400],
    )
    .await;
}

/// Opens connections that stall at various points and are never closed by the client.
#[tokio::test(flavor = "multi_thread")]
async fn slow_and_abandoned_connections_are_closed_without_affecting_others() {
    let cluster = Cluster::start().await;
    is_writable(&cluster, "before").await;
    let node = cluster.node(0);
    let pid = node.pid().unwrap();
    let before = process::descriptors(pid).unwrap();
    let mut plain = Vec::new();
    for number in 0..150 {
        let mut stream = tcp(node.client.base()).await.unwrap();
        if number % 2 == 0 {
            // The start of a TLS record that never ends.
            stream.write_all(b"\x16\x03\x01\x02\x00\x01").await.unwrap();
        }
        plain.push(stream);
    }
    let mut half = Vec::new();
    for number in 0..150 {
        let mut raw = Raw::connect(node.client.base(), &cluster.ca).await.unwrap();
        let sent: &[u8] = match number % 4 {
            0 => b"",
            1 => b"POST /comm",
            2 => b"POST /command HTTP/1.1\r\nhost: localhost\r\ncontent-le",
            _ => b"POST /command HTTP/1.1\r\nhost: localhost\r\ncontent-length: 100\r\n\r\n{\"act",
        };
        raw.send(sent).await.unwrap();
        half.push(raw);
    }
    let clock = ProbeClock::start(&cluster).await;
    let healthy = node.client_http1.clone();
    let (start, mut latencies) = (Instant::now(), Vec::new());
    loop {
        let sent = Instant::now();
        healthy.ok(&Command::put("well", "meanwhile")).await;
        latencies.push(clock.since(sent));
        // One byte more now and then must not keep a head alive.
        for raw in &mut half {
            let _cut = raw.send(b"a").await;
        }
        let open = process::descriptors(pid).unwrap();
        if open < before + 30 {
            break;
        }
        assert!(clock.since(start) < CUT_MAX, "{open} are open, {before} were");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let cut = start.elapsed();
    check_fast(latencies).unwrap();
    eprintln!("300 bad connections were gone after {cut:?}");
    drop((plain, half));
    is_writable(&cluster, "after").await;
}

/// Sends more puts at once than a node admits. Returns the keys that it says were not applied, and
/// how many of those were rejected as busy.
async fn flood(clients: &[Client], round: usize) -> (Vec<String>, usize) {
    let mut tasks = tokio::task::JoinSet::new();
    for (number, client) in (0..12_000).zip(clients.iter().cloned().cycle()) {
        let key = format!("k{round}-{number}");
        tasks.spawn(async move {
            let reply = client.send_within(&Command::put_key("flood", &key, "v"), WAIT_MAX).await;
            (key, reply)
        });
    }

    let mut not_applied = Vec::new();
    let mut busy = 0;
    for (key, reply) in tasks.join_all().await {
        let response = match reply {
            Ok(response) => response,
            // A connection may fail in the crowd, but a request that was sent must not hang.
            Err(none) if none.connected && none.why.contains("TimedOut") => panic!("{key} hangs"),
            Err(_) => continue,
        };
        if response.effect() == Effect::None {
            assert!(!response.header("retry-after").is_empty(), "{}", response.text());
            busy += usize::from(response.text().contains("busy"));
            not_applied.push(key);
        }
    }
    (not_applied, busy)
}

/// All other nodes are paused, so requests queue up until the node reaches its limit.
#[tokio::test(flavor = "multi_thread")]
async fn excess_requests_are_rejected_as_busy_and_never_applied() {
    let options = Options::default().alone().set("limits.request_timeout", "10s");
    let cluster = Cluster::start_with(options).await;
    let node = cluster.node(0);
    // Without the collection, no put would get as far as a log.
    node.client.ok(&Command::put_key("flood", "first", "v")).await;
    let clients: Vec<Client> = (0..48).map(|_| cluster.another_client(0)).collect();
    // A client without a connection would start a handshake for each of its requests.
    for client in &clients {
        client.page("/livez").await.unwrap();
    }

    cluster.nodes[1..].iter().for_each(Node::pause);
    // On a slow machine, the first requests may time out before the last ones arrive.
    let mut not_applied = Vec::new();
    for round in 1.. {
        let (keys, busy) = flood(&clients, round).await;
        not_applied.extend(keys);
        if busy > 0 {
            break;
        }
        assert!(round < 10, "nothing was rejected as busy");
    }
    let peak = node.resident_bytes();
    assert!(peak < 700 * MEGABYTE, "{peak} bytes");

    cluster.nodes[1..].iter().for_each(Node::resume);
    cluster.wait_settled().await;
    serves_again(&cluster).await;
    let stored = cluster.shell("rdbctl export flood --timeout 1m").ok();
    let words = BTreeSet::from_iter(stored.split('"'));
    assert!(words.contains("first"), "{stored}");
    assert_eq!(not_applied.iter().find(|key| words.contains(key.as_str())), None);
    is_writable(&cluster, "after").await;
}
