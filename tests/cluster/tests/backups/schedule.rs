//! Tests scheduled backups into a directory, and what operators see of them.

use std::fs;
use std::time::Duration;

use archive::testing::KeyPair;
use client::bulk::{Backups, NodeBackups};
use tests::deadline::until;
use tests::scrape::scrape;
use tests::{Cluster, Options};

const WAIT_MAX: Duration = Duration::from_secs(90);

/// Waits until every running node reports the wanted state.
async fn wait_for(cluster: &Cluster, what: &str, wanted: impl Fn(&NodeBackups) -> bool) -> Backups {
    let library = cluster.library();
    until(what, WAIT_MAX, async || {
        let backups = library.backups().await.map_err(|error| error.to_string())?;
        let is_complete = backups.nodes.len() == cluster.running().count();
        if is_complete && backups.nodes.iter().all(&wanted) {
            Ok(backups)
        } else {
            Err(format!("{backups:?}"))
        }
    })
    .await
}

fn has_rows(node: &NodeBackups, rows: u64) -> bool {
    let has_backup = node.last.as_ref().is_some_and(|last| last.rows == rows && last.encrypted);
    has_backup && node.error.is_none() && !node.overdue
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_directory_is_reported_and_backups_resume_without_the_first_node() {
    let folder = tempfile::tempdir().unwrap();
    let to = folder.path().join("backups");
    let unmounted = folder.path().join("unmounted");
    fs::create_dir(&to).unwrap();
    let keys = KeyPair::generate();
    let options = Options::default()
        .nodes(3)
        .set("backup.to", to.to_str().unwrap())
        .set("backup.every", "5s")
        .set("backup.recipients", &keys.recipient.to_string());
    let cluster = Cluster::start_with(options).await;
    cluster.shell("rdbctl put users alice 1").ok();
    wait_for(&cluster, "a backup of the first row", |node| has_rows(node, 1)).await;

    fs::rename(&to, &unmounted).unwrap();
    cluster.shell("rdbctl put users bob 2").ok();
    wait_for(&cluster, "an overdue backup", |node| node.overdue && node.error.is_some()).await;
    let status = cluster.shell("rdbctl backups status");
    assert_eq!(status.code, Some(10), "{}", status.err);
    assert!(status.out.contains(&format!("{} is overdue", to.display())), "{}", status.out);
    assert!(status.out.contains("scheduled backup on rdb_replica_2"), "{}", status.out);
    let metrics = scrape(cluster.node(1)).await;
    assert_eq!(metrics.value("rdb_backup_period_seconds"), 5.0);
    assert!(metrics.value("rdb_backup_failures_total") >= 1.0);
    assert!(metrics.value("rdb_backup_last_success_timestamp_seconds") > 1e9);
    cluster.node(1).terminate();
    cluster.node(1).start_ready(WAIT_MAX).await;
    assert!(!to.exists(), "a node must not write below a missing mount point");

    cluster.node(0).kill();
    fs::rename(&unmounted, &to).unwrap();
    let backups = wait_for(&cluster, "a backup of both rows", |node| has_rows(node, 2)).await;
    let file = to.join(&cluster.cluster_id).join(&backups.nodes[0].last.as_ref().unwrap().name);
    fs::write(cluster.root().join("key.txt"), keys.identity).unwrap();
    cluster.shell(&format!("rdbctl backup verify {} --identity key.txt", file.display())).ok();
}
