//! Fails all writes of real devices for a second, again and again, under large and small writes.

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tests::deadline::until;
use tests::loop_disk::{FileSystem, LoopDisk};
use tests::workload::{Size, Workload};
use tests::{Client, Cluster, Command};
use tokio::time::{Instant, sleep, timeout_at};

use super::{WAIT_MAX, on_disks, scrubbing, verify};

const OUTAGES: usize = 50;
const OUTAGE: Duration = Duration::from_secs(1);

/// A write of this size bypasses the journal, and is a commit of LMDB.
const LARGE_BYTES: usize = 300_000;

/// The large values of one outage, which must fit on a disk many times.
const LARGE_WRITES_MAX: usize = 100;

/// `cargo xtask soak` runs this with other seeds.
#[tokio::test(flavor = "multi_thread")]
async fn write_outages_lose_no_acknowledged_write_and_cause_no_repair() {
    let seed = std::env::var("RDB_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let rng = &mut SmallRng::seed_from_u64(seed);
    let (cluster, disks) = on_disks(scrubbing(3).small_snapshots(), &[FileSystem::Ext4; 3]).await;
    let size = Size { writers: 4, put_writers: 1, readers: 3, keys: 64 };
    let workload = Workload::start(cluster.clients(), "checked", size);

    for outage in 0..OUTAGES {
        let lead_time = Duration::from_millis(rng.random_range(100..500));
        let end = Instant::now() + lead_time + OUTAGE;
        let large = tokio::spawn(write_large(cluster.clients(), outage, end));
        sleep(lead_time).await;

        // The disks of a cluster may share one storage system.
        let is_shared = rng.random_bool(0.5);
        let failing = if is_shared { &disks[..] } else { &disks[outage % 3..][..1] };
        failing.iter().for_each(LoopDisk::fail_writes);
        sleep(OUTAGE).await;
        failing.iter().for_each(LoopDisk::allow_writes);

        recover(&cluster, &disks, &workload).await;
        let acknowledged = large.await.unwrap();
        println!("seed {seed}, outage {outage}: {} large writes", acknowledged.len());
        check_and_delete(&cluster.node(0).client, &acknowledged).await;
    }

    let write_log = workload.finish().await;
    for (node, disk) in cluster.nodes.iter().zip(&disks) {
        write_log.verify(std::slice::from_ref(&node.client)).await;
        verify(&cluster, node, disk).ok();
        assert_eq!(node.wait_id(WAIT_MAX).await, node.node_id);
        let completed = node.log().matches("completed the last commit").count();
        let faults = node.log().matches("Input/output error").count();
        println!("{} has logged {faults} errors, and completed {completed} commits", node.name);
        assert!(faults > 0, "the device of {} has never failed; put TMPDIR on ext4", node.name);
    }
}

fn large_value(key: &str) -> String {
    key.repeat(LARGE_BYTES / key.len())
}

/// Puts large values until `end`, and returns the keys that were acknowledged.
async fn write_large(clients: Vec<Client>, outage: usize, end: Instant) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for (number, client) in (0..LARGE_WRITES_MAX).zip(clients.iter().cycle()) {
        let key = format!("{outage}-{number};");
        let put = Command::put_key("large", &key, &large_value(&key));
        let Ok(reply) = timeout_at(end, client.send(&put)).await else { break };
        if reply.is_ok_and(|response| response.status == 200) {
            acknowledged.push(key);
        }
    }
    acknowledged
}

/// Starts the nodes that have exited, as an operator would, until all have served for a while.
async fn recover(cluster: &Cluster, disks: &[LoopDisk], workload: &Workload) {
    // A node may report a failed checkpoint only at its next write, so it must pass twice.
    for _ in 0..2 {
        let goal = workload.write_log().count() + 20;
        until("the recovery of all nodes", WAIT_MAX, async || {
            start_exited(cluster, disks);
            for node in &cluster.nodes {
                let ready = node.client.page("/readyz").await.map_err(|_| node.log())?;
                (ready.status == 200).then_some(()).ok_or_else(|| node.log())?;
            }
            let has_served = workload.write_log().count() >= goal;
            has_served.then_some(()).ok_or_else(|| workload.write_log().last_failure())
        })
        .await;
    }
}

fn start_exited(cluster: &Cluster, disks: &[LoopDisk]) {
    for (node, disk) in cluster.nodes.iter().zip(disks) {
        assert!(!node.data.join("repairs").exists(), "{}", node.log());
        let Some(status) = node.ended() else { continue };
        assert_eq!(status.code(), Some(20), "{}", node.log());

        // ext4 turns read-only if the outage hits its own journal.
        if !disk.is_writable() {
            disk.remount();
        }
        disk.start(node);
    }
}

async fn check_and_delete(client: &Client, keys: &[String]) {
    let succeed = async |command: Command| {
        until("a response", WAIT_MAX, async || {
            let response = client.send(&command).await.map_err(|none| none.why)?;
            if response.status == 200 { Ok(response) } else { Err(response.text()) }
        })
        .await
    };

    for key in keys {
        let stored = succeed(Command::get_key("large", key)).await.triple().value;
        assert!(stored == large_value(key), "{key} has {} bytes", stored.len());
        succeed(Command::delete_key("large", key)).await;
    }
}
