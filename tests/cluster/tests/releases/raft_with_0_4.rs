//! Tests Raft between this build and release 0.4.0, which has an earlier version of openraft.
//!
//! Each test has one node of one build and two of the other. The single node can only lead with a
//! vote from the other build, and every message that it sends goes to the other build.

use std::path::Path;
use std::time::Duration;

use api::cluster::{AdminOp, PlacementChange};
use tests::deadline::until;
use tests::released::{self, V0_4};
use tests::replicas::compare;
use tests::scrape::scrape;
use tests::workload::Workload;
use tests::{Cluster, Node, Options, binary};

use super::{PROGRESS_MAX, READY_MAX, SIZE};

/// The only data group.
const GROUP: u32 = 1;
/// The node whose build differs from that of the other two.
const SINGLE: usize = 0;
/// The leader that is killed.
const KILLED: usize = 1;
/// The follower that needs a snapshot.
const LAGGING: usize = 2;
/// Each node has its own zone, so that `leader_zone` chooses the leader.
const ZONES: [&str; 3] = ["a", "b", "c"];
/// Allows for many attempts on a busy machine.
const LEADER_MAX: Duration = Duration::from_secs(90);

#[tokio::test(flavor = "multi_thread")]
async fn new_node_takes_over_from_old_ones_and_sends_them_a_snapshot() {
    takes_over_and_sends_a_snapshot(&binary::path(), &released::binary(V0_4).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_node_takes_over_from_new_ones_and_sends_them_a_snapshot() {
    takes_over_and_sends_a_snapshot(&released::binary(V0_4).await, &binary::path()).await;
}

async fn takes_over_and_sends_a_snapshot(single_build: &Path, other_build: &Path) {
    let options = Options::default().nodes(3).replicas(3).groups(1).zones(&ZONES.join(","));
    // One node stays old throughout, because the cluster version would otherwise rise.
    let old_build = released::binary(V0_4).await;
    let mut cluster = Cluster::start_with(options.small_snapshots().binary(&old_build)).await;
    for node in &mut cluster.nodes[KILLED..] {
        node.terminate();
        node.command[0] = other_build.display().to_string();
        node.start_ready(READY_MAX).await;
    }
    cluster.nodes[SINGLE].command[0] = single_build.display().to_string();
    let load = Workload::start(cluster.clients(), "mixed", SIZE);

    takes_over_by_transfer(&cluster, &load).await;
    leave_a_follower_behind(&cluster, &load).await;
    takes_over_by_election(&cluster).await;
    wait_for_installed_snapshot(cluster.node(LAGGING)).await;

    // The follower that installed the snapshot is part of every majority now.
    load.wait_acknowledged(50, PROGRESS_MAX).await;
    cluster.node(KILLED).start_ready(READY_MAX).await;
    load.finish().await.verify(&cluster.clients()).await;
    compare(&cluster).await;
}

/// Makes the single node the leader while its election timeout cannot expire. No process ends
/// meanwhile, so only a transfer can make it campaign.
async fn takes_over_by_transfer(cluster: &Cluster, load: &Workload) {
    let single = cluster.node(SINGLE);
    let no_timeout = ["env", "RDB_RAFT_ELECTION_MIN=1h", "RDB_RAFT_ELECTION_MAX=2h"];
    move_leaders_to(cluster, KILLED).await;
    single.terminate();
    load.wait_acknowledged(20, PROGRESS_MAX).await;
    single.start_through(&no_timeout.map(str::to_owned));
    single.wait_ready(READY_MAX).await;
    assert_ne!(release(single).await, release(cluster.node(KILLED)).await);

    let term_before = move_leaders_to(cluster, KILLED).await;
    assert!(move_leaders_to(cluster, SINGLE).await > term_before);
    load.wait_acknowledged(50, PROGRESS_MAX).await;

    // The election that follows needs the default timeout.
    move_leaders_to(cluster, KILLED).await;
    single.terminate();
    single.start_ready(READY_MAX).await;
}

/// Kills a follower, and has the others drop the log entries that it needs next.
async fn leave_a_follower_behind(cluster: &Cluster, load: &Workload) {
    cluster.node(LAGGING).kill();

    // This takes more entries than a log keeps, even if all writers share each entry.
    load.wait_acknowledged(150, PROGRESS_MAX).await;
    cluster.wait_caught_up(PROGRESS_MAX).await;
    cluster.shell_beside("rdbctl snapshot").await.ok();
}

/// Kills the leader. Only the single node has the log to succeed it, and it needs the vote of the
/// lagging follower.
async fn takes_over_by_election(cluster: &Cluster) {
    let term_before = move_leaders_to(cluster, KILLED).await;
    cluster.node(KILLED).kill();
    cluster.node(LAGGING).start();

    let term = until("an election", LEADER_MAX, || leading_term(cluster.node(SINGLE))).await;
    assert!(term > term_before);
}

/// Waits until the node has installed a snapshot since its last start.
async fn wait_for_installed_snapshot(node: &Node) {
    node.wait_ready(READY_MAX).await;

    let series = format!("rdb_snapshot_install_duration_seconds_count{{group=\"{GROUP}\"}}");
    until("the installation of a snapshot", PROGRESS_MAX, async || {
        let installed = scrape(node).await.value(&series);
        if installed >= 1.0 { Ok(()) } else { Err(format!("{series} is {installed}")) }
    })
    .await;
}

/// Requests transfers until the node at `index` leads the data group, and returns its term.
async fn move_leaders_to(cluster: &Cluster, index: usize) -> u64 {
    let node = cluster.node(index);
    let client = cluster.library();
    let zone = PlacementChange::default().with_leader_zone(Some(ZONES[index]));
    let requests = [zone.into(), AdminOp::BalanceLeaders.into()];

    until(&format!("a leadership transfer to {}", node.name), LEADER_MAX, async || {
        for request in &requests {
            client.administer(request, false).await.map_err(|error| error.to_string())?;
        }
        leading_term(node).await
    })
    .await
}

/// Returns the node's term if it leads the data group.
async fn leading_term(node: &Node) -> Result<u64, String> {
    match node.status().await?.group(GROUP) {
        Some(group) if group.leader.as_ref() == Some(&node.name) => Ok(group.term),
        other => Err(format!("{other:?}")),
    }
}

async fn release(node: &Node) -> String {
    let status = node.client.page("/v1/status").await.unwrap().json();
    status["release"].as_str().unwrap().to_owned()
}
