//! Tests that a quota stops only the writes that add data, and only while it is used up.

use std::time::Duration;

use client::collections::Layout;
use tests::deadline::until;
use tests::scrape::scrape;
use tests::{Client, Cluster, Command, Options};

use crate::auth::grant;

const WAIT_MAX: Duration = Duration::from_secs(60);
const MIB: u64 = 1 << 20;

/// Writes rows of 64 KiB until one is rejected, and returns how many were stored.
async fn fill(client: &Client, collection: &str) -> u32 {
    for number in 0..100 {
        let path = format!("/v1/kv/{collection}/row-{number}");
        let response = client.request("PUT", &path, vec![0; 64 << 10]).await.unwrap();
        if response.status >= 300 {
            assert_eq!(response.json()["code"], "quota_exceeded", "{response:?}");
            assert_eq!(response.json()["applied"], "no");
            return number;
        }
    }
    panic!("the quota of {collection} rejected nothing");
}

async fn wait_for_status(client: &Client, collection: &str, wanted: u16) {
    until("a response by the quota", WAIT_MAX, async || {
        let response = client.response_to(&Command::put_key(collection, "probe", "v")).await;
        if response.status == wanted { Ok(()) } else { Err(response.text()) }
    })
    .await;
}

async fn post(client: &Client, path: &str, body: &'static str) -> String {
    client.request("POST", path, body).await.unwrap().text()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_collection_serves_replays_and_deletes_and_then_resumes_on_every_node() {
    let cluster = Cluster::start_with(Options::default().nodes(3).replicas(1).groups(2)).await;
    let first = &cluster.node(0).client;
    for layout in [Layout::Hashed, Layout::Ordered] {
        let name = layout.name();
        cluster.library().create_collection_with(name, layout, None).await.unwrap();
        cluster.shell(&format!("rdbctl collections set {name} --quota 1MiB")).ok();
        let early = Command::append(name, "log", "x").id(format!("early-{name}"));
        let late = Command::append(name, "log", "y").id(format!("late-{name}"));
        first.ok(&early).await;
        assert!((16..=20).contains(&fill(first, name).await));
        for client in cluster.clients() {
            wait_for_status(&client, name, 507).await;
            assert!(client.ok(&early).await.is_replay());
            assert_eq!(client.response_to(&late).await.status, 507);
            client.ok(&Command::put_key("other", "key", "v")).await;
        }
        cluster.shell(&format!("rdbctl del {name} row- --prefix")).ok();
        for client in cluster.clients() {
            wait_for_status(&client, name, 200).await;
        }
        assert!(!first.ok(&late).await.is_replay());
        assert_eq!(cluster.shell(&format!("rdbctl get {name} log")).ok(), "xy\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_store_is_reported_keeps_its_leases_and_stays_full_after_a_restore() {
    let old = Cluster::start_with(Options::default().nodes(1)).await;
    let client = &old.node(0).client;
    post(client, "/v3/lease/grant", r#"{"ID":7,"TTL":600}"#).await;
    old.library().set_quota("etcd", Some(MIB)).await.unwrap();
    fill(client, "etcd").await;
    for (path, body, expected) in [
        ("/v3/kv/put", r#"{"key":"YQ=="}"#, "etcdserver: mvcc: database space exceeded"),
        ("/v3/lease/grant", r#"{"TTL":5}"#, "database space exceeded"),
        ("/v3/lease/keepalive", r#"{"ID":7}"#, r#""TTL":"600""#),
        ("/v3/maintenance/alarm", "{}", "NOSPACE"),
        ("/v3/maintenance/alarm", r#"{"action":"DEACTIVATE","alarm":1}"#, "ends by itself"),
    ] {
        let response = post(client, path, body).await;
        assert!(response.contains(expected), "{path}: {response}");
    }
    let exceeded = r#"rdb_collection_quota_exceeded{collection="etcd"}"#;
    assert_eq!(scrape(old.node(0)).await.value(exceeded), 1.0);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    old.shell(&format!("rdbctl backup {}", file.display())).ok();

    old.shell("rdbctl collections set etcd --quota 1250KiB").ok();
    wait_for_status(client, "etcd", 200).await;
    assert!(!post(client, "/v3/maintenance/alarm", "{}").await.contains("NOSPACE"));
    assert!(old.shell("rdbctl status").out.contains("of its quota"));
    drop(old);

    let new = Cluster::start_with(Options::default().nodes(1).restored(&file, &[])).await;
    new.node(0).kill();
    new.node(0).start_ready(WAIT_MAX).await;
    new.shell("rdbctl put etcd a b").fails(9, "--quota");
    new.shell("rdbctl collections set etcd --quota none && rdbctl put etcd a b").ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_can_neither_lift_its_quota_nor_exceed_it_with_history() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let operator = cluster.operator();
    operator.enable_auth(true, None).await.unwrap();
    operator.create_collection_with("c", Layout::Ordered, None).await.unwrap();
    operator.set_quota("c", Some(8 * MIB)).await.unwrap();
    grant(&operator, "tenant", "c", "", &["admin"]).await;
    let token = operator.create_token("tenant", None, None).await.unwrap().token;
    for words in ["set c --quota 9MiB", "set c --quota none", "drop c --yes"] {
        let output = cluster.shell(&format!("RDBCTL_TOKEN={token} rdbctl collections {words}"));
        assert!(output.err.contains("everything (*)"), "{words}: {}", output.err);
    }
    for _ in 0..16 {
        operator.kv("c").put(b"key", vec![0; 1 << 20]).await.unwrap();
    }
    until("a history within the quota", WAIT_MAX, async || {
        let found = operator.collection("c").await.unwrap();
        if found.bytes + found.history_bytes <= 8 * MIB {
            Ok(())
        } else {
            Err(format!("{found:?}"))
        }
    })
    .await;
}
