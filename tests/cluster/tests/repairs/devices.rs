//! Damages the devices below real file systems, where the page cache hides it or reads fail.
//!
//! These tests need root, loop devices and btrfs, so only `cargo xtask soak` runs them.

mod random_faults;
mod write_outages;

use std::fs;
use std::path::PathBuf;

use api::status::{Diagnostics, Repair};
use tests::damage::{flip, positions};
use tests::deadline::until;
use tests::loop_disk::{BLOCK_BYTES, FileSystem, LoopDisk};
use tests::shell::ShellOutput;
use tests::{Cluster, Command, Node, Options};

use super::{VALUE, WAIT_MAX, keep_reading, wait_repaired};

const STATE: &str = "state/1/data.mdb";
const LOG: &str = "replication/data.mdb";
const JOURNAL: &str = "replication/journal";

/// The end of a value that takes several pages.
const TAIL: &str = "the end of a long value";

fn options(nodes: usize) -> Options {
    let options = Options::default().nodes(nodes).groups(1);
    options.set("storage.disk_reserve", "64MiB").set("storage.disk_floor", "8MiB")
}

fn scrubbing(nodes: usize) -> Options {
    options(nodes).set("storage.scrub_window", "2s")
}

/// Moves the nodes of a new cluster onto disks. Their files then have [`VALUE`] and [`TAIL`].
async fn on_disks(options: Options, file_systems: &[FileSystem]) -> (Cluster, Vec<LoopDisk>) {
    let cluster = Cluster::start_with(options).await;
    for (key, value) in [("k", VALUE.to_owned()), ("long", long_value()), ("hot", "v".to_owned())] {
        cluster.node(0).client.ok(&Command::put_key("rows", key, &value)).await;
    }
    cluster.wait_caught_up(WAIT_MAX).await;

    let mut disks = Vec::new();
    for (node, file_system) in cluster.nodes.iter().zip(file_systems) {
        node.terminate();
        let disk = LoopDisk::mount(node, *file_system);
        disk.start(node);
        node.wait_ready(WAIT_MAX).await;
        disks.push(disk);
    }
    (cluster, disks)
}

fn long_value() -> String {
    (0..3_000).map(|number| format!("{number} ")).chain([TAIL.to_owned()]).collect()
}

/// Flips a bit of the byte at `offset`, on the device only.
fn flip_byte(disk: &LoopDisk, file: &str, offset: u64) {
    let within = usize::try_from(offset).unwrap() % BLOCK_BYTES;
    let is_damaged = disk.damage(&disk.path(file), offset, |block| block[within] ^= 0x10);
    assert!(is_damaged, "the device lacks byte {offset} of {file}");
}

/// Flips a bit of each copy of `words`, on the device only.
fn flip_words(disk: &LoopDisk, file: &str, words: &str) {
    let block_bytes = BLOCK_BYTES as u64;
    let found = positions(&disk.path(file), words);
    let flip_in_block = |offsets: &&[u64]| {
        disk.damage(&disk.path(file), offsets[0], |block| {
            for offset in *offsets {
                block[usize::try_from(offset % block_bytes).unwrap()] ^= 0x10;
            }
        })
    };

    let blocks = found.chunk_by(|left, right| left / block_bytes == right / block_bytes);
    let flipped = blocks.filter(flip_in_block).count();
    assert!(flipped > 0, "the device lacks {words:?} of {file}");
}

fn verify(cluster: &Cluster, node: &Node, disk: &LoopDisk) -> ShellOutput {
    let nsenter = disk.nsenter().join(" ");
    cluster.shell(&format!("{nsenter} rdb inspect {} verify", node.data.display()))
}

async fn repairs_of(node: &Node) -> Result<Vec<Repair>, String> {
    let status = node.client.page("/v1/status").await.map_err(|none| none.why)?.text();
    let parsed: Diagnostics = serde_json::from_str(&status).map_err(|error| error.to_string())?;
    Ok(parsed.repairs)
}

/// Waits until a scrub pass has begun and finished.
async fn wait_scrubbed(node: &Node) {
    let passes = || node.log().matches("scrub pass finished").count();
    let goal = passes() + 2;
    until("a scrub pass", WAIT_MAX, async || (passes() >= goal).then_some(()).ok_or(node.log()))
        .await;
}

/// Kills the node, and checks that its device alone has all of its data.
async fn assert_device_is_sound(cluster: &Cluster, node: &Node, disk: &LoopDisk) {
    node.kill();
    disk.remount();
    verify(cluster, node, disk).ok();
    disk.start(node);
    node.wait_ready(WAIT_MAX).await;

    let long = node.client.ok(&Command::get_key("rows", "long")).await;
    assert!(long.triple().value == long_value());
}

fn take_snapshot(cluster: &Cluster, disk: &LoopDisk) -> String {
    cluster.shell("rdbctl snapshot").ok();
    let names = fs::read_dir(disk.path("state/1")).unwrap().map(|file| file.unwrap().file_name());
    let snapshot = names.map(PathBuf::from).find(|name| name.extension() == Some("gz".as_ref()));
    format!("state/1/{}", snapshot.unwrap().display())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scrubber_repairs_a_state_that_is_damaged_below_the_page_cache() {
    for (file_system, words) in [(FileSystem::Ext4, TAIL), (FileSystem::Btrfs, VALUE)] {
        let (cluster, disks) = on_disks(scrubbing(1), &[file_system]).await;
        let node = cluster.node(0);
        let _readers = keep_reading(&cluster);

        flip_words(&disks[0], STATE, words);

        wait_repaired(node, "the state of group 1").await;
        assert_device_is_sound(&cluster, node, &disks[0]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_write_of_the_meta_pages_is_repaired_although_the_device_passes_every_check() {
    let (cluster, disks) = on_disks(scrubbing(1), &[FileSystem::Ext4]).await;
    let node = cluster.node(0);
    let state = disks[0].path(STATE);
    let old = fs::read(&state).unwrap();
    node.client.ok(&Command::put_key("rows", "new", "v")).await;
    take_snapshot(&cluster, &disks[0]);

    node.pause();
    for (page, content) in (0..).zip(old.chunks(BLOCK_BYTES).take(2)) {
        let offset = page * BLOCK_BYTES as u64;
        assert!(disks[0].damage(&state, offset, |block| block.copy_from_slice(content)));
    }
    node.resume();

    wait_repaired(node, "the state of group 1").await;
    assert!(node.log().contains("is damaged; repairing it"), "{}", node.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn two_of_three_nodes_rewrite_their_damaged_logs_without_a_restart() {
    let file_systems = [FileSystem::Ext4, FileSystem::Btrfs];
    let (cluster, disks) = on_disks(scrubbing(3), &file_systems).await;

    disks.iter().for_each(|disk| flip_words(disk, LOG, VALUE));

    for (node, disk) in cluster.nodes.iter().zip(&disks) {
        wait_repaired(node, "the log").await;
        assert!(!node.log().contains("restarting"), "{}", node.log());
        assert_device_is_sound(&cluster, node, disk).await;
        assert_eq!(node.wait_id(WAIT_MAX).await, node.node_id);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_rewrites_its_damaged_journal_and_loses_no_write() {
    for file_system in [FileSystem::Ext4, FileSystem::Btrfs] {
        let (cluster, disks) = on_disks(scrubbing(1), &[file_system]).await;
        let node = cluster.node(0);
        node.client.ok(&Command::put_key("rows", "new", "in the journal")).await;

        flip_words(&disks[0], JOURNAL, "in the journal");

        wait_repaired(node, "the log").await;
        assert_device_is_sound(&cluster, node, &disks[0]).await;
        let new = node.client.ok(&Command::get_key("rows", "new")).await;
        assert_eq!(new.triple().value, "in the journal");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scrubber_replaces_a_snapshot_that_is_damaged_below_the_page_cache() {
    for file_system in [FileSystem::Ext4, FileSystem::Btrfs] {
        let (cluster, disks) = on_disks(scrubbing(1), &[file_system]).await;
        let node = cluster.node(0);
        let snapshot = take_snapshot(&cluster, &disks[0]);

        flip_byte(&disks[0], &snapshot, BLOCK_BYTES as u64);

        wait_repaired(node, "a snapshot of group 1").await;
        assert!(!node.log().contains("restarting"), "{}", node.log());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_in_bytes_that_nothing_needs_causes_no_repair() {
    let (cluster, disks) = on_disks(scrubbing(1), &[FileSystem::Ext4]).await;
    let node = cluster.node(0);
    let disk = &disks[0];
    let state = disk.path(STATE);

    // The padding of a meta page, the space after a long value, and the free pages.
    node.pause();
    flip_byte(disk, STATE, 2_000);
    flip_byte(disk, LOG, 2_000);
    flip_byte(disk, STATE, positions(&state, TAIL)[0] + 100);
    for offset in disk::pages::free_offsets(&state).unwrap() {
        disk.damage(&state, offset, |block| block.fill(0xAB));
    }
    node.resume();

    wait_scrubbed(node).await;
    verify(&cluster, node, disk).ok();
    assert_device_is_sound(&cluster, node, disk).await;
    assert_eq!(repairs_of(node).await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn inspect_finds_damage_below_the_page_cache() {
    let (cluster, disks) = on_disks(options(1), &[FileSystem::Ext4]).await;
    let node = cluster.node(0);
    let disk = &disks[0];
    verify(&cluster, node, disk).ok();

    flip_words(disk, LOG, VALUE);
    flip_words(disk, STATE, VALUE);
    let verified = verify(&cluster, node, disk);

    assert_eq!(verified.out.matches("differs from the page cache").count(), 2, "{verified:?}");
    verified.fails(20, "some data is damaged");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_after_a_fault_trusts_the_device_and_not_the_page_cache() {
    let (cluster, disks) = on_disks(scrubbing(1), &[FileSystem::Ext4]).await;
    let node = cluster.node(0);
    let disk = &disks[0];
    let log = disk.path(LOG);

    // Only the cache keeps the flips. A single node could not repair its log.
    node.pause();
    let intact = fs::read(&log).unwrap();
    let found = positions(&log, VALUE);
    found.iter().for_each(|offset| flip(&log, *offset));
    fs::File::open(&log).unwrap().sync_all().unwrap();
    for offset in found {
        let page = intact.chunks(BLOCK_BYTES).nth(usize::try_from(offset).unwrap() / BLOCK_BYTES);
        disk.damage(&log, offset, |block| block.copy_from_slice(page.unwrap()));
    }
    node.resume();

    wait_repaired(node, "the log").await;
    assert_eq!(node.wait_id(WAIT_MAX).await, node.node_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_meets_a_bad_sector_through_its_map_restarts_and_repairs_it() {
    let (cluster, disks) = on_disks(options(1), &[FileSystem::Btrfs]).await;
    let node = cluster.node(0);
    let disk = &disks[0];
    node.terminate();
    flip_words(disk, STATE, TAIL);
    disk::device::evict_files(&disk.path("state/1")).unwrap();

    // A start after a clean stop reads no rows.
    disk.start(node);
    node.wait_ready(WAIT_MAX).await;
    let _interrupted = node.send(&Command::get_key("rows", "long")).await;

    wait_repaired(node, "the state of group 1").await;
    assert_eq!(node.log().matches("(SIGBUS)").count(), 1, "{}", node.log());
    assert_device_is_sound(&cluster, node, disk).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_repairs_each_kind_of_unreadable_file() {
    let kinds = [(STATE, "the state of group 1"), (LOG, "the log"), (JOURNAL, "the log")];
    for (file, part) in kinds {
        let (cluster, disks) = on_disks(options(3), &[FileSystem::Btrfs]).await;
        let node = cluster.node(0);
        let disk = &disks[0];
        // A repair must do without this snapshot, and a start without its lock file.
        let snapshot = take_snapshot(&cluster, disk);
        node.client.ok(&Command::put_key("rows", "new", "in the journal")).await;
        cluster.wait_caught_up(WAIT_MAX).await;
        node.kill();

        disk.remount();
        flip_byte(disk, &snapshot, BLOCK_BYTES as u64);
        flip_byte(disk, "state/0/lock.mdb", 0);
        match file {
            JOURNAL => flip_words(disk, file, "in the journal"),
            _ => flip_byte(disk, file, 0),
        }
        disk.remount();
        disk.start(node);

        wait_repaired(node, part).await;
        assert!(!node.log().contains("SIGBUS"), "{}", node.log());
    }
}
