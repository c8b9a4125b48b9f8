//! Scenarios with long round trips: the cluster keeps its leaders, serves, and pauses no longer
//! than the manual says.

use std::collections::BTreeSet;
use std::time::Duration;

use api::service::{Admin, Call, Kv, RequestError, WriteResult};
use api::{Condition, GroupId};
use futures::future::try_join;
use tokio::time::Instant;

use crate::distance::DEFAULTS_UP_TO;
use crate::frontend::COLLECTION;
use crate::scenario::Scenario;
use crate::scenarios::moves::WAIT_MAX;
use crate::scene::calls::{LONG_CALL, get, put};
use crate::scene::group::GROUP;
use crate::scene::moves::{At, moving_row, moving_rows};
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure, same};

/// Clusters with distant nodes.
pub const ALL: [Scenario; 10] = [
    Scenario::new("distant_pipeline", 3, pipeline)
        .with_distance(3, DEFAULTS_UP_TO)
        .about("Batches and read rounds overlap, so a request takes one round trip, or two"),
    Scenario::pair("distant_idle", idle)
        .with_distance(3, DEFAULTS_UP_TO)
        .about("Idle groups keep their leaders at 150 ms round trips"),
    Scenario::pair("distant_leader_idle", idle)
        .with_distance(1, DEFAULTS_UP_TO)
        .about("Idle groups keep a leader that is a 150 ms round trip away"),
    Scenario::new("distant_failover", 5, failover)
        .with_distance(5, DEFAULTS_UP_TO)
        .about("One election replaces a crashed leader at 150 ms round trips"),
    Scenario::pair("distant_move", move_shard)
        .with_distance(3, DEFAULTS_UP_TO)
        .about("A busy shard moves without a failed request at 150 ms round trips"),
    Scenario::pair("distant_writers_outrun", writers_outrun)
        .with_distance(3, DEFAULTS_UP_TO)
        .about("A fast writer is throttled until its shard moves, at 150 ms round trips"),
    Scenario::new("distant_wipe", 3, |scene| scene.under_load(wipe))
        .with_snapshots()
        .with_distance(3, DEFAULTS_UP_TO)
        .about("A wiped leader gets a new id and its replicas at 150 ms round trips"),
    Scenario::pair("distant_backup", backup)
        .with_distance(3, DEFAULTS_UP_TO)
        .about("Backups pause writes for a bounded time at 150 ms round trips"),
    Scenario::pair("distant_leader_backup", backup)
        .with_distance(1, DEFAULTS_UP_TO)
        .about("Backups pause writes for a bounded time when one leader is distant"),
    Scenario::pair("very_distant", very_distant)
        .with_distance(3, Duration::from_millis(300))
        .about("Idle groups, backups and a shard move work at 300 ms round trips"),
];

/// Long enough for several leases to expire.
const IDLE_FOR: Duration = Duration::from_secs(6);

/// The round trips that a request at a follower may take, behind others, if nothing pauses.
const REQUEST_TRIPS: u32 = 4;

/// The round trips that a move or a backup may add: about six, and the retry that finds it over.
const PAUSE_TRIPS: u32 = 8;

/// The longest allowed wait: the limit on a local network, plus `trips` round trips.
fn limit(scene: &Scene<'_, '_>, trips: u32) -> Duration {
    WAIT_MAX + trips * scene.testbed.plan.distance.round_trip
}

/// Idle groups keep their leaders, and every node measures its distance and a wrong clock.
fn idle(scene: &mut Scene<'_, '_>) -> Checked {
    const SKEW_MS: i64 = -3_000;
    let groups = [GroupId::META, GroupId(1), GroupId(2)];
    scene.seat(&[(GroupId::META, 0), (GroupId(1), 0), (GroupId(2), 1)])?;
    scene.testbed.node(0).set_skew_ms(SKEW_MS);
    let leaders = |scene: &Scene<'_, '_>| {
        groups.map(|gid| {
            Some(*scene.testbed.node(scene.newest_leader(gid)?).replica(gid)?.leadership.borrow())
        })
    };
    let before = leaders(scene);
    scene.pass(IDLE_FOR)?;
    same("the leaders", leaders(scene), before)?;
    let node = scene.testbed.node(1);
    let measured = node.inspect(|control| control.node().cluster().ok()?.latency(scene.id(0)?));
    let measured = measured.flatten().ok_or("node 0 was not measured")?;
    let error = measured.round_trip.abs_diff(scene.testbed.plan.distance.round_trip);
    let is_right = error.as_millis() < 10 && measured.clock_offset_ms.abs_diff(SKEW_MS) < 10;
    ensure(is_right, || format!("node 0 was measured as {measured:?}"))?;
    scene.testbed.node(0).set_skew_ms(0);
    (0..scene.size()).try_for_each(|n| scene.serves(n))
}

/// A steady stream of requests takes one round trip each at the leader, and two at a follower.
fn pipeline(scene: &mut Scene<'_, '_>) -> Checked {
    // The nodes need a few hellos to measure their distance.
    scene.pass(Duration::from_secs(3))?;
    let (leader, round_trip) = (scene.leader_of(GROUP)?, scene.testbed.plan.distance.round_trip);
    for (n, trips) in [(leader, 1), ((leader + 1) % scene.size(), 2)] {
        scene.serves(n)?;
        let mut calls = Vec::new();
        for _ in 0..100 {
            calls.push(scene.testbed.node(n).call(async |it| {
                let (begun, write) = (Instant::now(), put(COLLECTION, "k", "v", Condition::Always));
                let (write, read) = (it.write(LONG_CALL, write), get(COLLECTION, "k"));
                let (written, _) = try_join(write, it.get(LONG_CALL, read)).await?;
                Ok::<_, RequestError>((written.result, begun.elapsed()))
            }));
            scene.pass(round_trip / 30)?;
        }
        let mut versions = Vec::new();
        for call in calls {
            let (result, took) = scene.wait_for(call)??;
            let limit = trips * round_trip + round_trip / 3;
            ensure(took < limit, || format!("a request at node {n} took {took:?}"))?;
            if let WriteResult::Stored { version, .. } = result {
                versions.push(version);
            }
        }
        ensure(!versions.is_sorted(), || "no batch overtook another".to_owned())?;
        same("the distinct versions", BTreeSet::from_iter(versions).len(), 100)?;
    }
    Ok(())
}

/// A crashed leader is replaced in one election, without waiting for its lease.
fn failover(scene: &mut Scene<'_, '_>) -> Checked {
    for _ in 0..2 {
        let old = scene.leader_of(GROUP)?;
        let term = scene.term(old);
        scene.crash(old);
        let has_leader = |scene: &Scene<'_, '_>| scene.newest_leader(GROUP).is_some();
        let took = scene.until(limit(scene, 4), "another node leads", has_leader)?;
        tracing::info!(?took, "the failover");
        scene.agree_all()?;
        let new = scene.leader_of(GROUP)?;
        same("the term", scene.term(new), term + 1)?;
    }
    Ok(())
}

/// A busy shard of several parts moves, and no request fails.
fn move_shard(scene: &mut Scene<'_, '_>) -> Checked {
    scene.fill(COLLECTION, &moving_rows(COLLECTION, "big", 40), 16 << 10)?;
    let trip = scene.next_trip()?;
    let staying = scene.probe(0, scene.staying_row(trip.from)?);
    let moving = scene.probe(0, moving_row());
    scene.move_to(trip.to)?;
    let staying = staying.end(scene, limit(scene, REQUEST_TRIPS))?;
    let moving = moving.end(scene, limit(scene, REQUEST_TRIPS + PAUSE_TRIPS))?;
    tracing::info!(?staying, ?moving, "the longest waits");
    Ok(())
}

/// Writers that change more in a round trip than a part holds are slowed down until it has moved.
fn writers_outrun(scene: &mut Scene<'_, '_>) -> Checked {
    let trip = scene.next_trip()?;
    let mut rows = moving_rows(COLLECTION, "big", 32).into_iter().cycle();
    let writer = scene.repeat(1, async move |it| {
        let (row, value) = (rows.next().unwrap_or_default(), "x".repeat(160 << 10));
        Ok(it.write(LONG_CALL, put(COLLECTION, &row, &value, Condition::Always)).await.map(drop)?)
    });
    scene.pass(Duration::from_secs(1))?;
    scene.travel(trip, At::Activate)?;
    writer.end(scene, COMMIT_MAX).map(drop)
}

/// A wiped leader gets a new id and its replicas back.
fn wipe(scene: &mut Scene<'_, '_>) -> Checked {
    let wiped = scene.leader_of(GROUP)?;
    scene.testbed.wipe(wiped);
    scene.quiesce()?;
    same("its id", scene.id(wiped).map(|id| id.0), Some(4))?;
    scene.serves(wiped)
}

/// Every node takes a cut while both groups are written to without a pause.
fn backup(scene: &mut Scene<'_, '_>) -> Checked {
    let trip = scene.next_trip()?;
    scene.seat(&[(GroupId::META, 2), (trip.from, 0), (trip.to, 1)])?;
    let mut writers = Vec::new();
    for (n, gid) in [(0, trip.from), (1, trip.to), (2, trip.from)] {
        let write = put(COLLECTION, &scene.staying_row(gid)?, "x", Condition::Always);
        let call = client_call(scene);
        writers.push(
            scene.repeat(n, async move |it| {
                Ok(it.write(call.clone(), write.clone()).await.map(drop)?)
            }),
        );
    }
    for n in 0..scene.size() {
        scene.pass(Duration::from_secs(1))?;
        let call = client_call(scene);
        let cut = scene.call(n, async move |it| it.start_backup(call).await)??;
        // A spool that was read to its end no longer counts as a running backup.
        for spool in cut.spools {
            let (id, mut offset) = (cut.manifest.id, 0);
            loop {
                let frames =
                    scene.call(n, async move |it| it.read_backup(id, spool, offset).await)??;
                offset += frames.len() as u64;
                if frames.ends_with(&api::backup::LAST_FRAME) {
                    break;
                }
            }
        }
    }
    for writer in writers {
        let waited = writer.end(scene, limit(scene, REQUEST_TRIPS + PAUSE_TRIPS))?;
        tracing::info!(?waited, "the longest write");
    }
    Ok(())
}

/// A call with the `limits.request_timeout` that the manual gives for the distance.
fn client_call(scene: &Scene<'_, '_>) -> Call {
    match scene.testbed.plan.distance.round_trip <= DEFAULTS_UP_TO {
        true => LONG_CALL,
        false => Call::within(api::limits::REQUEST_TIMEOUT_MAX),
    }
}

/// The manual's settings work beyond the reach of the defaults.
fn very_distant(scene: &mut Scene<'_, '_>) -> Checked {
    idle(scene)?;
    backup(scene)?;
    move_shard(scene)
}
