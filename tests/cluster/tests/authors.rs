//! Tests that the history and the audit log say who has done what.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tests::deadline::until;
use tests::proxy::Proxy;
use tests::{Client, Cluster, Command, Options, Protocol};

use crate::auth::{grant, token};

const WAIT_MAX: Duration = Duration::from_secs(60);

/// Creates a token with this name, whose role may do everything in the store `etcd`.
async fn owner(cluster: &Cluster, name: &str) -> String {
    let operator = cluster.operator();
    grant(&operator, "owner", "etcd", "", &["admin"]).await;
    operator.create_token("owner", Some(name), None).await.unwrap().token
}

/// Enables auth, and returns an administrator's token. The harness may still read the status.
async fn enable_auth(cluster: &Cluster) -> String {
    let admin = cluster.operator().enable_auth(true, None).await.unwrap().token;
    grant(&cluster.operator(), "anonymous", "*", "", &["monitor"]).await;
    admin
}

async fn send(client: &Client, method: &str, path: &str, body: Value) {
    let response = client.request(method, path, body.to_string()).await.unwrap();
    assert!(response.status < 300, "{path}: {}", response.text());
}

/// Writes the key `k` through each API, and returns the values.
async fn write_everywhere(cluster: &Cluster, base: &str, secret: &str) -> [&'static str; 5] {
    let client = Client::with_credentials(base, &cluster.ca, Protocol::Http2, &token(secret));
    client.ok(&Command::put_key("etcd", "k", "1")).await;
    send(&client, "PUT", "/v1/kv/etcd/k", json!(2)).await;
    let txn = json!({"then": [{"put": {"key": "k", "value": "3"}}]});
    send(&client, "POST", "/v1/txn/etcd", txn).await;
    let put = json!({"key": STANDARD.encode("k"), "value": STANDARD.encode("4")});
    send(&client, "POST", "/v3/kv/put", put).await;

    let ca = std::fs::read(&cluster.ca).unwrap();
    let grpc = client::Client::builder().endpoints([base]).ca_pem(ca).token(secret).stream();
    grpc.unwrap().put("etcd", "k", "5").await.unwrap();
    ["1", "2", "3", "4", "5"]
}

/// AUTHOR-1. Two nodes have no replica of a group, and so get the authors from another.
#[tokio::test(flavor = "multi_thread")]
async fn every_api_records_its_principal_and_the_history_survives_a_move_and_a_failover() {
    let cluster = Cluster::start_with(Options::default().nodes(5).replicas(3).groups(2)).await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let admin = enable_auth(&cluster).await;
    let rdbctl = |line: &str| cluster.shell(&format!("RDBCTL_TOKEN={admin} rdbctl {line}"));
    rdbctl("collections create etcd --ordered").ok();

    let mut expected = Vec::new();
    for (name, base) in [("ann", cluster.node(0).client.base()), ("bob", &proxy.base)] {
        let values = write_everywhere(&cluster, base, &owner(&cluster, name).await).await;
        expected.extend(values.map(|value| json!([format!("token:{name}"), value])));
    }
    expected.reverse();
    let check = |endpoint: &str| {
        let history = format!("history etcd k --exact -o json --timeout 60s -e {endpoint}");
        let changes: Vec<Value> = rdbctl(&history).json();
        let found = changes.iter().map(|change| json!([change["author"], change["value"]]));
        assert_eq!(Vec::from_iter(found), expected, "{endpoint}");
    };
    cluster.running().for_each(|node| check(node.client.base()));

    let shard = api::shard::for_key("etcd", b"").0;
    for gid in [1, 2] {
        rdbctl(&format!("shard move {shard} --to {gid}")).ok();
    }
    cluster.leader(2).await.kill();
    cluster.running().for_each(|node| check(node.client.base()));

    let by_ann = rdbctl("history etcd --author token:ann --since 1h -o table --timeout 60s").ok();
    assert_eq!((by_ann.matches("token:ann").count(), by_ann.contains("bob")), (5, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn anonymous_sees_no_author() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let admin = enable_auth(&cluster).await;
    grant(&cluster.operator(), "anonymous", "c", "", &["read"]).await;
    let write = "rdbctl collections create c --ordered && rdbctl put c k v";
    cluster.shell(&format!("export RDBCTL_TOKEN={admin}; {write}")).ok();

    let changes: Value = cluster.shell("rdbctl history c k --exact -o json").json();
    assert_eq!((&changes[0]["value"], &changes[0]["author"]), (&json!("v"), &Value::Null));
}

#[tokio::test(flavor = "multi_thread")]
async fn undo_finds_its_revisions_by_time_as_far_back_as_the_history_reaches() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    cluster.shell("rdbctl collections create c --ordered").ok();
    for key in ["a", "b", "c", "d"] {
        // The pause gives each change a time of its own.
        cluster.shell(&format!("rdbctl put c {key} 1 && sleep 0.01")).ok();
    }
    let listed: Vec<Value> = cluster.shell("rdbctl history c -o json").json();
    let time = |n: usize| api::auth::audit::time_text(listed[n]["time_ms"].as_u64().unwrap());
    let keys = || cluster.shell("rdbctl scan c -o plain | cut -f1 | xargs").ok();

    cluster.shell(&format!("rdbctl undo c --since {} --until {} --yes", time(2), time(1))).ok();
    assert_eq!(keys(), "a d\n");

    cluster.shell(&format!("rdbctl collections compact c {}", listed[1]["revision"])).ok();
    cluster.shell("rdbctl undo c --since 1h --yes").fails(6, "the history starts after");
    cluster.shell(&format!("rdbctl undo c --revision {}- --yes", listed[0]["revision"])).ok();
    assert_eq!(keys(), "a b c\n");
}

/// Waits until the audit log has these actions after a record, in any order.
async fn wait_for_actions(cluster: &Cluster, after: u64, expected: &str) {
    until("the audit log", WAIT_MAX, async || {
        let records = cluster.operator().audit(after).await.map_err(|error| error.to_string())?;
        let lines = records.iter().map(|it| format!("{} {}", it.actor.principal, it.action));
        let mut lines = Vec::from_iter(lines);
        lines.sort();
        (lines.join(", ") == expected).then_some(()).ok_or(lines.join(", "))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acts_outside_of_the_meta_group_are_audited_and_etcds_compactions_hourly() {
    let cluster = Cluster::start_with(Options::default().nodes(3).groups(1)).await;
    let admin = enable_auth(&cluster).await;
    let shell = |line: &str| cluster.shell(&format!("export RDBCTL_TOKEN={admin}; {line}")).ok();
    shell("rdbctl collections create etcd --ordered");
    shell("for n in 1 2 3 4 5 6; do rdbctl put etcd k $n; done");
    let secret = owner(&cluster, "ann").await;
    let before = cluster.operator().audit(0).await.unwrap().len() as u64;
    let revision = cluster.operator().collection("etcd").await.unwrap().revision.unwrap();

    for (node, revision) in cluster.nodes.iter().zip(revision - 3..) {
        let base = node.client.base();
        let ann = Client::with_credentials(base, &cluster.ca, Protocol::Http2, &token(&secret));
        send(&ann, "POST", "/v3/kv/compaction", json!({"revision": revision})).await;
    }
    shell(&format!("rdbctl collections compact etcd {revision}"));
    shell("rdbctl backup b.backup && rdbctl collections restore etcd --from b.backup --into copy");

    let expected = "token:admin backup, token:admin begin_load, token:admin compact, \
                    token:admin create_collection, token:admin finish_load, token:ann etcd_compact";
    wait_for_actions(&cluster, before, expected).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_meta_group_a_compaction_succeeds_and_its_record_goes_to_the_log() {
    let cluster = Cluster::start_with(Options::default().replicas(1).groups(3)).await;
    let meta = cluster.voters(0).await;
    let mut holders = Vec::new();
    for gid in 1..=3 {
        holders.push((gid, cluster.voters(gid).await[0]));
    }
    let is_voter = |name: &str| meta.iter().any(|it| it.name == name);
    let (gid, holder) = holders.into_iter().min_by_key(|(_, node)| is_voter(&node.name)).unwrap();

    let admin = enable_auth(&cluster).await;
    let base = holder.client.base();
    let rdbctl =
        |line: &str| cluster.shell(&format!("RDBCTL_TOKEN={admin} rdbctl -e {base} {line}"));
    rdbctl("collections create c --ordered").ok();
    rdbctl(&format!("shard move {} --to {gid}", api::shard::for_key("c", b"").0)).ok();
    rdbctl("put c k v").ok();
    let revision = cluster.operator().collection("c").await.unwrap().revision.unwrap();

    meta.iter().filter(|node| node.name != holder.name).for_each(|node| node.pause());
    let client = Client::with_credentials(base, &cluster.ca, Protocol::Http2, &token(&admin));
    send(&client, "POST", "/v1/collections/c/compact", json!({"revision": revision})).await;
    until("the record in the node's log", WAIT_MAX, async || {
        let log = holder.log();
        let record = log.lines().find(|line| line.contains("the audit log may lack this act"));
        let is_whole = |line: &&str| line.contains("token:admin") && line.contains("compact");
        record.filter(is_whole).map(drop).ok_or("it has none".to_owned())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_of_a_key_has_the_revision_that_a_compaction_kept() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    cluster.shell("rdbctl collections create c --ordered").ok();
    cluster.shell("rdbctl put c k old && rdbctl put c k kept && rdbctl put c k2 other").ok();
    cluster.shell("rdbctl collections compact c 3").ok();

    let changes: Vec<Value> = cluster.shell("rdbctl history c k --exact -o json").json();
    assert_eq!(Vec::from_iter(changes.iter().map(|change| &change["value"])), [&json!("kept")]);
    cluster.shell("rdbctl history c --author web").fails(2, "token:web");
}
