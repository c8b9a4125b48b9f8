//! Tests what `rdb recover` salvages when a majority of the nodes is permanently lost.

mod damage;

use serde_json::{Value, json};
use tests::{Cluster, Options};

use crate::backup::coordination::Written;
use crate::backup::fill;
use crate::placement::wait_until_any_zone_may_fail;

const SUMS: &str = "find cluster/rdb_replica_* -type f | sort | xargs sha256sum";

/// Runs `rdb recover` on directories of `old`, and restores a new cluster from the file.
async fn recovered(old: Cluster, directories: &str) -> Cluster {
    recovered_with_code(old, directories, 0).await
}

async fn recovered_with_code(old: Cluster, directories: &str, code: i32) -> Cluster {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("saved");
    let before = old.shell(SUMS).ok();
    let recover = format!("rdb recover {directories} --only-file --file {}", file.display());
    old.shell(&recover).fails(2, "must be permanently gone");
    let recovery = old.shell(&format!("{recover} --yes"));
    assert_eq!(recovery.code, Some(code), "{recovery:?}");
    assert_eq!(old.shell(SUMS).ok(), before);
    drop(old);
    Cluster::start_with(Options::default().nodes(1).restored(&file, &[])).await
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_uses_the_newest_survivor_and_keeps_the_originals() {
    let mut old = Cluster::start_with(Options::default().replicas(5)).await;
    fill(&old, 100);
    old.node(0).kill();
    old.shell("rdbctl group add").ok();
    fill(&old, 1_000);
    old.shell("rdb recover cluster/rdb_replica_1 --dry-run").fails(22, "stop its node first");
    old.wait_caught_up(std::time::Duration::from_secs(30)).await;
    let (rows, id) = (old.shell("rdbctl export").ok(), old.cluster_id.clone());
    let survivor =
        &old.voters(3).await.into_iter().find(|it| it.is_running()).unwrap().name.clone();
    old.kill_all();
    let both = &format!("cluster/rdb_replica_0 cluster/{survivor}");
    let found: Value = old.shell(&format!("rdb recover {both} --dry-run -o json")).json();
    let groups = found["groups"].as_array().unwrap();
    assert!(groups.len() == 4 && groups.iter().all(|it| it["node"] == *survivor), "{found}");
    assert_eq!(found["lost_shards"], "");
    let limited = old.shell(&format!("ulimit -v 4000000; rdb recover {both} --dry-run"));
    assert!(!limited.err.contains("damaged"), "{limited:?}");
    limited.fails(1, "address space");
    let new = recovered(old, both).await;
    assert_ne!(new.cluster_id, id);
    assert_eq!(new.shell("rdbctl export").ok(), rows);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_shards_fail_the_recovery_and_start_empty_after_a_restore() {
    let mut old = Cluster::start_with(Options::default().nodes(3).groups(1).replicas(3)).await;
    fill(&old, 1_000);
    old.shell("rdbctl group add --replicas 1").ok();
    old.wait_caught_up(std::time::Duration::from_secs(30)).await;
    let map = old.library().map(None).await.unwrap();
    let survivor = &format!("cluster/{}", old.beside(old.leader(2).await).name);
    old.kill_all();
    let dry_run = old.shell(&format!("rdb recover {survivor} --dry-run"));
    let lost = format!("512 shards are lost and will be empty: {}", map.groups[1].shards);
    assert!(dry_run.code == Some(22) && dry_run.out.contains(&lost), "{dry_run:?}");
    let new = recovered_with_code(old, survivor, 22).await;
    let left = new.shell("rdbctl export").ok().lines().count();
    assert!((400..600).contains(&left), "{left}");
    fill(&new, 1_000);
    assert_eq!(new.shell("rdbctl export").ok().lines().count(), 1_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn ttls_settings_and_leases_are_recovered() {
    let mut old = Cluster::start_with(Options::default().nodes(1)).await;
    let written = Written::to(&old).await;
    old.kill_all();
    written.assert_kept(&recovered(old, "cluster/rdb_replica_0").await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn zones_come_from_the_new_nodes_and_placement_settings_are_not_recovered() {
    let mut old = Cluster::start_with(Options::default().nodes(1).groups(1).zones("old")).await;
    fill(&old, 10);
    old.shell("rdbctl collection create events --ordered && rdbctl group add --for events").ok();
    old.shell("rdbctl cluster set leader_zone=old auto_groups=true").ok();
    let rows = old.shell("rdbctl export still").ok();
    old.kill_all();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("saved");
    let recover = "rdb recover cluster/rdb_replica_0 --only-file --yes --file";
    old.shell(&format!("{recover} {}", file.display())).ok();
    drop(old);

    let options = Options::default().nodes(4).replicas(3).groups(2).zones("a,b,c");
    let new = Cluster::start_with(options.restored(&file, &[])).await;
    wait_until_any_zone_may_fail(&new).await;
    let overview: Value = new.node(0).client.page("/v1/cluster").await.unwrap().json();
    let placement = &overview["placement"];
    assert_eq!(placement["node_zones"]["rdb_replica_0"], "a");
    assert_eq!(placement["settings"], json!({"leader_zone": null, "auto_groups": false}));
    assert_eq!(placement["dedicated_groups"], json!([]));
    assert_eq!(new.shell("rdbctl export still").ok(), rows);
}
