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
use crate::scene::{Held, Scene, ensure};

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
fn storm(scene: &mut Scene<'_, '_>) -> Held {
    let (used, mut taken) = (scene.pin_unused()?, 0);
    for n in (0..scene.size()).cycle().take(200) {
        let groups = Vec::from_iter(scene.meta().topology.data_groups().map(|(gid, _)| gid.0));
        let gid = groups.iter().copied().choose(&mut scene.dice).ok_or("no group")?;
        let shards = used.iter().filter(|_| scene.dice.random()).collect();
        let order = match scene.dice.random_range(0..6) {
            0 if groups.len() < 5 => ADD,
            1 if gid > 1 => remove(gid),
            2 => AdminOp::KeepGroup(gid),
            3 => AdminOp::Pin { shards, to: gid },
            _ => AdminOp::Unpin(shards),
        };
        taken += usize::from(scene.answer(scene.stand.node(n).order(order))?.is_ok());
        scene.pass_some(0..40)?;
    }
    ensure(taken > 150, || format!("only {taken} operations were accepted"))?;
    scene.rest()
}

/// Each node in turn is down while a group is added and the previous one removed.
fn miss_change(scene: &mut Scene<'_, '_>) -> Held {
    scene.pin_unused()?;
    scene.carry_out(ADD)?;
    for (away, gid) in (0..3).zip(2..) {
        scene.crash(away);
        scene.carry_out(ADD)?;
        scene.carry_out(remove(gid))?;
        scene.trim_groups(&[GroupId::META, GroupId(gid + 1)])?;
        scene.start(away);
        scene.rest()?;
    }
    Ok(())
}

/// Two groups come and go, twice, and all nodes restart at some moment of each change.
fn restarts(scene: &mut Scene<'_, '_>) -> Held {
    scene.pin_unused()?;
    for orders in [[ADD; 2], [2, 3].map(remove), [ADD; 2], [4, 5].map(remove)] {
        orders.into_iter().try_for_each(|order| scene.order(order).map(drop))?;
        scene.pass_some(0..200)?;
        scene.restart_all();
        scene.rest()?;
    }
    Ok(())
}

/// One group becomes eight, and one again.
fn many_join_leave(scene: &mut Scene<'_, '_>) -> Held {
    scene.pin_unused()?;
    scene.under_load_of(3, &load_rows(), |scene| {
        (2..=8).try_for_each(|_| scene.order(ADD).map(drop))?;
        scene.rest()?;
        (2..=8).try_for_each(|gid| scene.order(remove(gid)).map(drop))?;
        scene.rest()
    })
}

/// Without clients, and then with one.
fn partition_controller(scene: &mut Scene<'_, '_>) -> Held {
    scene.pin_unused()?;
    cut_meta_leader(scene, 2)?;
    scene.under_load(|scene| cut_meta_leader(scene, 3))
}

/// The meta group's leader is cut off when it has begun a move, and is back when that is over.
fn cut_meta_leader(scene: &mut Scene<'_, '_>, gid: u32) -> Held {
    for order in [ADD, remove(gid)] {
        let asking = scene.order(order)?;
        scene.until(CHANGE_MAX, "a move begins", |it| !it.meta().sharding.moves.is_empty())?;
        let leader = scene.leader_of(GroupId::META)?;
        scene.cut(leader);
        scene.until(CHANGE_MAX, "the others end it", |scene| {
            scene.stand.is_time_to_poll() && asking.is_done(scene.stand)
        })?;
        scene.mend();
        scene.rest()?;
    }
    Ok(())
}
