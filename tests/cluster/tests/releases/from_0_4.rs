//! Tests upgrades from release 0.4.0, the first with blobs, zones, quotas and users.

use std::fs::{self, File};
use std::time::Duration;

use api::cluster::AdminOp;
use api::collection::Layout;
use tests::deadline::until;
use tests::released::V0_4;
use tests::{Cluster, Node, Options, released, shell};

use super::finishing::wait_until_status_names_as_too_old;
use super::{
    coordination_requests, has_voters, restart, rolling_upgrade, upgradable, upgrade_all_at_once,
};
use crate::backup::RESTORE;
use crate::backup::coordination::ok;

const QUOTA_BYTES: u64 = 1 << 30;
/// A value of this size is stored as a blob.
const BLOB: &[u8] = &[7; 8192];

/// Transactions that need cluster version 6. The first is read-only, and so bypasses the log.
pub(super) const NEW_TXNS: [&str; 2] = [
    r#"{"compare": [{"key": "n", "number": 0}]}"#,
    r#"{"then": [{"push": {"key": "n", "values": ["v"]}}]}"#,
];
const UPDATE: &str = r#"{"then": [{"update": {"key": "k", "ttl_ms": 3600000}}]}"#;

#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_keeps_all_writes_and_features() {
    let while_mixed = async |cluster: &mut Cluster| {
        assert_eq!(cluster.overview().await.level, 5);
        for node in &cluster.nodes {
            assert_eq!(node.client.page("/version").await.unwrap().json()["etcdserver"], "3.5.30");
        }
        for (method, path, body) in coordination_requests() {
            ok(cluster, method, &path, body).await;
        }
        let upgraded = &cluster.node(0).client;
        for txn in NEW_TXNS {
            let response = upgraded.request("POST", "/v1/txn/jobs", txn).await.unwrap();
            assert_eq!(response.header("rdb-error"), "upgrade_pending", "{response:?}");
        }
        ok(cluster, "POST", "/v1/txn/jobs", UPDATE).await;

        let client = cluster.library();
        client.set_quota("jobs", Some(QUOTA_BYTES)).await.unwrap();
        client.kv("jobs").put("blob", BLOB).await.unwrap();

        // The collection moves at least once, and each build takes a backup.
        let shards = Layout::Ordered.shards("jobs");
        for (to, node) in [(1, cluster.node(4)), (2, cluster.node(0))] {
            cluster.run_admin_op(AdminOp::Pin { shards, to }).await;
            let backup = format!("rdbctl --endpoints {} backup {to}.backup", node.client.base());
            cluster.shell_beside(&backup).await.ok();
        }
    };
    let cluster = rolling_upgrade(V0_4, while_mixed).await;

    let client = cluster.library();
    assert_eq!(client.collection("jobs").await.unwrap().quota.unwrap().max_bytes, QUOTA_BYTES);
    assert_eq!(client.kv("jobs").get("blob").await.unwrap().unwrap().value, BLOB);
    assert!(client.holder("jobs", "lock").await.unwrap().is_some());
    for txn in NEW_TXNS {
        ok(&cluster, "POST", "/v1/txn/jobs", txn).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_all_at_once_keeps_all_data_and_deduplicates_old_requests() {
    upgrade_all_at_once(V0_4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_names_a_node_that_goes_back_too_late() {
    let mut cluster = upgradable(V0_4, 3).await;
    restart(&cluster.nodes).await;
    has_voters(&cluster, 3).await;

    cluster.node(2).terminate();
    cluster.nodes[2].command[0] = cluster.binary().display().to_string();
    cluster.node(2).start();

    wait_until_status_names_as_too_old(&cluster, cluster.node(2)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_says_that_the_other_nodes_are_too_old() {
    let old = released::binary(V0_4).await;
    let mut cluster = Cluster::start_with(Options::default().nodes(3).binary(&old)).await;
    cluster.shell("rdbctl backup file").ok();
    cluster.kill_all();
    cluster.nodes.iter().for_each(Node::wipe);
    cluster.nodes[1..].iter().for_each(Node::start);

    let log = cluster.root().join("restore.log");
    let mut restore = shell::program(cluster.root(), "rdb");
    restore.args(RESTORE.split(' ').skip(1)).stderr(File::create(&log).unwrap());
    let mut restore = restore.spawn().unwrap();
    until("the cause", Duration::from_secs(90), async || {
        let text = fs::read_to_string(&log).unwrap();
        if text.contains("an older release; ") { Ok(()) } else { Err(text) }
    })
    .await;
    restore.kill().and_then(|()| restore.wait()).unwrap();
}
