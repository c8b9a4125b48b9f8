//! Tests that a paused leader serves nothing stale, and that a paused follower causes no election.

use std::time::Duration;

use tests::disk::DiskProbe;
use tests::workload::{Size, Workload};
use tests::{Cluster, Options};

/// Several times the longest election timeout.
const PAUSE: Duration = Duration::from_millis(3500);
/// The default of `raft.election_min`. A longer stall of the machine may cause an election.
const ELECTION_MIN: Duration = Duration::from_millis(400);
const PROGRESS_MAX: Duration = Duration::from_secs(60);

/// Writers use the other nodes, while readers and put writers use only the paused node. Their
/// requests wait in its sockets, and are the first that it handles when it resumes.
#[tokio::test(flavor = "multi_thread")]
async fn resumed_leader_serves_no_stale_read_and_loses_no_acknowledged_write() {
    let cluster = Cluster::start().await;
    for round in 0..3 {
        let leader = cluster.leader(1 + round % 2).await;
        let awake = cluster.clients_but(leader.index);
        let paused = vec![leader.client.clone(), leader.client_http1.clone()];
        let size = Size { writers: 8, put_writers: 16, readers: 16, keys: 16 };
        let load = Workload::start_apart(awake, paused, &format!("pause-{round}"), size);
        load.wait_acknowledged(100, PROGRESS_MAX).await;
        leader.pause();
        tokio::time::sleep(PAUSE).await;
        load.wait_acknowledged(100, PROGRESS_MAX).await;
        leader.resume();
        load.wait_acknowledged(300, PROGRESS_MAX).await;
        cluster.wait_settled().await;
        let write_log = load.finish().await;
        let checked = write_log.verify(&cluster.clients()).await;
        assert!(checked.reads > 50, "too little was read: {checked:?}");
        cluster.wait_caught_up(PROGRESS_MAX).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_follower_costs_no_election_and_no_write() {
    // A machine too busy for heartbeats would elect for its own reasons.
    let cluster = Cluster::start_with(Options::default().alone()).await;
    let disk = DiskProbe::start(cluster.root());
    let leaders = [cluster.leader(1).await.index, cluster.leader(2).await.index];
    let voters = cluster.voters(1).await;
    let follower = voters.iter().find(|node| !leaders.contains(&node.index)).unwrap();
    let awake = cluster.clients_but(follower.index);
    let terms = terms(&cluster).await;
    let size = Size { writers: 8, put_writers: 4, readers: 2, keys: 64 };
    let load = Workload::start(awake, "strobe", size);
    for _ in 0..3 {
        follower.pause();
        load.wait_acknowledged(100, PROGRESS_MAX).await;
        tokio::time::sleep(PAUSE / 3).await;
        follower.resume();
        load.wait_acknowledged(100, PROGRESS_MAX).await;
    }
    let write_log = load.finish().await;
    write_log.verify(&cluster.clients()).await;
    cluster.wait_caught_up(PROGRESS_MAX).await;
    let after = self::terms(&cluster).await;
    let has_stalled = disk.longest_stall() >= ELECTION_MIN;
    assert!(after == terms || has_stalled, "there was an election: {terms:?} became {after:?}");
}

/// The terms of the data groups.
async fn terms(cluster: &Cluster) -> Vec<u64> {
    let statuses = cluster.statuses().await;
    let term = |gid| statuses.iter().filter_map(|status| Some(status.group(gid)?.term)).max();
    [1, 2].into_iter().map(|gid| term(gid).unwrap()).collect()
}
