//! Scenarios that check that writes continue while a majority has free disk space, and that space
//! comes back by itself.

use std::time::Duration;

use api::row::KeyRange;
use api::service::{Call, Collections, Get, Kv, RequestError, Transaction};
use api::txn::{OpResult, Txn, TxnOp};
use api::{Condition, Operation};
use oracle::workload::Reply;

use crate::coordination::adapter::settings;
use crate::disk::Volume;
use crate::frontend::valid_write;
use crate::scenario::Scenario;
use crate::scene::calls::{LONG_CALL, get, put};
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure, same};

/// Disks that are nearly full.
pub const ALL: [Scenario; 7] = [
    Scenario::new("trim_waits_for_slow_replicas", 3, trim_waits_for_slow_replicas)
        .with_disk_reserve(1 << 30)
        .about("On full disks, a delete's history stays until slow replicas have read its result"),
    Scenario::new("trim_passes_a_stalled_replica", 3, trim_passes_a_stalled_replica)
        .with_disk_reserve(1 << 30)
        .about("A replica that is at fault does not keep history on the full disks of the others"),
    Scenario::new("purge_beside_a_hung_follower", 3, purge_beside_a_hung_follower)
        .with_snapshots()
        .about("The entries in flight to a follower whose log hangs hold up no purge for long"),
    Scenario::new("follower_at_its_floor", 3, follower_at_its_floor).with_snapshots().about(
        "A follower at its floor takes no entries, holds up no purge, and resumes by itself",
    ),
    Scenario::new("disks_fill_with_history", 3, disks_fill_with_history)
        .with_disk_reserve(RESERVE_BYTES)
        .about("History gives way to overwrites; after rows fill the disks, deletes free them"),
    Scenario::new("full_disks", 5, full_disks)
        .about("Writes succeed until the disks of a majority are full; deletes still do"),
    Scenario::new("full_heir", 3, full_heir)
        .about("A node with a full disk leads only until another node has caught up"),
];

const NAME: &str = "ordered";

/// A reserve with space for the history of a burst of deletes.
const RESERVE_BYTES: u64 = 32 << 20;

/// How many rounds of writes every node gets. They outlast the time until all nodes know which disk
/// is full and another node leads.
const ROUNDS: usize = 20;
const ROUND: Duration = Duration::from_millis(250);

/// The timeout for electing the only eligible node.
const ELECTED_MAX: Duration = Duration::from_secs(5);

/// How long a node with a full disk may keep leading once another node is eligible.
const TRANSFER_MAX: Duration = Duration::from_secs(15);

/// The leader's disk fills up, then the next leader's. No node rejects a write until the disks of a
/// majority are full.
fn full_disks(scene: &mut Scene<'_, '_>) -> Checked {
    let mut full = Vec::new();
    for _ in 0..scene.size() / 2 {
        let leader = scene.leader()?;
        scene.testbed.fill_disk(leader);
        full.push(leader);
        write_everywhere(scene)?;
        let next = scene.leader()?;
        ensure(!full.contains(&next), || format!("{next} leads, and {full:?} are full"))?;
    }
    let leader = scene.leader()?;
    scene.testbed.fill_disk(leader);
    scene.pass(ROUND * 20)?;
    for n in scene.all_but(&[]) {
        let (write, delete) = (scene.submit(n), scene.submit_delete(n));
        scene.all_done(&[delete], COMMIT_MAX)?;
        scene.until(COMMIT_MAX, "the write ends", |_| write.get().is_some())?;
        let rejected = matches!(write.get(), Some(Reply::NotApplied(why)) if why.contains("disk"));
        ensure(rejected, || format!("with {full:?} and {leader} full, {n} says {write:?}"))?;
    }
    scene.testbed.empty_disk(leader);
    scene.pass(ROUND * 20)?;
    write_everywhere(scene)
}

fn purge_beside_a_hung_follower(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let hung = scene.after(leader, 1);
    scene.agree_all()?;
    scene.testbed.node(hung).disk.set_hung(Some(Volume::Log));
    scene.agree(2)?;
    let index = scene.agree(2)?;

    scene.request_snapshots();
    scene.until(2 * TRANSFER_MAX, "the leader purges", |scene| scene.purged(leader) >= index)?;
    scene.testbed.node(hung).disk.set_hung(None);
    scene.agree_all().map(drop)
}

fn follower_at_its_floor(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let full = scene.after(leader, 1);
    scene.agree_all()?;
    scene.testbed.node(full).disk.set_free_bytes(Some(0));
    scene.pass(ROUND * 8)?;

    let last = scene.last_index(full);
    let index = scene.agree(2)?;
    scene.pass(ROUND * 40)?;
    let through_full = scene.submit(full);
    scene.all_done(&[through_full], COMMIT_MAX)?;
    same("the last index of the full node", scene.last_index(full), last)?;

    scene.request_snapshots();
    scene.until(TRANSFER_MAX, "the leader purges", |scene| scene.purged(leader) >= index)?;
    scene.testbed.empty_disk(full);
    scene.agree_all().map(drop)
}

/// Writes through every node for some seconds, and checks that all writes succeed.
fn write_everywhere(scene: &mut Scene<'_, '_>) -> Checked {
    let mut responses = Vec::new();
    for _ in 0..ROUNDS {
        for n in scene.all_but(&[]) {
            responses.push(scene.submit(n));
        }
        scene.pass(ROUND)?;
    }
    scene.all_done(&responses, COMMIT_MAX)
}

/// The only node that has all entries has a full disk. It leads until another node can.
fn full_heir(scene: &mut Scene<'_, '_>) -> Checked {
    let old = scene.leader()?;
    let [heir, behind] = [1, 2].map(|by| scene.after(old, by));
    scene.testbed.fill_disk(heir);
    scene.cut(behind);
    let last = scene.submit(old);
    scene.all_done(&[last], COMMIT_MAX)?;
    scene.crash(old);
    scene.join(behind);
    scene.until(ELECTED_MAX, "the full one leads", |scene| scene.leads(heir).is_some())?;
    scene.start(old);
    scene.until(TRANSFER_MAX, "a node with free space leads", |scene| {
        scene.reign(&[old, behind, heir]).is_some_and(|reign| reign.leader != heir)
    })?;
    scene.agree_all().map(drop)
}

/// Overwrites take twice the usable space, and none is rejected. New rows then fill the disks,
/// and deleting half of them is enough for writes to resume.
fn disks_fill_with_history(scene: &mut Scene<'_, '_>) -> Checked {
    const VALUE_BYTES: usize = 200_000;
    const ROWS_PER_DISK: usize = 120;
    for n in scene.all_but(&[]) {
        scene
            .testbed
            .node(n)
            .disk
            .set_capacity(RESERVE_BYTES + (ROWS_PER_DISK * VALUE_BYTES) as u64);
    }
    create_collection(scene)?;
    let value = "v".repeat(VALUE_BYTES);
    let put_row = |row: usize| put(NAME, &row.to_string(), &value, Condition::Always);
    for round in 0..2 * ROWS_PER_DISK {
        scene.write(round % 3, LONG_CALL, put_row(0))??;
        scene.pass(ROUND / 2)?;
    }

    let mut rows = 0;
    let error = loop {
        match scene.write(0, LONG_CALL, put_row(rows))? {
            Ok(_) => rows += 1,
            Err(error) => break error,
        }
        ensure(rows < 2 * ROWS_PER_DISK, || "the disks never filled up".to_owned())?;
    };
    let is_full = matches!(&error, RequestError::Unavailable(why) if why.is_out_of_space());
    ensure(is_full && rows > ROWS_PER_DISK / 2, || format!("{error} after {rows} rows"))?;

    for row in 0..rows / 2 {
        let delete =
            Operation::Delete { key: row.to_string().into(), condition: Condition::Always };
        scene.write(0, LONG_CALL, valid_write(NAME, delete))??;
    }
    scene.pass(Duration::from_secs(20))?;
    for row in 0..rows / 8 {
        scene.write(row % 3, LONG_CALL, put_row(row))??;
    }
    scene.agree_all().map(drop)
}

fn trim_waits_for_slow_replicas(scene: &mut Scene<'_, '_>) -> Checked {
    let version = write_rows_and_fill_disks(scene)?;
    let leader = scene.leader()?;
    // Neither follower is at fault, because the group cannot do without both.
    let followers = scene.all_but(&[leader]);
    followers.iter().for_each(|n| scene.testbed.node(*n).disk.set_hung(Some(Volume::State)));

    let deleting = scene
        .testbed
        .node(scene.after(leader, 1))
        .call(async |node| node.txn(Call::within(TRANSFER_MAX), delete_all()).await);
    scene.pass(ROUND * 20)?;
    followers.iter().for_each(|n| scene.testbed.node(*n).disk.set_hung(None));

    let results = scene.wait_for(deleting)??.results;
    let has_count = matches!(results.as_deref(), Some([OpResult::Deleted { count: 6, .. }]));
    ensure(has_count, || format!("the delete has the results {results:?}"))?;
    expect_trim(scene, leader, version)
}

fn trim_passes_a_stalled_replica(scene: &mut Scene<'_, '_>) -> Checked {
    let version = write_rows_and_fill_disks(scene)?;
    let leader = scene.leader()?;
    let stalled = scene.after(leader, 1);
    scene.testbed.node(stalled).disk.set_hung(Some(Volume::State));

    scene.call(leader, async |node| node.txn(LONG_CALL, delete_all()).await)??;
    expect_trim(scene, leader, version)?;
    scene.testbed.node(stalled).disk.set_hung(None);
    Ok(())
}

fn create_collection(scene: &mut Scene<'_, '_>) -> Checked {
    scene.call(0, async |node| {
        node.create_collection(LONG_CALL, NAME.into(), Some(settings(true))).await
    })??;
    Ok(())
}

/// Writes more than the history that a full disk keeps. Returns the last version.
fn write_rows_and_fill_disks(scene: &mut Scene<'_, '_>) -> Checked<u64> {
    create_collection(scene)?;
    scene.fill(NAME, &["a", "b", "c", "d", "e"].map(String::from), 1_000_000)?;
    let written = scene.write(0, LONG_CALL, put(NAME, "row", "v", Condition::Always))??;

    (0..scene.size()).for_each(|n| scene.testbed.fill_disk(n));
    scene.pass(ROUND * 20)?;
    Ok(written.result.version())
}

fn delete_all() -> Transaction {
    let delete = TxnOp::Delete { range: KeyRange::default(), previous: false };
    let txn = Txn { then: vec![delete], ..Txn::default() };
    Transaction::new(NAME.to_owned(), txn, 0).expect("a delete is within all limits")
}

/// Checks that the deleted row soon leaves the history.
fn expect_trim(scene: &mut Scene<'_, '_>, node: usize, version: u64) -> Checked {
    scene.pass(ROUND * 32)?;
    let past = scene.read(node, LONG_CALL, Get { revision: Some(version), ..get(NAME, "row") })?;
    let is_trimmed = matches!(past, Err(RequestError::Compacted { .. }));
    ensure(is_trimmed, || "the deleted row is still in the history".to_owned())
}
