//! Injects the faults of a plan while clients write.

use oracle::{Fault as FaultLine, Line};

use crate::changes::Operator;
use crate::faults::{Fault, Planned};
use crate::testbed::{DOWN, Stand, nanos};

/// Starts and ends the planned faults until the run is over.
pub fn break_things(stand: &mut Stand<'_>, operator: &mut Operator) {
    let mut at_work: Vec<Planned> = Vec::new();
    let mut waiting = stand.plan.faults.clone().into_iter().peekable();
    while stand.sim.elapsed() < stand.plan.run && !stand.ended {
        let now = stand.sim.elapsed();
        let (over, still) = at_work.into_iter().partition(|planned| planned.end <= now);
        at_work = still;
        end_all(stand, over);
        while let Some(planned) = waiting.next_if(|planned| planned.begin <= now) {
            begin(stand, &planned);
            at_work.push(planned);
        }
        if stand.is_time_to_poll() {
            operator.work(stand);
        }
        stand.step();
    }
    end_all(stand, at_work);
}

fn begin(stand: &mut Stand<'_>, planned: &Planned) {
    match &planned.fault {
        Fault::Kill(nodes) => {
            for n in nodes {
                stand.crash(*n, planned.end);
            }
        }
        Fault::PowerLoss(nodes) => {
            for n in nodes {
                stand.crash(*n, planned.end);
                let seed = rand::RngExt::random(&mut stand.dice);
                stand.with(*n, |node| node.lose_power(seed));
            }
        }
        Fault::Stop(n) => stand.with(*n, |node| node.stop.notify_one()),
        Fault::Partition(one, other) => stand.links(one, other, |sim, a, b| sim.partition(a, b)),
        Fault::OneWay(from, to) => {
            stand.links(&[*from], to, |sim, a, b| sim.partition_oneway(a, b));
        }
        Fault::Hold(one, others) => stand.links(&[*one], others, |sim, a, b| sim.hold(a, b)),
        Fault::CutOff(n) => stand.client_links(*n, |sim, a, b| sim.partition(a, b)),
        Fault::Loss(rate) => stand.sim.set_fail_rate(*rate),
        Fault::Delay(most) => stand.set_delay(Some(*most)),
        Fault::SlowDisk(n, sync) => stand.with(*n, |node| node.disk.set_sync(*sync)),
        Fault::BrokenLog(n, batch, failure) => {
            stand.with(*n, |node| node.disk.break_log_at(*batch, *failure));
            stand.crash(*n, planned.begin + DOWN);
        }
        Fault::BrokenState(n, write, failure) => {
            stand.with(*n, |node| node.disk.break_state_at(*write, *failure));
            stand.crash(*n, planned.begin + DOWN);
        }
        Fault::FullDisk(n) => stand.fill_disk(*n),
        Fault::Clock(n, skew_ms) => stand.with(*n, |node| node.set_skew_ms(*skew_ms)),
    }
}

fn end_all(stand: &mut Stand<'_>, over: Vec<Planned>) {
    for planned in over {
        let installed = end(stand, &planned.fault);
        stand.stage.note(Line::Fault(FaultLine {
            kind: planned.fault.kind().to_owned(),
            target: format!("{:?}", planned.fault),
            begin_ns: nanos(planned.begin),
            end_ns: Some(nanos(stand.sim.elapsed())),
            installed,
        }));
    }
}

/// Returns whether the fault took effect.
fn end(stand: &mut Stand<'_>, fault: &Fault) -> bool {
    match fault {
        // Crashed nodes restart at their scheduled time.
        Fault::Kill(_) | Fault::PowerLoss(_) => {}
        Fault::Stop(n) => {
            let now = stand.sim.elapsed();
            stand.crash(*n, now);
        }
        Fault::Partition(one, other) => stand.links(one, other, |sim, a, b| sim.repair(a, b)),
        Fault::OneWay(from, to) => stand.links(&[*from], to, |sim, a, b| sim.repair_oneway(a, b)),
        Fault::Hold(one, others) => stand.links(&[*one], others, |sim, a, b| sim.release(a, b)),
        Fault::CutOff(n) => stand.client_links(*n, |sim, a, b| sim.repair(a, b)),
        Fault::Loss(_) => stand.sim.set_fail_rate(0.0),
        Fault::Delay(_) => stand.set_delay(None),
        Fault::SlowDisk(n, _) => {
            let sync = stand.plan.syncs.get(*n).copied().unwrap_or_default();
            stand.with(*n, |node| node.disk.set_sync(sync));
        }
        Fault::BrokenLog(n, ..) | Fault::BrokenState(n, ..) => return mend(stand, *n),
        Fault::FullDisk(n) => stand.empty_disk(*n),
        Fault::Clock(n, _) => {
            let skew_ms = stand.plan.skews_ms.get(*n).copied().unwrap_or_default();
            stand.with(*n, |node| node.set_skew_ms(skew_ms));
        }
    }
    true
}

/// Cancels a pending disk failure. Returns whether the failure had already happened.
fn mend(stand: &mut Stand<'_>, n: usize) -> bool {
    let broke = stand.nodes.get(n).is_some_and(|node| node.disk.mend());
    if !broke {
        let now = stand.sim.elapsed();
        stand.crash(n, now);
    }
    broke
}
