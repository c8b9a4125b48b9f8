//! Tests that logs report failures in both formats, and never contain stored data.

use std::time::Duration;

use serde_json::{Value, json};
use tests::deadline::until;
use tests::proxy::Proxy;
use tests::raw::Raw;
use tests::{Cluster, Command, Node, Options, Protocol};

const NOTICED_MAX: Duration = Duration::from_secs(60);
const EXIT_MAX: Duration = Duration::from_secs(60);
/// Traces rdb's own crates, but not libraries, which may log raw bytes.
const LEVEL: &str = "info,api=trace,server=trace,node=trace,raft=trace,control=trace,\
                     state=trace,wal=trace,disk=trace";

/// Parses each complete log line as JSON. The node may still be writing the last one.
fn lines(log: &str) -> Vec<Value> {
    let line = |line| {
        let parsed: Value = serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"));
        assert!(parsed["timestamp"].is_string() && parsed["level"].is_string(), "{line}");
        parsed
    };
    log.split_inclusive('\n').filter(|text| text.ends_with('\n')).map(line).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_have_a_line_with_their_reason_and_values_never_do() {
    let options = Options::default().set("log.format", "json").set("log.level", LEVEL);
    let cluster = Cluster::start_with(options).await;
    let secrets = ["s3cret-value", "s3cret-key", "s3cret-collection", "s3cret-idempotency"];
    let [value, key, collection, idempotency] = secrets;
    let mut put = Command::put_key(collection, key, value);
    put.idempotency_key = Some(idempotency.to_owned());
    let survivor = cluster.node(0);
    for node in &cluster.nodes {
        node.client.ok(&put).await;
        node.client.ok(&Command::get_key(collection, key)).await;
    }
    let wrong = json!({"action": value, "payload": {"collection": collection, "key": [key]}});
    let wrong = survivor.client.request("POST", "/command", wrong.to_string()).await.unwrap();
    assert_eq!(wrong.status, 400, "{}", wrong.text());

    cluster.nodes[1..].iter().for_each(Node::kill);
    until("a rejected write and its log line", NOTICED_MAX, async || {
        let mut put = put.clone();
        put.idempotency_key = None;
        let response = survivor.client.response_to(&put).await;
        let log = lines(&survivor.log());
        let is_logged = log.iter().any(|line| {
            line["message"] == "request failed"
                && line["level"] == "WARN"
                && line["op"] == "put"
                && ["code", "reason"].iter().all(|field| line[*field].is_string())
        });
        if matches!(response.status, 503 | 504) && is_logged {
            Ok(())
        } else {
            Err(response.text())
        }
    })
    .await;
    for node in &cluster.nodes {
        let log = node.log();
        assert!(!lines(&log).is_empty(), "{} says nothing", node.name);
        for secret in secrets {
            let line = log.lines().find(|line| line.contains(secret));
            assert_eq!(line, None, "{}: a secret is in the log", node.name);
        }
    }
}

/// Printed unescaped, this text would look like a separate, coloured log line.
const FORGED: &str = "s3cret\n2001-01-01T00:00:00.000000Z ERROR raft: \u{1b}[31mforged\r";

#[tokio::test(flavor = "multi_thread")]
async fn client_input_cannot_inject_lines_or_colours_into_the_log() {
    let options = Options::default().set("log.level", LEVEL);
    let cluster = Cluster::start_with(options).await;
    let proxy = Proxy::for_cluster(&cluster).await;
    for client in [cluster.node(0).client.clone(), proxy.client(Protocol::Http1)] {
        let names = Command::put_key(FORGED, FORGED, FORGED);
        let commands = [
            names.clone(),
            Command::new(FORGED, &Value::Null),
            Command::put_key("logs", FORGED, FORGED),
            Command::get_key("logs", FORGED),
            Command::put_key("logs", FORGED, FORGED).with(FORGED, FORGED),
            Command::put_key("logs", "k", FORGED).within(Duration::from_millis(1)),
        ];
        for command in commands {
            // Only the log matters here, not whether the request succeeds.
            let _response = client.response_to(&command).await;
        }
        let body = names.body.to_string();
        for line in ["x: a\x1b[31mb\r\n", "x-request-id: a\x1b[31mb\r\n", "a\x1b[31mb: x\r\n"] {
            let mut raw = Raw::connect(client.base(), &cluster.ca).await.unwrap();
            let path = if line.starts_with('a') { "/command\x1b[31m" } else { "/command" };
            let length = body.len();
            let head = format!(
                "POST {path} HTTP/1.1\r\nhost: localhost\r\n{line}content-length: {length}\r\n\r\n"
            );
            raw.send(head.as_bytes()).await.unwrap();
            let _sent = raw.send(body.as_bytes()).await;
            let response = raw.read_response(EXIT_MAX).await.unwrap();
            assert_eq!(response.status, 400, "{response:?}");
        }
    }
    until("the proxy to log the rejected requests", NOTICED_MAX, async || {
        let log = proxy.log();
        if log.matches(" 400 PR").count() >= 1 { Ok(()) } else { Err(log) }
    })
    .await;
    for log in cluster.nodes.iter().map(Node::log).chain([proxy.log()]) {
        assert!(!log.is_empty());
        let forged = |line: &&str| {
            line.contains('\u{1b}') || line.starts_with("2001-01-01") || line.contains("s3cret")
        };
        assert_eq!(log.lines().find(forged), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_failure_is_one_line_in_either_format() {
    let cluster = Cluster::start().await;
    // The node runs: its directory is in use.
    let rejected = async |format: &str| {
        let ended = cluster.node(0).run_to_end(&["--log-format", format], EXIT_MAX).await;
        let output = ended.output;
        let errors: Vec<_> =
            output.lines().filter(|line| line.contains("ERROR")).map(str::to_owned).collect();
        match <[String; 1]>::try_from(errors) {
            Ok([line]) => line,
            Err(lines) => panic!("not one line but {lines:?} in {output}"),
        }
    };
    let text = rejected("text").await;
    let json: Value = serde_json::from_str(&rejected("json").await).unwrap();
    assert_eq!(json["level"], "ERROR");
    let reason = json["message"].as_str().unwrap();
    assert!(text.contains(" ERROR ") && text.ends_with(reason), "{text} or {reason}");
    assert!(!text.contains('\u{1b}'), "colours in a file: {text}");
}
