//! Tests each principal's access against `principals.txt`, at a node and through the proxy.

use std::collections::BTreeSet;
use std::time::Duration;

use api::wire::kv::stream_answer::Result as StreamResult;
use api::wire::kv::stream_request::Action;
use api::wire::kv::{self, put_request::Condition};
use bytes::Bytes;
use prost::Message;
use serde_json::{Value, json};
use tests::ca::{Leaf, TestCa, Valid};
use tests::proxy::Proxy;
use tests::{Client, Cluster, Credentials, Options, Protocol, Response};

use crate::auth::{grant, token};

/// Returns the table's rows: the expected outcome for each principal, and the request.
fn rows() -> impl Iterator<Item = (&'static str, &'static str)> {
    let rows = include_str!("principals.txt").lines().filter_map(|line| line.strip_prefix("  "));
    rows.map(|row| row.split_once(' ').unwrap())
}

#[test]
fn every_route_action_and_method_has_a_row() {
    let document: Value = serde_json::from_str(include_str!("../../../api/openapi.json")).unwrap();
    let mut all = BTreeSet::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        let methods = item.as_object().unwrap().keys().filter(|it| *it != "parameters");
        all.extend(
            methods.map(|it| format!("{} {path}", it.to_uppercase().replace("HEAD", "GET"))),
        );
    }
    let actions = &document["components"]["schemas"]["Command"]["properties"]["action"]["enum"];
    let actions = actions.as_array().unwrap().iter();
    all.extend(actions.map(|action| format!("command {}", action.as_str().unwrap())));
    for proto in
        [include_str!("../../../api/proto/kv.proto"), include_str!("../../../api/proto/dkv.proto")]
    {
        let (mut package, mut service) = ("", "");
        for line in proto.lines().map(str::trim) {
            match Vec::from_iter(line.split([' ', '(', ';']))[..] {
                ["package", name, ..] => package = name,
                ["service", name, ..] => service = name,
                ["rpc", name, ..] => _ = all.insert(format!("grpc {package}.{service}/{name}")),
                _ => {}
            }
        }
    }
    assert!(all.len() > 60, "{all:?}");
    let ends = |rest: &str| rest.is_empty() || rest.starts_with([' ', '?']);
    all.retain(|it| !rows().any(|(_, row)| row.strip_prefix(it).is_some_and(ends)));
    assert!(all.is_empty(), "principals.txt lacks {all:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_principal_is_authorized_according_to_the_table() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let (operator, node) = (cluster.operator(), &cluster.node(0).client);
    let admin = operator.enable_auth(false, None).await.unwrap().token;
    for (_, request) in rows() {
        let reads_backup = request.contains("/v1/backups") && request != "GET /v1/backups";
        let secret_paths = ["/v1/auth/", "/v1/top", "/v1/slow", "/v1/log", "?settings"];
        let is_secret = secret_paths.iter().any(|path| request.contains(path)) || reads_backup;
        let expected = if is_secret && !request.ends_with("whoami") { '1' } else { '+' };
        assert_eq!(outcome(node, request).await, expected, "before it is closed: {request}");
    }
    operator.enable_auth(true, None).await.unwrap();
    let principals = principals(&cluster, admin).await;
    let mut wrong = Vec::new();
    for base in [node.base(), &proxy.base] {
        let client = |it| Client::with_credentials(base, &cluster.ca, Protocol::Http2, it);
        let mut clients = Vec::from_iter(principals.iter().map(client));
        // The proxy keeps metrics from its clients.
        let served =
            rows().filter(|(_, request)| base == node.base() || !request.ends_with("/metrics"));
        for (n, (expected, request)) in (1..).zip(served) {
            // Failed authentications are throttled by address, also behind the proxy.
            for guesser in [1, 3] {
                let address = Some([127, 0, 1, n].into());
                let credentials = Credentials { address, ..principals[guesser].clone() };
                clients[guesser] =
                    Client::with_credentials(base, &cluster.ca, Protocol::Http2, &credentials);
            }
            for request in BTreeSet::from([request, &request.replace("GET", "HEAD")]) {
                let mut got = String::new();
                for client in &clients {
                    got.push(outcome(client, request).await);
                }
                wrong.extend((got != expected).then(|| format!("{got} {request} at {base}")));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    certificates_that_do_not_verify_count_as_none(&cluster, &proxy).await;
}

/// Each may do what `monitor` may, and a few more requests, none of which changes anything.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_job_and_an_auditor_can_change_nothing() {
    const MONITOR: usize = 6;
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let operator = cluster.operator();
    operator.enable_auth(true, None).await.unwrap();

    for (permission, own) in [("backup", "/v1/backups"), ("audit", "GET /v1/auth/")] {
        grant(&operator, permission, "*", "", &[permission]).await;
        let secret = operator.create_token(permission, None, None).await.unwrap().token;
        let base = cluster.node(0).client.base();
        let client = Client::with_credentials(base, &cluster.ca, Protocol::Http2, &token(secret));
        for (expected, request) in rows() {
            let lists_settings = permission == "audit" && request.contains("?settings");
            let as_monitor = expected.chars().nth(MONITOR).unwrap();
            let expected = if request.contains(own) || lists_settings { '+' } else { as_monitor };
            assert_eq!(outcome(&client, request).await, expected, "{permission}: {request}");
        }
    }
}

/// Creates the principals, in the order of the table's columns.
async fn principals(cluster: &Cluster, admin: String) -> [Credentials; 13] {
    let (operator, ca) = (cluster.operator(), TestCa::of(cluster));
    for collection in ["c", "ravel", "dkv"] {
        grant(&operator, "reader", collection, "", &["read"]).await;
        grant(&operator, "writer", collection, "a/", &["write"]).await;
        grant(&operator, "both", collection, "a/", &["read", "write"]).await;
    }
    grant(&operator, "monitor", "*", "", &["monitor"]).await;
    let expired = operator.create_token("admin", None, Some(Duration::from_millis(1))).await;
    let revoked = operator.create_token("admin", None, None).await.unwrap();
    operator.revoke_token(revoked.id).await.unwrap();
    operator.put_certificate("web app", "both").await.unwrap();
    let of = async |role| token(operator.create_token(role, None, None).await.unwrap().token);
    let certificate = |name, role| {
        let leaf = Leaf { name: Some(name), role: Some(role), ..Leaf::node("client") };
        Credentials {
            certificate: Some(ca.issue(&format!("{name}-{role}"), &leaf)),
            ..Credentials::default()
        }
    };
    [
        Credentials::default(),
        token("rdb_guess"),
        token(expired.unwrap().token),
        token(revoked.token),
        of("reader").await,
        of("writer").await,
        of("monitor").await,
        token(admin),
        certificate("web app", "client"),
        certificate("op", "admin"),
        certificate("web app", "proxy"),
        certificate("web app", "node"),
        certificate("stranger", "client"),
    ]
}

async fn certificates_that_do_not_verify_count_as_none(cluster: &Cluster, proxy: &Proxy) {
    let admin = Leaf { role: Some("admin"), ..Leaf::node("op") };
    let (own, stranger) = (TestCa::of(cluster), TestCa::untrusted(cluster));
    for (n, pair) in [
        own.issue("good", &admin),
        stranger.issue("foreign", &admin),
        own.unsigned("unsigned", &admin),
        own.issue("old", &Leaf { valid: Valid::Once, ..admin.clone() }),
        own.issue("early", &Leaf { valid: Valid::Later, ..admin.clone() }),
        own.issue("server", &Leaf { serves_only: true, ..admin.clone() }),
    ]
    .into_iter()
    .enumerate()
    {
        let credentials = Credentials { certificate: Some(pair), ..Credentials::default() };
        let client =
            Client::with_credentials(&proxy.base, &cluster.ca, Protocol::Http1, &credentials);
        // Later connections resume the first one's TLS session.
        for _ in 0..3 {
            let response = client.request_once("POST", "/v1/auth/enable").await.unwrap();
            assert_eq!(response.status, if n == 0 { 200 } else { 401 }, "{credentials:?}");
        }
    }
}

/// Sends the request, and returns the table's symbol for the response. Asserts that the outcome is
/// never unknown.
async fn outcome(client: &Client, request: &str) -> char {
    let (kind, rest) = request.split_once(' ').unwrap();
    let (target, body) = rest.split_once(' ').unwrap_or((rest, ""));
    let response = match kind {
        // The message has only a key, so it decodes as both a get and a put.
        "grpc" if target.starts_with("dkv.v0.KVStore") => client.call(target, b"\x0a\x03a/1").await,
        "grpc" => {
            let of_row = || message(target.rsplit('/').next().unwrap(), body);
            client.call(target, &coordination_message(target).unwrap_or_else(of_row)).await
        }
        "command" => {
            let (action, payload) = rest.split_at(rest.find('{').unwrap());
            let mut payload: Value = serde_json::from_str(payload).unwrap();
            payload["collection"] = "c".into();
            let body = json!({"action": action.trim(), "payload": payload});
            client.request("POST", "/command", body.to_string()).await
        }
        method => {
            let key = if target.starts_with("/v0/") { "YS8x" } else { "a/1" };
            let id = "0123456789abcdef".repeat(if target.contains("backups") { 2 } else { 1 });
            let examples = [("collection", "c"), ("key", key), ("name", "x"), ("gid", "1")];
            let examples = examples.into_iter().chain([("id", &*id), ("lock", "a"), ("file", "")]);
            let fill = |path: String, (name, it)| path.replace(&format!("{{{name}}}"), it);
            client.request(method, &examples.fold(target.to_owned(), fill), body.to_owned()).await
        }
    };
    let response = response.unwrap();
    let status =
        if kind == "grpc" { grpc_status(target, &response) } else { response.status.into() };
    assert_ne!(response.header("rdb-applied"), "unknown", "{request}");
    match status {
        _ if ["rdb-error", "rdb-code"].iter().any(|it| response.header(it) == "bad_cursor") => '+',
        401 => '1',
        403 => '3',
        200..300 | 308 | 404 | 409 => '+',
        _ => panic!("{request}: {response:?}"),
    }
}

/// Returns the message for a method that is not about single rows or ranges.
fn coordination_message(path: &str) -> Option<Vec<u8>> {
    let (collection, name, lease) = ("c".to_owned(), Bytes::from("a"), 1);
    Some(match path.strip_prefix("rdb.v1.")? {
        "Kv/Txn" => kv::TxnRequest { collection, txn: Some(<_>::default()) }.encode_to_vec(),
        "Watch/Watch" => {
            kv::WatchRequest { collection, cursor: "x".into(), ..<_>::default() }.encode_to_vec()
        }
        "Lease/Grant" => kv::GrantLeaseRequest { collection, ttl_ms: 2000 }.encode_to_vec(),
        "Lease/Get" | "Lease/Renew" | "Lease/Revoke" => {
            kv::LeaseRequest { collection, lease }.encode_to_vec()
        }
        "Lock/Lock" => kv::LockRequest { collection, name, ttl_ms: Some(2000), ..<_>::default() }
            .encode_to_vec(),
        "Lock/Holder" | "Lock/Observe" => kv::HolderRequest { collection, name }.encode_to_vec(),
        "Lock/Unlock" => kv::UnlockRequest { collection, name, lease }.encode_to_vec(),
        "Collections/SetHistory" => {
            kv::SetHistoryRequest { collection, history: Some(<_>::default()) }.encode_to_vec()
        }
        "Collections/Compact" => kv::CompactRequest { collection, revision: 1 }.encode_to_vec(),
        method if method.starts_with("Kv/") && method != "Kv/Count" => return None,
        // The other messages need only the collection, which is their first field.
        _ => kv::ListLeasesRequest { collection }.encode_to_vec(),
    })
}

fn message(method: &str, detail: &str) -> Vec<u8> {
    let (collection, key, value) = ("c".to_owned(), Bytes::from("a/1"), Bytes::from("1"));
    let action = match if method == "Stream" { detail } else { method } {
        "Put" => {
            let condition = (detail == "if_value").then(|| Condition::IfValue(value.clone()));
            Action::Put(kv::PutRequest { collection, key, value, condition, ..Default::default() })
        }
        "Append" => {
            Action::Append(kv::AppendRequest { collection, key, value, ..Default::default() })
        }
        "Increment" => {
            Action::Increment(kv::IncrementRequest { collection, key, ..Default::default() })
        }
        "Delete" => Action::Delete(kv::DeleteRequest { collection, key, if_version: None }),
        "Get" => Action::Get(kv::GetRequest { collection, key, ..Default::default() }),
        "Range" => return kv::RangeRequest { collection, ..<_>::default() }.encode_to_vec(),
        // To list the services.
        "ServerReflectionInfo" => return vec![0x3a, 0],
        _ => return Vec::new(),
    };
    match action {
        action if method == "Stream" => {
            let request = kv::StreamRequest { action: Some(action), ..<_>::default() };
            kv::StreamRequests { requests: vec![request] }.encode_to_vec()
        }
        Action::Put(it) => it.encode_to_vec(),
        Action::Append(it) => it.encode_to_vec(),
        Action::Increment(it) => it.encode_to_vec(),
        Action::Delete(it) => it.encode_to_vec(),
        Action::Get(it) => it.encode_to_vec(),
    }
}

/// Converts the outcome of a gRPC call to an HTTP status.
fn grpc_status(method: &str, response: &Response) -> u32 {
    match response.header("grpc-status") {
        "16" => return 401,
        "7" => return 403,
        "5" => return 404,
        "9" => return 409,
        "" if response.body.is_empty() => return 500,
        "" if method.ends_with("/Stream") => {}
        "" => return 200,
        _ => return 500,
    }
    let (mut rest, mut responses) = (&response.body[..], Vec::new());
    while let Some(([_, length @ ..], tail)) = rest.split_first_chunk::<5>() {
        let (message, tail) = tail.split_at(u32::from_be_bytes(*length) as usize);
        responses.extend(kv::StreamAnswers::decode(message).unwrap().answers);
        rest = tail;
    }
    match &responses[0].result {
        Some(StreamResult::Refused(rejected)) if !rejected.unknown => rejected.status,
        Some(StreamResult::Written(_) | StreamResult::Found(_)) => 200,
        _ => 500,
    }
}
