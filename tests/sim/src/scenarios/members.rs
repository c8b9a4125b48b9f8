//! Scenarios that check that only the current voters can confirm a read.

use api::cluster::AdminOp;

use crate::scenario::Scenario;
use crate::scene::group::GROUP;
use crate::scene::members::{CHANGE_MAX, one_of};
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure};

/// Reads while voters change.
pub const ALL: [Scenario; 3] = [
    Scenario::new("reads_while_members_change", 1, reads_while_members_change)
        .with_joiners(9)
        .with_replicas(5)
        .about("No read is stale while one node becomes five, then five others"),
    Scenario::new("reads_under_joint_voters", 4, reads_under_joint_voters)
        .with_replicas(3)
        .about("A read needs both majorities during a joint membership"),
    Scenario::new("reads_beside_a_learner", 4, |scene| depose(scene, &[]))
        .about("A deposed leader that reaches only a learner serves no read"),
];

/// Grows from one node to five, then replaces all five. Along the way, the leader is isolated
/// together with nodes that once formed a majority.
fn reads_while_members_change(scene: &mut Scene<'_, '_>) -> Checked {
    (1..5).for_each(|n| scene.add(n, 0));
    scene.quiesce()?;
    depose(scene, &[0])?;
    (5..9).for_each(|n| scene.add(n, 4));
    scene.quiesce()?;
    for n in 0..4 {
        scene.administer(AdminOp::Drain(scene.name(n)))?;
    }
    scene.until(CHANGE_MAX, "a new node votes", |scene| {
        scene.newest_leader(GROUP).is_some_and(|n| scene.voters(n, GROUP).last() >= Some(&5))
    })?;
    // During the change either side may serve, or neither. The oracle checks the results.
    scene.split(&[0, 1, 2]);
    for (writer, reader) in [(4, 0), (1, 5)] {
        let written = scene.submit(writer);
        scene.until(COMMIT_MAX, "the write ends", |_| written.get().is_some())?;
        scene.reads(reader)?;
    }
    scene.heal();
    scene.quiesce()?;
    depose(scene, &[4])?;
    (0..4).try_for_each(|n| scene.remove(n))?;
    scene.add(9, 5);
    scene.quiesce()?;
    scene.execute(AdminOp::Drain(scene.name(4)))?;
    scene.remove(4)?;
    scene.quiesce()?;
    depose(scene, &[9])
}

/// Isolates the leader together with the voters in `with` and all non-voters. The others elect and
/// write before its lease expires, so only the read round prevents a stale read.
fn depose(scene: &mut Scene<'_, '_>, with: &[usize]) -> Checked {
    scene.agree(scene.holders().len())?;
    let old = scene.leader_of(GROUP)?;
    scene.serves(old)?;
    let mut others = scene.voters(old, GROUP);
    others.retain(|n| *n != old && !with.contains(n));
    scene.split(&others);
    others.iter().for_each(|n| scene.mislead(*n));
    scene.until(COMMIT_MAX, "the others elect", |scene| scene.reign(&others).is_some())?;
    scene.serves(one_of(&others, &[])?)?;
    ensure(!scene.reads(old)?, || format!("{old} serves a read without {others:?}"))?;
    scene.heal();
    scene.serves(old)
}

/// While one of three voters is swapped, the leader serves a read only if it reaches majorities of
/// both the old and the new voters.
fn reads_under_joint_voters(scene: &mut Scene<'_, '_>) -> Checked {
    for (reaches_old, reaches_new) in [(true, false), (false, true), (true, true)] {
        let (leader, holders) = (scene.leader_of(GROUP)?, scene.holders());
        let (old, new) = (one_of(&holders, &[leader])?, one_of(&scene.connected(), &holders)?);
        scene.administer(AdminOp::Drain(scene.name(old)))?;
        scene.until(CHANGE_MAX, "the voters are joint", |scene| {
            scene.membership(leader, GROUP).get_joint_config().len() == 2
        })?;
        let side = [Some(leader), reaches_old.then_some(old), reaches_new.then_some(new)];
        scene.split(&side.into_iter().flatten().collect::<Vec<_>>());
        let served = scene.reads(leader)?;
        ensure(served == (reaches_old && reaches_new), || format!("{side:?} read: {served}"))?;
        scene.heal();
        scene.quiesce()?;
        scene.execute(AdminOp::Undrain(scene.name(old)))?;
        scene.agree(3)?;
    }
    Ok(())
}
