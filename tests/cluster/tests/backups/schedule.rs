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
pub(super) async fn wait_for(
    cluster: &Cluster,
    what: &str,
    wanted: impl Fn(&NodeBackups) -> bool,
) -> Backups {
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
    cluster.shell(&format!("rdbctl backup {} --unencrypted", to.display())).ok();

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

#[tokio::test(flavor = "multi_thread")]
async fn a_manual_backup_is_encrypted_to_the_recipients_of_the_nodes() {
    let keys = KeyPair::generate();
    let recipient = keys.recipient.to_string();
    let options = Options::default().nodes(1).set("backup.recipients", &recipient);
    let cluster = Cluster::start_with(options).await;
    fs::write(cluster.root().join("key.txt"), keys.identity).unwrap();

    cluster.shell("rdbctl backup ./file && rdbctl backup - >piped").ok();
    for file in ["file", "piped"] {
        cluster.shell(&format!("rdbctl backup verify {file}")).fails(1, "encrypted");
        cluster.shell(&format!("rdbctl backup verify {file} --identity key.txt")).ok();
    }
    cluster.shell("rdbctl backup ./plain --unencrypted && rdbctl backup verify plain").ok();

    let status = cluster.node(0).client.page("/v1/status").await.unwrap().text();
    assert!(!status.contains(&recipient), "the key would let a monitor forge backups");
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_beside_the_data_respect_the_reserve_and_are_still_pruned() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let to = cluster.root().join("backups");
    fs::create_dir(&to).unwrap();
    let restart = |variable: &str| {
        let common = "RDB_BACKUP_EVERY=5s RDB_BACKUP_KEEP_LAST=1 RDB_BACKUP_KEEP_DAILY=0";
        let mut words = vec!["env".to_owned(), format!("RDB_BACKUP_TO={}", to.display())];
        words.extend(common.split(' ').chain([variable]).map(str::to_owned));
        cluster.node(0).terminate();
        cluster.node(0).start_through(&words);
    };

    restart("RDB_BACKUP_PRUNE=false");
    wait_for(&cluster, "backups beyond keep_last", |node| node.kept >= 3).await;

    restart("RDB_STORAGE_DISK_RESERVE=1000000GiB");
    let full =
        wait_for(&cluster, "a lack of space", |node| node.lacks_space && node.kept == 1).await;
    let status = cluster.shell("rdbctl backups status");
    assert!(status.code == Some(10) && status.out.contains("does not fit"), "{status:?}");
    assert!(cluster.node(0).log().contains("deleted an expired backup"));
    cluster.shell("rdbctl backup backups/manual").fails(1, "share its disk with a node");
    assert!(!to.join("manual").exists());
    cluster.shell("rdbctl backup - | rdbctl backup verify -").ok();

    restart("RDB_BACKUP_PRUNE=true");
    let is_new = |node: &NodeBackups| node.last.is_some() && node.last != full.nodes[0].last;
    wait_for(&cluster, "a new backup", is_new).await;
}
