//! Tests upgrades from release 0.4.0, the first with blobs, zones, quotas and users.

use api::cluster::AdminOp;
use api::collection::Layout;
use tests::Cluster;
use tests::released::V0_4;

use super::{coordination_requests, rolling_upgrade, upgrade_all_at_once};
use crate::backup::coordination::ok;

const QUOTA_BYTES: u64 = 1 << 30;
/// A value of this size is stored as a blob.
const BLOB: &[u8] = &[7; 8192];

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
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_all_at_once_keeps_all_data_and_deduplicates_old_requests() {
    upgrade_all_at_once(V0_4).await;
}
