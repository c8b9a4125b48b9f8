//! Scenarios that check that a shard move ends by itself, whichever node fails at any step.

use std::time::Duration;

use api::GroupId;
use api::service::Collections;

use crate::frontend::COLLECTION;
use crate::scenario::Scenario;
use crate::scenarios::moves::WAIT_MAX;
use crate::scene::calls::{LONG_CALL, SHORT_CALL};
use crate::scene::moves::{At, Trip, moving_row, shard};
use crate::scene::network::FailureMode;
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure, same};

/// Failures in the middle of a move.
pub const ALL: [Scenario; 7] = [
    Scenario::pair("t05_leader_dies", |scene| {
        scene.under_moving_load(|it| fail(it, FailureMode::Kill))
    })
    .about("A move completes when a leader crashes at any step"),
    Scenario::pair("t05_leader_freezes", |scene| {
        scene.under_moving_load(|it| fail(it, FailureMode::Freeze))
    })
    .about("A move completes when a leader freezes at any step"),
    Scenario::pair("t06_all_die", |scene| scene.under_moving_load(all_die))
        .about("A move completes, and loses no write, when all nodes crash at any step"),
    Scenario::pair("t07_source_leader_cut_off", source_leader_cut_off)
        .about("The source's isolated leader serves nothing once the target serves"),
    Scenario::pair("t08_groups_parted", groups_parted)
        .about("A move between partitioned leaders ends, and the shard serves within 3 s"),
    Scenario::lone("t09_move_without_meta", move_without_meta)
        .about("While the meta group is down, a frozen shard waits and other shards serve"),
    Scenario::new("t36_snapshot_in_a_move", 5, |scene| scene.under_moving_load(snapshot_in_a_move))
        .with_groups(2)
        .about("A node installs both sides of a move from snapshots, then completes it"),
];

/// How long a shard is frozen at most if its target falls silent.
const FROZEN_MAX: Duration = Duration::from_secs(3);

/// At each step each of the three leaders fails, and then a node that leads all three groups.
fn fail(scene: &mut Scene<'_, '_>, mode: FailureMode) -> Checked {
    for at in At::ALL {
        for (victim, leads_all) in [(0, false), (1, false), (2, false), (0, true)] {
            let trip = scene.next_trip()?;
            if leads_all {
                scene.seat(&[(trip.from, victim), (trip.to, victim)])?;
                scene.commit(1)?;
            }
            fail_at(scene, trip, at, victim, mode)?;
        }
    }
    Ok(())
}

/// Fails `victim` until the move is over. The moving row may wait only slightly longer than the
/// slowest of three other probes: the collection list, and one row in each data group.
fn fail_at(
    scene: &mut Scene<'_, '_>,
    trip: Trip,
    at: At,
    victim: usize,
    mode: FailureMode,
) -> Checked {
    let entry = scene.after(victim, 1);
    let staying = [
        scene.repeat(entry, async |it| Ok(it.list_collections(LONG_CALL).await.map(drop)?)),
        scene.probe(entry, scene.staying_row(trip.from)?),
        scene.probe(entry, scene.staying_row(trip.to)?),
    ];
    let moving = scene.probe(entry, moving_row());
    scene.travel(trip, at)?;
    scene.strike(victim, mode);
    scene.until(COMMIT_MAX, "the move ends", |scene| {
        scene.is_at(entry, trip, At::Commit) && scene.meta().sharding.moves.is_empty()
    })?;
    let staying = staying.into_iter().map(|it| it.end(scene, COMMIT_MAX));
    let (staying, moving) = (staying.collect::<Checked<Vec<_>>>()?, moving.end(scene, COMMIT_MAX)?);
    let waits = format!("{victim} fails at {at:?}: waits of {moving:?} beside {staying:?}");
    tracing::info!("{waits}");
    ensure(staying.iter().any(|it| moving <= *it + WAIT_MAX), || waits)?;
    scene.revive(victim, mode);
    scene.quiesce()
}

/// All nodes die at each step. After the activation they take a write first and lose their power,
/// so that the import is applied again.
fn all_die(scene: &mut Scene<'_, '_>) -> Checked {
    for at in At::ALL {
        let trip = scene.next_trip()?;
        scene.travel(trip, at)?;
        if at == At::Activate {
            scene.commit(1)?;
            scene.crash_all();
            scene.testbed.nodes.iter().for_each(|node| node.lose_power(scene.testbed.plan.seed));
        }
        scene.restart_all();
        scene.quiesce()?;
        same("the owner", scene.meta().owner(shard()), Some(trip.to))?;
    }
    Ok(())
}

/// Clients still reach the source's old leader when the target serves. It serves none of them.
fn source_leader_cut_off(scene: &mut Scene<'_, '_>) -> Checked {
    for at in [At::Import, At::Freeze, At::Commit] {
        let trip = scene.next_trip()?;
        scene.travel(trip, at)?;
        scene.cut(1);
        scene.reach(trip, At::Activate)?;
        scene.serves(2)?;
        scene.rejects(1)?;
        scene.heal();
        scene.quiesce()?;
    }
    Ok(())
}

/// The two leaders reach the meta group, and not each other. The source serves on. Frozen shards
/// cannot wait until the third node leads both groups, but an import can.
fn groups_parted(scene: &mut Scene<'_, '_>) -> Checked {
    for (at, wait_max) in [(At::Import, WAIT_MAX), (At::Freeze, FROZEN_MAX)] {
        let (trip, probe) = (scene.next_trip()?, scene.probe(0, moving_row()));
        scene.travel(trip, at)?;
        scene.sever(1, 2);
        if matches!(at, At::Freeze) {
            scene.until(COMMIT_MAX, "it is aborted", |it| !it.meta().sharding.aborts.is_empty())?;
            scene.until(COMMIT_MAX, "the target lets go", |it| !it.is_at(2, trip, At::Import))?;
            same("the owner", scene.meta().owner(shard()), Some(trip.from))?;
        } else {
            scene.until(COMMIT_MAX, "it ends", |it| it.meta().owner(shard()) == Some(trip.to))?;
        }
        probe.end(scene, wait_max)?;
        scene.heal();
        scene.quiesce()?;
    }
    Ok(())
}

/// No timeout thaws a frozen shard, and retries on it make no log entries. Other shards serve.
fn move_without_meta(scene: &mut Scene<'_, '_>) -> Checked {
    let (trip, [meta, source, target]) = scene.lone_trip()?;
    scene.travel(trip, At::Freeze)?;
    scene.crash(meta);
    let applied =
        |it: &Scene<'_, '_>| Some(it.testbed.node(source).replica(trip.from)?.applied_index());
    let (before, end) = (applied(scene), scene.testbed.sim.elapsed() + FROZEN_MAX * 2);
    while scene.testbed.sim.elapsed() < end {
        [source, target].into_iter().try_for_each(|n| scene.rejects(n))?;
    }
    same("entries of the source", applied(scene), before)?;
    let probes = [scene.staying_row(trip.from)?, scene.staying_row(trip.to)?];
    let probes = probes.map(|row| scene.probe(source, row));
    let made = scene
        .call(source, async |it| it.create_collection(SHORT_CALL, "new".into(), None).await)?;
    let dropped = scene.drop_collection(source, SHORT_CALL, COLLECTION)?;
    ensure(made.is_err() && dropped.is_err(), || format!("{made:?} and {dropped:?}"))?;
    probes.into_iter().try_for_each(|probe| probe.end(scene, WAIT_MAX).map(drop))?;
    scene.start(meta);
    scene.reach(trip, At::Activate)?;
    scene.serves(source)
}

/// A node gets both sides of a move from snapshots, then leads both groups and ends that move.
fn snapshot_in_a_move(scene: &mut Scene<'_, '_>) -> Checked {
    for (at, source_at) in [(At::Import, At::Send), (At::Freeze, At::Freeze)] {
        let trip = scene.next_trip()?;
        // The move is held up by parting its leaders, and so the source cannot abort it.
        scene.seat(&[(GroupId::META, 2)])?;
        scene.crash(4);
        scene.travel(trip, at)?;
        scene.sever(1, 2);
        let moves = Vec::from_iter(scene.meta().sharding.moves.keys().copied());
        if at == At::Import {
            scene.serves(0)?;
        }
        scene.trim_groups(&[trip.from, trip.to])?;
        scene.start(4);
        scene.until(COMMIT_MAX, "it has both snapshots", |scene| {
            scene.is_at(4, trip, source_at) && scene.is_at(4, trip, At::Import)
        })?;
        scene.pass(WAIT_MAX)?;
        scene.seat(&[(trip.from, 4), (trip.to, 4)])?;
        scene.reach(trip, At::Commit)?;
        same("the move", scene.meta().sharding.moves.keys().copied().collect(), moves)?;
        scene.heal();
        scene.quiesce()?;
        // Otherwise the next cut counts as the same fault, and the leaders yield at once.
        scene.pass(COMMIT_MAX)?;
    }
    Ok(())
}
