//! Scenarios in which an empty node gets an id and its replicas despite failures.

use std::time::Duration;

use api::GroupId;
use api::cluster::{AdminOp, NodeState, WarningCode};

use crate::scenario::Scenario;
use crate::scene::group::GROUP;
use crate::scene::members::CHANGE_MAX;
use crate::scene::{Checked, Scene, ensure};

/// Data groups, where a node takes several.
const GROUPS: u32 = 3;

/// Nodes that come.
pub const ALL: [Scenario; 5] = [
    Scenario::new("join_while_one_is_dead", 3, |scene| scene.under_load(join_while_one_is_dead))
        .with_joiners(3)
        .with_replicas(5)
        .with_snapshots()
        .about("Nodes join and serve while each initial member in turn is down"),
    Scenario::new("joiner_wiped", 3, joiner_wiped)
        .with_joiners(1)
        .with_replicas(5)
        .about("A node that is wiped right after it registers gets the next id"),
    Scenario::new("wiped_in_place", 3, |scene| scene.under_load(wiped_in_place))
        .with_replicas(5)
        .about("A wiped node at its old address gets an id after two missed hellos"),
    Scenario::new("one_copy_at_a_time", 3, |scene| scene.under_load(one_copy_at_a_time))
        .with_joiners(1)
        .with_replicas(5)
        .with_groups(GROUPS)
        .about("A slow new node copies the replicas of three groups one at a time"),
    Scenario::new("two_nodes", 1, two_nodes)
        .with_joiners(1)
        .with_replicas(5)
        .about("Of two nodes, only the voter serves alone, and the status warns about it"),
];

/// While each initial member in turn is down, a node joins: as learner, fifth voter and spare.
fn join_while_one_is_dead(scene: &mut Scene<'_, '_>) -> Checked {
    for (dead, joiner) in (0..3).zip(3..) {
        scene.crash(dead);
        scene.add(joiner, dead + 1);
        scene.quiesce()?;
        scene.serves(joiner)?;
        scene.start(dead);
        scene.quiesce()?;
    }
    scene.shows(0, 5, NodeState::Spare)
}

/// A node loses its directory as soon as it is registered. That id ends, and it gets the next.
fn joiner_wiped(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader_of(GroupId::META)?;
    scene.add(3, 0);
    scene.until(CHANGE_MAX, "it is registered", |scene| {
        scene.testbed.node(leader).overview().is_some_and(|it| it.nodes.len() == 4)
    })?;
    scene.pass_some(0..30)?;
    scene.testbed.wipe(3);
    scene.quiesce()?;
    let id = scene.id(3).map(|id| id.0);
    ensure(id == Some(5), || format!("its id is {id:?}"))?;
    scene.serves(3)
}

/// The old process has closed its connections, so the new one need not wait for ten seconds.
fn wiped_in_place(scene: &mut Scene<'_, '_>) -> Checked {
    scene.pass(Duration::from_secs(2))?;
    let old_id = scene.id(2);
    scene.testbed.wipe(2);

    let waited = scene.until(CHANGE_MAX, "it has a new id", |scene| scene.id(2) > old_id)?;
    ensure((1..6).contains(&waited.as_secs()), || format!("it has waited for {waited:?}"))?;
    scene.quiesce()?;
    scene.serves(2)
}

/// A slow node that every group wants gets the next replica when the last has caught up. So it
/// does again after it was drained.
fn one_copy_at_a_time(scene: &mut Scene<'_, '_>) -> Checked {
    scene.testbed.node(3).disk.set_sync(Duration::from_millis(40));
    scene.add(3, 0);
    watch_copies(scene, 3)?;
    scene.execute(AdminOp::Drain(scene.name(3)))?;
    scene.quiesce()?;
    scene.administer(AdminOp::Undrain(scene.name(3)))?;
    watch_copies(scene, 3)
}

/// Checks that node `n` copies one replica at a time, using the groups' own logs.
fn watch_copies(scene: &mut Scene<'_, '_>, n: usize) -> Checked {
    // For each group that has added the node: whether it has applied that entry.
    let caught_up = |scene: &Scene<'_, '_>| -> Vec<bool> {
        let groups = (1..=GROUPS).map(GroupId).filter_map(|gid| {
            let membership = scene.membership(0, gid);
            membership.get_node(&scene.id(n)?)?;
            let added = membership.log_id().as_ref()?.index;
            Some(scene.testbed.node(n).replica(gid).is_some_and(|it| it.applied_index() >= added))
        });
        groups.collect()
    };
    let copying = |scene: &Scene<'_, '_>| caught_up(scene).iter().filter(|is| !**is).count();
    scene.until(CHANGE_MAX, "a copy begins", |scene| copying(scene) > 0)?;
    scene.until(CHANGE_MAX, "all are copied", |scene| {
        copying(scene) > 1 || caught_up(scene) == [true; GROUPS as usize]
    })?;
    ensure(copying(scene) == 0, || format!("{n} copies {} replicas at once", copying(scene)))
}

/// Of two nodes, one votes. It serves alone, even after a restart. The other cannot, until a drain
/// makes it the voter.
fn two_nodes(scene: &mut Scene<'_, '_>) -> Checked {
    scene.add(1, 0);
    scene.quiesce()?;
    ensure(scene.voters(1, GROUP) == [0], || "node 0 is not the only voter".to_owned())?;
    scene.warns(1, WarningCode::SingleVoter)?;
    scene.crash(1);
    scene.restart(0);
    scene.agree(1)?;
    scene.start(1);
    scene.quiesce()?;
    scene.crash(0);
    scene.warns(1, WarningCode::NoMajority)?;
    scene.pass(Duration::from_secs(2))?;
    scene.no_leader(&[1])?;
    scene.rejects(1)?;
    scene.start(0);
    scene.execute(AdminOp::Drain(scene.name(0)))?;
    scene.remove(0)?;
    scene.serves(1)
}
