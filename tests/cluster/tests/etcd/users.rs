//! Tests users with passwords: their logins, changes, and backups.

use serde_json::{Value, json};
use tests::deadline::until;
use tests::{Client, Cluster, Options, Protocol};

use super::WAIT_MAX;
use crate::auth::{grant, token};

async fn post(cluster: &Cluster, path: &str, body: Value) -> Value {
    cluster.node(0).client.request("POST", path, body.to_string()).await.unwrap().json()
}

async fn log_in(cluster: &Cluster, password: &str) -> String {
    until("a login", WAIT_MAX, async || {
        let body = json!({"name": "app", "password": password});
        let response = post(cluster, "/v3/auth/authenticate", body).await;
        response["token"].as_str().map(str::to_owned).ok_or(response.to_string())
    })
    .await
}

/// Waits until a put with this token gets the status `expected` at each node.
async fn wait_for_puts(cluster: &Cluster, secret: &str, expected: u16) {
    for node in cluster.running() {
        let base = node.client.base();
        let client = Client::with_credentials(base, &cluster.ca, Protocol::Http2, &token(secret));
        until("the status of a put", WAIT_MAX, async || {
            match client.request("POST", "/v3/kv/put", r#"{"key":"aw=="}"#).await {
                Ok(response) if response.status == expected => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_works_on_every_node_until_the_password_changes_and_users_are_restored() {
    let cluster = Cluster::start_with(Options::default().nodes(3).groups(1)).await;
    assert_eq!(post(&cluster, "/v3/auth/status", json!({})).await.get("enabled"), None);
    let admin = cluster.operator().enable_auth(true, None).await.unwrap().token;
    grant(&cluster.operator(), "writer", "etcd", "", &["write"]).await;
    // The harness reads the status of the restored cluster without credentials.
    grant(&cluster.operator(), "anonymous", "*", "", &["monitor"]).await;
    let shell = |line: &str| cluster.shell(&format!("export RDBCTL_TOKEN={admin}; {line}")).ok();
    shell("echo 'first sésame ' | rdbctl auth user put app --role writer");
    let first = log_in(&cluster, "first sésame ").await;
    wait_for_puts(&cluster, &first, 200).await;
    assert_eq!(post(&cluster, "/v3/auth/status", json!({})).await["enabled"], true);

    shell("echo 'second sésame' | rdbctl auth user passwd app");
    wait_for_puts(&cluster, &first, 401).await;
    let second = log_in(&cluster, "second sésame").await;
    for (name, password) in [("app", "first sésame "), ("app", &second), ("b", "second sésame")] {
        let body = json!({"name": name, "password": password});
        let failed = post(&cluster, "/v3/auth/authenticate", body).await;
        assert_eq!(
            failed["error"],
            "etcdserver: authentication failed, invalid user ID or password"
        );
    }
    let shown = shell("rdbctl auth user list -o json; rdbctl auth audit");
    assert!(shown.contains("put_user") && !shown.contains("salt"), "{shown}");
    assert!(!cluster.node(0).log().contains("sésame"));

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    shell(&format!("rdbctl backup {} && rdbctl auth user delete app", file.display()));
    wait_for_puts(&cluster, &second, 401).await;
    drop(cluster);

    let restored = Cluster::start_with(Options::default().nodes(1).restored(&file, &[])).await;
    restored.node(0).terminate();
    restored.node(0).start_ready(WAIT_MAX).await;
    wait_for_puts(&restored, &log_in(&restored, "second sésame").await, 200).await;
}
