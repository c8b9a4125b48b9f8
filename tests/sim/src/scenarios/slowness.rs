//! Scenarios in which work advances, but too slowly, or in which a clock is wrong.

use std::time::Duration;

use api::cluster::AdminOp;
use api::stall::Stage;
use api::{Condition, GroupId, health};

use super::stalls;
use crate::disk::Volume;
use crate::liveness::{self, Defect, Prober, SLOW_OUTAGE_MAX, Trial, gets_requests, own_stalls};
use crate::scenario::Scenario;
use crate::scene::calls::{LONG_CALL, put};
use crate::scene::group::GROUP;
use crate::scene::members::one_of;
use crate::scene::{Checked, Scene, ensure, same};

/// Slow disks and links, and wrong clocks.
pub const ALL: [Scenario; 12] = [
    Scenario::new("slow_disks_elect", 5, |scene| elects(scene, 400, 4, 10))
        .about("With 400 ms per sync, a dead leader is replaced within 10 s"),
    Scenario::new("very_slow_disks_elect", 3, |scene| elects(scene, 2_000, 2, 30))
        .about("With 2 s per sync, a dead leader is replaced within 30 s"),
    Scenario::new("one_slow_disk_elects", 3, |scene| elects(scene, 1_000, 1, 15))
        .about("A dead leader is replaced although one of two voters needs 1 s per sync"),
    Scenario::new("slow_leader_yields", 3, slow_leader_yields)
        .about("A leader on a slow link yields, and health names it"),
    Scenario::new("slow_successor_yields", 3, slow_successor_yields)
        .about("So does a leader that has just taken over from one with a hung disk"),
    Scenario::new("lagging_replica_is_bypassed", 3, lagging_replica)
        .about("A follower that falls ever further behind is at fault, and returns when repaired"),
    Scenario::new("new_leader_resends_nothing", 3, new_leader_resends_nothing)
        .about("A new leader sends a follower that lags only the entries that it lacks"),
    Scenario::new("groups_share_a_slow_link", 3, groups_share_a_slow_link)
        .about("A new leader reaches a follower while another group's entries fill the link"),
    Scenario::new("slow_cluster_keeps_a_leader", 5, slow_cluster)
        .about("If writes time out on equally slow links, leadership moves at most once"),
    Scenario::new("leader_clock_behind", 3, |scene| wrong_clock(scene, -10_000))
        .about("A leader whose clock is 10 s behind accepts the gateway's writes"),
    Scenario::new("leader_clock_ahead", 3, |scene| wrong_clock(scene, 60_000))
        .about("A leader whose clock is a minute ahead accepts the gateway's writes"),
    Scenario::new("drain_beside_a_hung_leader", 5, drain_beside_a_hung_leader)
        .with_replicas(3)
        .about("A sound voter is drained although the disk of its former leader hangs"),
];

const SECOND: Duration = Duration::from_secs(1);

const ENTRY_BYTES: u32 = 10_000;

/// Too slow to carry one write of a [`Prober`] within the request timeout.
const CRAWLING: Defect = Defect::SlowLinks(500);

/// Slows the disks of `slow` followers, kills the leader, and waits for the next one to commit.
fn elects(scene: &mut Scene<'_, '_>, sync_ms: u64, slow: usize, seconds: u32) -> Checked {
    let leader = scene.leader()?;
    let followers = scene.all_but(&[leader]);
    let defect = Defect::SlowSync(Duration::from_millis(sync_ms));
    followers.iter().take(slow).for_each(|n| defect.inject(scene.testbed, *n));

    let last_index = scene.last_index(leader);
    scene.crash(leader);
    scene.until(seconds * SECOND, "a new leader commits", |scene| {
        scene.reign(&followers).is_some() && scene.applied_anywhere() > last_index
    })?;

    let reign = scene.reign(&followers);
    scene.pass(20 * SECOND)?;
    same("leader", scene.reign(&followers), reign)?;
    followers.iter().for_each(|n| liveness::repair(scene.testbed, *n));
    Ok(())
}

fn slow_leader_yields(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    Trial::begin(scene.testbed, CRAWLING, &[leader])?.finish(scene.testbed, 5 * SECOND)?;

    let report = scene.testbed.health();
    let problems = health::problems(&report).into_iter().map(|problem| problem.what);
    let notices = health::notices(&report).into_iter().map(|notice| notice.message);
    let texts = Vec::from_iter(problems.chain(notices));
    let name = &scene.testbed.node(leader).name;
    ensure(texts.iter().any(|text| text.contains(name)), || format!("health says {texts:?}"))?;
    repair(scene, leader)
}

fn slow_successor_yields(scene: &mut Scene<'_, '_>) -> Checked {
    let first = scene.leader()?;
    let others = scene.all_but(&[first]);
    let prober = Prober::start(scene.testbed, first);
    Defect::Hung(Volume::Log).inject(scene.testbed, first);
    scene.until(SLOW_OUTAGE_MAX, "another node leads", |scene| scene.reign(&others).is_some())?;

    drop(prober);
    repair(scene, first)?;
    slow_leader_yields(scene)
}

fn lagging_replica(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let follower = scene.after(leader, 1);
    Trial::begin(scene.testbed, Defect::SlowLinks(4_000), &[follower])?
        .finish(scene.testbed, 5 * SECOND)?;

    let stalls = own_stalls(scene.testbed, follower);
    let fault = stalls.iter().find(|stall| stall.gid == GROUP.0 && stall.at_fault);
    same("fault", fault.map(|stall| stall.stage), Some(Stage::Replication))?;
    same("leader", scene.leader()?, leader)?;
    repair(scene, follower)
}

/// Writes rows through node `n`, each in an entry of its own.
fn write_entries(scene: &mut Scene<'_, '_>, n: usize, entries: usize) -> Checked {
    let value = "v".repeat(ENTRY_BYTES as usize);
    for _ in 0..entries {
        let key = scene.last_index(n).to_string();
        scene.write(n, LONG_CALL, put("entries", &key, &value, Condition::Always))??;
    }
    Ok(())
}

fn new_leader_resends_nothing(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let successor = scene.after(leader, 1);
    let follower = scene.after(leader, 2);
    write_entries(scene, leader, 40)?;
    scene.pass(SECOND)?;

    scene.crash(follower);
    write_entries(scene, leader, 1)?;
    let last_index = scene.last_index(successor);
    scene.crash(leader);

    let before = scene.testbed.stage.wire.traffic().bytes;
    scene.start(follower);
    scene.until(SLOW_OUTAGE_MAX, "the follower catches up", |scene| {
        scene.applied(follower) > last_index
    })?;
    let bytes = scene.testbed.stage.wire.traffic().bytes - before;

    // The nodes' hellos and votes take about as much as five entries.
    ensure(bytes < 10 * u64::from(ENTRY_BYTES), || format!("the nodes sent {bytes} bytes"))?;

    scene.start(leader);
    Ok(())
}

fn groups_share_a_slow_link(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let follower = scene.after(leader, 1);
    write_entries(scene, leader, 1)?;
    scene.seat(&[(GroupId::META, scene.after(leader, 2))])?;

    // The link needs a second for each entry, and whatever is sent meanwhile waits.
    Defect::SlowLinks(ENTRY_BYTES).inject(scene.testbed, follower);
    write_entries(scene, leader, 20)?;

    let applied = |scene: &Scene<'_, '_>, n| {
        scene.testbed.node(n).replica(GroupId::META).map(|group| group.applied_index())
    };
    let before = applied(scene, leader);
    scene.seat(&[(GroupId::META, leader)])?;
    scene.until(10 * SECOND, "the follower gets the new leader's entry", |scene| {
        applied(scene, follower) > before
    })?;
    repair(scene, follower)
}

fn slow_cluster(scene: &mut Scene<'_, '_>) -> Checked {
    let all = scene.connected();
    let first = scene.one_leader(&all)?;
    let probers = Vec::from_iter(all.iter().map(|n| Prober::start(scene.testbed, *n)));
    scene.pass(SECOND)?;

    all.iter().for_each(|n| Defect::SlowLinks(2_000).inject(scene.testbed, *n));
    scene.pass(4 * SLOW_OUTAGE_MAX)?;
    let since = scene.testbed.sim.elapsed().saturating_sub(SLOW_OUTAGE_MAX);
    let is_served = probers.iter().all(|prober| prober.check_served_from(since).is_ok());
    same("all writes succeed", is_served, false)?;
    same("healthy", health::problems(&scene.testbed.health()).is_empty(), false)?;

    let terms = scene.one_leader(&all)?.term - first.term;
    ensure(terms <= 1, || format!("{terms} elections"))?;
    drop(probers);
    all.iter().for_each(|n| liveness::repair(scene.testbed, *n));
    all.into_iter().try_for_each(|n| repair(scene, n))
}

fn wrong_clock(scene: &mut Scene<'_, '_>, skew_ms: i64) -> Checked {
    let leader = scene.leader()?;
    Trial::begin(scene.testbed, Defect::WrongClock(skew_ms), &[leader])?
        .finish(scene.testbed, 2 * SECOND)?;

    same("in service", gets_requests(scene.testbed, leader), true)?;
    let problems = health::problems(&scene.testbed.health());
    let is_named = problems.iter().any(|problem| problem.what.contains("clock"));
    ensure(is_named, || format!("health says {problems:?}"))?;
    repair(scene, leader)
}

fn drain_beside_a_hung_leader(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader_of(GROUP)?;
    let voter = one_of(&scene.holders(), &[leader])?;
    let hung = Defect::Hung(Volume::Log);
    Trial::begin(scene.testbed, hung, &[leader])?.finish(scene.testbed, SECOND)?;

    scene.administer(AdminOp::Drain(scene.name(voter)))?;
    scene.until(SLOW_OUTAGE_MAX, "the drained node deletes its replica", |scene| {
        let id = scene.id(voter);
        let topology = &scene.meta().topology;
        id.is_some_and(|id| topology.replica(GROUP, id).is_none())
    })?;

    repair(scene, leader)?;
    scene.execute(AdminOp::Undrain(scene.name(voter)))
}

fn repair(scene: &mut Scene<'_, '_>, n: usize) -> Checked {
    stalls::repair_within(scene, n, SLOW_OUTAGE_MAX)
}
