//! Scenarios on what clients notice of a shard move, and what the move leaves behind.

use std::time::Duration;

use api::cluster::WarningCode;
use api::service::{Call, Kv, OutsideId};
use api::{Condition, RequestId};

use crate::frontend::COLLECTION;
use crate::scenario::Scenario;
use crate::scene::calls::{LONG_CALL, get, put};
use crate::scene::members::one_of;
use crate::scene::moves::{At, moving_row, moving_rows, shard};
use crate::scene::writing::{COMMIT_MAX, ROW};
use crate::scene::{Checked, Scene, ensure, same};

/// How long a move may make a row wait.
pub const WAIT_MAX: Duration = Duration::from_millis(100);

/// Moves of one shard.
pub const ALL: [Scenario; 5] = [
    Scenario::pair("t04_move_under_load", |scene| scene.under_moving_load(move_under_load))
        .about("A busy shard moves without errors; its rows wait at most 100 ms, others 50"),
    Scenario::lone("t13_t14_lost_reply", lost_reply)
        .about("Writes with and without a key apply once when retried after a move"),
    Scenario::lone("full_target", full_target)
        .about("A shard keeps serving while its target's disk is full, and moves later"),
    Scenario::lone("writers_outrun_a_copy", writers_outrun_a_copy)
        .about("A writer that outpaces the copy is throttled, and the shard moves"),
    Scenario::pair("challenge_1_delete", source_shrinks)
        .about("The source's snapshot shrinks after 30 rows of 1,000 bytes move away"),
];

/// A shard of several parts goes back and forth. No call fails, at any node.
fn move_under_load(scene: &mut Scene<'_, '_>) -> Checked {
    scene.fill(COLLECTION, &moving_rows(COLLECTION, "big", 40), 16 << 10)?;
    for entry in [0, 1, 2].repeat(2) {
        let trip = scene.next_trip()?;
        let staying = scene.probe(entry, scene.staying_row(trip.from)?);
        let moving = scene.probe(entry, moving_row());
        scene.move_to(trip.to)?;
        let (staying, moving) = (staying.end(scene, WAIT_MAX / 2)?, moving.end(scene, WAIT_MAX)?);
        tracing::info!(?staying, ?moving, "the longest waits");
    }
    Ok(())
}

/// Two writes apply in the source and are retried in the target: one by its client, with an
/// idempotency key, and one without a key by its entry node, which got no response.
fn lost_reply(scene: &mut Scene<'_, '_>) -> Checked {
    let (trip, nodes @ [_, source, target]) = scene.lone_trip()?;
    let entry = one_of(&scene.connected(), &nodes)?;
    let request_id = Some(OutsideId::Client(RequestId::from_idempotency_key(b"once")));
    let call = Call { request_id, ..LONG_CALL };
    let write = put(COLLECTION, &moving_row(), "x", Condition::Absent);
    let first = scene.write(entry, call.clone(), write.clone())??;
    let before = scene.value()?;
    scene.testbed.links(&[source], &[entry], |sim, a, b| sim.partition_oneway(a, b));
    let open = scene.submit_for(entry, COMMIT_MAX);
    scene.pass(WAIT_MAX)?;
    let row = scene.read(source, LONG_CALL, get(COLLECTION, ROW))??.ok_or("the row is gone")?;
    scene.travel(trip, At::Clear)?;
    ensure(row.value != before && open.get().is_none(), || "no reply was lost".to_owned())?;
    scene.all_done(&[open], COMMIT_MAX)?;
    same("the row", scene.read(entry, LONG_CALL, get(COLLECTION, ROW))??, Some(row))?;
    let second = scene.write(target, call, write)??;
    same("the retry", (second.result, second.replay), (first.result, true))
}

/// Moves abort while the target's disk is full. The shard keeps serving, and moves once there is
/// free space.
fn full_target(scene: &mut Scene<'_, '_>) -> Checked {
    let (trip, [meta, _, target]) = scene.lone_trip()?;
    scene.testbed.fill_disk(target);
    scene.pass(Duration::from_secs(2))?;
    let probe = scene.probe(meta, moving_row());
    scene.travel(trip, At::Begin)?;
    scene.warns(meta, WarningCode::MovesFail)?;
    same("the owner", scene.meta().owner(shard()), Some(trip.from))?;
    scene.testbed.empty_disk(target);
    scene.quiesce()?;
    probe.end(scene, WAIT_MAX).map(drop)
}

/// Rows change faster than a slow target takes them. Their writer is slowed down, and the shard
/// moves without a failed call.
fn writers_outrun_a_copy(scene: &mut Scene<'_, '_>) -> Checked {
    // The limit is for a local network. From a round trip of 5 ms, the throttle's cycles grow.
    scene.testbed.set_delay(Some(Duration::from_millis(1)));
    let (trip, [_, source, target]) = scene.lone_trip()?;
    scene.testbed.node(target).disk.set_sync(Duration::from_millis(200));
    let mut rows = moving_rows(COLLECTION, "big", 32).into_iter().cycle();
    let writer = scene.repeat(source, async move |it| {
        let (row, value) = (rows.next().unwrap_or_default(), "x".repeat(32 << 10));
        Ok(it.write(LONG_CALL, put(COLLECTION, &row, &value, Condition::Always)).await.map(drop)?)
    });
    scene.travel(trip, At::Freeze)?;
    let waited = writer.longest();
    let is_slowed = (WAIT_MAX / 4..WAIT_MAX).contains(&waited);
    ensure(is_slowed, || format!("before the freeze, the writer waited {waited:?}"))?;
    scene.reach(trip, At::Activate)?;
    scene.testbed.node(target).disk.set_sync(Duration::ZERO);
    writer.end(scene, COMMIT_MAX).map(drop)
}

/// Each time that 30 rows of 1,000 bytes move, the source's snapshot shrinks by them.
fn source_shrinks(scene: &mut Scene<'_, '_>) -> Checked {
    scene.fill(COLLECTION, &moving_rows(COLLECTION, "big", 30), 1_000)?;
    for _ in 0..2 {
        let trip = scene.next_trip()?;
        let measure = |scene: &mut Scene<'_, '_>| -> Checked<u64> {
            scene.trim_groups(&[trip.from])?;
            let replica = scene.testbed.node(1).replica(trip.from);
            Ok(replica.and_then(|it| it.store.listed_snapshot()).ok_or("no snapshot")?.bytes())
        };
        let before = measure(scene)?;
        scene.move_to(trip.to)?;
        let after = measure(scene)?;
        // Snapshots are compressed, and a random letter takes nearly six bits.
        ensure(after + 20_000 <= before, || format!("{before} bytes became {after}"))?;
    }
    Ok(())
}
