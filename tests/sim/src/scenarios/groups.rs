//! Scenarios that add and remove groups while nodes are down, and check the shard map.

use std::collections::BTreeSet;
use std::time::Duration;

use api::cluster::{AdminOp, Map, Setting};
use api::service::{Admin, Bounds, Call, OutsideId, Range, RequestError};
use api::topology::GroupState;
use api::{Condition, GroupId, RequestId, ShardSet};

use crate::frontend::COLLECTION;
use crate::node::{EPOCH_MS, millis};
use crate::scenario::Scenario;
use crate::scenarios::moves::WAIT_MAX;
use crate::scene::calls::{LONG_CALL, SHORT_CALL, get, put};
use crate::scene::group::GROUP;
use crate::scene::members::{CHANGE_MAX, one_of};
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure, same};

/// Groups that come and go.
pub const ALL: [Scenario; 8] = [
    Scenario::new("t27_founded_once", 5, bootstraps_once)
        .before_bootstrap()
        .about("Bootstrap yields one cluster id despite a late node, a crash and restarts"),
    Scenario::new("t29_last_group", 3, last_group)
        .before_bootstrap()
        .about("Removing the last group needs confirmation; versions continue in the next"),
    Scenario::new("join_leave", 3, |scene| scene.under_load(join_leave))
        .about("A node that was down while a group was removed deletes its replica"),
    Scenario::lone("group_down", group_down)
        .about("When one of three sources crashes, only its shards and scans wait"),
    Scenario::new("founders_of_a_group_die", 3, |scene| scene.under_load(initial_members_die))
        .about("A new group forms, or the next id does, when its initial members crash"),
    Scenario::new("first_candidate_dies", 3, first_candidate_dies)
        .about("A new group forms although its first candidate crashes as it gets its votes"),
    Scenario::new("concurrent_join_leave", 3, concurrent_join_leave)
        .about("Up to seven concurrent group changes leave exactly the expected groups"),
    Scenario::new("historical_maps", 3, historical_maps)
        .about("Current and old shard maps stay the same when the meta leader crashes"),
];

/// Adds a group.
pub const ADD: AdminOp = AdminOp::AddGroup { replicas: None };

/// Removes one that is not the last.
pub const fn remove(gid: u32) -> AdminOp {
    AdminOp::RemoveGroup { gid, last: None }
}

/// Four of five nodes do not bootstrap. Once the fifth starts, the first node does, and crashes as
/// soon as it has generated a cluster id. That id persists, even when all nodes restart.
fn bootstraps_once(scene: &mut Scene<'_, '_>) -> Checked {
    let id = |scene: &Scene<'_, '_>, n| {
        Some(scene.testbed.node(n).running()?.status().cluster_id).filter(|id| !id.is_empty())
    };
    scene.crash(4);
    scene.pass(Duration::from_secs(60))?;
    (0..4).try_for_each(|n| same("the cluster", id(scene, n), None))?;
    scene.start(4);
    scene.until(COMMIT_MAX, "a cluster id is generated", |scene| id(scene, 0).is_some())?;
    let first = id(scene, 0);
    scene.restart(0);
    scene.bootstrap()?;
    scene.commit(1)?;
    scene.restart_all();
    scene.quiesce()?;
    (0..5).try_for_each(|n| same("the cluster", &id(scene, n), &first))
}

/// Removing the last group needs confirmation, and deletes all rows. Versions continue in the next
/// group, and a request from before the removal is rejected.
fn last_group(scene: &mut Scene<'_, '_>) -> Checked {
    scene.bootstrap()?;
    let id = scene.testbed.node(0).running().ok_or("it is down")?.status().cluster_id;
    let sent_at_ms = EPOCH_MS + millis(scene.testbed.sim.elapsed());
    let request_id = Some(OutsideId::Dated { id: RequestId::from_proxy(b"old"), sent_at_ms });
    let (old, write) =
        (Call { request_id, ..LONG_CALL }, || put("c", "row", "x", Condition::Absent));
    let first = scene.write(0, old.clone(), write())??.result;
    for last in [None, Some("another cluster".to_owned())] {
        let result = scene
            .wait_for(scene.testbed.node(0).administer(AdminOp::RemoveGroup { gid: 1, last }))?;
        ensure(matches!(result, Err(RequestError::ChangeRefused(_))), || format!("{result:?}"))?;
    }
    scene.execute(AdminOp::RemoveGroup { gid: 1, last: Some(id) })?;
    scene.restart_all();
    scene.quiesce()?;
    same("a write", scene.write(1, LONG_CALL, write())?, Err(RequestError::NoGroups))?;
    same("the row", scene.read(2, LONG_CALL, get("c", "row"))??, None)?;
    same("rows", scene.scan(2, LONG_CALL, "c", Range::Keys(Bounds::default()))??, vec![])?;
    scene.execute(ADD)?;
    same("the old request", scene.write(1, old, write())?, Err(RequestError::IdExpired))?;
    same("the row", scene.read(2, LONG_CALL, get("c", "row"))??, None)?;
    let next = scene.write(1, LONG_CALL, write())??.result;
    ensure(next.version() > first.version(), || format!("{next:?} follows {first:?}"))?;
    scene.commit(1)
}

/// All shards go to a new group. A node that was away meanwhile deletes the old one.
fn join_leave(scene: &mut Scene<'_, '_>) -> Checked {
    scene.crash(2);
    scene.serves(0)?;
    let probe = scene.probe(0, scene.staying_row(GROUP)?);
    scene.execute(ADD)?;
    scene.execute(remove(1))?;
    probe.end(scene, WAIT_MAX)?;
    same("it has the ended group", scene.testbed.node(2).stores(GROUP), true)?;
    scene.start(2);
    scene.quiesce()?;
    scene.serves(2)
}

/// One source of a new group dies in its move. That holds up its shards and scans; the other
/// shards serve and move.
fn group_down(scene: &mut Scene<'_, '_>) -> Checked {
    let (trip, [meta, down, _]) = scene.lone_trip()?;
    let add = scene.administer(ADD)?;
    scene.until(CHANGE_MAX, "it is a source", |scene| {
        scene.meta().sharding.undecided().any(|(_, it)| it.from == trip.from)
    })?;
    scene.crash(down);
    let probe = scene.probe(meta, scene.staying_row(trip.to)?);
    scene.until(COMMIT_MAX, "the others give their shares", |scene| {
        let is_even = |(gid, it): (_, ShardSet)| gid == trip.from || it.len() <= 256;
        scene.testbed.is_time_to_poll() && scene.meta().owners().into_iter().all(is_even)
    })?;
    probe.end(scene, WAIT_MAX)?;
    for gid in (1..=4).map(GroupId) {
        let read = scene.read(meta, SHORT_CALL, get(COLLECTION, &scene.staying_row(gid)?))?;
        ensure(read.is_err() == (gid == trip.from), || format!("group {gid} says {read:?}"))?;
    }
    let scan = scene.scan(meta, SHORT_CALL, COLLECTION, Range::Keys(Bounds::default()))?;
    same("scanned, and added", (scan.ok(), add.is_done(scene.testbed)), (None, false))
}

/// One initial member of a new group crashes, then all of them restart. A group whose only member
/// stays down is abandoned, and the next id is used.
fn initial_members_die(scene: &mut Scene<'_, '_>) -> Checked {
    let state = |scene: &Scene<'_, '_>, gid| scene.meta().topology.group_state(GroupId(gid));
    scene.pin_unused()?;
    scene.testbed.node(1).administer(ADD);
    scene.until(COMMIT_MAX, "it opens", |scene| scene.testbed.node(0).stores(GroupId(2)))?;
    scene.crash(0);
    scene.until(COMMIT_MAX, "two form it", |scene| state(scene, 2) == Some(GroupState::Active))?;
    scene.start(0);
    scene.quiesce()?;
    scene.administer(ADD)?;
    scene.pass_some(0..10)?;
    scene.restart_all();
    scene.quiesce()?;
    scene.administer(AdminOp::Set(vec![Setting::ReplaceAfterMs(Some(1_000))]))?;
    scene.testbed.node(1).administer(AdminOp::AddGroup { replicas: Some(1) });
    scene.until(COMMIT_MAX, "it is made", |scene| state(scene, 4) == Some(GroupState::Forming))?;
    let (mut nodes, meta) = (scene.connected(), scene.meta());
    nodes.retain(|n| scene.id(*n).and_then(|id| meta.topology.replica(GroupId(4), id)).is_some());
    scene.crash(one_of(&nodes, &[])?);
    scene
        .until(CHANGE_MAX, "another forms", |scene| state(scene, 5) == Some(GroupState::Active))?;
    same("the group that was given up", state(scene, 4), None)
}

/// The first candidate of a new group crashes for good once the others have voted, and before it
/// has sent them an entry.
fn first_candidate_dies(scene: &mut Scene<'_, '_>) -> Checked {
    const NEW: GroupId = GroupId(2);
    let candidate_of = |scene: &Scene<'_, '_>, n: usize| {
        let vote = scene.testbed.node(n).replica(NEW)?.handle.metrics().vote;
        (vote.leader_id.term > 0).then_some(vote.leader_id.node_id)
    };
    scene.pin_unused()?;
    scene.testbed.node(1).administer(ADD);
    scene
        .until(COMMIT_MAX, "all vote", |scene| (0..3).all(|n| candidate_of(scene, n).is_some()))?;

    let mut candidates = scene.connected();
    candidates.retain(|n| candidate_of(scene, *n) == scene.id(*n));
    scene.crash(one_of(&candidates, &[])?);
    scene.until(CHANGE_MAX, "the others form it", |scene| {
        scene.meta().topology.group_state(NEW) == Some(GroupState::Active)
    })?;
    Ok(())
}

/// Six groups are added at once, through all nodes. Then five go while two more come.
fn concurrent_join_leave(scene: &mut Scene<'_, '_>) -> Checked {
    scene.pin_unused()?;
    for ops in [vec![ADD; 6], (2..7).map(remove).chain([ADD; 2]).collect()] {
        let sent = ops.into_iter().zip(scene.testbed.nodes.iter().cycle());
        let mut named = BTreeSet::new();
        for sent in Vec::from_iter(sent.map(|(op, node)| node.administer(op))) {
            let group = scene.wait_for(sent)??.group;
            ensure(named.insert(group), || format!("two operations got {group:?}"))?;
        }
    }
    scene.quiesce()?;
    same("groups", &*scene.meta().groups, &[1, 7, 8, 9].map(GroupId).into())
}

/// Old and current maps stay the same while each node in turn crashes as the meta leader.
fn historical_maps(scene: &mut Scene<'_, '_>) -> Checked {
    let map = |scene: &mut Scene<'_, '_>, n, number| -> Checked<Map> {
        Ok(scene.call(n, async move |it| Admin::map(&*it, LONG_CALL, number).await)??)
    };
    let (shards, mut maps) = (scene.pin_unused()?, Vec::new());
    for op in [ADD, ADD, AdminOp::Pin { shards, to: 2 }, remove(2)] {
        scene.administer(op)?;
        maps.push(map(scene, 0, None)?);
        scene.quiesce()?;
        maps.push(map(scene, 0, None)?);
    }
    for dead in 0..3 {
        scene.seat(&[(GroupId::META, dead)])?;
        scene.crash(dead);
        let n = scene.after(dead, 1);
        same("the latest map", Some(&map(scene, n, None)?), maps.last())?;
        maps.iter().try_for_each(|old| same("a map", &map(scene, n, Some(old.number))?, old))?;
        scene.start(dead);
        scene.quiesce()?;
    }
    Ok(())
}
