//! Tests a node's memory use, and its restart time with a large data set.

use std::time::{Duration, Instant};

use tests::bulk::Bulk;
use tests::clock::ProbeClock;
use tests::deadline::until;
use tests::{Cluster, Options, process};

const MEGABYTE: u64 = 1 << 20;
const IDLE_MAX: u64 = 150 * MEGABYTE;
/// Covers queues, log tails and caches under load. Memory-mapped files are not counted.
const LOADED_MAX: u64 = 400 * MEGABYTE;
/// The limit on a restart, on a [`ProbeClock`].
const START_MAX: Duration = Duration::from_secs(10);
const WAIT_MAX: Duration = Duration::from_secs(60);
const SAMPLE: Duration = Duration::from_millis(200);

const BULK: Bulk = Bulk { rows: 40_000, value_bytes: 100, writers: 128 };

#[tokio::test(flavor = "multi_thread")]
async fn node_memory_is_bounded_and_restarts_after_a_kill_are_fast() {
    let mut cluster = Cluster::start_with(Options::default().alone()).await;
    eprintln!("a new cluster was up after {:?}", cluster.started_within);
    for node in &cluster.nodes {
        let idle = node.resident_bytes();
        eprintln!("{}: {} MiB idle", node.name, idle / MEGABYTE);
        assert!(idle <= IDLE_MAX, "{}: {idle}", node.name);
    }
    let pids: Vec<u32> = cluster.nodes.iter().filter_map(tests::Node::pid).collect();
    let watch = tokio::spawn(async move {
        let mut most = 0;
        loop {
            let now = pids.iter().filter_map(|&pid| process::anonymous_bytes(pid)).max();
            most = most.max(now.unwrap_or_default());
            tokio::time::sleep(SAMPLE).await;
            if pids.iter().all(|&pid| !process::is_running(pid)) {
                return most;
            }
        }
    });
    let loaded = BULK.load(&cluster.clients()).await;
    eprintln!("{} rows in {:?}: {:.0}/s", BULK.rows, loaded.took, loaded.rows_per_second);
    BULK.verify(&cluster.clients(), 200).await;

    let clock = ProbeClock::start(&cluster).await;
    let node = cluster.node(0);
    node.kill();
    let start = Instant::now();
    node.start_ready(WAIT_MAX).await;
    let took = clock.since(start);
    eprintln!("one node was ready {took:?} after its start");
    assert!(took <= START_MAX, "{took:?}");

    cluster.kill_all();
    let most = watch.await.unwrap();
    eprintln!("at most {} MiB, mapped files not counted", most / MEGABYTE);
    assert!(most <= LOADED_MAX, "{most}");

    let start = Instant::now();
    cluster.resume(&[]).await;
    let took = clock.since(start);
    eprintln!("all nodes were ready and led {took:?} after their start");
    assert!(took <= START_MAX, "{took:?}");
    BULK.verify(&cluster.clients(), 200).await;
    until("little memory again", WAIT_MAX, async || {
        let held = |node: &tests::Node| process::anonymous_bytes(node.pid()?);
        let most = cluster.nodes.iter().filter_map(held).max().unwrap_or_default();
        if most <= IDLE_MAX { Ok(()) } else { Err(format!("{most} bytes")) }
    })
    .await;
}
