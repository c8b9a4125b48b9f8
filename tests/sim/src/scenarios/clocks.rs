//! Scenarios that check that a write applies only once, even with wrong clocks.
//!
//! A leader executes a write, its response is lost, and it crashes. The entry node retries at the
//! next leader, by whose clock the first attempt's dedup record may have expired.

use std::time::Duration;

use oracle::workload::{Action, Reply};

use crate::scenario::Scenario;
use crate::scene::writing::ROW;
use crate::scene::{Checked, Scene, ensure};

/// Clocks that are wrong.
pub const ALL: [Scenario; 2] = [
    Scenario::new("slow_leader", 5, slow_leader)
        .about("A retried write applies once although the leader's clock is an hour slow"),
    Scenario::new("clocks_put_forward", 5, clocks_put_forward)
        .about("A retry after all clocks jump an hour ahead reports an unknown outcome"),
];

/// The clock skew.
const HOUR_MS: i64 = 3_600_000;

/// Longer than nodes remember a request that has no `Idempotency-Key`.
const FORGOTTEN: Duration = Duration::from_secs(110);

/// The time for every node to report its clock to all others. It is below the stall timeout, after
/// which the entry node would give up instead of retrying.
const TOLD: Duration = Duration::from_millis(1_500);

/// The client's request timeout, which is below the maximum that nodes allow.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(9);

/// What the write appends.
const VALUE: &str = "once;";

/// The leader's clock is an hour behind. Its group's time goes on all the same, so its
/// successor still knows the write.
fn slow_leader(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    scene.testbed.with(leader, |node| node.set_skew_ms(-HOUR_MS));
    scene.pass(FORGOTTEN)?;
    ensure(scene.leads(leader).is_some(), || "another one leads".to_owned())?;
    let reply = lose_the_response(scene, leader, |_| Ok(()))?;
    ensure(matches!(reply, Reply::Done { .. }), || format!("it ended as {reply:?}"))
}

/// All clocks jump ahead at once, and the group's time with them. The dedup record expires, so the
/// client must get an unknown outcome.
fn clocks_put_forward(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let reply = lose_the_response(scene, leader, |scene| {
        scene.testbed.nodes.iter().for_each(|node| node.set_skew_ms(HOUR_MS));
        scene.pass(TOLD)
    })?;
    ensure(reply.is_unknown(), || format!("it ended as {reply:?}"))
}

/// Lets `leader` execute a write and crash before the entry node gets the response. `meanwhile`
/// runs just before the crash. Checks that the write applied once, and returns the client's reply.
fn lose_the_response(
    scene: &mut Scene<'_, '_>,
    leader: usize,
    meanwhile: impl FnOnce(&mut Scene<'_, '_>) -> Checked,
) -> Checked<Reply> {
    // A restarted node learns the group's time from this leader.
    let entry = scene.after(leader, 1);
    scene.restart(entry);
    scene.agree_all()?;
    let first = scene.submit(entry);
    scene.until(REQUEST_TIMEOUT, "the node knows the time", |_| first.is_done())?;

    let before = scene.last_index(leader);
    let value = Action::Append(VALUE.to_owned());
    let sent = scene.runner().submit(entry, ROW, value, REQUEST_TIMEOUT);
    scene.until(REQUEST_TIMEOUT, "it is in the log", |scene| scene.last_index(leader) > before)?;
    scene.testbed.links(&[leader], &[entry], |sim, a, b| sim.partition_oneway(a, b));
    let others = scene.all_but(&[leader, entry]);
    scene.until(REQUEST_TIMEOUT, "others have it", |scene| {
        others.iter().all(|n| scene.last_index(*n) > before)
    })?;
    meanwhile(scene)?;
    ensure(sent.get().is_none(), || format!("the write ended early: {:?}", sent.get()))?;
    scene.crash(leader);
    scene.until(2 * REQUEST_TIMEOUT, "the client has a response", |_| sent.get().is_some())?;

    let times = scene.value()?.matches(VALUE).count();
    ensure(times == 1, || format!("a write that was sent once ran {times} times"))?;
    Ok(sent.get().cloned().unwrap_or(Reply::Unknown(String::new())))
}
