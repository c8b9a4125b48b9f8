//! Scenarios in which work waits for a long time, but no node is at fault.

use std::time::Duration;

use api::Condition;
use api::service::Kv;

use crate::disk::Volume;
use crate::liveness::{self, Defect, Prober, gets_requests, own_stalls};
use crate::scenario::Scenario;
use crate::scene::calls::{LONG_CALL, get, put};
use crate::scene::{Checked, Scene, ensure, same};
use crate::wire::LinkFault;

/// Waits that are no node's fault.
pub const ALL: [Scenario; 7] = [
    Scenario::new("long_apply_everywhere", 3, long_apply)
        .about("An entry that takes 20 s on the followers and 30 s on the leader blames nobody"),
    Scenario::new("overloaded_disks", 3, |scene| scene.under_load(overloaded_disks))
        .about("Syncs of up to two seconds on all nodes blame nobody"),
    Scenario::new("slow_links_everywhere", 3, slow_links)
        .about("A value that takes 8 s on each link blames nobody, and causes no election"),
    Scenario::pair("restarts_blame_nobody", restarts)
        .about("No node is at fault after an election, a long outage or a restart of all nodes"),
    Scenario::new("downtime_is_no_stall", 3, downtime_is_no_stall)
        .about("A restarted node does not report its downtime as blocked connections"),
    Scenario::new("all_disks_fill_up", 3, all_disks_fill_up)
        .about("Nodes whose disks are all full stay in service"),
    Scenario::new("idle_after_a_snapshot", 3, idle_after_a_snapshot)
        .with_snapshots()
        .about("A follower whose snapshot ends with the group's last entry lacks nothing"),
];

const SECOND: Duration = Duration::from_secs(1);

/// Lets time pass, in which no node may be at fault, and these must stay in service.
fn pass_blameless(scene: &mut Scene<'_, '_>, seconds: u32, serving: &[usize]) -> Checked {
    for _ in 0..10 * seconds {
        scene.pass(SECOND / 10)?;
        for n in 0..scene.size() {
            let stalls = own_stalls(scene.testbed, n);
            let has_left = serving.contains(&n) && !gets_requests(scene.testbed, n);
            let is_blamed = has_left || stalls.iter().any(|stall| stall.at_fault);
            ensure(!is_blamed, || format!("node {n} is blamed: {stalls:?}"))?;
        }
    }
    Ok(())
}

fn long_apply(scene: &mut Scene<'_, '_>) -> Checked {
    let all = scene.connected();
    let reign = scene.one_leader(&all)?;
    all.iter().for_each(|n| Defect::Hung(Volume::State).inject(scene.testbed, *n));
    scene.submit(reign.leader);

    pass_blameless(scene, 20, &all)?;
    scene.all_but(&[reign.leader]).iter().for_each(|n| liveness::repair(scene.testbed, *n));
    pass_blameless(scene, 10, &all)?;
    liveness::repair(scene.testbed, reign.leader);
    pass_blameless(scene, 3, &all)?;
    same("leader", scene.reign(&all), Some(reign))
}

fn overloaded_disks(scene: &mut Scene<'_, '_>) -> Checked {
    let all = scene.connected();
    for (node, ms) in scene.testbed.nodes.iter().zip([1_000, 1_500, 2_000]) {
        node.disk.set_sync(Duration::from_millis(ms));
    }
    pass_blameless(scene, 20, &all)?;
    scene.testbed.nodes.iter().for_each(|node| node.disk.set_sync(Duration::ZERO));
    pass_blameless(scene, 4, &all)
}

fn slow_links(scene: &mut Scene<'_, '_>) -> Checked {
    let all = scene.connected();
    let reign = scene.one_leader(&all)?;
    scene.write(reign.leader, LONG_CALL, put("large", "first", "", Condition::Always))??;
    let slow = Some(LinkFault::Slow(125_000));
    all.iter().for_each(|n| liveness::set_links(scene.testbed, *n, slow, slow));

    let write = put("large", "k", &"v".repeat(1_000_000), Condition::Always);
    scene.testbed.node(reign.leader).call(async move |node| node.write(LONG_CALL, write).await);
    pass_blameless(scene, 12, &all)?;
    same("leader", scene.reign(&all), Some(reign))?;
    let row = scene.read(reign.leader, LONG_CALL, get("large", "k"))??;
    same("stored", row.is_some(), true)
}

fn restarts(scene: &mut Scene<'_, '_>) -> Checked {
    let first = scene.leader()?;
    scene.cut(first);
    scene.crash(first);
    pass_blameless(scene, 6, &scene.connected())?;

    let survivor = scene.leader()?;
    scene.all_but(&[first, survivor]).into_iter().for_each(|n| scene.crash(n));
    scene.submit(survivor);
    pass_blameless(scene, 20, &[])?;
    scene.heal();
    scene.start_all();
    pass_blameless(scene, 8, &[])?;

    scene.restart_all();
    pass_blameless(scene, 8, &[])?;
    pass_blameless(scene, 1, &scene.connected())
}

fn downtime_is_no_stall(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let follower = scene.after(leader, 1);
    scene.crash(follower);
    scene.submit(leader);
    scene.pass(10 * SECOND)?;

    scene.start(follower);
    for _ in 0..50 {
        scene.pass(SECOND / 10)?;
        let stalls = own_stalls(scene.testbed, follower);
        ensure(stalls.is_empty(), || format!("the restarted node reports {stalls:?}"))?;
    }
    Ok(())
}

fn all_disks_fill_up(scene: &mut Scene<'_, '_>) -> Checked {
    let all = scene.connected();
    let prober = Prober::start(scene.testbed, 0);
    all.iter().for_each(|n| scene.testbed.fill_disk(*n));
    pass_blameless(scene, 12, &all)?;
    same("writes succeed", prober.check_served_from(Duration::ZERO).is_ok(), false)
}

fn idle_after_a_snapshot(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let follower = scene.after(leader, 1);
    scene.cut(follower);
    scene.crash(follower);
    scene.trim()?;

    scene.heal();
    scene.start(follower);
    pass_blameless(scene, 8, &[])?;
    same("purged entries", scene.purged(follower), scene.last_index(leader))
}
