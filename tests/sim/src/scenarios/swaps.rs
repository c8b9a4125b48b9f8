//! Scenarios that move a replica between nodes while nodes fail.

use std::collections::BTreeSet;
use std::time::Duration;

use api::cluster::{AdminOp, NodeState};
use api::{GroupId, NodeId};

use crate::scenario::Scenario;
use crate::scene::group::GROUP;
use crate::scene::members::{CHANGE_MAX, one_of};
use crate::scene::network::FailureMode;
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure};

const META: GroupId = GroupId::META;

/// Longer than any election timeout with a lease before it.
const TIMEOUTS: Duration = Duration::from_secs(2);

/// Replicas that move.
pub const ALL: [Scenario; 8] = [
    with_spare("groups_close_and_open", |scene| scene.under_load(groups_close_and_open))
        .with_snapshots()
        .about("A replica moves back and forth, and no request fails at either node"),
    with_spare("swap_leader_dies", |scene| {
        scene.under_load(|it| swap(it, GROUP, FailureMode::Kill))
    })
    .about("A drain completes although the leader crashes at every step"),
    with_spare("swap_leader_freezes", |scene| {
        scene.under_load(|it| swap(it, GROUP, FailureMode::Freeze))
    })
    .about("A drain completes although the leader freezes at every step"),
    with_spare("swap_meta_leader_dies", |scene| {
        scene.under_load(|it| swap(it, META, FailureMode::Kill))
    })
    .about("A drain completes although the meta leader crashes at every step"),
    with_spare("swap_meta_leader_freezes", |scene| {
        scene.under_load(|it| swap(it, META, FailureMode::Freeze))
    })
    .about("A drain completes although the meta leader freezes at every step"),
    with_spare("swap_without_meta", |scene| scene.under_load(swap_without_meta))
        .about("The data group serves while the meta group loses its majority in a drain"),
    Scenario::new("swap_target_dies", 5, swap_target_dies)
        .with_replicas(3)
        .about("Another spare takes a replica whose target crashes during the copy"),
    Scenario::new("founder_returns", 1, founder_returns)
        .with_joiners(3)
        .with_replicas(5)
        .about("A node that copies a group it once bootstrapped alone does not lead it"),
];

const fn with_spare(name: &'static str, play: fn(&mut Scene<'_, '_>) -> Checked) -> Scenario {
    Scenario::new(name, 4, play).with_replicas(3)
}

/// The leader or a follower moves its replica to the previously drained node. Both serve every
/// request in the meantime.
fn groups_close_and_open(scene: &mut Scene<'_, '_>) -> Checked {
    for of_leader in [true, false, true] {
        let (leader, holders) = (scene.leader_of(GROUP)?, scene.holders());
        let old = if of_leader { leader } else { one_of(&holders, &[leader])? };
        let new = one_of(&scene.connected(), &holders)?;
        let drain = scene.administer(AdminOp::Drain(scene.name(old)))?;
        let deadline = scene.testbed.sim.elapsed() + CHANGE_MAX;
        while !drain.is_done(scene.testbed) {
            ensure(scene.testbed.sim.elapsed() < deadline, || drain.to_string())?;
            [old, new].into_iter().try_for_each(|n| scene.serves(n))?;
        }
        scene.quiesce()?;
        ensure(scene.holders() == scene.all_but(&[old]), || format!("{old} has the group"))?;
        scene.serves(old)?;
        scene.execute(AdminOp::Undrain(scene.name(old)))?;
    }
    Ok(())
}

/// How far a group's leader has got with a swap.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Step {
    voters: Vec<BTreeSet<NodeId>>,
    members: usize,
    committed: bool,
    /// Of the topology, if this is the meta group.
    version: Option<u64>,
}

fn step(scene: &Scene<'_, '_>, gid: GroupId) -> Option<Step> {
    let leader = scene.newest_leader(gid)?;
    let (replica, membership) =
        (scene.testbed.node(leader).replica(gid)?, scene.membership(leader, gid));
    Some(Step {
        voters: membership.get_joint_config().clone(),
        members: membership.nodes().count(),
        committed: replica.committed() >= *membership.log_id(),
        version: replica.store.meta().map(|meta| meta.borrow().topology.version),
    })
}

/// Drains a voter. Whenever the group's leader reaches a new step, it fails until another node
/// leads.
fn swap(scene: &mut Scene<'_, '_>, gid: GroupId, mode: FailureMode) -> Checked {
    let old = one_of(&scene.holders(), &scene.all_but(&scene.voters(0, META)))?;
    let drain = scene.administer(AdminOp::Drain(scene.name(old)))?;
    let mut seen = BTreeSet::new();
    loop {
        let new_step = |scene: &Scene<'_, '_>| step(scene, gid).filter(|it| !seen.contains(it));
        scene.until(CHANGE_MAX, "the swap goes on", |scene| {
            new_step(scene).is_some()
                || scene.testbed.is_time_to_poll() && drain.is_done(scene.testbed)
        })?;
        let Some(step) = new_step(scene) else { break };
        seen.insert(step);
        let leader = scene.leader_of(gid)?;
        scene.strike(leader, mode);
        scene.until(COMMIT_MAX, "another node leads", |scene| {
            scene.newest_leader(gid).is_some_and(|next| next != leader)
        })?;
        scene.revive(leader, mode);
    }
    let was_joint = seen.iter().any(|step| step.voters.len() == 2);
    ensure(was_joint && seen.len() >= 5, || format!("leaders failed only in {seen:?}"))
}

/// The meta group loses its majority when the new replica was just added. The old one stays,
/// and the swap ends when the majority is back.
fn swap_without_meta(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader_of(GROUP)?;
    let old = one_of(&scene.holders(), &[leader])?;
    scene.administer(AdminOp::Drain(scene.name(old)))?;
    scene.until(CHANGE_MAX, "a learner is added", |scene| {
        scene.membership(leader, GROUP).nodes().count() == 4
    })?;
    // These two vote in the meta group before its own swap and after it.
    let away = scene.all_but(&[old, leader]);
    away.iter().for_each(|n| scene.crash(*n));
    scene.pass(2 * TIMEOUTS)?;
    scene.shows(leader, old, NodeState::Draining)?;
    scene.serves(old)?;
    ensure(scene.voters(leader, GROUP).contains(&old), || format!("{old} lost its vote"))?;
    scene.start_all();
    scene.shows(leader, old, NodeState::Drained)
}

/// The node that is to take a replica dies while it copies. The other spare takes it, although
/// dead nodes are never replaced here.
fn swap_target_dies(scene: &mut Scene<'_, '_>) -> Checked {
    let (leader, holders) = (scene.leader_of(GROUP)?, scene.holders());
    let old = one_of(&holders, &[leader])?;
    scene.administer(AdminOp::Drain(scene.name(old)))?;
    scene.until(CHANGE_MAX, "a copy begins", |scene| scene.holders() != holders)?;
    scene.crash(one_of(&scene.holders(), &holders)?);
    scene.shows(leader, old, NodeState::Drained)
}

/// A node rejoins the group that it bootstrapped alone, and is isolated while its new replica still
/// lists it as the only voter. It must not lead, not even after a restart.
fn founder_returns(scene: &mut Scene<'_, '_>) -> Checked {
    // Every new replica of the group starts from this snapshot.
    scene.trim()?;
    (1..4).for_each(|n| scene.add(n, 0));
    scene.quiesce()?;
    scene.execute(AdminOp::Drain(scene.name(0)))?;
    scene.quiesce()?;
    scene.administer(AdminOp::Undrain(scene.name(0)))?;
    let is_alone = |scene: &Scene<'_, '_>| scene.voters(0, GROUP) == [0];
    scene.until(CHANGE_MAX, "it has the first membership", is_alone)?;
    scene.cut(0);
    stays_quiet(scene)?;
    // The node needs a majority of the nodes to start, but must not reach the leader.
    let leader = scene.leader_of(GROUP)?;
    scene.crash(0);
    scene.join(0);
    scene.sever(0, leader);
    scene.start(0);
    scene.until(CHANGE_MAX, "it has the first membership again", is_alone)?;
    stays_quiet(scene)
}

fn stays_quiet(scene: &mut Scene<'_, '_>) -> Checked {
    scene.serves(1)?;
    scene.pass(TIMEOUTS)?;
    scene.reads(0)?;
    ensure(scene.voters(0, GROUP) == [0], || "it was cut off too late".to_owned())?;
    scene.no_leader(&[0])
}
