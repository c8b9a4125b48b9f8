//! Scenarios that check that an outage ends no renewed lease, and keeps no abandoned one.

use std::time::Duration;

use crate::disk::Volume;
use crate::liveness::{self, Defect, Leases};
use crate::scenario::Scenario;
use crate::scene::group::GROUP;
use crate::scene::network::FailureMode;
use crate::scene::{Checked, Scene, same};

/// Leases during outages.
pub const ALL: [Scenario; 5] = [
    Scenario::new("leases_outlast_a_lost_majority", 3, lost_majority)
        .about("A renewed lease survives four TTLs in which the other nodes are dead or frozen"),
    Scenario::new("leases_outlast_hung_disks", 3, hung_disks)
        .about("A renewed lease survives four TTLs in which two disks of three hang"),
    Scenario::new("leases_outlast_a_paused_log", 1, paused_log)
        .about("A renewed lease survives while the only log takes no appends, as in its shrink"),
    Scenario::new("leases_end_under_crashes", 3, |scene| failing_leaders(scene, FailureMode::Kill))
        .about("An abandoned lease ends although the leader crashes every 3 s"),
    Scenario::new("leases_end_under_elections", 3, |scene| {
        failing_leaders(scene, FailureMode::Freeze)
    })
    .about("An abandoned lease ends although the leader is cut off every 3 s"),
];

const SECOND: Duration = Duration::from_secs(1);
const OUTAGE: Duration = Duration::from_secs(15);

/// Enough for an election, the grace period and a TTL.
const RECOVERY: Duration = Duration::from_secs(12);

fn lost_majority(scene: &mut Scene<'_, '_>) -> Checked {
    for (mode, offset) in [(FailureMode::Kill, 0), (FailureMode::Kill, 1), (FailureMode::Freeze, 1)]
    {
        let leader = scene.leader()?;
        let survivor = scene.after(leader, offset);
        let leases = Leases::grant(scene.testbed, survivor)?;
        scene.pass_some(0..1_000)?;

        let others = scene.all_but(&[survivor]);
        others.iter().for_each(|n| scene.strike(*n, mode));
        scene.pass(OUTAGE)?;
        others.iter().for_each(|n| scene.revive(*n, mode));
        scene.pass(RECOVERY)?;
        leases.check(scene.testbed)?;
    }
    Ok(())
}

fn hung_disks(scene: &mut Scene<'_, '_>) -> Checked {
    for (volume, offset) in [(Volume::Log, 0), (Volume::Log, 1), (Volume::State, 1)] {
        let leader = scene.leader()?;
        let sound = scene.after(leader, offset);
        let leases = Leases::grant(scene.testbed, sound)?;

        let others = scene.all_but(&[sound]);
        others.iter().for_each(|n| Defect::Hung(volume).inject(scene.testbed, *n));
        scene.pass(OUTAGE)?;
        others.iter().for_each(|n| liveness::repair(scene.testbed, *n));
        scene.pass(RECOVERY)?;
        leases.check(scene.testbed)?;
    }
    Ok(())
}

fn paused_log(scene: &mut Scene<'_, '_>) -> Checked {
    for pause in [2 * SECOND, 4 * SECOND, OUTAGE] {
        let leases = Leases::grant(scene.testbed, 0)?;
        scene.pass_some(0..2_000)?;

        Defect::Hung(Volume::Log).inject(scene.testbed, 0);
        scene.pass(pause)?;
        liveness::repair(scene.testbed, 0);
        scene.pass(RECOVERY)?;
        leases.check(scene.testbed)?;
    }
    Ok(())
}

fn failing_leaders(scene: &mut Scene<'_, '_>, mode: FailureMode) -> Checked {
    let lease = Leases::grant_one(scene.testbed, 0, 15 * SECOND)?;
    for round in 0..15 {
        // Every node fails in turn, so that none times the whole TTL in one process.
        let n = round % scene.size();
        scene.seat(&[(GROUP, n)])?;
        scene.strike(n, mode);
        scene.pass(3 * SECOND / 2)?;
        scene.revive(n, mode);
        scene.pass(SECOND)?;
        scene.leader()?;
    }
    same("the lease exists", Leases::exists(scene.testbed, 0, lease)?, false)
}
