//! Tests that nodes find replicas that differ, and replace them only from a majority.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;
use tests::deadline::until;
use tests::replicas::{self, wait_for_checkpoints};
use tests::scrape::scrape;
use tests::{Cluster, Command, Node, Options};

const WAIT_MAX: Duration = Duration::from_secs(120);

async fn start() -> Cluster {
    let cluster = Cluster::start_with(Options::default().nodes(3).groups(1).may_diverge()).await;
    cluster.node(0).client.ok(&Command::put_key("rows", "first", "v")).await;
    cluster.wait_caught_up(WAIT_MAX).await;
    cluster
}

async fn health(node: &Node) -> Result<String, String> {
    Ok(node.client.page("/v1/health").await.map_err(|none| none.why)?.text())
}

async fn wait_for_health(node: &Node, words: &str) {
    until(words, WAIT_MAX, async || {
        let health = health(node).await?;
        health.contains(words).then_some(()).ok_or(health)
    })
    .await;
}

/// Waits until the cluster is healthy, and every node has found both groups equal.
async fn wait_until_equal(cluster: &Cluster) {
    for node in &cluster.nodes {
        until("equal replicas", WAIT_MAX, async || {
            let page = node.client.page("/v1/status").await.map_err(|none| none.why)?.text();
            let status: Value = serde_json::from_str(&page).map_err(|error| error.to_string())?;
            let is_equal = |gid| {
                let comparison = &status["comparisons"][gid];
                comparison["equal_age_ms"].is_u64() && comparison["difference"].is_null()
            };
            (is_equal("0") && is_equal("1")).then_some(()).ok_or(page)
        })
        .await;
    }
    wait_for_health(cluster.node(0), r#""summary":"healthy"#).await;
}

fn kept_folders(node: &Node) -> Vec<PathBuf> {
    let entries = fs::read_dir(node.data.join("diverged")).into_iter().flatten();
    entries.map(|entry| entry.unwrap().path()).collect()
}

async fn start_with_bug(node: &Node) {
    node.terminate();
    node.start_through(&["env".to_owned(), "RDB_INJECTED_BUG=clock-in-apply".to_owned()]);
    node.wait_ready(WAIT_MAX).await;
}

/// Makes the node apply some writes to `collection` with a bug, and then restarts it without that.
/// A new collection also changes the meta group.
async fn apply_differently(cluster: &Cluster, node: &Node, collection: &str) {
    start_with_bug(node).await;
    cluster.rdbctl_eventually(&format!("put {collection} expiring v --ttl 1h")).await;
    cluster.wait_caught_up(WAIT_MAX).await;
    node.terminate();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_has_applied_differently_is_replaced_but_not_from_its_own_snapshot() {
    let cluster = start().await;
    let odd = cluster.node(2);
    apply_differently(&cluster, odd, "others").await;
    odd.start_ready(WAIT_MAX).await;
    cluster.shell("rdbctl snapshot").ok();

    wait_for_health(
        cluster.node(0),
        &format!("{} has repaired damage to the state of group 1", odd.name),
    )
    .await;

    wait_until_equal(&cluster).await;
    replicas::compare(&cluster).await;
    let kept = kept_folders(odd);
    assert!(kept.iter().any(|folder| folder.join("state/1/data.mdb").exists()), "{kept:?}");
    assert!(cluster.nodes[..2].iter().all(|node| kept_folders(node).is_empty()));

    let status = cluster.shell("rdbctl status");
    assert!(status.out.contains("EQUAL") && status.out.contains("s ago"), "{}", status.out);
    let metrics = scrape(odd).await;
    assert_eq!(metrics.value(r#"rdb_replicas_differ{group="1"}"#), 0.0);
    assert!(metrics.value(r#"rdb_replicas_equal_age_seconds{group="1"}"#) > 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_replicas_that_differ_keep_their_data_until_the_third_returns() {
    let cluster = start().await;
    let [sound, down, odd] = [0, 1, 2].map(|index| cluster.node(index));
    apply_differently(&cluster, odd, "rows").await;
    down.terminate();
    odd.start();

    wait_for_health(sound, "the replicas of group 1 differ").await;
    assert!(health(sound).await.unwrap().contains("in: rows"));
    assert!(kept_folders(sound).is_empty() && kept_folders(odd).is_empty());

    down.start();
    wait_for_health(sound, &format!("{} has repaired damage to the state of group 1", odd.name))
        .await;
    wait_until_equal(&cluster).await;
    assert!(kept_folders(sound).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn no_backup_is_deleted_or_replaced_while_replicas_differ() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options::default().nodes(3).groups(1).may_diverge();
    let options =
        options.set("backup.to", folder.path().to_str().unwrap()).set("backup.every", "5s");
    let options = options.set("backup.keep_last", "1").set("backup.keep_daily", "0");
    let cluster = Cluster::start_with(options).await;
    cluster.shell("rdbctl put rows first v && rdbctl backup good.backup").ok();
    let wait_for_kept = async |what, is_wanted: fn(usize) -> bool| {
        until(what, WAIT_MAX, async || {
            let backups = cluster.library().backups().await.map_err(|error| error.to_string())?;
            let is_done = backups.nodes.iter().any(|node| is_wanted(node.kept));
            is_done.then_some(()).ok_or(format!("{backups:?}"))
        })
        .await;
    };

    let [sound, down, odd] = [0, 1, 2].map(|index| cluster.node(index));
    apply_differently(&cluster, odd, "rows").await;
    down.terminate();
    odd.start();
    wait_for_health(sound, "the replicas of group 1 differ").await;

    wait_for_kept("backups beyond the retention", |kept| kept >= 4).await;
    let status = cluster.shell("rdbctl backups status");
    assert!(status.code == Some(10) && status.out.contains("replicas differ"), "{status:?}");
    cluster.shell("rdbctl backup new.backup").fails(6, "replicas differ");
    cluster.shell("rdbctl backup good.backup --force").fails(2, "choose a new file");
    cluster.shell("rdbctl backup new.backup --force").ok();

    down.start();
    wait_until_equal(&cluster).await;
    wait_for_kept("the retention", |kept| kept == 1).await;
}

/// Makes two nodes go on without writes that the third has acknowledged. Returns the third, which
/// is down, the one that has lost the writes, and the one that never had them.
async fn lose_writes(cluster: &Cluster) -> [&Node; 3] {
    let leader = cluster.leader(1).await;
    let followers: Vec<_> = cluster.nodes.iter().filter(|node| node.name != leader.name).collect();
    let [forgetful, behind] = followers[..] else { unreachable!() };

    // One follower's disk loses writes that it had synced, and the other never had them.
    wait_for_checkpoints(forgetful).await;
    let journal = forgetful.replication().join("journal");
    let old_journal = fs::read(&journal).unwrap();
    behind.pause();
    for number in 0..5 {
        leader.client.ok(&Command::put_key("rows", &format!("lost-{number}"), "v")).await;
    }
    cluster.nodes.iter().for_each(Node::kill);
    fs::write(&journal, old_journal).unwrap();
    forgetful.start();
    behind.start();
    cluster.rdbctl_eventually("put rows later v").await;
    [leader, forgetful, behind]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_a_leader_contradicts_keeps_the_lost_writes_until_they_are_released() {
    let cluster = start().await;
    let [leader, forgetful, behind] = lose_writes(&cluster).await;

    leader.start();
    wait_for_health(behind, "acknowledged writes may be lost").await;
    leader.wait_ready(WAIT_MAX).await;
    replicas::compare(&cluster).await;
    assert!(!health(behind).await.unwrap().contains("check its disk"));

    // The report outlives a restart, and the replica can lead again.
    leader.kill();
    leader.start_ready(WAIT_MAX).await;
    wait_for_health(behind, "acknowledged writes may be lost").await;
    assert_eq!(scrape(leader).await.value("rdb_lost_writes_folders"), 1.0);
    forgetful.terminate();
    cluster.rdbctl_eventually("put rows last v").await;
    forgetful.start();

    let kept = kept_folders(leader).remove(0);
    let entries = cluster.shell(&format!("rdb inspect {} log --group 1", kept.display())).ok();
    assert!(entries.contains("lost-4"), "{entries}");

    cluster.shell(&format!("rdb recover {} --only-file --yes --file lost", kept.display())).ok();
    cluster.shell("rdbctl collections restore rows --from ./lost --into lost").ok();
    assert_eq!(cluster.shell("rdbctl get lost lost-4").ok().trim(), "v");

    fs::remove_dir_all(kept).unwrap();
    wait_until_equal(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_contradicted_node_restores_a_majority_while_the_third_node_stays_down() {
    let cluster = start().await;
    let [leader, forgetful, behind] = lose_writes(&cluster).await;
    forgetful.client.ok(&Command::get_key("rows", "later")).await;
    behind.kill();

    // The old leader returns in a term that has no committed entry yet.
    forgetful.terminate();
    forgetful.start();
    leader.start();

    wait_for_health(forgetful, "acknowledged writes may be lost").await;
    cluster.rdbctl_eventually("put rows last v").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_may_not_be_repaired_is_neither_served_nor_preferred_by_a_recovery() {
    let options = Options::default().nodes(3).groups(1).set("storage.auto_repair", "false");
    let mut cluster = Cluster::start_with(options.may_diverge()).await;
    let odd = cluster.node(0);
    apply_differently(&cluster, odd, "rows").await;

    // The second start finds only the record of the first.
    for _ in 0..2 {
        let ended = odd.run_to_end(&[], WAIT_MAX).await;
        assert_eq!(ended.code, Some(20), "{}", ended.output);
        assert!(ended.output.contains("set storage.auto_repair"), "{}", ended.output);
    }
    cluster.kill_all();

    let alone = cluster.shell("rdb recover cluster/rdb_replica_0 --dry-run");
    alone.fails(22, "has diverged");
    let report = cluster.shell("rdb recover cluster/rdb_replica_? --dry-run").ok();
    assert!(report.contains("All shards survived"), "{report}");

    // Without the record, a recovery compares the survivors itself.
    fs::remove_file(cluster.node(0).state(1).join("diverged")).unwrap();
    let two = cluster.shell("rdb recover cluster/rdb_replica_[01] --dry-run");
    two.fails(22, "differs from others");
    cluster.shell("rdb recover cluster/rdb_replica_? --dry-run").ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn data_groups_that_differ_are_repaired_without_a_restart_while_they_take_writes() {
    let cluster = Cluster::start_with(Options::default().nodes(3).groups(4).may_diverge()).await;
    let odd = cluster.node(2);
    let put = async |number: usize| {
        cluster.rdbctl_eventually(&format!("put rows k{number} v --ttl 1h")).await;
    };
    start_with_bug(odd).await;
    for number in 0..40 {
        put(number).await;
    }
    cluster.wait_caught_up(WAIT_MAX).await;
    odd.terminate();
    odd.start();

    let write = async {
        for number in 40.. {
            put(number).await;
        }
    };
    let repaired = async {
        for gid in 1..=4 {
            let words = format!("has repaired damage to the state of group {gid}");
            wait_for_health(cluster.node(0), &words).await;
        }
    };
    tokio::select! { () = write => unreachable!(), () = repaired => {} }
    wait_until_equal(&cluster).await;
    assert!((1..=4).all(|gid| {
        kept_folders(odd).iter().any(|folder| folder.join(format!("state/{gid}")).exists())
    }));

    // The bug may also change the meta group, which cannot be closed alone.
    let log = odd.log();
    let mut restarts = log.lines().filter(|line| line.contains("restarting to recover"));
    assert!(restarts.all(|line| line.contains("the replica of group 0 ")), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_replica_and_its_copy_do_not_outvote_the_correct_one() {
    let options = Options::default().nodes(3).groups(1).set("storage.log_keep_entries", "0");
    let cluster = Cluster::start_with(options.may_diverge()).await;
    let [sound, copy, odd] = [0, 1, 2].map(|index| cluster.node(index));
    start_with_bug(odd).await;
    copy.terminate();
    cluster.rdbctl_eventually("put rows expiring v --ttl 1h").await;
    odd.terminate();
    odd.start_ready(WAIT_MAX).await;
    wait_for_health(sound, "the replicas of group 1 differ").await;

    // The third node can only get the wrong state.
    until("a purged log", WAIT_MAX, async || {
        odd.client.request("POST", "/v1/snapshots", "").await.unwrap();
        let entries = cluster.shell(&format!("rdb inspect {} log --group 1", odd.data.display()));
        (!entries.out.contains("expiring")).then_some(()).ok_or(entries.out)
    })
    .await;
    sound.terminate();
    copy.start_ready(WAIT_MAX).await;
    cluster.rdbctl_eventually("put rows later v").await;
    sound.start_ready(WAIT_MAX).await;

    let both = format!("differs from {}, {}", copy.name, odd.name);
    until("three comparisons", WAIT_MAX, async || {
        let log = sound.log();
        let lines = log.lines().filter(|line| line.contains(&both) && line.contains("rows"));
        (lines.count() >= 3).then_some(()).ok_or(log)
    })
    .await;
    assert!(!sound.log().contains("group 1 has diverged"));
}
