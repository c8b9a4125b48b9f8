//! Tests `POST /v1/batch`.

use client::collections::Layout;
use serde_json::{Value, json};
use tests::{Client, Cluster, Credentials, Options, Protocol};

use crate::auth::grant;

async fn results(client: &Client, collection: &str, ops: Value) -> Vec<Value> {
    let body = json!({"ops": ops}).to_string();
    let response = client.request("POST", &format!("/v1/batch/{collection}"), body).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    response.json()["results"].as_array().unwrap().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_operation_has_its_own_result_in_both_layouts() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let client = &cluster.node(0).client;
    for layout in [Layout::Hashed, Layout::Ordered] {
        let name = layout.name();
        cluster.library().create_collection_with(name, layout, None).await.unwrap();

        let put = |n| json!({"put": {"key": format!("k{n}"), "value": format!("v{n}")}});
        let written = results(client, name, (0..1_000).map(put).collect()).await;
        let mixed = json!([
            {"get": {"key": "k999"}},
            {"get": {"key": "missing"}},
            {"delete": {"key": "k0"}},
            {"delete": {"key": "missing"}},
        ]);
        let mixed = results(client, name, mixed).await;

        assert_eq!(mixed[0]["row"]["value"], "v999");
        assert_eq!(mixed[0]["row"]["version"], written[999]["version"]);
        assert_eq!(
            mixed[1..],
            [json!({"row": null}), json!({"deleted": 1}), json!({"deleted": 0})]
        );
        assert_eq!(cluster.shell(&format!("rdbctl count {name}")).ok(), "999\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_batch_applies_nothing() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let client = &cluster.node(0).client;
    let put = json!({"put": {"key": "a", "value": "1"}});

    for ops in [json!([put, {"get": {"key": ""}}]), json!(vec![&put; 1_001])] {
        let body = json!({"ops": ops}).to_string();
        let response = client.request("POST", "/v1/batch/rows", body).await.unwrap();
        assert_eq!(response.status, 400, "{response:?}");
        assert_eq!(response.json()["applied"], "no");
    }
    assert_eq!(client.page("/v1/kv/rows/a").await.unwrap().status, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_batch_writes_nothing_again() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let send = format!(
        r#"curl -s --cacert "$RDBCTL_CACERT" {}/v1/batch/rows -H 'Idempotency-Key: once' \
        -d '{{"ops": [{{"put": {{"key": "a", "value": "1"}}}}, {{"delete": {{"key": "b"}}}}]}}'"#,
        cluster.node(0).client.base()
    );

    cluster.shell("rdbctl put rows b old").ok();
    let first = cluster.shell(&send).ok();
    cluster.shell("rdbctl put rows a later && rdbctl put rows b later").ok();

    assert_eq!(cluster.shell(&send).ok(), first);
    assert_eq!(cluster.shell("rdbctl get rows a && rdbctl get rows b").ok(), "later\nlater\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_reaches_only_its_own_keys() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let operator = cluster.operator();
    operator.enable_auth(true, None).await.unwrap();
    operator.kv("rows").put("theirs", "secret").await.unwrap();
    grant(&operator, "app", "rows", "own/", &["read", "write"]).await;
    let token = Some(operator.create_token("app", None, None).await.unwrap().token);
    let credentials = Credentials { token, ..Credentials::default() };
    let base = cluster.node(0).client.base();
    let client = Client::with_credentials(base, &cluster.ca, Protocol::Http2, &credentials);

    let ops = json!([
        {"put": {"key": "own/a", "value": "1"}},
        {"get": {"key": "theirs"}},
        {"delete": {"key": "theirs"}},
    ]);
    let results = results(&client, "rows", ops).await;

    assert!(results[0]["version"].is_u64(), "{results:?}");
    assert_eq!(results[1]["error"]["code"], "forbidden");
    assert_eq!(results[2]["error"]["code"], "forbidden");
    assert!(operator.kv("rows").get("theirs").await.unwrap().is_some());
}
