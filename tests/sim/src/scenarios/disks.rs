//! Scenarios that check that writes continue while a majority has free disk space.

use std::time::Duration;

use oracle::workload::Reply;

use crate::scenario::Scenario;
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure};

/// Disks that are nearly full.
pub const ALL: [Scenario; 2] = [
    Scenario::new("full_disks", 5, full_disks)
        .about("Writes succeed until the disks of a majority are full; deletes still do"),
    Scenario::new("full_heir", 3, full_heir)
        .about("A node with a full disk leads only until another node has caught up"),
];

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
