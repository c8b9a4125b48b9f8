//! Tests that a write on each route takes effect once when its node dies behind the proxy.

use std::cell::Cell;
use std::fs;
use std::time::Duration;

use api::wire::{dkv, kv};
use futures::future::join_all;
use prost::Message;
use serde_json::json;
use tests::deadline::until;
use tests::proxy::Proxy;
use tests::{Client, Cluster, Protocol, Response};

use crate::auth::token;

const WAIT_MAX: Duration = Duration::from_secs(60);
const CALLERS: usize = 8;
/// Far more kills than it takes until every route has had a write that ran on the dying node.
const KILLS_MAX: usize = 100;

/// Each adds one `x`, or 1. A put adds 1 to the version of a row that is alone in its shard.
const ROUTES: [&str; 11] = [
    "ravel put",
    "dkv put",
    "dkv-grpc put",
    "command append",
    "command increment",
    "path append",
    "path increment",
    "query append",
    "grpc append",
    "grpc increment",
    "stream append",
];

/// The outcomes that the callers of one route observed.
#[derive(Debug, Default)]
struct Outcomes {
    done: Cell<usize>,
    /// The successful writes that had already run on the node that died.
    replayed: Cell<usize>,
    unknown: Cell<usize>,
}

#[tokio::test(flavor = "multi_thread")]
async fn write_in_flight_applies_once_when_its_node_is_killed() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let secret = cluster.operator().enable_auth(true, None).await.unwrap().token;
    let client = Client::with_credentials(&proxy.base, &proxy.ca, Protocol::Http2, &token(&secret));
    let builder = client::Client::builder().endpoints([&proxy.base]).token(&secret);
    let stream = builder.ca_pem(fs::read(&proxy.ca).unwrap()).stream().unwrap();
    let (outcomes, is_over) = (ROUTES.map(|_| Outcomes::default()), Cell::new(false));
    let caller = async |n: usize| {
        let (route, outcomes) = (ROUTES[n % ROUTES.len()], &outcomes[n % ROUTES.len()]);
        while !is_over.get() {
            match write(&client, &stream, route).await {
                Ok(replay) => {
                    outcomes.done.update(|it| it + 1);
                    outcomes.replayed.update(|it| it + usize::from(replay));
                }
                Err(is_unknown) => outcomes.unknown.update(|it| it + usize::from(is_unknown)),
            }
        }
    };
    let killer = async {
        for node in cluster.nodes.iter().cycle().take(KILLS_MAX) {
            let before = outcomes.each_ref().map(|it| it.done.get() + 5 * CALLERS);
            let goes_on = || outcomes.iter().zip(before).all(|(it, least)| it.done.get() > least);
            until("writes", WAIT_MAX, async || {
                goes_on().then_some(()).ok_or(format!("{outcomes:?}"))
            })
            .await;
            if outcomes.iter().all(|it| it.replayed.get() > 0) {
                break;
            }
            node.kill();
            node.start_ready(WAIT_MAX).await;
        }
        is_over.set(true);
    };
    tokio::join!(join_all((0..CALLERS * ROUTES.len()).map(caller)), killer);
    for (route, outcomes) in ROUTES.iter().zip(&outcomes) {
        let (times, done) = (times(&client, route).await, outcomes.done.get());
        assert!(
            (done..=done + outcomes.unknown.get()).contains(&times),
            "{route}: {times}, {outcomes:?}"
        );
        assert!(outcomes.replayed.get() > 0, "{route} never had a write at a node that died");
    }
}

async fn times(client: &Client, route: &str) -> usize {
    let path = match route {
        "ravel put" => "ravel/ravel-put".to_owned(),
        "dkv put" | "dkv-grpc put" => format!("dkv/{}", route.replace(' ', "-")),
        _ => format!("c/{}", route.replace(' ', "-")),
    };
    let row = client.request("GET", &format!("/v1/kv/{path}"), "").await.unwrap();
    let count =
        if route.ends_with("put") { row.version().unwrap().to_string() } else { row.text() };
    count.parse().unwrap_or(count.len())
}

/// Writes once. `Ok` holds whether it was a replay, and `Err` whether it may have been applied.
async fn write(
    client: &Client,
    stream: &client::stream::Stream,
    route: &str,
) -> Result<bool, bool> {
    let ((front_end, op), key) = (route.split_once(' ').unwrap(), route.replace(' ', "-"));
    let (collection, value) = ("c".to_owned(), if op == "append" { "x" } else { "" });
    let reply = match front_end {
        "command" => {
            let payload = json!({"collection": collection, "key": key, "value": value});
            let body = json!({"action": op, "payload": payload}).to_string();
            client.request("POST", "/command", body).await
        }
        "path" => client.request("POST", &format!("/v1/kv/c/{key}?op={op}"), value).await,
        "query" => client.request("POST", &format!("/v1/kv/c?key={key}&op={op}"), value).await,
        "ravel" => client.request("POST", "/put", json!({"key": key, "val": 1}).to_string()).await,
        "dkv" => client.request("POST", "/v0/kv", r#"{"key":"ZGt2LXB1dA=="}"#).await,
        "dkv-grpc" => {
            let message = dkv::PutRequest { key: key.into(), value: value.into() };
            client.call("dkv.v0.KVStore/Put", &message.encode_to_vec()).await
        }
        "grpc" => {
            // With an empty value, the message also decodes as an `IncrementRequest`.
            let message = kv::AppendRequest {
                collection,
                key: key.into(),
                value: value.into(),
                ..Default::default()
            };
            let method = if op == "append" { "rdb.v1.Kv/Append" } else { "rdb.v1.Kv/Increment" };
            client.call(method, &message.encode_to_vec()).await
        }
        _ => {
            let written = stream.append("c", key, value).await;
            return written.map(|it| it.replay).map_err(|it| it.applied() != api::Applied::No);
        }
    };
    let response: Response = reply.map_err(|_| true)?;
    match (response.status, response.header("grpc-status"), front_end) {
        (200, "", "grpc") => {
            Ok(kv::WriteResponse::decode(response.body.slice(5..)).unwrap().replay)
        }
        (200 | 204, "", _) => Ok(response.is_replay()),
        _ => Err(response.header("rdb-applied") != "no"),
    }
}
