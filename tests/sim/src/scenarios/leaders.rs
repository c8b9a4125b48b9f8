//! Scenarios on leader placement and the cost of a leadership transfer.

use std::collections::BTreeSet;
use std::time::Duration;

use api::GroupId;
use api::cluster::AdminOp;

use crate::scenario::Scenario;
use crate::scene::group::GROUP;
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, same};

/// Scenarios on leadership.
pub const ALL: [Scenario; 3] = [
    Scenario::new("t31_leaders_spread", 4, leaders_spread)
        .with_replicas(3)
        .with_groups(3)
        .with_machines(3)
        .about("Replicas and leaders spread over machines; rows wait at most 300 ms"),
    Scenario::pair("t35_slow_disk", slow_disk)
        .about("A leader with a slow disk transfers leadership; other groups keep theirs"),
    Scenario::new("idle_group_elects", 3, idle_group_elects)
        .about("An idle group keeps its leader, and replaces an isolated one within 2 s"),
];

const GROUPS: [GroupId; 3] = [GroupId(1), GroupId(2), GroupId(3)];

/// How long a leadership transfer may delay a request.
const TRANSFER_MAX: Duration = Duration::from_millis(300);

/// How long leaders may stay uneven.
const UNEVEN_MAX: Duration = Duration::from_secs(35);

/// Longer than a group takes to fall idle, or to elect.
const A_WHILE: Duration = Duration::from_secs(2);

/// Nodes 0 and 3 share a machine, and so share no group. Leaders are balanced on request, and also
/// automatically.
fn leaders_spread(scene: &mut Scene<'_, '_>) -> Checked {
    let machines = |scene: &Scene<'_, '_>| {
        let leaders = GROUPS.into_iter().filter_map(|gid| scene.newest_leader(gid));
        BTreeSet::from_iter(leaders.map(|n| n % 3)).len()
    };
    let mut probes = Vec::new();
    for (n, gid) in GROUPS.into_iter().enumerate() {
        same("machines", BTreeSet::from_iter(scene.voters(1, gid).iter().map(|n| n % 3)).len(), 3)?;
        probes.push(scene.probe(n, scene.staying_row(gid)?));
    }
    scene.under_load(|scene| {
        scene.seat(&GROUPS.map(|gid| (gid, 1)))?;
        scene.pass(A_WHILE)?;
        scene.execute(AdminOp::BalanceLeaders)
    })?;
    probes.into_iter().try_for_each(|probe| probe.end(scene, TRANSFER_MAX).map(drop))?;
    same("machines that lead", machines(scene), 3)?;
    scene.seat(&GROUPS.map(|gid| (gid, 2)))?;
    scene.until(UNEVEN_MAX, "the leaders spread", |scene| machines(scene) == 3).map(drop)
}

/// A node whose writes wait 500 ms on average for a sync transfers its leadership, and disturbs no
/// other group.
fn slow_disk(scene: &mut Scene<'_, '_>) -> Checked {
    let trip = scene.next_trip()?;
    let reigns = |scene: &Scene<'_, '_>| {
        let reign = |gid| Some(*scene.testbed.node(0).replica(gid)?.leadership.borrow());
        [GroupId::META, trip.to].map(reign)
    };
    let before = reigns(scene);
    let own = scene.probe(0, scene.staying_row(trip.from)?);
    let other = scene.probe(0, scene.staying_row(trip.to)?);
    scene.testbed.node(1).disk.set_sync(Duration::from_secs(1));
    let has_left = |scene: &Scene<'_, '_>| scene.newest_leader(trip.from).is_some_and(|n| n != 1);
    scene.until(COMMIT_MAX, "it transfers leadership", has_left)?;
    scene.pass(A_WHILE)?;
    own.end(scene, A_WHILE)?;
    other.end(scene, TRANSFER_MAX)?;
    same("leaders", (has_left(scene), reigns(scene)), (true, before))
}

/// A group without its own timers keeps its leader, and elects another when that is cut off.
fn idle_group_elects(scene: &mut Scene<'_, '_>) -> Checked {
    let (leader, term) = (scene.leader_of(GROUP)?, scene.term(0));
    scene.pass(A_WHILE * 2)?;
    same("the term", scene.leads(leader), Some(term))?;
    scene.cut(leader);
    scene.until(A_WHILE, "the others elect", |it| it.reign(&it.connected()).is_some())?;
    scene.rejects(leader)
}
