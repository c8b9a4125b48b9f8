//! Tests the routes that describe the whole cluster, through the proxy and while nodes fail.

use std::time::Duration;

use serde_json::{Value, json};
use tests::deadline::until;
use tests::proxy::Proxy;
use tests::{Client, Cluster, Command, Protocol};

const WAIT_MAX: Duration = Duration::from_secs(60);

/// Polls a route until its JSON passes `check`.
async fn wait(client: &Client, path: &str, check: impl Fn(&Value) -> bool) -> Value {
    until(path, WAIT_MAX, async || match client.request("GET", path, "").await {
        Ok(response) if response.status == 200 && check(&response.json()) => Ok(response.json()),
        other => Err(format!("{other:?}")),
    })
    .await
}

/// Returns the value at `pointer` for each node.
fn of_nodes(body: &Value, pointer: &str) -> Value {
    let nodes = body["nodes"].as_array().unwrap().iter();
    nodes.map(|node| node.pointer(pointer).cloned().unwrap_or_default()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn health_stats_and_the_console_are_served_through_the_proxy_without_a_quorum() {
    let cluster = Cluster::start().await;
    let console = format!("{}/console/", cluster.node(0).client.base());
    assert!(cluster.dev_output().contains(&console), "{}", cluster.dev_output());
    let proxy = Proxy::for_cluster(&cluster).await;
    let client = &proxy.client(Protocol::Http2);
    let all_report = |it: &Value| of_nodes(it, "/ready") == Value::from(vec![true; 5]);
    wait(client, "/v1/health", |it| all_report(it) && it["spare"] == 2).await;
    let status = format!("rdbctl status -o json -e {}", cluster.node(0).client.base());
    let releases = Value::from(vec![env!("CARGO_PKG_VERSION"); 5]);
    until("all nodes' releases through one endpoint", WAIT_MAX, async || {
        let shown = cluster.shell_beside(&status).await.out;
        let report = serde_json::from_str(&shown).map_err(|error| error.to_string())?;
        if of_nodes(&report, "/release") == releases { Ok(()) } else { Err(shown) }
    })
    .await;
    cluster.node(1).client.ok(&Command::put_key("c", "k", "v")).await;
    wait(client, "/v1/stats", |it| of_nodes(it, "/stats/requests")[1].as_u64() >= Some(1)).await;

    cluster.node(0).kill();
    cluster.node(1).kill();
    cluster.node(2).pause();
    let down = Value::from_iter(cluster.nodes[..3].iter().map(|node| node.name.as_str()));
    let lost = |it: &Value| it["spare"].is_null() && it["bring_back"] == down;
    wait(client, "/v1/health", lost).await;

    // Nodes that start without a quorum are never ready.
    cluster.nodes[2..].iter().for_each(tests::Node::kill);
    cluster.nodes[3..].iter().for_each(tests::Node::start);
    let unready = json!([null, null, null, false, false]);
    wait(client, "/v1/health", |it| lost(it) && of_nodes(it, "/ready") == unready).await;
    let requests = |it: &Value| of_nodes(it, "/stats/requests") == json!([null, null, null, 0, 0]);
    wait(client, "/v1/stats", requests).await;
    for path in ["/v1/top", "/v1/slow", "/v1/log"] {
        wait(client, path, |body| (3..5).all(|node| body["nodes"][node]["report"].is_object()))
            .await;
    }
    let page = client.request("GET", "/console/", "").await.unwrap();
    assert_eq!((page.status, page.header("content-type")), (200, "text/html; charset=utf-8"));
}
