//! Clocks: does a write run once, whatever time the nodes take it for?
//!
//! A leader carries a write out, its answer is lost, and it dies. The node that was asked
//! tries again at the next leader, by whose time the first attempt may be forgotten.

use std::time::Duration;

use oracle::workload::{Action, Reply};

use crate::scenario::Scenario;
use crate::scene::writing::ROW;
use crate::scene::{Held, Scene, ensure};

/// Clocks that are wrong.
pub const ALL: [Scenario; 2] = [
    Scenario::new("slow_leader", 5, slow_leader)
        .about("A retried write applies once although the leader's clock is an hour slow"),
    Scenario::new("clocks_put_forward", 5, clocks_put_forward)
        .about("A retry after all clocks jump an hour ahead reports an unknown outcome"),
];

/// How wrong they are.
const HOUR_MS: i64 = 3_600_000;

/// Longer than nodes remember a request that has no `Idempotency-Key`.
const FORGOTTEN: Duration = Duration::from_secs(110);

/// In which every node has told every other its time.
const TOLD: Duration = Duration::from_millis(2_500);

/// How long the client waits: less than a node may be told to.
const PATIENCE: Duration = Duration::from_secs(9);

/// What the write appends.
const VALUE: &str = "once;";

/// The leader's clock is an hour behind. Its group's time goes on all the same, so its
/// successor still knows the write.
fn slow_leader(scene: &mut Scene<'_, '_>) -> Held {
    let leader = scene.leader()?;
    scene.stand.with(leader, |node| node.set_skew_ms(-HOUR_MS));
    scene.pass(FORGOTTEN)?;
    ensure(scene.leads(leader).is_some(), || "another one leads".to_owned())?;
    let reply = lose_the_answer(scene, leader, |_| Ok(()))?;
    ensure(matches!(reply, Reply::Done { .. }), || format!("it ended as {reply:?}"))
}

/// All clocks are put forward at once, and the group's time with them: nobody knows the
/// write any more, and the client must be told so.
fn clocks_put_forward(scene: &mut Scene<'_, '_>) -> Held {
    let leader = scene.leader()?;
    let reply = lose_the_answer(scene, leader, |scene| {
        scene.stand.nodes.iter().for_each(|node| node.set_skew_ms(HOUR_MS));
        scene.pass(TOLD)
    })?;
    ensure(reply.is_unknown(), || format!("it ended as {reply:?}"))
}

/// Has a write carried out by `leader`, who dies before the node that was asked hears of it;
/// `meanwhile` comes before that. Returns what the client is told, if it ran once.
fn lose_the_answer(
    scene: &mut Scene<'_, '_>,
    leader: usize,
    meanwhile: impl FnOnce(&mut Scene<'_, '_>) -> Held,
) -> Held<Reply> {
    // One that has just started has the group's time from this leader.
    let entry = scene.after(leader, 1);
    scene.restart(entry);
    scene.agree_all()?;
    let first = scene.submit(entry);
    scene.until(PATIENCE, "the node knows the time", |_| first.is_done())?;

    let before = scene.last_index(leader);
    let value = Action::Append(VALUE.to_owned());
    let asked = scene.runner().submit(entry, ROW, value, PATIENCE);
    scene.until(PATIENCE, "it is in the log", |scene| scene.last_index(leader) > before)?;
    scene.stand.links(&[leader], &[entry], |sim, a, b| sim.partition_oneway(a, b));
    let others = scene.all_but(&[leader, entry]);
    scene.until(PATIENCE, "others have it", |scene| {
        others.iter().all(|n| scene.last_index(*n) > before)
    })?;
    meanwhile(scene)?;
    ensure(asked.get().is_none(), || format!("it is answered already: {:?}", asked.get()))?;
    scene.crash(leader);
    scene.until(2 * PATIENCE, "the client has its answer", |_| asked.get().is_some())?;

    let times = scene.value()?.matches(VALUE).count();
    ensure(times == 1, || format!("a write that was sent once ran {times} times"))?;
    Ok(asked.get().cloned().unwrap_or(Reply::Unknown(String::new())))
}
