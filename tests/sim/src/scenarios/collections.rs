//! Scenarios that create, scan and drop collections across groups and during shard moves.

use std::time::Duration;

use api::service::{Bounds, Collections, Kv, Range, WriteResult};
use api::shard::key_of_value;
use api::{Condition, GroupId, Operation};
use bytes::Bytes;

use crate::scenario::Scenario;
use crate::scenarios::groups::{ADD, remove};
use crate::scene::calls::{LONG_CALL, SHORT_CALL, get, put};
use crate::scene::group::GROUP;
use crate::scene::members::{CHANGE_MAX, load_rows};
use crate::scene::moves::{At, moving_rows, shard};
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure, same};

/// A collection that is not recorded in the history.
const OTHER: &str = "other";

/// What concerns a whole collection.
pub const ALL: [Scenario; 5] = [
    Scenario::new("t18_one_value_from_all", 5, one_value_from_all)
        .about("Five nodes put the same value at once and create one row"),
    Scenario::lone("t19_scans_while_shards_move", scans_while_shards_move)
        .about("Paged scans and searches return every row once while shards move"),
    Scenario::pair("t20_drop_in_a_move", |scene| scene.under_moving_load(drop_in_a_move))
        .about("A collection that is dropped at any step of a move leaves no row"),
    Scenario::lone("t21_drop_without_a_group", drop_without_a_group)
        .about("A drop waits for a group that is down, and is never partly visible"),
    Scenario::new("t22_create_then_get", 3, create_then_get)
        .about("A node that has not yet learned of a new collection still finds its row"),
];

/// Every node puts one value at once. That makes one row, also in a replica from a snapshot.
fn one_value_from_all(scene: &mut Scene<'_, '_>) -> Checked {
    let (key, value) = (key_of_value(OTHER, b"same"), Bytes::from("same"));
    let operation = Operation::PutValue { key: key.clone(), value: value.clone() };
    let written = scene.write_all(vec![crate::frontend::valid_write(OTHER, operation); 5])?;
    let made = written.iter().filter(|it| matches!(it.result, WriteResult::Stored { .. }));
    same("rows made", made.count(), 1)?;
    scene.trim()?;
    scene.crash(4);
    scene.testbed.node(4).lose_power(scene.testbed.plan.seed);
    scene.start(4);
    scene.quiesce()?;
    scene.connected().into_iter().try_for_each(|n| {
        let rows = scene.scan(n, LONG_CALL, OTHER, Range::Value(value.clone()))??;
        same("keys", rows.iter().map(|row| &row.key).collect(), vec![&key])
    })
}

/// Ranges and a search, with cursors and at every node, while a group comes and another goes.
fn scans_while_shards_move(scene: &mut Scene<'_, '_>) -> Checked {
    let row = |n| put(OTHER, &format!("{n}"), &format!("{}", n % 3), Condition::Always);
    scene.write_all((0..120).map(row).collect())?;
    let (all, mut scans) = (Bounds::default, Vec::new());
    for (range, count) in
        [(Range::Keys(all()), 120), (Range::Values(all()), 120), (Range::Value("1".into()), 40)]
    {
        let rows = scene.scan(0, LONG_CALL, OTHER, range.clone())??;
        same("rows", rows.len(), count)?;
        scans.push((range, rows));
    }
    let mut turns = scans.iter().cycle().zip((0..scene.size()).cycle());
    for op in [ADD, remove(1), ADD, remove(4)] {
        let (pending, deadline) = (scene.administer(op)?, scene.testbed.sim.elapsed() + CHANGE_MAX);
        while !pending.is_done(scene.testbed)
            && let Some(((range, rows), n)) = turns.next()
        {
            ensure(scene.testbed.sim.elapsed() < deadline, || pending.to_string())?;
            same("rows", &scene.scan(n, LONG_CALL, OTHER, range.clone())??, rows)?;
        }
    }
    Ok(())
}

/// A drop begins at each step of a move. No row is seen after it, or stays in any replica.
fn drop_in_a_move(scene: &mut Scene<'_, '_>) -> Checked {
    let rows = moving_rows(OTHER, "row", 3);
    for at in At::ALL {
        let trip = scene.next_trip()?;
        scene.fill(OTHER, &rows, 10)?;
        let id = scene.meta().collection(OTHER).ok_or("no collection")?.id;
        scene.travel(trip, at)?;
        scene.drop_collection(0, LONG_CALL, OTHER)??;
        for (n, row) in rows.iter().enumerate() {
            same("a dropped row", scene.read(n, LONG_CALL, get(OTHER, row))??, None)?;
        }
        scene.call(1, async |it| it.create_collection(LONG_CALL, OTHER.into(), None).await)??;
        same("rows", scene.scan(2, LONG_CALL, OTHER, Range::Keys(Bounds::default()))??, vec![])?;
        scene.quiesce()?;
        scene.until(COMMIT_MAX, "the rows are swept", |scene| {
            let replicas = scene.testbed.nodes.iter().filter_map(|node| node.replica(trip.to));
            let mut counts = replicas.map(|it| it.store.view()?.shard_counts(shard(), id));
            counts.all(|counts| counts.is_ok_and(|it| it.rows == 0))
        })?;
    }
    Ok(())
}

/// A drop waits for a group that is down. Until it completes, no read reports a row as absent.
fn drop_without_a_group(scene: &mut Scene<'_, '_>) -> Checked {
    let ((_, [meta, down, _]), rows) = (scene.lone_trip()?, load_rows());
    scene.fill(OTHER, &rows, 10)?;
    scene.crash(down);
    same("dropped", scene.drop_collection(meta, SHORT_CALL, OTHER)?.is_ok(), false)?;
    for row in &rows {
        same("a read result", scene.read(meta, SHORT_CALL, get(OTHER, row))?.ok(), None)?;
    }
    same("dropping", scene.meta().is_dropping(OTHER), true)?;
    scene.start(down);
    rows.iter().try_for_each(|row| same(row, scene.read(meta, LONG_CALL, get(OTHER, row))??, None))
}

/// A node that has not yet learned of a new collection does not report it as missing.
fn create_then_get(scene: &mut Scene<'_, '_>) -> Checked {
    scene.seat(&[(GroupId::META, 0), (GROUP, 0)])?;
    scene.freeze(2);
    scene.write(1, LONG_CALL, put(OTHER, "row", "x", Condition::Always))??;
    let sent = scene.testbed.node(2).call(async |it| it.get(LONG_CALL, get(OTHER, "row")).await);
    scene.pass(Duration::from_millis(100))?;
    scene.thaw(2);
    same("the value", scene.wait_for(sent)??.row.map(|row| row.value), Some("x".into()))
}
