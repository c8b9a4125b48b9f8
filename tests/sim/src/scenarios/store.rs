//! Scenarios on the latency of one client, service during a partition, and storage size.

use std::time::Duration;

use oracle::workload::Action;

use crate::clerk::{Clerk, Response};
use crate::scenario::{SNAPSHOT_LOG_BYTES, Scenario};
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure};

/// Single situations of the store.
pub const ALL: [Scenario; 5] = [
    Scenario::new("speed_3a", 3, speed).about("Sequential appends take at most 33.3 ms on average"),
    Scenario::new("speed_3b", 3, speed)
        .with_snapshots()
        .about("Sequential appends take at most 33.3 ms on average, with snapshots"),
    Scenario::new("one_partition", 5, one_partition)
        .about("Only the majority serves; the minority's requests complete after healing"),
    Scenario::new("snapshot_rpc", 3, snapshot_rpc)
        .with_snapshots()
        .about("A node that needs a snapshot catches up and completes a majority"),
    Scenario::new("snapshot_size", 3, snapshot_size)
        .with_snapshots()
        .about("An overwritten value leaves only its request id in the snapshot"),
];

/// What is left of a log when a snapshot was due and taken.
const LOG_BYTES_MAX: u64 = 8 * SNAPSHOT_LOG_BYTES;

/// Long enough for a request to succeed, if it can.
const SOON: Duration = Duration::from_secs(1);

/// Long enough for every node to check its log size and take a snapshot that is due.
const HOUSEKEEPING: Duration = Duration::from_secs(3);

/// Executes the actions sequentially, and returns their average latency.
fn one_by_one(
    scene: &mut Scene<'_, '_>,
    clerk: &Clerk,
    actions: impl Iterator<Item = (String, Action)>,
) -> Checked<Duration> {
    let start = scene.testbed.sim.elapsed();
    let mut count = 0;
    for (row, action) in actions {
        let sent = clerk.settle(&row, action);
        scene.until(COMMIT_MAX, "the request succeeds", |_| sent.is_done())?;
        count += 1;
    }
    Ok((scene.testbed.sim.elapsed() - start) / count)
}

/// A thousand appends, one after the other, take a syncing majority and two hops each.
fn speed(scene: &mut Scene<'_, '_>) -> Checked {
    const TAKES_MAX: Duration = Duration::from_micros(33_300);
    let leader = scene.leader()?;
    let clerk = scene.clerk([leader]);
    let appends = (0..1_000).map(|n| ("list-speed".to_owned(), Action::Append(format!("{n};"))));
    let takes = one_by_one(scene, &clerk, appends)?;
    ensure(takes <= TAKES_MAX, || format!("an append takes {takes:?}"))
}

/// A minority serves nothing. Its pending requests succeed after the partition heals.
fn one_partition(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let [a, b, c, d] = [1, 2, 3, 4].map(|by| scene.after(leader, by));
    scene.split(&[leader, a]);
    let [many, writer, reader] =
        [vec![b, c, d], vec![leader, a], vec![leader, a]].map(|reach| scene.clerk(reach));
    let put = many.settle("row-1", Action::Put("many".to_owned()));
    scene.until(COMMIT_MAX, "the majority serves", |_| put.is_done())?;

    let alone = [
        writer.settle("row-1", Action::Put("few".to_owned())),
        reader.settle("row-1", Action::Get),
    ];
    scene.pass(SOON)?;
    ensure(!alone.iter().any(Response::is_done), || "a minority served".to_owned())?;
    let again = many.settle("row-1", Action::Put("more".to_owned()));
    scene.until(SOON, "the majority still serves", |_| again.is_done())?;

    scene.heal();
    scene.all_done(&alone, COMMIT_MAX)
}

/// The majority purges entries that a node lacks. That node is then needed for a majority.
fn snapshot_rpc(scene: &mut Scene<'_, '_>) -> Checked {
    let all = scene.clerk(0..3);
    one_by_one(scene, &all, [("row-a".to_owned(), Action::Put("A".to_owned()))].into_iter())?;
    scene.split(&[0, 1]);
    let behind = scene.applied_anywhere();
    let many = scene.clerk(0..2);
    let puts = (0..50).map(|n| (format!("row-{n}"), Action::Put(format!("{n}"))));
    one_by_one(scene, &many, puts.chain([("row-b".to_owned(), Action::Put("B".to_owned()))]))?;
    scene.pass(HOUSEKEEPING)?;
    logs_are_short(scene)?;
    let purged = (0..2).map(|n| scene.purged(n)).min();
    ensure(purged > Some(behind), || format!("{purged:?} purged, {behind} when it went"))?;

    scene.split(&[0, 2]);
    let many = scene.clerk([0, 2]);
    let rows = [
        ("row-c", Action::Put("C".to_owned())),
        ("row-d", Action::Put("D".to_owned())),
        ("row-a", Action::Get),
        ("row-b", Action::Get),
        ("row-49", Action::Get),
    ];
    one_by_one(scene, &many, rows.into_iter().map(|(row, action)| (row.to_owned(), action)))?;
    scene.heal();
    scene.agree_all().map(drop)
}

fn logs_are_short(scene: &Scene<'_, '_>) -> Checked {
    let longest = scene.connected().into_iter().map(|n| scene.log_bytes(n)).max();
    ensure(longest <= Some(LOG_BYTES_MAX), || format!("a log holds {longest:?} bytes"))
}

/// An overwritten value leaves only its dedup record in the snapshot.
fn snapshot_size(scene: &mut Scene<'_, '_>) -> Checked {
    const REQUESTS: u64 = 800;
    const ROW_BYTES: u64 = 500;
    /// The size of a request's dedup record.
    const REQUEST_BYTES: u64 = 100;
    let clerk = scene.clerk(0..3);
    let puts = (0..REQUESTS / 2).flat_map(|n| {
        let row = || "row-x".to_owned();
        [(row(), Action::Put(format!("{n}"))), (row(), Action::Get)]
    });
    one_by_one(scene, &clerk, puts)?;
    scene.pass(HOUSEKEEPING)?;
    logs_are_short(scene)?;
    let largest = (0..3).map(|n| scene.snapshot_bytes(n)).max().unwrap_or_default();
    let allowed = ROW_BYTES + REQUEST_BYTES * REQUESTS / 2;
    ensure((1..=allowed).contains(&largest), || format!("a snapshot of {largest} bytes"))
}
