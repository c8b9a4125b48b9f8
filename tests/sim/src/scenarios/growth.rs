//! Scenarios with groups that the cluster adds by itself, and with dedicated groups.

use std::time::Duration;

use api::cluster::{AdminOp, AdminRequest, PlacementChange, Setting};
use api::collection::Layout;
use api::row::{KeyRange, Lifetime};
use api::service::{Bounds, Collections, Grant, Kv, Leases, Range, Watch, WatchRequest};
use api::{Condition, GroupId, ShardSet};
use futures::StreamExt;
use tokio::time::sleep;

use crate::backups;
use crate::coordination::adapter::settings;
use crate::node::millis;
use crate::scenario::Scenario;
use crate::scenarios::groups::{ADD, remove};
use crate::scene::calls::{LONG_CALL, put};
use crate::scene::members::CHANGE_MAX;
use crate::scene::probe::Probe;
use crate::scene::{Checked, Scene, ensure, same};

/// Automatic and dedicated groups.
pub const ALL: [Scenario; 3] = [
    Scenario::new("auto_groups_leader_dies", 3, leader_dies)
        .with_joiners(1)
        .about("Meta leaders die as they add groups; twelve watched collections spread evenly"),
    Scenario::new("auto_groups_full_disks", 4, full_disks)
        .with_replicas(3)
        .about("Groups are added only once disks have space, and backups go on meanwhile"),
    Scenario::new("last_shared_group", 3, last_shared_group)
        .about("A dedicated group takes all rows of the last shared one, and hands them on"),
];

const REPLACE_AFTER: Duration = Duration::from_secs(4);
const LEASE_TTL: Duration = Duration::from_secs(8);

/// The node that joins. It does not lead the meta group, so its clients outlive the crashes.
const JOINER: usize = 3;

fn leader_dies(scene: &mut Scene<'_, '_>) -> Checked {
    let names = Vec::from_iter((0..12).map(|n| format!("store-{n}")));
    prepare(scene, &names)?;
    scene.add(JOINER, 0);
    scene.quiesce()?;
    scene.pass(REPLACE_AFTER)?;
    same("the last group, soon after a join", last_group(scene), 1)?;
    let clients = names.iter().map(|name| lease_and_watch(scene, name.clone()));
    let clients = clients.collect::<Checked<Vec<_>>>()?;

    // The shorter wait is already over, so the leader proposes a group as it applies the setting.
    let leader = scene.leader_of(GroupId::META)?;
    scene.testbed.node(leader).administer(shorten_wait());
    scene.until(CHANGE_MAX, "the setting is applied", |scene| {
        let meta = scene.testbed.node(leader).meta();
        meta.is_some_and(|meta| meta.topology.settings.replace_after_ms.is_some())
    })?;
    scene.pass_some(0..8)?;
    scene.restart(leader);

    scene.until(CHANGE_MAX, "group 3 is added", |scene| last_group(scene) == 3)?;
    let leader = scene.leader_of(GroupId::META)?;
    scene.crash(leader);
    scene.pass(2 * REPLACE_AFTER)?;
    same("the last group, while a node is down", last_group(scene), 3)?;
    scene.start(leader);

    await_four_groups(scene, 3)?;
    clients.into_iter().try_for_each(|client| client.end(scene, LEASE_TTL).map(drop))
}

fn full_disks(scene: &mut Scene<'_, '_>) -> Checked {
    let names = Vec::from_iter((0..4).map(|n| format!("store-{n}")));
    prepare(scene, &names)?;
    scene.write_all(names.iter().map(|name| put(name, "row", "x", Condition::Always)).collect())?;
    (0..4).for_each(|n| scene.testbed.fill_disk(n));
    scene.pass(REPLACE_AFTER)?;
    scene.administer(shorten_wait())?;
    scene.pass(REPLACE_AFTER)?;
    same("the last group, on full disks", last_group(scene), 1)?;

    (0..4).for_each(|n| scene.testbed.empty_disk(n));
    let rows = backed_up_rows(scene)?;
    ensure(rows >= 4 && last_group(scene) < 4, || format!("a late first backup of {rows} rows"))?;
    let deadline = scene.testbed.sim.elapsed() + CHANGE_MAX;
    while scene.meta().owned_by(GroupId(4)).is_empty() && scene.testbed.sim.elapsed() < deadline {
        same("the rows of a backup", backed_up_rows(scene)?, rows)?;
    }
    await_four_groups(scene, 1)
}

fn last_shared_group(scene: &mut Scene<'_, '_>) -> Checked {
    let names = ["events", "other", "hashed"];
    let keys = Vec::from_iter((0..30).map(|n| format!("row-{n}")));
    let rows = |scene: &mut Scene<'_, '_>| -> Checked<Vec<_>> {
        let scan = |name| Ok(scene.scan(0, LONG_CALL, name, Range::Keys(Bounds::default()))??);
        names.into_iter().map(scan).collect()
    };
    create(scene, "events".to_owned())?;
    create(scene, "other".to_owned())?;
    names.iter().try_for_each(|name| scene.fill(name, &keys, 16))?;
    let before = rows(scene)?;
    let own = Layout::Ordered.shards("events");
    scene.execute(AdminRequest::dedicate("events", None))?;
    same("the dedicated group's shards", scene.meta().owned_by(GroupId(2)), own)?;

    // The confirmation must not delete anything, because a group is left.
    let last = scene.meta().cluster().map(|id| id.to_string());
    scene.administer(AdminOp::RemoveGroup { gid: 1, last })?;
    scene.pass_some(0..500)?;
    scene.restart_all();
    scene.execute(remove(1))?;
    same("the only group's shards", scene.meta().owned_by(GroupId(2)), ShardSet::ALL)?;
    same("the rows", &rows(scene)?, &before)?;

    scene.execute(ADD)?;
    same("the dedicated group's shards", scene.meta().owned_by(GroupId(2)), own)?;
    same("the rows", rows(scene)?, before)
}

fn create(scene: &mut Scene<'_, '_>, name: String) -> Checked {
    scene.call(0, async move |node| {
        node.create_collection(LONG_CALL, name, Some(settings(true))).await
    })??;
    Ok(())
}

/// Creates ordered collections, pins most other shards to save time, and turns `auto_groups` on.
fn prepare(scene: &mut Scene<'_, '_>, names: &[String]) -> Checked {
    names.iter().try_for_each(|name| create(scene, name.clone()))?;
    let ordered = names.iter().map(|name| Layout::Ordered.shard(name, b""));
    let free = ShardSet::from_iter(ordered.chain(ShardSet::ALL.iter().take(64)));
    scene.execute(AdminOp::Pin { shards: ShardSet::ALL - free, to: 1 })?;
    scene.execute(PlacementChange::default().with_auto_groups(true))
}

fn shorten_wait() -> AdminOp {
    AdminOp::Set(vec![Setting::ReplaceAfterMs(Some(millis(REPLACE_AFTER)))])
}

fn last_group(scene: &Scene<'_, '_>) -> u32 {
    scene.meta().topology.last_group().0
}

/// Checks that the cluster stops at four groups, with this many ordered collections in each.
fn await_four_groups(scene: &mut Scene<'_, '_>, collections: usize) -> Checked {
    scene.until(CHANGE_MAX, "group 4 is added", |scene| last_group(scene) == 4)?;
    scene.quiesce()?;
    scene.pass(Duration::from_secs(1))?;
    let meta = scene.meta();
    let counts = meta.groups.iter().map(|gid| meta.ordered_in(meta.owned_by(*gid)).count());
    same("ordered collections by group", counts.collect(), vec![collections; 4])
}

fn backed_up_rows(scene: &mut Scene<'_, '_>) -> Checked<u64> {
    match scene.call(0, backups::take)?? {
        Ok(summary) => Ok(summary.rows),
        Err(damage) => Err(damage.to_string().as_str().into()),
    }
}

/// Keeps renewing one lease and writing a row with it. One watch must report exactly these writes.
fn lease_and_watch(scene: &mut Scene<'_, '_>, name: String) -> Checked<Probe> {
    let request = WatchRequest::new(name.clone(), KeyRange::key("row".into()), None);
    let mut watch =
        scene.call(JOINER, async move |node| node.watch(LONG_CALL, request).await)??;
    let grant = Grant { id: None, ttl_ms: millis(LEASE_TTL), owner: String::new() };
    let collection = name.clone();
    let granted = scene
        .call(JOINER, async move |node| node.grant_lease(LONG_CALL, collection, grant).await)??;
    Ok(scene.repeat(JOINER, async move |node| {
        sleep(Duration::from_millis(500)).await;
        node.renew_lease(LONG_CALL, name.clone(), granted.id).await?;
        let write =
            put(&name, "row", "x", Condition::Always).with_lifetime(Lifetime::Lease(granted.id));
        let written = node.write(LONG_CALL, write.or(Err("the lease is invalid"))?).await?;
        let mut versions = Vec::new();
        while versions.is_empty() {
            let message = watch.next().await.ok_or("the watch ended")??;
            versions.extend(message.events.iter().map(|event| event.row.version));
        }
        same("the watched versions", versions, vec![written.result.version()])
    }))
}
