//! Scenarios that reach the bounds which the random workloads cannot reach.

use std::time::Duration;

use api::Condition;
use api::collection::{History, Layout, Retention, Settings};
use api::row::KeyRange;
use api::service::{Collections, Elections, Get, Kv, LockName, RequestError, Watch, WatchRequest};
use control::Control;
use futures::TryStreamExt;
use runtime::account::{Account, OutOfMemory};
use runtime::budget::{MemoryBudget, Reservation};
use tokio::time::sleep;

use crate::frontend::valid_write;
use crate::scenario::Scenario;
use crate::scene::calls::{LONG_CALL, get, put};
use crate::scene::members::one_of;
use crate::scene::{Checked, Scene, ensure, same};

/// Memory budgets and retention.
pub const ALL: [Scenario; 4] = [
    Scenario::new("watches_without_memory", 4, watches_without_memory)
        .with_replicas(3)
        .with_tiny_bounds()
        .about("Slow watchers get every event, although the events exceed the memory budgets"),
    Scenario::new("reads_without_memory", 4, reads_without_memory)
        .with_replicas(3)
        .about("A read fails while its budget is used up, and is whole once memory is free"),
    Scenario::new("history_at_its_retention", 3, history_at_its_retention)
        .with_tiny_bounds()
        .about("While history is trimmed, a watch or a read of the past is exact or compacted"),
    Scenario::new("observer_of_a_long_queue", 3, observer_of_a_long_queue)
        .with_tiny_bounds()
        .about("An observer sees every holder of a queue that is longer than what it keeps"),
];

const COLLECTION: &str = "bounded";

/// More than the tiny budget for events, and than a node sends to another without a reservation.
const LARGE_BYTES: usize = 80 << 10;

fn watches_without_memory(scene: &mut Scene<'_, '_>) -> Checked {
    const WRITES: usize = 12;
    create(scene, Layout::Ordered.default_retention())?;
    let start = write(scene, "row", "first")?;
    let mut watchers = Vec::new();
    for (node, pause_ms) in (0..4).cycle().zip((0..480).step_by(30)) {
        let pause = Duration::from_millis(pause_ms);
        let node = scene.testbed.node(node);
        watchers.push(node.call(async move |control| follow(&control, start, WRITES, pause).await));
    }

    let mut versions = Vec::new();
    for _ in 0..WRITES {
        versions.push(write(scene, "row", &"x".repeat(LARGE_BYTES))?);
    }

    for watcher in watchers {
        same("versions", &scene.wait_for(watcher)??, &versions)?;
    }
    Ok(())
}

fn reads_without_memory(scene: &mut Scene<'_, '_>) -> Checked {
    write(scene, "row", &"x".repeat(LARGE_BYTES))?;
    let without_replica = one_of(&scene.connected(), &scene.holders())?;

    for node in [without_replica, scene.after(without_replica, 1)] {
        let budget = MemoryBudget::new(LARGE_BYTES);
        let mut taken = Reservation::default();
        same("reserved", budget.grow(&mut taken, LARGE_BYTES), true)?;
        let start_read = |scene: &Scene<'_, '_>| {
            let account = Account::new(&budget, 1);
            scene.testbed.node(node).call(async move |control| {
                let attempt = |_| control.get(LONG_CALL, get(COLLECTION, "row"));
                let read = account.read(LONG_CALL.timeout, attempt, |_| LARGE_BYTES).await?;
                Ok(read.map(|found| found.row.map(|row| row.value.len())))
            })
        };
        same("a read without memory", scene.wait_for(start_read(scene))?, Err(OutOfMemory))?;

        let waiting = start_read(scene);
        scene.pass(Duration::from_secs(1))?;
        drop(taken);
        same("a read that waited", scene.wait_for(waiting)?, Ok(Ok(Some(LARGE_BYTES))))?;
    }
    Ok(())
}

fn history_at_its_retention(scene: &mut Scene<'_, '_>) -> Checked {
    create(scene, Retention { max_bytes: 1, max_age_ms: Some(1) })?;
    let mut versions = Vec::new();
    // The changes of the last minute stay, whatever the retention is.
    for _ in 0..20 {
        versions.push(write(scene, "row", "x")?);
        scene.pass(Duration::from_secs(4))?;
    }

    let mut compacted = 0;
    for (index, &revision) in versions.iter().enumerate() {
        let node = index % scene.size();
        let later = Vec::from_iter(versions.iter().copied().skip(index + 1));
        let count = later.len();
        let watched = scene.call(node, async move |control| {
            follow(&control, revision, count, Duration::ZERO).await
        })?;
        match watched {
            Err(RequestError::Compacted { .. }) => compacted += 1,
            watched => same("later versions", watched?, later)?,
        }

        let past = Get { revision: Some(revision), ..get(COLLECTION, "row") };
        match scene.read(node, LONG_CALL, past)? {
            Err(RequestError::Compacted { .. }) => {}
            row => same("past version", row?.map(|row| row.version), Some(revision))?,
        }
    }
    ensure((1..10).contains(&compacted), || format!("{compacted} of 20 revisions were trimmed"))
}

fn observer_of_a_long_queue(scene: &mut Scene<'_, '_>) -> Checked {
    create(scene, Layout::Ordered.default_retention())?;
    let key = |contender: usize| format!("lock/{contender}");
    for contender in 0..5 {
        write(scene, &key(contender), "")?;
    }
    let observed = scene.testbed.node(1).call(async |control| {
        let lock = LockName { collection: COLLECTION.to_owned(), name: "lock".into() };
        let mut leaders = control.observe_election(LONG_CALL, lock).await?;
        let mut keys = Vec::new();
        while let Some(row) = leaders.try_next().await?.and_then(|leader| leader.row) {
            keys.push(String::from_utf8_lossy(&row.key).into_owned());
            // Fall behind the compaction.
            sleep(Duration::from_secs(1)).await;
        }
        keys.dedup();
        Ok::<_, RequestError>(keys)
    });
    scene.pass(Duration::from_secs(1))?;

    for contender in 0..10 {
        let condition = Condition::Always;
        let delete = api::Operation::Delete { key: key(contender).into(), condition };
        scene.write(0, LONG_CALL, valid_write(COLLECTION, delete))??;
        if contender < 5 {
            write(scene, &key(contender + 5), "")?;
        }
    }

    let last = write(scene, "other", "")?;
    scene.call(0, async move |control| {
        control.compact(LONG_CALL, COLLECTION.into(), last).await
    })??;

    same("holders", scene.wait_for(observed)??, (0..10).map(key).collect())
}

fn create(scene: &mut Scene<'_, '_>, retention: Retention) -> Checked {
    let settings = Some(Settings { layout: Layout::Ordered, history: History::Kept(retention) });
    scene.call(0, async move |control| {
        control.create_collection(LONG_CALL, COLLECTION.into(), settings).await
    })??;
    Ok(())
}

fn write(scene: &mut Scene<'_, '_>, key: &str, value: &str) -> Checked<u64> {
    let written = scene.write(0, LONG_CALL, put(COLLECTION, key, value, Condition::Always))??;
    Ok(written.result.version())
}

/// Returns the versions of `count` events after `revision`. Holds each message for `pause`.
async fn follow(
    control: &Control,
    revision: u64,
    count: usize,
    pause: Duration,
) -> Result<Vec<u64>, RequestError> {
    let request = WatchRequest::new(COLLECTION, KeyRange::default(), Some(revision.to_string()));
    let mut messages = control.watch(LONG_CALL, request).await?;
    let mut versions = Vec::new();
    while versions.len() < count
        && let Some(message) = messages.try_next().await?
    {
        versions.extend(message.events.iter().map(|event| event.row.version));
        sleep(pause).await;
    }
    Ok(versions)
}
