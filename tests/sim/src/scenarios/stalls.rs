//! Scenarios in which a node half works for a long time, and the others must serve.

use std::time::Duration;

use api::stall::Stage;
use api::{Condition, GroupId};

use crate::disk::Volume;
use crate::liveness::{self, Defect, OUTAGE_MAX, Prober, Trial, gets_requests, own_stalls};
use crate::scenario::Scenario;
use crate::scene::calls::{LONG_CALL, put};
use crate::scene::group::GROUP;
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure, same};
use crate::wire::LinkFault;

/// Faults that do not heal.
pub const ALL: [Scenario; 16] = [
    Scenario::pair("stalled_leaders", |scene| each_defect(scene, 0))
        .about("A leader with any defect is replaced and named, and returns when it is repaired"),
    Scenario::pair("stalled_followers", |scene| each_defect(scene, 1))
        .about("A follower with any defect leaves the service, and returns when it is repaired"),
    Scenario::pair("stalled_node_never_leads_again", never_leads_again)
        .with_groups(3)
        .with_machines(3)
        .about("The balancer gives no leader to a stalled node in three of its periods"),
    Scenario::new("stalled_node_without_replica", 4, without_replica)
        .with_replicas(3)
        .about("A node that only forwards leaves the service if it cannot reach the leader"),
    Scenario::new("stalled_replica_is_bypassed", 3, |scene| scene.under_load(bypassed))
        .about("A node with a hung disk serves through the other replicas, linearizably"),
    Scenario::new("large_writes_at_one_follower", 5, large_writes_at_one_follower)
        .about("A leader with a wrong MTU yields although only one follower sends large writes"),
    Scenario::new("stalled_last_resort", 3, stalled_last_resort)
        .about("A silent leader leads again if a follower dies, and no other node is electable"),
    Scenario::pair("one_link_is_one_way", |scene| one_bad_link(scene, LinkFault::Blocked, 1))
        .about("Two leaders yield to the third node if only one can connect to the other"),
    Scenario::pair("one_link_has_a_wrong_mtu", |scene| {
        one_bad_link(scene, LinkFault::SmallPacketsOnly, 2)
    })
    .about("Two leaders yield to the third node if only small packets pass between them"),
    Scenario::pair("one_link_is_cut", |scene| one_bad_link(scene, LinkFault::Blocked, 2))
        .about("Two leaders that cannot reach each other hand their groups to the third node"),
    Scenario::pair("cut_link_after_a_stall", cut_link_after_a_stall)
        .about("Two such leaders yield to the third node although it has just been stalled"),
    Scenario::new("two_hung_disks", 3, two_hung_disks)
        .about("Without a sound majority no node is at fault, but the stalls are reported"),
    Scenario::new("last_hung_disk", 3, last_hung_disk)
        .about("After all disks have hung for 30 s, a leader whose disk stays hung yields in time"),
    Scenario::pair("each_node_stalls_in_another_group", each_in_another_group)
        .with_groups(3)
        .about("If every node is at fault in one group, all stay in service and serve all groups"),
    Scenario::new("restart_beside_a_hung_disk", 5, restart_beside_a_hung_disk)
        .about("A node that restarts while another's disk hangs is not blamed"),
    Scenario::new("slow_follower_catches_up", 3, slow_follower_catches_up)
        .about("A follower behind 1.5 Mbit/s gets 3 MB in the time that the link needs"),
];

const SECOND: Duration = Duration::from_secs(1);

/// Tries each defect on the node that comes `offset` after the leader.
fn each_defect(scene: &mut Scene<'_, '_>, offset: usize) -> Checked {
    for defect in Defect::STOPPING {
        let leader = scene.leader()?;
        let n = scene.after(leader, offset);
        let trial = Trial::begin(scene.testbed, defect, &[n])?;
        trial.finish(scene.testbed, 2 * SECOND).map_err(|why| format!("{defect:?}: {why}"))?;

        let expected = match defect {
            Defect::Hung(Volume::Log) => Stage::Sync,
            Defect::Hung(Volume::State) => Stage::Apply,
            _ => Stage::Network,
        };
        let stall = own_stalls(scene.testbed, n).into_iter().find(|stall| stall.gid == GROUP.0);
        same(&format!("stage with {defect:?}"), stall.map(|stall| stall.stage), Some(expected))?;
        same("in service", gets_requests(scene.testbed, n), false)?;
        repair(scene, n)?;
    }
    Ok(())
}

fn repair(scene: &mut Scene<'_, '_>, n: usize) -> Checked {
    repair_within(scene, n, OUTAGE_MAX)
}

/// Ends a node's defect, and checks that the node serves again within `limit`.
pub(super) fn repair_within(scene: &mut Scene<'_, '_>, n: usize, limit: Duration) -> Checked {
    liveness::repair(scene.testbed, n);
    scene.until(limit, "the node returns", |scene| {
        gets_requests(scene.testbed, n) && own_stalls(scene.testbed, n).is_empty()
    })?;
    scene.serves(n)
}

fn never_leads_again(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    Trial::begin(scene.testbed, Defect::WrongMtu, &[leader])?.finish(scene.testbed, 90 * SECOND)?;
    repair(scene, leader)
}

fn without_replica(scene: &mut Scene<'_, '_>) -> Checked {
    let n = *scene.all_but(&scene.holders()).first().ok_or("every node has a replica")?;
    Trial::begin(scene.testbed, Defect::WrongMtu, &[n])?.finish(scene.testbed, 2 * SECOND)?;
    same("in service", gets_requests(scene.testbed, n), false)?;
    repair(scene, n)
}

fn bypassed(scene: &mut Scene<'_, '_>) -> Checked {
    for volume in [Volume::Log, Volume::State] {
        let leader = scene.leader()?;
        let prober = Prober::start(scene.testbed, leader);
        scene.pass(SECOND)?;

        Defect::Hung(volume).inject(scene.testbed, leader);
        scene.pass(6 * SECOND)?;
        let from = scene.testbed.sim.elapsed();
        scene.pass(2 * SECOND)?;
        prober.check_served_from(from)?;
        repair(scene, leader)?;
    }
    Ok(())
}

fn large_writes_at_one_follower(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let follower = scene.after(leader, 1);
    Defect::WrongMtu.inject(scene.testbed, leader);
    let prober = Prober::start(scene.testbed, follower);

    let from = scene.testbed.sim.elapsed() + OUTAGE_MAX;
    while scene.testbed.sim.elapsed() < from + 2 * SECOND {
        scene.pass(SECOND / 10)?;
        same("in service", gets_requests(scene.testbed, follower), true)?;
    }
    prober.check_served_from(from)?;
    repair(scene, leader)
}

/// No node can connect to the leader, so the surviving follower cannot get its vote.
fn stalled_last_resort(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    Defect::NoInbound.inject(scene.testbed, leader);
    scene.until(OUTAGE_MAX, "the leader is at fault", |scene| {
        own_stalls(scene.testbed, leader).iter().any(|stall| stall.at_fault && stall.gid == GROUP.0)
    })?;

    scene.crash(scene.after(leader, 1));
    scene.pass(5 * SECOND)?;
    scene.serves(leader)?;
    repair(scene, leader)
}

fn one_bad_link(scene: &mut Scene<'_, '_>, fault: LinkFault, directions: usize) -> Checked {
    scene.seat(&[(GroupId::META, 0), (GroupId(1), 0), (GroupId(2), 1)])?;
    let probers = [0, 1, 2].map(|n| Prober::start(scene.testbed, n));
    scene.pass(SECOND)?;

    let [one, other] = [0, 1].map(|n| &scene.testbed.node(n).name);
    for (from, to) in [(one, other), (other, one)].into_iter().take(directions) {
        scene.testbed.stage.wire.set_fault(from, to, Some(fault));
    }
    let from = scene.testbed.sim.elapsed() + OUTAGE_MAX;
    scene.pass(OUTAGE_MAX + 2 * SECOND)?;
    // Only one leader needs to yield for a majority of the nodes to serve.
    let mut serving = Vec::from(probers);
    serving.retain(|prober| gets_requests(scene.testbed, prober.node));
    ensure(serving.len() >= 2, || format!("{} nodes are in service", serving.len()))?;
    serving.into_iter().try_for_each(|prober| prober.check_served_from(from))?;
    repair(scene, 0)
}

fn cut_link_after_a_stall(scene: &mut Scene<'_, '_>) -> Checked {
    scene.seat(&[(GROUP, 2)])?;
    Trial::begin(scene.testbed, Defect::Hung(Volume::Log), &[2])?.finish(scene.testbed, SECOND)?;
    repair(scene, 2)?;
    one_bad_link(scene, LinkFault::Blocked, 2)
}

fn two_hung_disks(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let hung = scene.all_but(&[leader]);
    hung.iter().for_each(|n| Defect::Hung(Volume::Log).inject(scene.testbed, *n));
    scene.submit(leader);
    scene.pass(COMMIT_MAX)?;

    let stalls = scene.testbed.node(leader).diagnostics().unwrap_or_default().stalls;
    let syncs = stalls.iter().filter(|stall| stall.gid == GROUP.0 && stall.stage == Stage::Sync);
    same("hung disks", syncs.count(), 2)?;
    ensure(!stalls.iter().any(|stall| stall.at_fault), || format!("{stalls:?}"))?;
    hung.into_iter().try_for_each(|n| repair(scene, n))
}

fn last_hung_disk(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let prober = Prober::start(scene.testbed, scene.after(leader, 1));
    scene.pass(SECOND)?;
    (0..scene.size()).for_each(|n| Defect::Hung(Volume::Log).inject(scene.testbed, n));
    scene.pass(30 * SECOND)?;

    scene.all_but(&[leader]).iter().for_each(|n| liveness::repair(scene.testbed, *n));
    let from = scene.testbed.sim.elapsed() + OUTAGE_MAX;
    scene.pass(OUTAGE_MAX + 2 * SECOND)?;
    prober.check_served_from(from)?;
    repair(scene, leader)
}

fn each_in_another_group(scene: &mut Scene<'_, '_>) -> Checked {
    let seats = [(GroupId(1), 0), (GroupId(2), 1), (GroupId(3), 2)];
    scene.seat(&seats)?;
    let probers = [0, 1, 2].map(|n| Prober::start(scene.testbed, n));
    scene.pass(2 * SECOND)?;

    for (group, n) in seats {
        Defect::Hung(Volume::StateOf(group)).inject(scene.testbed, n);
    }
    let from = scene.testbed.sim.elapsed() + OUTAGE_MAX;
    scene.pass(OUTAGE_MAX + 5 * SECOND)?;

    for (group, n) in seats {
        let faults = own_stalls(scene.testbed, n).into_iter().filter(|stall| stall.at_fault);
        same("groups at fault", faults.map(|stall| stall.gid).collect(), vec![group.0])?;
        same("in service", gets_requests(scene.testbed, n), true)?;
    }
    probers.iter().try_for_each(|prober| prober.check_served_from(from))?;
    seats.iter().for_each(|(_, n)| liveness::repair(scene.testbed, *n));
    seats.iter().try_for_each(|(_, n)| repair(scene, *n))
}

fn restart_beside_a_hung_disk(scene: &mut Scene<'_, '_>) -> Checked {
    let hung = scene.leader()?;
    let restarted = scene.after(hung, 1);
    Trial::begin(scene.testbed, Defect::Hung(Volume::Log), &[hung])?
        .finish(scene.testbed, SECOND)?;

    scene.restart(restarted);
    scene.pass(OUTAGE_MAX)?;

    same("stalls", own_stalls(scene.testbed, restarted), Vec::new())?;
    scene.serves(restarted)?;
    repair(scene, hung)
}

fn slow_follower_catches_up(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let follower = scene.after(leader, 1);
    scene.crash(follower);
    let value = "v".repeat(300_000);
    for row in 0..10 {
        scene.write(
            leader,
            LONG_CALL,
            put("large", &row.to_string(), &value, Condition::Always),
        )??;
    }

    liveness::set_links(scene.testbed, follower, Some(LinkFault::Slow(187_500)), None);
    scene.start(follower);
    let is_blocked = |scene: &Scene<'_, '_>| {
        own_stalls(scene.testbed, follower).iter().any(|stall| stall.stage != Stage::Replication)
    };
    scene.until(20 * SECOND, "it catches up", |scene| {
        scene.applied(follower) == scene.applied(leader) || is_blocked(scene)
    })?;
    same("a stall other than its lag", is_blocked(scene), false)?;
    repair(scene, follower)
}
