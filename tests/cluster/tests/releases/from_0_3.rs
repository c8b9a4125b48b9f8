//! Tests upgrades from release 0.3.0, the first with TTLs, history, leases and locks.

use api::cluster::AdminOp;
use api::{ShardSet, version};
use client::watch;
use futures::TryStreamExt;
use tests::released::{self, V0_3};
use tests::{Cluster, Options};

use super::{PROGRESS_MAX, coordination_requests, rolling_upgrade, upgrade_all_at_once};
use crate::backup::clocks::{assert_ttls_kept, write_after_a_wrong_clock};
use crate::backup::coordination::{Written, ok};

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_0_3_and_of_this_build_serve_as_one_cluster() {
    let while_mixed = async |cluster: &mut Cluster| {
        assert_eq!(cluster.overview().await.level, version::COORDINATION);
        for (method, path, body) in coordination_requests() {
            ok(cluster, method, &path, body).await;
        }
        let with_ttl = ShardSet::from_iter([api::shard::for_key("kept-90", b"ttl")]);
        let shards = with_ttl | api::collection::Layout::Ordered.shards("jobs");
        for (to, node) in [(1, cluster.node(4)), (2, cluster.node(0))] {
            cluster.run_admin_op(AdminOp::Pin { shards, to }).await;
            let backup = format!("rdbctl --endpoints {} backup {to}.backup", node.client.base());
            cluster.shell_beside(&backup).await.ok();
        }
    };
    let cluster = rolling_upgrade(V0_3, while_mixed).await;
    let client = cluster.library();
    assert!(client.kv("kept-90").get("ttl").await.unwrap().unwrap().ttl.is_some());
    let holder = client.holder("jobs", "lock").await.unwrap().unwrap();
    client.renew_lease("jobs", holder.lease.unwrap()).await.unwrap();
    let options = watch::Options::default().after(holder.token - 1);
    let watch = client.watch("jobs", options).await.unwrap();
    let mut changes = watch.try_filter(|batch| std::future::ready(!batch.events.is_empty()));
    let batch = tokio::time::timeout(PROGRESS_MAX, changes.try_next()).await.unwrap();
    assert_eq!(batch.unwrap().unwrap().events[0].row.key, holder.key);
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_0_3_opens_whole_and_its_requests_do_not_run_again() {
    upgrade_all_at_once(V0_3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_0_3_restores_above_a_chain_of_restores_by_0_3() {
    let release = released::binary(V0_3).await;
    let options = || Options::default().nodes(1);
    let folder = tempfile::tempdir().unwrap();
    let files = ["first", "second"].map(|name| folder.path().join(name));
    let mut old = Cluster::start_with(options().binary(&release)).await;
    let written = Written::to(&old).await;
    for file in &files {
        old.shell(&format!("rdbctl backup {}", file.display())).ok();
        drop(old);
        old = Cluster::start_with(options().binary(&release).restored(file, &[])).await;
    }
    let highest = old.library().kv("jobs").put("k", "v").await.unwrap().version;
    drop(old);
    let new = Cluster::start_with(options().restored(&files[0], &[])).await;
    assert!(written.assert_kept(&new).await > highest);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_0_3_took_after_a_wrong_clock_keeps_its_ttls() {
    let release = released::binary(V0_3).await;
    let mut old = Cluster::start_with(Options::default().nodes(1).binary(&release)).await;
    let written = write_after_a_wrong_clock(&mut old).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    old.shell(&format!("rdbctl backup {}", file.display())).ok();
    drop(old);
    let new = Cluster::start_with(Options::default().nodes(1).restored(&file, &[])).await;
    assert_ttls_kept(&new, written).await;
}
