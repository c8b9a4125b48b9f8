//! Scenarios in which zones fail, and nodes change their zones.
//!
//! Whenever all nodes are up, [`Scene::quiesce`] also checks ZONE-1.

use std::time::Duration;

use api::GroupId;
use api::cluster::{AdminOp, NodeState, Setting};
use api::limits::NODES_MAX;

use crate::scenario::Scenario;
use crate::scene::group::GROUP;
use crate::scene::members::{CHANGE_MAX, one_of};
use crate::scene::{Checked, Scene, same};

const ZONES: &[&str] = &["a", "b", "c"];

/// Nodes with consecutive ids share a zone, so a policy that ignores zones would pick both.
const PAIRS: &[&str] = &["a", "a", "b", "b", "c", "c"];

const REPLACE_AFTER_MS: u64 = 3_000;

/// Scenarios on the placement of replicas in zones.
pub const ALL: [Scenario; 9] = [
    zone_losses("zone_losses_with_3_replicas", 3),
    zone_losses("zone_losses_with_4_replicas", 4),
    zone_losses("zone_losses_with_5_replicas", 5),
    Scenario::new("uneven_zones", 6, uneven_zones)
        .with_zones(&["a", "a", "a", "a", "b", "c"])
        .with_replicas(3)
        .with_groups(2)
        .about("Zones of 4, 1 and 1 nodes are safe with three replicas; with five, health warns"),
    Scenario::new("dead_zone_returns", 6, |scene| scene.under_load(dead_zone_returns))
        .with_zones(PAIRS)
        .with_replicas(3)
        .with_groups(2)
        .about("Replicas leave a dead zone, and move back under a restarted meta leader"),
    Scenario::new("zone_restarts_during_a_move", 3, |scene| scene.under_load(restart_during_move))
        .with_zones(ZONES)
        .with_joiners(1)
        .with_groups(2)
        .about("A move within one zone does not drop the restarting replica of another"),
    Scenario::new("wiped_node_changes_zone", 4, |scene| scene.under_load(wiped_node_changes_zone))
        .with_zones(&["a", "b", "c", "c"])
        .with_replicas(3)
        .with_groups(2)
        .about(
            "A wiped node returns in another zone, and its old zone keeps a voter of each group",
        ),
    Scenario::new("node_joins_without_a_zone", 4, node_joins_without_a_zone)
        .with_zones(ZONES)
        .with_joiners(1)
        .with_replicas(3)
        .with_groups(2)
        .about("A node without a zone is a problem, and stays a spare until it has one"),
    Scenario::new("32_nodes_lose_a_zone", 3, largest_cluster_loses_a_zone)
        .with_zones(ZONES)
        .with_joiners(NODES_MAX - 3)
        .with_groups(4)
        .about("Three nodes grow to 32, and keep serving without the meta leader's zone"),
];

const fn zone_losses(name: &'static str, replicas: usize) -> Scenario {
    Scenario::new(name, PAIRS.len(), |scene| scene.under_load(each_zone_fails))
        .with_zones(PAIRS)
        .with_replicas(replicas)
        .about("Each of three zones dies in turn, while writes and admin operations continue")
}

/// A group is added during each outage. It starts in two zones, and must spread to the third in
/// time for the next outage.
fn each_zone_fails(scene: &mut Scene<'_, '_>) -> Checked {
    scene.pin_unused()?;
    for zone in ZONES {
        scene.can_lose(ZONES)?;
        scene.crash_zone(zone);
        scene.all_groups_serve()?;
        scene.can_lose(&[zone])?;
        scene.execute(AdminOp::AddGroup { replicas: None })?;
        scene.all_groups_serve()?;
        scene.start_all();
        scene.quiesce()?;
    }
    scene.has_zone_problems(&[])
}

/// Each claim of the health report is put to the test by killing the large zone.
fn uneven_zones(scene: &mut Scene<'_, '_>) -> Checked {
    scene.can_lose(ZONES)?;
    scene.execute(AdminOp::Set(vec![Setting::Replicas(5)]))?;
    scene.quiesce()?;
    scene.can_lose(&["b", "c"])?;
    scene.has_zone_problems(&["losing zone a would leave groups 0, 1, 2 without"])?;
    scene.crash_zone("a");
    scene.rejects(one_of(&scene.connected(), &[])?)?;
    scene.start_all();

    scene.execute(AdminOp::Set(vec![Setting::Replicas(3)]))?;
    scene.quiesce()?;
    scene.can_lose(ZONES)?;
    scene.has_zone_problems(&[])?;
    scene.crash_zone("a");
    scene.all_groups_serve()
}

/// Repair exceeds the cap (ZONE-3). The restarted meta leader has never reached the dead nodes, so
/// it knows their zone only from the topology, and does not consider them dead at first.
fn dead_zone_returns(scene: &mut Scene<'_, '_>) -> Checked {
    scene.execute(AdminOp::Set(vec![Setting::ReplaceAfterMs(Some(REPLACE_AFTER_MS))]))?;
    let dead = Vec::from_iter(scene.nodes_in("c").into_iter().filter_map(|n| scene.id(n)));
    scene.crash_zone("c");
    scene.until(CHANGE_MAX, "the other zones have all votes", |scene| {
        let meta = scene.meta();
        let mut voters = meta.topology.groups.values().flat_map(|group| &group.settled_voters);
        voters.all(|id| !dead.contains(id))
    })?;
    scene.quiesce()?;
    let repaired = scene.meta();

    let leader = scene.leader_of(GroupId::META)?;
    scene.restart(leader);
    scene.quiesce()?;
    scene.seat(&[(GroupId::META, leader)])?;
    scene.pass(Duration::from_millis(REPLACE_AFTER_MS))?;
    same("topology after the restart", &scene.meta().topology, &repaired.topology)?;

    scene.start_all();
    scene.quiesce()?;
    scene.can_lose(ZONES)?;
    scene.crash_zone("a");
    scene.all_groups_serve()
}

/// Node 3 joins zone a, and takes a replica from node 0. While that group has one replica too many,
/// node 2 is down, and so looks like the one to drop. But it is the only node in zone c.
fn restart_during_move(scene: &mut Scene<'_, '_>) -> Checked {
    let replicas_of = |scene: &Scene<'_, '_>, n| {
        let topology = &scene.meta().topology;
        let id = topology.named(&scene.name(n)).map(|(id, _)| id);
        let replicas = id.into_iter().flat_map(|id| topology.replicas_of(id));
        Vec::from_iter(replicas.filter(|(gid, _)| *gid != GroupId::META))
    };
    let before = replicas_of(scene, 2);
    scene.add(3, 0);
    scene.until(CHANGE_MAX, "a move begins", |scene| !replicas_of(scene, 3).is_empty())?;
    // The copy must not end before the meta leader has noticed the crash.
    scene.testbed.node(3).disk.set_sync(Duration::from_secs(1));
    scene.crash(2);
    let leader = scene.leader_of(GroupId::META)?;
    let name = scene.name(2);
    scene.poll(|testbed| {
        let overview = testbed.node(leader).overview().unwrap_or_default();
        let is_missed = overview.node(&name).is_some_and(|node| !node.reachable);
        is_missed.then_some(()).ok_or(format!("{name} counts as reachable"))
    })?;
    same("replicas of the source during the move", replicas_of(scene, 0).len(), 2)?;
    scene.testbed.node(3).disk.set_sync(Duration::ZERO);
    scene.quiesce()?;
    same("replicas in zone a", [0, 3].map(|n| replicas_of(scene, n).len()), [1, 1])?;
    scene.start(2);
    scene.quiesce()?;
    // A replica that was dropped and added again would have another id.
    same("replicas in zone c", replicas_of(scene, 2), before)
}

fn wiped_node_changes_zone(scene: &mut Scene<'_, '_>) -> Checked {
    let wiped = one_of(&scene.holders(), &[0, 1])?;
    scene.testbed.node(wiped).set_zone(Some("a"));
    scene.testbed.wipe(wiped);
    scene.quiesce()?;
    scene.can_lose(ZONES)?;
    scene.serves(wiped)?;
    scene.crash_zone("a");
    scene.all_groups_serve()
}

/// Neither balancing nor a drain gives node 4 a replica, although it has the lowest load.
fn node_joins_without_a_zone(scene: &mut Scene<'_, '_>) -> Checked {
    scene.testbed.node(4).set_zone(None);
    scene.add(4, 0);
    scene.quiesce()?;
    scene.has_zone_problems(&["only some nodes have a zone"])?;
    scene.serves(4)?;
    scene.execute(AdminOp::Drain(scene.name(0)))?;
    scene.quiesce()?;
    scene.shows(1, 4, NodeState::Spare)?;
    same("voters after the drain", scene.voters(1, GROUP), vec![1, 2, 3])?;

    scene.testbed.node(4).set_zone(Some("b"));
    scene.restart(4);
    scene.quiesce()?;
    scene.shows(1, 4, NodeState::Active)?;
    scene.has_zone_problems(&[])
}

/// All joiners start at once.
fn largest_cluster_loses_a_zone(scene: &mut Scene<'_, '_>) -> Checked {
    (3..NODES_MAX).for_each(|n| scene.add(n, n % 3));
    scene.quiesce()?;
    scene.can_lose(ZONES)?;
    let leader = scene.leader_of(GroupId::META)?;
    scene.crash_zone(scene.testbed.node(leader).zone().ok_or("the leader has no zone")?);
    scene.all_groups_serve()?;
    scene.execute(AdminOp::Set(vec![Setting::ReplaceAfterMs(Some(600_000))]))?;
    scene.connected().into_iter().try_for_each(|n| scene.serves(n))
}
