//! Tests that no acknowledged write is lost or applied twice when processes are killed.

use std::time::{Duration, Instant};

use tests::clock::ProbeClock;
use tests::scrape::scrape;
use tests::workload::{Size, Workload};
use tests::{Cluster, Command, NODES, Options};

const READY_MAX: Duration = Duration::from_secs(60);
const PROGRESS_MAX: Duration = Duration::from_secs(60);
/// The longest write gap if the first ballot decides the election: at most 1.6 s until a follower
/// campaigns, plus a margin. Gaps are measured on a [`ProbeClock`].
const GAP_MAX: Duration = Duration::from_millis(2500);
/// The longest write gap if the first ballot fails. That can happen in any election, but is rare.
const SECOND_BALLOT_GAP_MAX: Duration = Duration::from_secs(5);

const CPU_SECONDS: &str = "process_cpu_seconds_total";

const BUSY: Size = Size { writers: 16, put_writers: 4, readers: 2, keys: 200 };

/// Kills every pair of nodes, then all nodes at once.
#[tokio::test(flavor = "multi_thread")]
async fn any_two_nodes_then_all_five_killed_under_load_lose_and_repeat_nothing() {
    let mut cluster = Cluster::start_with(Options::default().replicas(5)).await;
    let load = Workload::start(cluster.clients(), "crash", BUSY);
    load.wait_acknowledged(200, PROGRESS_MAX).await;
    for first in 0..NODES {
        for second in first + 1..NODES {
            let start = Instant::now();
            let pair = [cluster.node(first), cluster.node(second)];
            pair.iter().for_each(|node| node.kill());
            load.wait_acknowledged(100, PROGRESS_MAX).await;
            let served = start.elapsed();
            pair.iter().for_each(|node| node.start());
            for node in pair {
                node.wait_ready(READY_MAX).await;
            }
            load.wait_acknowledged(20, PROGRESS_MAX).await;
            eprintln!(
                "{first} and {second}: 100 writes after {served:?}, whole after {:?}",
                start.elapsed()
            );
        }
    }
    cluster.kill_all();
    let start = Instant::now();
    cluster.resume(&[]).await;
    eprintln!("all five: whole after {:?}", start.elapsed());
    load.wait_acknowledged(200, PROGRESS_MAX).await;
    let write_log = load.finish().await;
    let checked = write_log.verify(&cluster.clients()).await;
    assert!(checked.acknowledged > 1000, "too little happened: {checked:?}");
    assert!(checked.reads > 100, "too little was read: {checked:?}");
    cluster.wait_caught_up(READY_MAX).await;
}

/// Uses the default timeouts, and kills the leader of each group, including the meta group.
#[tokio::test(flavor = "multi_thread")]
async fn writes_flow_again_soon_after_a_leader_is_killed_under_64_writers() {
    let cluster = Cluster::start_with(Options::default().alone()).await;
    let size = Size { writers: 64, put_writers: 0, readers: 0, keys: 64 };
    let load = Workload::start(cluster.clients(), "failover", size);
    load.wait_acknowledged(1000, PROGRESS_MAX).await;
    let clock = ProbeClock::start(&cluster).await;
    let mut second_ballots = 0;
    for gid in [1, 2, 0, 1, 2] {
        let leader = cluster.leader(gid).await;
        let killed = Instant::now();
        leader.kill();
        load.wait_acknowledged(500, PROGRESS_MAX).await;
        cluster.wait_settled().await;
        load.wait_acknowledged(500, PROGRESS_MAX).await;
        let gaps = load.write_log().longest_gaps(killed, |from, to| clock.between(from, to));
        eprintln!("leader of group {gid} killed: longest gap by group {gaps:?}");
        assert!(gaps.values().all(|gap| *gap <= SECOND_BALLOT_GAP_MAX), "{gaps:?}");
        second_ballots += gaps.values().filter(|gap| **gap > GAP_MAX).count();
        leader.start_ready(READY_MAX).await;
        cluster.wait_caught_up(READY_MAX).await;
    }
    assert!(second_ballots <= 1, "{second_ballots} elections took longer than {GAP_MAX:?}");
    let write_log = load.finish().await;
    write_log.verify(&cluster.clients()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_killed_again_and_again_while_it_starts_recovers() {
    let cluster = Cluster::start_with(Options::default().small_snapshots()).await;
    let load = Workload::start(cluster.clients(), "restarts", BUSY);
    let node = cluster.holder(&[1, 2]).await;
    for attempt in 0..12_u64 {
        load.wait_acknowledged(50, PROGRESS_MAX).await;
        node.kill();
        node.start();
        // Each attempt is killed at a different point of startup.
        let uptime = Duration::from_millis(15 + attempt * 40);
        tokio::time::sleep(uptime).await;
        assert!(node.ended().is_none(), "it ended by itself:\n{}", node.log());
        tests::deadline::until("its lock", READY_MAX, async || {
            node.pid().map(|_| ()).ok_or_else(|| "not held yet".to_owned())
        })
        .await;
    }
    node.wait_ready(READY_MAX).await;
    let write_log = load.finish().await;
    cluster.wait_caught_up(READY_MAX).await;
    write_log.verify(&cluster.clients()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_loses_nothing_and_stops_cleanly() {
    let cluster = Cluster::start().await;
    let load = Workload::start(cluster.clients(), "rolling", BUSY);
    load.wait_acknowledged(100, PROGRESS_MAX).await;
    let clock = ProbeClock::start(&cluster).await;
    let start = Instant::now();
    for node in &cluster.nodes {
        let took = node.terminate();
        // openraft logs this when a message reaches a stopped group. One or two messages may
        // already have been in flight.
        let late = node.log().matches("failed to send RaftMsg").count();
        assert!(late <= 2, "{late} messages were passed on to groups that had stopped");
        load.wait_acknowledged(50, PROGRESS_MAX).await;
        let back = node.start_ready(READY_MAX).await;
        cluster.wait_caught_up(READY_MAX).await;
        eprintln!("{}: stopped in {took:?}, back in {back:?}", node.name);
    }
    let gaps = load.write_log().longest_gaps(start, |from, to| clock.between(from, to));
    eprintln!("rolling restart: longest gap by group {gaps:?}");
    let write_log = load.finish().await;
    write_log.verify(&cluster.clients()).await;
    // The bound allows for other clusters on this machine. A leadership transfer is far faster.
    let worst = 2 * GAP_MAX;
    assert!(gaps.values().all(|gap| *gap <= worst), "{gaps:?} exceeds {worst:?}");
}

/// A stale read contacts no other node, so it shows the node's own state.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_killed_alone_has_the_same_rows_as_the_others_afterwards() {
    let cluster = Cluster::start().await;
    let node = cluster.holder(&[1, 2]).await;
    for number in 0..200 {
        let (key, value) = (format!("k{number}"), format!("v{number}"));
        let through = if number < 100 { node } else { cluster.beside(node) };
        through.client.ok(&Command::put_key("rows", &key, &value)).await;
        if number == 100 {
            node.kill();
        }
    }
    node.start_ready(READY_MAX).await;
    cluster.wait_caught_up(READY_MAX).await;
    for number in 0..200 {
        let get = Command::get_key("rows", &format!("k{number}")).stale();
        let found = node.client.ok(&get).await.triple().value;
        assert_eq!(found, format!("v{number}"));
    }
}

/// A leader must not burn CPU on reconnecting to a dead follower.
#[tokio::test(flavor = "multi_thread")]
async fn a_dead_follower_costs_the_others_no_cpu() {
    const WATCHED: Duration = Duration::from_secs(4);
    const SHARE_MAX: f64 = 0.3;
    let cluster = Cluster::start_with(Options::default().alone()).await;
    cluster.holder(&[1, 2]).await.kill();
    cluster.wait_settled().await;
    let living = || cluster.running();
    let used = async || {
        let mut seconds = Vec::new();
        for node in living() {
            seconds.push(scrape(node).await.value(CPU_SECONDS));
        }
        seconds
    };
    let before = used().await;
    tokio::time::sleep(WATCHED).await;
    let after = used().await;
    for ((node, before), after) in living().zip(before).zip(after) {
        let share = (after - before) / WATCHED.as_secs_f64();
        eprintln!("{}: {share:.2} of a CPU", node.name);
        assert!(share < SHARE_MAX, "{}: {share:.2} of a CPU", node.name);
    }
}
