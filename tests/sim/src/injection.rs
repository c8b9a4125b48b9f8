//! Injects the faults of a plan while clients write.

use std::cmp::Reverse;

use api::GroupId;
use oracle::{Fault as FaultLine, Line};
use rand::RngExt;
use rand::seq::IteratorRandom;

use crate::backups::Backups;
use crate::changes::Operator;
use crate::coordination::move_shards;
use crate::faults::{Fault, Planned};
use crate::liveness::minority_of;
use crate::testbed::{DOWN, Testbed, nanos};

/// How often a run with the coordination workload moves its shards, and takes a backup.
const MOVE_INTERVAL_MS: u128 = 2_500;
const BACKUP_INTERVAL_MS: u128 = 9_000;

/// Starts and ends the planned faults until the run is over.
pub fn inject_faults(testbed: &mut Testbed<'_>, operator: &mut Operator, backups: &mut Backups) {
    let mut at_work: Vec<Planned> = Vec::new();
    let mut waiting = testbed.plan.faults.clone().into_iter().peekable();
    while testbed.sim.elapsed() < testbed.plan.run && !testbed.ended {
        let now = testbed.sim.elapsed();
        let (over, still) = at_work.into_iter().partition(|planned| planned.end <= now);
        at_work = still;
        end_all(testbed, over);
        while let Some(planned) = waiting.next_if(|planned| planned.begin <= now) {
            begin(testbed, &planned);
            at_work.push(planned);
        }
        if testbed.is_time_to_poll() {
            operator.work(testbed);
        }
        if testbed.plan.coordinates {
            move_and_back_up(testbed, backups);
        }
        testbed.step();
    }
    end_all(testbed, at_work);
}

fn move_and_back_up(testbed: &mut Testbed<'_>, backups: &mut Backups) {
    let now_ms = testbed.sim.elapsed().as_millis();
    if now_ms.is_multiple_of(MOVE_INTERVAL_MS) && !testbed.plan.reshards() {
        move_shards(testbed);
    }
    if testbed.is_time_to_poll() {
        let _may_fail = backups.poll(testbed);
    }
    if now_ms.is_multiple_of(BACKUP_INTERVAL_MS) {
        backups.start(testbed);
    }
}

fn begin(testbed: &mut Testbed<'_>, planned: &Planned) {
    match &planned.fault {
        Fault::Kill(nodes) => {
            for n in nodes {
                testbed.crash(*n, planned.end);
            }
        }
        Fault::PowerLoss(nodes) => {
            for n in nodes {
                testbed.crash(*n, planned.end);
                let seed = testbed.rng.random();
                testbed.with(*n, |node| node.lose_power(seed));
            }
        }
        Fault::LostWrites(nodes, batches) => lose_writes(testbed, nodes, *batches, planned),
        Fault::Stop(n) => testbed.with(*n, |node| node.stop.notify_one()),
        Fault::Partition(one, other) => testbed.links(one, other, |sim, a, b| sim.partition(a, b)),
        Fault::OneWay(from, to) => {
            testbed.links(&[*from], to, |sim, a, b| sim.partition_oneway(a, b));
        }
        Fault::Hold(one, others) => testbed.links(&[*one], others, |sim, a, b| sim.hold(a, b)),
        Fault::CutOff(n) => testbed.client_links(*n, |sim, a, b| sim.partition(a, b)),
        Fault::Loss(rate) => testbed.sim.set_fail_rate(*rate),
        Fault::Delay(most) => testbed.set_delay(Some(*most)),
        Fault::SlowDisk(n, sync) => testbed.with(*n, |node| node.disk.set_sync(*sync)),
        Fault::BrokenLog(n, batch, failure) => {
            testbed.with(*n, |node| node.disk.break_log_at(*batch, *failure));
            testbed.crash(*n, planned.begin + DOWN);
        }
        Fault::BrokenState(n, write, failure) => {
            testbed.with(*n, |node| node.disk.break_state_at(*write, *failure));
            testbed.crash(*n, planned.begin + DOWN);
        }
        Fault::FullDisk(n) => testbed.fill_disk(*n),
        Fault::DiskEnd(n) => testbed.with(*n, |node| node.disk.set_free_bytes(Some(0))),
        Fault::Damage(n, gid) => {
            testbed.crash(*n, planned.end);
            if testbed.node(*n).stores(*gid) {
                testbed.node(*n).damage_state(*gid);
            }
        }
        Fault::Clock(n, skew_ms) => testbed.with(*n, |node| node.set_skew_ms(*skew_ms)),
        Fault::ZoneLoss(fault) => {
            begin(testbed, &Planned { fault: Fault::clone(fault), ..*planned })
        }
    }
}

/// Aims at one group: its leader returns last, and the followers that are furthest drop writes.
fn lose_writes(testbed: &mut Testbed<'_>, nodes: &[usize], batches: usize, planned: &Planned) {
    let meta = testbed.meta();
    let gid = meta.groups.iter().copied().choose(&mut testbed.rng).unwrap_or(GroupId::META);
    let metrics = |n: usize| Some(testbed.node(n).replica(gid)?.handle.metrics());
    let leader = nodes.iter().copied().find(|n| metrics(*n).is_some_and(|it| it.state.is_leader()));

    let mut followers = Vec::from_iter(nodes.iter().copied().filter(|n| Some(*n) != leader));
    followers.sort_by_key(|n| Reverse(metrics(*n).and_then(|it| it.last_log_index)));
    let forgetful = minority_of(testbed, followers);

    for &n in nodes {
        testbed.crash(n, if Some(n) == leader { planned.end } else { planned.begin + DOWN });
        let seed = testbed.rng.random();
        testbed.node(n).lose_power(seed);
    }
    for n in forgetful {
        testbed.has_dropped_writes |= testbed.node(n).disk.drop_batches(batches);
    }
}

fn end_all(testbed: &mut Testbed<'_>, over: Vec<Planned>) {
    for planned in over {
        let installed = end(testbed, &planned.fault);
        testbed.stage.record(Line::Fault(FaultLine {
            kind: planned.fault.kind().to_owned(),
            target: format!("{:?}", planned.fault),
            begin_ns: nanos(planned.begin),
            end_ns: Some(nanos(testbed.sim.elapsed())),
            installed,
        }));
    }
}

/// Returns whether the fault took effect.
fn end(testbed: &mut Testbed<'_>, fault: &Fault) -> bool {
    match fault {
        // Crashed nodes restart at their scheduled time.
        Fault::Kill(_) | Fault::PowerLoss(_) | Fault::Damage(..) => {}
        Fault::LostWrites(..) => return testbed.has_dropped_writes,
        Fault::Stop(n) => {
            let now = testbed.sim.elapsed();
            testbed.crash(*n, now);
        }
        Fault::Partition(one, other) => testbed.links(one, other, |sim, a, b| sim.repair(a, b)),
        Fault::OneWay(from, to) => testbed.links(&[*from], to, |sim, a, b| sim.repair_oneway(a, b)),
        Fault::Hold(one, others) => testbed.links(&[*one], others, |sim, a, b| sim.release(a, b)),
        Fault::CutOff(n) => testbed.client_links(*n, |sim, a, b| sim.repair(a, b)),
        Fault::Loss(_) => testbed.sim.set_fail_rate(0.0),
        Fault::Delay(_) => testbed.set_delay(None),
        Fault::SlowDisk(n, _) => {
            let sync = testbed.plan.syncs.get(*n).copied().unwrap_or_default();
            testbed.with(*n, |node| node.disk.set_sync(sync));
        }
        Fault::BrokenLog(n, ..) | Fault::BrokenState(n, ..) => return repair(testbed, *n),
        Fault::ZoneLoss(fault) => return end(testbed, fault),
        Fault::FullDisk(n) | Fault::DiskEnd(n) => testbed.empty_disk(*n),
        Fault::Clock(n, _) => {
            let skew_ms = testbed.plan.skews_ms.get(*n).copied().unwrap_or_default();
            testbed.with(*n, |node| node.set_skew_ms(skew_ms));
        }
    }
    true
}

/// Cancels a pending disk failure. Returns whether the failure had already happened.
fn repair(testbed: &mut Testbed<'_>, n: usize) -> bool {
    let broke = testbed.nodes.get(n).is_some_and(|node| node.disk.repair());
    if !broke {
        let now = testbed.sim.elapsed();
        testbed.crash(n, now);
    }
    broke
}
