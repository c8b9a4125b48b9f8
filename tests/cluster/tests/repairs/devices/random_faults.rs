//! Damages random sectors and cuts the power, while clients check every read and write.

use std::fs;
use std::path::PathBuf;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tests::deadline::until;
use tests::loop_disk::{BLOCK_BYTES, FileSystem, LoopDisk};
use tests::workload::{Size, Workload};
use tests::{Cluster, Node};

use super::{WAIT_MAX, on_disks, repairs_of, scrubbing, verify, wait_scrubbed};

const ROUNDS: usize = 10;
const SECTOR_BYTES: usize = 512;

/// Most blocks of a file are free or outdated, so a round damages several.
const BLOCKS_PER_ROUND: usize = 6;

/// `cargo xtask soak` runs this with other seeds.
#[tokio::test(flavor = "multi_thread")]
async fn damaged_sectors_and_power_cuts_lose_no_acknowledged_write() {
    let seed = std::env::var("RDB_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let rng = &mut SmallRng::seed_from_u64(seed);
    let file_systems = [FileSystem::Ext4, FileSystem::Ext4, FileSystem::Btrfs];
    let (cluster, disks) = on_disks(scrubbing(3).small_snapshots(), &file_systems).await;
    let size = Size { writers: 4, put_writers: 1, readers: 3, keys: 64 };
    let workload = Workload::start(cluster.clients(), "checked", size);

    for round in 0..ROUNDS {
        workload.wait_acknowledged(100, WAIT_MAX).await;
        let victim = rng.random_range(0..disks.len());
        let node = cluster.node(victim);
        let damage = damage_some_file(node, &disks[victim], rng);

        // Either the scrubber finds the damage, or the next start.
        let is_scrubbed = rng.random_bool(0.5);
        if is_scrubbed {
            wait_scrubbed(node).await;
        }
        let cut = if rng.random_bool(0.5) { vec![victim] } else { (0..disks.len()).collect() };
        cut_power(&cluster, &disks, &cut);

        let repairs = wait_sound(&cluster, node, &disks[victim]).await;
        println!(
            "seed {seed}, round {round}: {damage} on node {victim}, scrubbed: {is_scrubbed}, \
             power cut: {cut:?}, repairs: {repairs:?}"
        );

        // Earlier repairs must not count towards the node's limit.
        node.kill();
        let _absent = fs::remove_file(node.data.join("repairs"));
        disks[victim].start(node);
        node.wait_ready(WAIT_MAX).await;
    }

    let write_log = workload.finish().await;
    for client in cluster.clients() {
        println!("{:?}", write_log.verify(&[client]).await);
    }
}

/// Zeroes or changes sectors of one file. On btrfs, either makes their reads fail.
fn damage_some_file(node: &Node, disk: &LoopDisk, rng: &mut SmallRng) -> String {
    // The node must not give a block to another file between its search and its damage.
    node.pause();
    let files = files_of(disk);
    let file = files.choose(rng).unwrap();
    let file_bytes = fs::metadata(file).unwrap().len();
    let byte = if rng.random_bool(0.5) { 0 } else { rng.random() };

    let mut damaged = 0;
    for _ in 0..BLOCKS_PER_ROUND {
        let start = rng.random_range(0..BLOCK_BYTES / SECTOR_BYTES) * SECTOR_BYTES;
        let fill = |block: &mut [u8]| block[start..start + SECTOR_BYTES].fill(byte);
        damaged += usize::from(disk.damage(file, rng.random_range(0..file_bytes.max(1)), fill));
    }
    node.resume();

    let name = file.strip_prefix(disk.path("")).unwrap().display();
    format!("{damaged} sectors of {name} set to {byte}")
}

/// Returns the data files, the journal and the snapshots.
fn files_of(disk: &LoopDisk) -> Vec<PathBuf> {
    let folders = ["replication", "state/0", "state/1"].map(|folder| disk.path(folder));
    let entries = folders.iter().flat_map(|folder| fs::read_dir(folder).unwrap());
    let paths = entries.map(|entry| entry.unwrap().path());
    let is_small = |path: &PathBuf| path.ends_with("lock.mdb") || path.ends_with("marker");
    let mut files: Vec<_> = paths.filter(|path| path.is_file() && !is_small(path)).collect();
    files.sort();
    files
}

fn cut_power(cluster: &Cluster, disks: &[LoopDisk], nodes: &[usize]) {
    // A node that ran on would see its writes fail, which no power cut lets it.
    nodes.iter().for_each(|index| cluster.node(*index).pause());
    for index in nodes {
        disks[*index].cut_power();
        cluster.node(*index).kill();
    }

    for index in nodes {
        disks[*index].remount();
        disks[*index].start(cluster.node(*index));
    }
}

/// Waits until all nodes are ready and the damaged one has sound files. Returns what it repaired.
async fn wait_sound(cluster: &Cluster, damaged: &Node, disk: &LoopDisk) -> Vec<String> {
    wait_scrubbed(damaged).await;
    for node in &cluster.nodes {
        node.wait_ready(WAIT_MAX).await;
    }

    until("the end of all repairs", WAIT_MAX, async || {
        let repairs = repairs_of(damaged).await?;
        let verified = verify(cluster, damaged, disk);
        if verified.code != Some(0) || repairs.iter().any(|repair| !repair.finished) {
            return Err(format!("{repairs:?}, {verified:?}"));
        }
        Ok(repairs.into_iter().map(|repair| repair.part).collect())
    })
    .await
}
