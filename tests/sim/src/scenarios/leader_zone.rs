//! Scenarios in which the preferred zone of leaders is unfit to lead, and then recovers.
//!
//! Node 0 is alone in that zone. There is one data group, so balancing has no reason to move a
//! leader between the other zones.

use std::time::Duration;

use api::GroupId;
use api::cluster::PlacementChange;

use crate::scenario::Scenario;
use crate::scene::group::GROUP;
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, same};
use crate::zones::{self, LEADERS_MAX};

const GROUPS: [GroupId; 2] = [GroupId::META, GROUP];

/// Shorter than the time for which a node must be fit before leaders move to it.
const RESTART_INTERVAL: Duration = Duration::from_secs(20);

/// Scenarios on `leader_zone`.
pub const ALL: [Scenario; 2] = [
    Scenario::new("leader_zone_with_a_full_disk", 3, full_disk)
        .with_zones(&["a", "b", "c"])
        .about("Leaders leave the leader zone while its disk is full, and return afterwards"),
    Scenario::new("leader_zone_keeps_restarting", 3, keeps_restarting)
        .with_zones(&["a", "b", "c"])
        .about("Leaders avoid a node that restarts every 20 s, and return once it stays up"),
];

fn full_disk(scene: &mut Scene<'_, '_>) -> Checked {
    prefer_zone_a(scene)?;
    scene.testbed.fill_disk(0);
    leaders_stay_away(scene, |scene| scene.pass(LEADERS_MAX))?;
    scene.testbed.empty_disk(0);
    leaders_arrive(scene)
}

/// The restarts are instant, so the node may never look unreachable.
fn keeps_restarting(scene: &mut Scene<'_, '_>) -> Checked {
    prefer_zone_a(scene)?;
    scene.crash(0);
    leaders_stay_away(scene, |scene| {
        (0..4).try_for_each(|_| {
            scene.restart(0);
            scene.pass(RESTART_INTERVAL)
        })
    })?;
    leaders_arrive(scene)
}

fn prefer_zone_a(scene: &mut Scene<'_, '_>) -> Checked {
    scene.seat(&GROUPS.map(|gid| (gid, 1)))?;
    scene.execute(PlacementChange::default().with_leader_zone(Some("a")))?;
    leaders_arrive(scene)
}

fn leaders_arrive(scene: &mut Scene<'_, '_>) -> Checked {
    scene.until(LEADERS_MAX, "zone a leads", |scene| zones::leaders_are_placed(scene.testbed))?;
    scene.all_groups_serve()
}

/// Waits until other zones lead, and checks that no leader or term changes during `play`.
fn leaders_stay_away(
    scene: &mut Scene<'_, '_>,
    play: fn(&mut Scene<'_, '_>) -> Checked,
) -> Checked {
    scene.until(COMMIT_MAX, "other zones lead", |scene| {
        GROUPS.iter().all(|gid| scene.newest_leader(*gid).is_some_and(|n| n != 0))
    })?;
    scene.serves(1)?;
    // Lets node 1 learn of the leaders.
    scene.pass(Duration::from_secs(1))?;
    let leaderships = |scene: &Scene<'_, '_>| {
        GROUPS.map(|gid| Some(*scene.testbed.node(1).replica(gid)?.leadership.borrow()))
    };
    let before = leaderships(scene);
    play(scene)?;
    same("leaders and terms", leaderships(scene), before)
}
