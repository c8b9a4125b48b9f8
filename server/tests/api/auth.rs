//! Tests authentication, authorization and quotas.

use std::time::Duration;

use api::auth::{Change, Enforcement, TokenHash};
use api::service::{Range, RequestError};
use api::wire::kv;
use api::wire::kv::stream_answer::Result as StreamResult;
use fake::Fault;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;

use crate::grpc::{append, client, written};
use crate::harness::{Node, Response, read_until, start_with};

/// Starts a node that rejects anonymous requests, with the tokens `admin` and `app`, which has
/// `role`.
pub(crate) async fn closed(role: Value) -> Node {
    let node = start_with(|options| options.requests_max = 8).await;
    let (change, name) = (serde_json::from_value(role).unwrap(), "app".to_owned());
    for change in [
        Change::Enable { hash: TokenHash::of("admin"), closed: true },
        Change::PutRole { name: name.clone(), change, replace: true },
        Change::CreateToken { hash: TokenHash::of("app"), role: name, name: None, ttl_ms: None },
    ] {
        node.fake.grant(&change).unwrap();
    }
    node
}

pub(crate) fn rules(allow: &str, prefixes: &[&str]) -> Value {
    let rule = |prefix| json!({"collection": "c", "prefix": prefix, "allow": [allow]});
    json!({"rules": Vec::from_iter(prefixes.iter().map(rule))})
}

pub(crate) async fn by(token: &str, node: &Node, line: &str, body: &str) -> Response {
    node.send(line, &[("authorization", &format!("Bearer {token}"))], body.as_ref()).await
}

pub(crate) fn revoke(node: &Node) {
    node.fake.grant(&Change::RevokeToken(TokenHash::of("app").id())).unwrap();
}

#[tokio::test]
async fn a_range_is_cut_to_the_allowed_prefixes_before_it_is_read() {
    let node = closed(rules("read", &["d/", "b/", "b/1"])).await;
    for key in ["a", "b", "b/1", "b/2", "b0", "c/1", "d/1", "e"] {
        node.fake.plant("c", key.as_ref(), b"v");
    }
    node.fake.plant("other", b"k", b"v");
    for (query, expected) in [("", "b/1 b/2 d/1"), ("start=b/2&end=d/1", "b/2"), ("prefix=c", "")] {
        for limit in 1..=4 {
            let (mut keys, mut cursor) = (Vec::new(), Some(String::new()));
            while let Some(at) = cursor {
                let line = format!("GET /v1/kv/c?{query}&limit={limit}&cursor={at}");
                let page = by("app", &node, &line, "").await.json();
                keys.extend(
                    page["rows"].as_array().unwrap().iter().map(|it| it["key"].to_string()),
                );
                cursor = page["cursor"].as_str().map(str::to_owned);
            }
            assert_eq!(keys.join(" ").replace('"', ""), expected, "{query} by {limit}");
        }
    }
    for made_up in ["0", ".0", "632f.0", "62.0"] {
        let response = by("app", &node, &format!("GET /v1/kv/c?cursor={made_up}"), "").await;
        assert_eq!(response.status_and_code(), (400, "bad_cursor"));
    }
    let is_cut =
        |range: &Range| matches!(range, Range::Keys(it) if it.prefix == "b/" || it.prefix == "d/");
    assert!(node.fake.scans.lock().iter().all(|scan| is_cut(&scan.range)));
    let list = by("app", &node, "POST /command", r#"{"action":"list collections"}"#).await;
    assert_eq!(list.json()["collections"], json!(["c"]));
}

#[tokio::test]
async fn a_token_expires_by_the_time_of_the_cluster() {
    let node = closed(rules("write", &[""])).await;
    let (hash, role) = (TokenHash::of("brief"), "app".to_owned());
    node.fake.grant(&Change::CreateToken { hash, role, name: None, ttl_ms: Some(60_000) }).unwrap();

    for (time_ms, status) in [(1, 204), (u64::MAX, 401)] {
        *node.fake.time_ms.lock() = Some(time_ms);
        let response = by("brief", &node, "PUT /v1/kv/c/k", "v").await;
        assert_eq!(response.status, status, "{response:?}");
    }
}

#[tokio::test]
async fn write_alone_shows_no_value() {
    let node = closed(rules("write", &[""])).await;
    let command = |action: &str, more: &str| {
        format!(r#"{{"action":"{action}","payload":{{"collection":"c","key":"k"{more}}}}}"#)
    };
    for (line, body) in [
        ("POST /command", command("append", r#","value":"0""#)),
        ("POST /command", command("increment", "")),
        ("POST /command", command("cas", r#","value":"0","if_version":99"#)),
        ("POST /command", command("delete", "")),
        ("POST /v1/kv/c/k?op=append", "0".into()),
        ("POST /v1/kv/c/k?op=increment", String::new()),
    ] {
        node.fake.plant("c", b"k", b"777000");
        let response = by("app", &node, line, &body).await;
        assert_eq!(response.header("rdb-value"), Some("withheld"), "{response:?}");
        assert!(!response.text.contains("777"), "{response:?}");
    }
    let rejected = by("app", &node, "GET /v1/kv/c/k", "").await.json();
    assert_eq!(["code", "missing", "applied"].map(|it| &rejected[it]), ["forbidden", "read", "no"]);
    let page = by("admin", &node, "GET /metrics", "").await.text;
    assert!(page.contains(r#"rdb_auth_refused_total{code="forbidden"} 1"#), "{page}");
}

#[tokio::test]
async fn each_request_of_a_stream_is_authorized_and_a_resent_one_may_have_run() {
    let node = closed(rules("write", &[""])).await;
    let (requests, outbox) = tokio::sync::mpsc::channel(8);
    let mut request = tonic::Request::new(ReceiverStream::new(outbox));
    request.metadata_mut().insert("authorization", "Bearer app".parse().unwrap());
    request.metadata_mut().insert("rdb-client", "me".parse().unwrap());
    let mut responses = client(&node).await.stream(request).await.unwrap().into_inner();
    let now_ms = responses.message().await.unwrap().unwrap().now_ms;
    requests.send(append(1, now_ms)).await.unwrap();
    let done = written(&mut responses).await;
    assert_eq!((done.value, done.value_left_out), (None, true));
    revoke(&node);
    for (sent_at_ms, unknown) in [(now_ms, false), (now_ms - 1, true)] {
        requests.send(append(2, sent_at_ms)).await.unwrap();
        let response = responses.message().await.unwrap().unwrap().answers.remove(0).result;
        let Some(StreamResult::Refused(rejected)) = response else { panic!("{response:?}") };
        assert_eq!((rejected.status, rejected.unknown), (401, unknown));
    }
    assert_eq!(node.fake.calls(), 1);
}

#[tokio::test]
async fn a_head_that_was_let_in_does_not_outlive_its_token() {
    let node = closed(rules("write", &[""])).await;
    let mut socket = node.connect().await;
    let head = "PUT /v1/kv/c/k HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer app\r\n\
                Expect: 100-continue\r\nContent-Length: 1\r\n\r\n";
    socket.write_all(head.as_bytes()).await.unwrap();
    assert!(read_until(&mut socket, "\r\n\r\n").await.contains("100 Continue"));
    revoke(&node);
    socket.write_all(b"v").await.unwrap();
    assert!(read_until(&mut socket, "}").await.starts_with("HTTP/1.1 401"));
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn a_principal_over_its_share_is_rejected_and_the_others_are_not() {
    let node = closed(rules("read", &[""])).await;
    node.fake.plan(vec![Fault::Slow(Duration::from_secs(60)); 4]);
    let slow = join_all((0..4).map(|_| by("app", &node, "GET /v1/kv/c/k", "")));
    let others = async {
        while node.fake.calls() < 4 {
            sleep(Duration::from_millis(5)).await;
        }
        assert_eq!(
            by("app", &node, "GET /v1/kv/c/k", "").await.status_and_code(),
            (429, "over_share")
        );
        assert_eq!(by("admin", &node, "GET /v1/kv/c", "").await.status, 200);
    };
    tokio::select! {
        responses = slow => panic!("{responses:?}"),
        () = others => {}
    }
}

#[tokio::test]
async fn a_principal_ahead_of_a_rate_is_rejected() {
    for limit in ["requests_per_second", "bytes_per_second"] {
        let mut role = rules("write", &[""]);
        role["limits"] = json!({limit: 1});
        let node = closed(role).await;
        let mut responses = Vec::new();
        for _ in 0..50 {
            responses.push(by("app", &node, "PUT /v1/kv/c/k", "value").await);
        }
        let (done, rejected): (Vec<_>, Vec<_>) = responses.iter().partition(|it| it.status == 204);
        assert_eq!((responses[0].status, node.fake.calls()), (204, done.len()));
        assert!(
            rejected[0].status_and_code() == (429, "rate_limited")
                && rejected[0].text.contains(limit)
        );
        assert_eq!(by("admin", &node, "PUT /v1/kv/c/k", "value").await.status, 204);
    }
}

/// A node at which `app` may move one byte a second, and the row `k` takes an hour of that.
async fn throttled() -> Node {
    let mut role = rules("admin", &[""]);
    role["limits"] = json!({"bytes_per_second": 1});
    let node = closed(role).await;
    node.fake.plant("c", b"k", &[b'v'; 3599]);
    node
}

#[tokio::test]
async fn a_rate_limit_says_how_long_to_wait_in_every_api() {
    let node = throttled().await;
    let mut metadata = tonic::metadata::MetadataMap::new();
    metadata.insert("authorization", "Bearer app".parse().unwrap());
    let (requests, outbox) = tokio::sync::mpsc::channel(1);
    let open =
        tonic::Request::from_parts(metadata.clone(), <_>::default(), ReceiverStream::new(outbox));
    let mut responses = client(&node).await.stream(open).await.unwrap().into_inner();
    responses.message().await.unwrap();
    assert_eq!(by("app", &node, "GET /v1/kv/c/k", "").await.status, 200);

    let http = by("app", &node, "GET /v1/kv/c/k", "").await;
    let get = tonic::Request::from_parts(metadata, <_>::default(), kv::GetRequest::default());
    let unary = client(&node).await.get(get).await.unwrap_err();
    requests.send(append(1, 0)).await.unwrap();
    let streamed = responses.message().await.unwrap().unwrap().answers.remove(0).result;
    let Some(StreamResult::Refused(streamed)) = streamed else { panic!("{streamed:?}") };
    let pushback = unary.metadata().get("grpc-retry-pushback-ms").unwrap().to_str().unwrap();
    for wait_ms in [
        http.header("retry-after").unwrap().parse::<u64>().unwrap() * 1000,
        pushback.parse().unwrap(),
        streamed.retry_after_ms,
    ] {
        assert!((3_000_000..=3_600_000).contains(&wait_ms), "{wait_ms}");
    }
}

#[tokio::test]
async fn a_value_that_is_not_sent_does_not_count_towards_the_byte_rate() {
    for (line, header, status) in [
        ("HEAD /v1/kv/c/k", None, 200),
        ("HEAD /v1/kv/c", None, 200),
        ("GET /v1/kv/c/k", Some(("if-none-match", "*")), 304),
        ("PUT /v1/kv/c/k", Some(("if-none-match", "*")), 412),
        ("DELETE /v1/kv/c/k", None, 204),
    ] {
        let node = throttled().await;
        let headers = Vec::from_iter(header.into_iter().chain([("authorization", "Bearer app")]));
        assert_eq!(node.send(line, &headers, b"").await.status, status, "{line}");
        // At most the key's one byte is left to pay for.
        let next = by("app", &node, "GET /v1/limits", "").await;
        assert!(matches!(next.header("retry-after"), None | Some("1")), "{line}: {next:?}");
    }
}

#[tokio::test]
async fn the_challenge_says_whether_a_token_was_invalid() {
    let node = closed(json!({})).await;
    let (wrong, none) =
        (by("wrong", &node, "GET /v1/status", "").await, node.get("/v1/status").await);
    let invalid = r#"Bearer realm="rdb", error="invalid_token""#;
    assert_eq!(wrong.header("www-authenticate"), Some(invalid));
    assert_eq!(none.header("www-authenticate"), Some(r#"Bearer realm="rdb""#));
}

#[tokio::test]
async fn a_retry_for_a_generated_secret_says_that_the_token_may_exist() {
    let node = closed(json!({})).await;
    node.fake.plan(vec![Fault::Fail(RequestError::IdReused); 2]);
    let retry = by("admin", &node, "POST /v1/auth/tokens", r#"{"role":"app"}"#).await;
    assert_eq!(
        (retry.status_and_code(), retry.header("rdb-applied")),
        ((409, "secret_lost"), Some("unknown"))
    );
    let own = json!({"role": "app", "hash": TokenHash::of("own")}).to_string();
    let reused = by("admin", &node, "POST /v1/auth/tokens", &own).await;
    assert_eq!(reused.status_and_code(), (422, "idempotency_key_reused"));
}

#[tokio::test]
async fn guesses_end_in_429_and_a_valid_token_from_the_same_address_passes() {
    let node = closed(json!({})).await;
    let guesses = join_all((0..100).map(|_| by("wrong", &node, "GET /v1/status", ""))).await;
    let codes =
        std::collections::BTreeSet::from_iter(guesses.iter().map(Response::status_and_code));
    assert_eq!(codes, [(401, "unknown_token"), (429, "too_many_guesses")].into());
    assert_eq!(by("admin", &node, "GET /v1/status", "").await.status, 200);
}

#[tokio::test]
async fn a_node_without_its_auth_store_admits_no_request() {
    let node = closed(json!({})).await;
    for (enforcement, status) in [(Enforcement::Pending, 503), (Enforcement::Unknown, 200)] {
        *node.fake.enforcement.lock() = Some(enforcement);
        assert_eq!(
            by("admin", &node, "GET /v1/kv/c/k", "").await.status_and_code(),
            (503, "not_ready")
        );
        assert_eq!(
            node.send("POST /v1/groups", &[], b"").await.status_and_code(),
            (503, "not_ready")
        );
        assert_eq!(node.get("/v1/status").await.status, status);
        assert_eq!((node.get("/livez").await.status, node.fake.calls()), (200, 0));
    }
}

#[tokio::test]
async fn the_one_time_code_is_good_for_one_token() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("admin-code");
    let node = start_with(|options| options.admin_code_file = Some(file.clone())).await;
    let read = || std::fs::read_to_string(&file).unwrap().trim().to_owned();
    let enable = async |code: &str, token: &str| {
        let body = json!({"hash": TokenHash::of(token), "closed": false}).to_string();
        node.send("POST /v1/auth/enable", &[("rdb-admin-code", code)], body.as_ref()).await
    };
    assert_eq!(node.get("/v1/auth/roles").await.status_and_code(), (409, "rights_off"));
    assert_eq!(
        node.send("POST /v1/auth/enable", &[], br#"{"closed":true}"#).await.status_and_code(),
        (401, "unauthenticated")
    );
    let code = read();
    let without_choice = node.send("POST /v1/auth/enable", &[("rdb-admin-code", &code)], b"").await;
    assert_eq!(without_choice.status_and_code(), (400, "bad_request"));
    for (code, token, status) in
        [("x", "a", 401), (&code, "a", 200), (&code, "a", 200), (&code, "b", 401)]
    {
        assert_eq!(enable(code, token).await.status, status, "{token}");
    }
    assert_eq!(enable(&read(), "b").await.status, 200);
    assert_eq!(node.fake.auth.lock().tokens.len(), 2);
}
