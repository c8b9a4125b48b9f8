//! Scenarios in which nodes crash, and disks drop the last writes that they had synced.

use std::time::Duration;

use raft::group::survey::SILENCE_MAX;

use crate::liveness::{Defect, OUTAGE_MAX, repair};
use crate::scenario::Scenario;
use crate::scene::group::GROUP;
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure};

/// Elections after unclean stops.
pub const ALL: [Scenario; 10] = [
    Scenario::new("lost_writes_slow_holder", 3, slow_holder)
        .about("The others wait for the node that has a write although its first vote is slow"),
    Scenario::new("lost_writes_full_restart", 3, full_restart)
        .about("After a full restart, the only node that still has a write is elected promptly"),
    Scenario::new("lost_writes_late_holder", 3, lost_writes_late_holder)
        .about("A majority that lacks a write waits for the node that has it"),
    Scenario::new("lost_writes_on_two_of_five", 5, lost_writes_late_holder)
        .about("Four nodes that lack a write wait for the fifth, after two disks dropped it"),
    Scenario::new("lost_writes_beside_a_survivor", 3, beside_a_survivor)
        .about("A node that lost a write does not elect a lagging node that never stopped"),
    Scenario::new("lost_writes_then_a_clean_stop", 3, then_a_clean_stop)
        .about("A clean stop before the first election does not end the wait for other logs"),
    Scenario::new("lost_writes_beyond_the_wait", 3, beyond_the_wait)
        .about("Health reports the loss if the only node that has a write returns too late"),
    Scenario::new("crash_with_a_silent_voter", 3, silent_voter)
        .about("A majority waits 5 s for a silent voter after a crash, and not after a clean stop"),
    Scenario::new("crash_with_a_passive_voter", 3, crash_with_a_passive_voter).about(
        "A voter with the newest log that cannot campaign delays elections, but not for ever",
    ),
    Scenario::new("failover_after_a_crash", 3, failover_after_a_crash)
        .about("Nodes that have heard a leader since their crash replace it without waiting"),
];

/// Enough for a few election attempts, and much less than [`SILENCE_MAX`].
const PROMPT: Duration = Duration::from_millis(2_500);

/// How long the last node stays away. The others could elect a leader several times meanwhile.
const LATE: Duration = Duration::from_secs(3);

/// The nodes by what they know of the last acknowledged write.
struct Roles {
    /// The former leader, whose log alone has the write.
    holder: usize,
    /// They acknowledged the write, and their disks dropped it.
    forgetful: Vec<usize>,
    /// They never received it, and are still running.
    lagging: Vec<usize>,
}

/// Commits a write on a bare majority, which then crashes. Only the leader's disk keeps the write.
fn lose_a_write(scene: &mut Scene<'_, '_>) -> Checked<Roles> {
    scene.agree_all()?;
    let holder = scene.leader()?;
    let mut forgetful = scene.all_but(&[holder]);
    let lagging = forgetful.split_off(scene.size() / 2);
    scene.cut_all(&lagging);

    let index = scene.last_index(holder) + 1;
    let write = scene.submit(holder);
    scene.all_done(&[write], COMMIT_MAX)?;
    // The leader's next batch records that the write is committed.
    let next = scene.submit(holder);
    scene.all_done(&[next], COMMIT_MAX)?;

    scene.crash(holder);
    for node in &forgetful {
        scene.crash(*node);
        let is_lost = scene.testbed.node(*node).disk.drop_entry(GROUP, index);
        ensure(is_lost, || format!("node {node} cannot lose entry {index}"))?;
    }

    scene.testbed.has_dropped_writes = true;
    scene.heal();
    Ok(Roles { holder, forgetful, lagging })
}

/// Waits until these nodes have opened their replicas.
fn wait_open(scene: &mut Scene<'_, '_>, nodes: &[usize]) -> Checked {
    let are_open = |scene: &Scene<'_, '_>| nodes.iter().all(|node| scene.replica(*node).is_some());
    scene.until(COMMIT_MAX, "the replicas are open", are_open).map(drop)
}

/// Starts these nodes, and waits until they have opened their replicas.
fn start(scene: &mut Scene<'_, '_>, nodes: &[usize]) -> Checked {
    nodes.iter().for_each(|node| scene.start(*node));
    wait_open(scene, nodes)
}

/// Stops the running nodes gracefully.
fn stop(scene: &mut Scene<'_, '_>) -> Checked {
    let running = scene.connected();
    running.iter().for_each(|node| scene.testbed.node(*node).stop.notify_one());
    scene.until(COMMIT_MAX, "the logs are closed", |scene| {
        running.iter().all(|node| scene.testbed.node(*node).has_stopped())
    })?;
    running.iter().for_each(|node| scene.crash(*node));
    Ok(())
}

/// Waits up to `most` until one of these nodes leads, and returns how long that took.
fn elect(scene: &mut Scene<'_, '_>, most: Duration, nodes: &[usize]) -> Checked<Duration> {
    let one_leads = |scene: &Scene<'_, '_>| nodes.iter().any(|node| scene.leads(*node).is_some());
    scene.until(most, &format!("one of {nodes:?} leads"), one_leads)
}

/// Checks that the running nodes elect nobody until the holder returns, and then the holder.
fn await_holder(scene: &mut Scene<'_, '_>, holder: usize) -> Checked {
    scene.pass(LATE)?;
    scene.no_leader(&scene.connected())?;

    start(scene, &[holder])?;
    elect(scene, PROMPT, &[holder])?;
    scene.agree_all().map(drop)
}

fn full_restart(scene: &mut Scene<'_, '_>) -> Checked {
    let Roles { holder, .. } = lose_a_write(scene)?;
    scene.restart_all();
    wait_open(scene, &scene.connected())?;
    elect(scene, PROMPT, &[holder])?;
    scene.agree_all().map(drop)
}

fn lost_writes_late_holder(scene: &mut Scene<'_, '_>) -> Checked {
    let Roles { holder, .. } = lose_a_write(scene)?;
    scene.crash_all();
    start(scene, &scene.all_but(&[holder]))?;
    await_holder(scene, holder)
}

/// The holder's first election fails, and it then holds back for the longest time.
fn slow_holder(scene: &mut Scene<'_, '_>) -> Checked {
    let Roles { holder, .. } = lose_a_write(scene)?;
    scene.restart_all();
    wait_open(scene, &scene.connected())?;

    Defect::SlowSync(Duration::from_millis(2_500)).inject(scene.testbed, holder);
    scene.pass(Duration::from_secs(4))?;
    repair(scene.testbed, holder);

    elect(scene, 2 * OUTAGE_MAX, &[holder])?;
    scene.agree_all().map(drop)
}

/// The survivor has no survey, like a node of an older release.
fn beside_a_survivor(scene: &mut Scene<'_, '_>) -> Checked {
    let Roles { holder, forgetful, lagging } = lose_a_write(scene)?;
    start(scene, &forgetful)?;
    wait_open(scene, &lagging)?;
    await_holder(scene, holder)
}

fn then_a_clean_stop(scene: &mut Scene<'_, '_>) -> Checked {
    let Roles { holder, forgetful, .. } = lose_a_write(scene)?;
    start(scene, &forgetful)?;
    stop(scene)?;
    start(scene, &scene.all_but(&[holder]))?;
    await_holder(scene, holder)
}

fn beyond_the_wait(scene: &mut Scene<'_, '_>) -> Checked {
    let Roles { holder, forgetful, .. } = lose_a_write(scene)?;
    start(scene, &forgetful)?;
    scene.agree_all()?;

    scene.start(holder);
    scene.poll(|testbed| {
        if testbed.reports_loss() { Ok(()) } else { Err("health reports the loss".to_owned()) }
    })
}

fn silent_voter(scene: &mut Scene<'_, '_>) -> Checked {
    let majority = [0, 1];
    scene.crash_all();
    start(scene, &majority)?;
    let waited = elect(scene, SILENCE_MAX + PROMPT, &majority)?;
    ensure(waited > SILENCE_MAX - PROMPT / 10, || format!("they waited only {waited:?}"))?;
    scene.agree_all()?;
    // The meta group must have heard its leader too.
    scene.pass(PROMPT)?;

    stop(scene)?;
    start(scene, &majority)?;
    elect(scene, PROMPT, &majority)?;
    scene.agree_all().map(drop)
}

/// The former leader has an entry that was never committed, and can open no connection.
fn crash_with_a_passive_voter(scene: &mut Scene<'_, '_>) -> Checked {
    let passive = scene.leader()?;
    let others = scene.all_but(&[passive]);
    scene.cut(passive);
    scene.enter(passive, 1);
    scene.pass(Duration::from_millis(100))?;
    scene.crash_all();
    scene.heal();

    // The node needs its own connections to start.
    scene.start_all();
    wait_open(scene, &[passive])?;
    Defect::NoOutbound.inject(scene.testbed, passive);

    let waited = elect(scene, 2 * OUTAGE_MAX, &others)?;
    ensure(waited > SILENCE_MAX + PROMPT, || format!("they waited only {waited:?}"))?;
    repair(scene.testbed, passive);
    scene.agree_all().map(drop)
}

fn failover_after_a_crash(scene: &mut Scene<'_, '_>) -> Checked {
    scene.restart_all();
    scene.agree_all()?;
    let old = scene.leader()?;

    scene.crash(old);
    let survivors = scene.connected();
    elect(scene, Duration::from_millis(100), &survivors)?;
    scene.agree_all().map(drop)
}
