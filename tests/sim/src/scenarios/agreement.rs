//! Scenarios on log replication: what commits, with how many nodes, and at what cost.

use std::time::Duration;

use oracle::workload::Action;

use crate::scenario::Scenario;
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure};

/// Agreement.
pub const ALL: [Scenario; 8] = [
    Scenario::new("basic_agree", 3, basic_agree)
        .about("Each command adds exactly one log entry, and an idle group adds none"),
    Scenario::new("rpc_bytes", 3, rpc_bytes).about("Each value is sent to each node only once"),
    Scenario::new("follower_failure", 3, follower_failure)
        .about("Commits continue without one of two followers, and stop without both"),
    Scenario::new("leader_failure", 3, leader_failure)
        .about("Commits continue after one leader is isolated, and stop after two are"),
    Scenario::new("fail_agree", 3, fail_agree)
        .about("An isolated follower catches up after it reconnects"),
    Scenario::new("fail_no_agree", 5, fail_no_agree)
        .about("Nothing commits while three of five nodes are isolated"),
    Scenario::new("concurrent_starts", 3, concurrent_starts)
        .about("Concurrent commands in one term all commit"),
    Scenario::new("count", 3, count)
        .about("Elections, commands and idle time stay within their RPC budgets"),
];

/// An idle period, long enough for any unrequested entry or RPC to appear.
const IDLE: Duration = Duration::from_secs(1);

/// Each command is one entry, and there is no entry without one.
fn basic_agree(scene: &mut Scene<'_, '_>) -> Checked {
    scene.leader()?;
    let mut before = scene.applied_anywhere();
    for _ in 0..3 {
        scene.pass(IDLE)?;
        let idle = scene.applied_anywhere();
        ensure(idle == before, || format!("{before} became {idle}, without a request"))?;
        let index = scene.agree_all()?;
        ensure(index == before + 1, || format!("after {before} came {index}"))?;
        before = index;
    }
    Ok(())
}

/// Every value goes to each node once.
fn rpc_bytes(scene: &mut Scene<'_, '_>) -> Checked {
    const COMMANDS: usize = 10;
    const LENGTH: usize = 5_000;
    const SPARE: u64 = 50_000;
    let leader = scene.leader()?;
    let before = scene.testbed.stage.wire.traffic();
    let clerk = scene.clerk([leader]);
    for n in 0..COMMANDS {
        let value = format!("{n}{}", "x".repeat(LENGTH));
        let sent = clerk.settle(&format!("row-large-{n}"), Action::Put(value));
        scene.all_done(&[sent], COMMIT_MAX)?;
    }
    let index = scene.applied_anywhere();
    scene.until(COMMIT_MAX, "all have it", |scene| {
        (0..scene.size()).all(|n| scene.applied(n) >= index)
    })?;
    let sent = scene.testbed.stage.wire.traffic().bytes - before.bytes;
    let allowed = (scene.size() * COMMANDS * LENGTH) as u64 + SPARE;
    ensure(sent <= allowed, || format!("{sent} bytes for {COMMANDS} values, {allowed} allowed"))
}

fn follower_failure(scene: &mut Scene<'_, '_>) -> Checked {
    scene.agree_all()?;
    let leader = scene.leader()?;
    let [first, second] = [1, 2].map(|by| scene.after(leader, by));
    scene.cut(first);
    scene.agree_all()?;
    scene.agree_all()?;
    scene.cut(second);
    let sent = scene.submit(leader);
    scene.stays_stalled(&[sent])
}

fn leader_failure(scene: &mut Scene<'_, '_>) -> Checked {
    scene.agree_all()?;
    let first = scene.leader()?;
    scene.cut(first);
    scene.agree_all()?;
    scene.agree_all()?;
    let second = scene.leader()?;
    scene.cut(second);
    let sent: Vec<_> = (0..scene.size()).map(|n| scene.submit(n)).collect();
    scene.stays_stalled(&sent)
}

fn fail_agree(scene: &mut Scene<'_, '_>) -> Checked {
    scene.agree_all()?;
    let leader = scene.leader()?;
    let follower = scene.after(leader, 1);
    scene.cut(follower);
    for _ in 0..4 {
        scene.agree_all()?;
        scene.pass_some(0..500)?;
    }
    scene.join(follower);
    scene.agree_all()?;
    scene.pass(IDLE)?;
    scene.agree_all().map(drop)
}

fn fail_no_agree(scene: &mut Scene<'_, '_>) -> Checked {
    scene.agree_all()?;
    let leader = scene.leader()?;
    let away = [1, 2, 3].map(|by| scene.after(leader, by));
    scene.cut_all(&away);
    let before = scene.last_index(leader);
    let sent = scene.submit(leader);
    scene.stays_stalled(std::slice::from_ref(&sent))?;
    scene.join_all(&away);
    // The one command was committed or not, and an election may have added an entry.
    scene.leader()?;
    scene.until(COMMIT_MAX, "the command has a response", |_| sent.get().is_some())?;
    let index = scene.agree_all()?;
    ensure((before + 1..=before + 4).contains(&index), || format!("{before}, then {index}"))?;
    scene.agree_all().map(drop)
}

fn concurrent_starts(scene: &mut Scene<'_, '_>) -> Checked {
    const AT_ONCE: usize = 5;
    const TRIES: usize = 5;
    for _ in 0..TRIES {
        let leader = scene.leader()?;
        let term = scene.term(leader);
        let sent: Vec<_> = (0..AT_ONCE).map(|_| scene.submit(leader)).collect();
        scene.until(COMMIT_MAX, "all commands have responses", |_| {
            sent.iter().all(|sent| sent.get().is_some())
        })?;
        if scene.term(leader) != term || scene.leads(leader).is_none() {
            // The leader changed. Try again, a bounded number of times.
            continue;
        }
        return scene.all_done(&sent, Duration::ZERO);
    }
    ensure(false, || format!("in {TRIES} tries no term lasted"))
}

/// Nodes send no more RPCs than necessary.
fn count(scene: &mut Scene<'_, '_>) -> Checked {
    let requests = |scene: &Scene<'_, '_>| scene.testbed.stage.wire.traffic().requests;
    let leader = scene.leader()?;

    let before = requests(scene);
    let start = scene.testbed.sim.elapsed();
    scene.crash(leader);
    scene.until(COMMIT_MAX, "the others have a leader", |scene| {
        scene.reign(&scene.all_but(&[leader])).is_some()
    })?;
    let (election, took) = (requests(scene) - before, scene.testbed.sim.elapsed() - start);
    ensure(election <= 30, || format!("{election} requests for an election of {took:?}"))?;
    scene.start(leader);
    scene.agree_all()?;
    scene.pass(IDLE)?;

    let leader = scene.leader()?;
    let before = requests(scene);
    let commands: Vec<_> = (0..12).map(|_| scene.submit(leader)).collect();
    scene.all_done(&commands, COMMIT_MAX)?;
    let entries = requests(scene) - before;
    ensure(entries <= 42, || format!("{entries} requests for 12 commands"))?;

    let before = requests(scene);
    scene.pass(IDLE)?;
    let idle = requests(scene) - before;
    ensure(idle <= 60, || format!("{idle} requests in a second without commands"))
}
