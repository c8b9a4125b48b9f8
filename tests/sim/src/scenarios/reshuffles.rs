//! Scenarios that check consistency while groups are added and removed repeatedly.
//!
//! Only the shards that clients use are free to move, so that every move carries rows.

use api::GroupId;
use api::cluster::AdminOp;
use rand::RngExt;
use rand::seq::IteratorRandom;

use crate::scenario::Scenario;
use crate::scenarios::groups::{ADD, remove};
use crate::scene::members::{CHANGE_MAX, load_rows};
use crate::scene::{Checked, Scene, ensure};

/// Many changes of groups.
pub const ALL: [Scenario; 7] = [
    Scenario::new("t03_storm", 3, |scene| scene.under_load(storm))
        .about("The cluster settles after 200 group and pin operations overtake their moves"),
    Scenario::new("miss_change", 3, |scene| scene.under_load(miss_change))
        .with_snapshots()
        .about("Each node in turn misses group changes and catches up from snapshots"),
    Scenario::new("shards_concurrent", 3, |scene| scene.under_load_of(10, &load_rows(), restarts))
        .with_snapshots()
        .about("Ten clients see one store while all nodes restart in every group change"),
    Scenario::new("many_join_leave", 3, many_join_leave)
        .about("Clients see one store while one group becomes eight, then one again"),
    Scenario::new("many_join_leave_unreliable", 3, |scene| {
        scene.unreliable();
        many_join_leave(scene)
    })
    .about("One group becomes eight, then one again, on a lossy network"),
    Scenario::new("partition_controller", 3, partition_controller)
        .about("The next meta leader completes a move after the previous one is isolated"),
    Scenario::new("partition_controller_unreliable", 3, |scene| {
        scene.unreliable();
        partition_controller(scene)
    })
    .with_snapshots()
    .about("The meta leader is isolated during a move, on a lossy network"),
];

/// Sends 200 admin operations without waiting for the moves of earlier ones.
fn storm(scene: &mut Scene<'_, '_>) -> Checked {
    let (used, mut taken) = (scene.pin_unused()?, 0);
    for n in (0..scene.size()).cycle().take(200) {
        let groups = Vec::from_iter(scene.meta().topology.data_groups().map(|(gid, _)| gid.0));
        let gid = groups.iter().copied().choose(&mut scene.rng).ok_or("no group")?;
        let shards = used.iter().filter(|_| scene.rng.random()).collect();
        let op = match scene.rng.random_range(0..6) {
            0 if groups.len() < 5 => ADD,
            1 if gid > 1 => remove(gid),
            2 => AdminOp::KeepGroup(gid),
            3 => AdminOp::Pin { shards, to: gid },
            _ => AdminOp::Unpin(shards),
        };
        taken += usize::from(scene.wait_for(scene.testbed.node(n).administer(op))?.is_ok());
        scene.pass_some(0..40)?;
    }
    ensure(taken > 150, || format!("only {taken} operations were accepted"))?;
    scene.quiesce()
}

/// Each node in turn is down while a group is added and the previous one removed.
fn miss_change(scene: &mut Scene<'_, '_>) -> Checked {
    scene.pin_unused()?;
    scene.execute(ADD)?;
    for (away, gid) in (0..3).zip(2..) {
        scene.crash(away);
        scene.execute(ADD)?;
        scene.execute(remove(gid))?;
        scene.trim_groups(&[GroupId::META, GroupId(gid + 1)])?;
        scene.start(away);
        scene.quiesce()?;
    }
    Ok(())
}

/// Two groups come and go, twice, and all nodes restart at some moment of each change.
fn restarts(scene: &mut Scene<'_, '_>) -> Checked {
    scene.pin_unused()?;
    for ops in [[ADD; 2], [2, 3].map(remove), [ADD; 2], [4, 5].map(remove)] {
        ops.into_iter().try_for_each(|op| scene.administer(op).map(drop))?;
        scene.pass_some(0..200)?;
        scene.restart_all();
        scene.quiesce()?;
    }
    Ok(())
}

/// One group becomes eight, and one again.
fn many_join_leave(scene: &mut Scene<'_, '_>) -> Checked {
    scene.pin_unused()?;
    scene.under_load_of(3, &load_rows(), |scene| {
        (2..=8).try_for_each(|_| scene.administer(ADD).map(drop))?;
        scene.quiesce()?;
        (2..=8).try_for_each(|gid| scene.administer(remove(gid)).map(drop))?;
        scene.quiesce()
    })
}

/// Without clients, and then with one.
fn partition_controller(scene: &mut Scene<'_, '_>) -> Checked {
    scene.pin_unused()?;
    cut_meta_leader(scene, 2)?;
    scene.under_load(|scene| cut_meta_leader(scene, 3))
}

/// The meta group's leader is cut off when it has begun a move, and is back when that is over.
fn cut_meta_leader(scene: &mut Scene<'_, '_>, gid: u32) -> Checked {
    for op in [ADD, remove(gid)] {
        let pending = scene.administer(op)?;
        scene.until(CHANGE_MAX, "a move begins", |it| !it.meta().sharding.moves.is_empty())?;
        let leader = scene.leader_of(GroupId::META)?;
        scene.cut(leader);
        scene.until(CHANGE_MAX, "the others end it", |scene| {
            scene.testbed.is_time_to_poll() && pending.is_done(scene.testbed)
        })?;
        scene.heal();
        scene.quiesce()?;
    }
    Ok(())
}
