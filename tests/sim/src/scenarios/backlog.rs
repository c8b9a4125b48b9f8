//! Scenarios on the uncommitted entries of a leader that has lost its majority.

use std::time::Duration;

use crate::clerk::Response;
use crate::scenario::Scenario;
use crate::scene::{Checked, Scene, ensure};

/// Scenarios with diverging logs.
pub const ALL: [Scenario; 2] = [
    Scenario::new("rejoin", 3, rejoin)
        .about("The uncommitted entries of an isolated leader are discarded"),
    Scenario::new("backup", 5, backup).about("Logs that diverge by 50 entries converge quickly"),
];

/// The number of entries by which logs diverge.
const ENTRIES: usize = 50;

/// The time for entries to reach every connected node.
const SPREAD: Duration = Duration::from_millis(500);

/// Entries that only a deposed leader had are discarded, and never acknowledged to clients.
fn rejoin(scene: &mut Scene<'_, '_>) -> Checked {
    scene.agree_all()?;
    let first = scene.leader()?;
    scene.cut(first);
    // These requests time out before a new leader could execute them.
    let alone: Vec<Response> =
        (0..3).map(|_| scene.submit_for(first, Duration::from_millis(500))).collect();
    scene.agree_all()?;
    let second = scene.leader()?;
    scene.cut(second);
    scene.join(first);
    scene.agree_all()?;
    scene.join(second);
    scene.agree_all()?;
    let value = scene.value()?;
    ensure(!alone.iter().any(Response::is_done), || format!("done alone: {alone:?}"))?;
    ensure(!["c3;", "c4;", "c5;"].iter().any(|alone| value.contains(alone)), || {
        format!("what one node had alone was committed: {value}")
    })
}

/// Logs that diverge by fifty entries on both sides converge quickly.
fn backup(scene: &mut Scene<'_, '_>) -> Checked {
    scene.agree_all()?;
    let first = scene.leader()?;
    let [a, b, c, d] = [1, 2, 3, 4].map(|by| scene.after(first, by));

    // The leader and one follower: fifty entries that cannot be committed.
    scene.cut_all(&[b, c, d]);
    enter(scene, first)?;
    scene.cut_all(&[first, a]);

    // The other three: fifty that are.
    scene.join_all(&[b, c, d]);
    scene.commit(ENTRIES)?;

    // Two of them: fifty that cannot be.
    let second = scene.leader()?;
    let away = if second == b { c } else { b };
    scene.cut(away);
    enter(scene, second)?;

    // The first two, and the one that was away.
    let all = scene.all_but(&[]);
    scene.cut_all(&all);
    scene.join_all(&[first, a, away]);
    scene.commit(ENTRIES)?;

    scene.heal();
    scene.agree(scene.size()).map(drop)
}

/// Puts entries into the log of a leader without a majority.
fn enter(scene: &mut Scene<'_, '_>, leader: usize) -> Checked {
    let before = scene.last_index(leader);
    let entries = scene.enter(leader, ENTRIES);
    scene.pass(SPREAD)?;
    let added = scene.last_index(leader) - before;
    ensure(added == ENTRIES as u64, || format!("{added} of {ENTRIES} entries in the log"))?;
    let committed = entries.iter().any(Response::is_done);
    ensure(!committed, || "committed without a majority".to_owned())?;
    ensure(scene.applied(leader) <= before, || "applied without a majority".to_owned())
}
