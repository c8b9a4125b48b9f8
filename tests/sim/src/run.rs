//! Runs one cluster from its bootstrap to the final reads.
//!
//! First, faults are injected while clients write. Then all faults are healed, and the cluster has
//! a bounded time to serve again, become quiescent and converge. Finally every row is read, through
//! the cluster and from every replica, and the full states of all replicas are verified and
//! compared.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use oracle::{Header, History};
use rand::seq::IndexedRandom;

use crate::changes::Operator;
use crate::client::Client;
use crate::injection::break_things;
use crate::plan::Plan;
use crate::testbed::Stand;
use crate::{quiescence, replicas};

/// How long a healed cluster may take until it serves and its replicas are equal.
const HEALING: Duration = Duration::from_secs(30);
/// The round trips that changes may take on top of that: dozens of moves, one after the other.
const CHANGING_TRIPS: u32 = 2_000;
/// Writes that the healed cluster must acknowledge.
const HEALED_WRITES: usize = 20;
/// How long the last reads may take.
const READING: Duration = Duration::from_secs(120);

/// The result of a run.
pub struct Ran {
    /// The recorded history.
    pub history: History,
    /// The invariant violations, found during the run and at its end.
    pub violations: Vec<String>,
    /// The exact event trace.
    pub trace: Vec<String>,
    /// Simulated time in all.
    pub simulated: Duration,
}

/// Runs the plan in `data`, which is empty.
#[must_use]
pub fn run(plan: &Plan, data: &Path) -> Ran {
    disk::blocking::inline_on_this_thread();
    raft::consensus::runtime::seed_this_thread(plan.seed);
    let mut stand = Stand::new(plan, data);
    let mut operator = Operator::new(&plan.changes);
    break_things(&mut stand, &mut operator);
    heal(&mut stand, &mut operator);
    let keys = stand.stage.all_keys();
    read_back(&mut stand, &keys);
    into_ran(stand)
}

/// Ends all faults, and waits for the cluster to serve and its replicas to converge.
fn heal(stand: &mut Stand<'_>, operator: &mut Operator) {
    stand.start_all();
    poll(stand, |stand| {
        operator.work(stand);
        operator.check_done()
    });
    come_to_rest(stand);
    wait(stand, HEALING, "every group agrees on a leader", |stand| are_equal(stand).is_some());
    let before = stand.stage.recorder.acknowledged();
    wait(stand, HEALING, "the healed cluster acknowledges writes", |stand| {
        stand.stage.recorder.acknowledged() > before + HEALED_WRITES
    });
    stand.stage.recorder.end_run();
    wait_clients(stand, HEALING, "the clients end");
    wait(stand, HEALING, "the replicas become equal", |stand| are_equal(stand) == Some(true));
}

/// Restarts all nodes, and waits for the clients to end and the replicas to converge.
pub fn settle(stand: &mut Stand<'_>) {
    stand.start_all();
    wait_clients(stand, HEALING, "the clients end");
    come_to_rest(stand);
    wait(stand, HEALING, "the replicas become equal", |stand| are_equal(stand) == Some(true));
}

/// Reads these rows, through the cluster and from every replica, and compares the
/// replicas.
pub fn read_back(stand: &mut Stand<'_>, keys: &[String]) {
    let nodes = stand.present();
    let entry = nodes.choose(&mut stand.dice).copied().unwrap_or_default();
    let reader = Client::new(Arc::clone(&stand.stage), stand.plan.seed);
    stand.sim.client("reader", reader.read_all(entry, keys.to_vec()));
    wait_clients(stand, READING, "every row is read");
    let reader = Client::new(Arc::clone(&stand.stage), stand.plan.seed);
    stand.sim.client("replica-reader", reader.read_replicas(nodes, keys.to_vec()));
    wait_clients(stand, READING, "every replica is read");
    wait(stand, HEALING, "the replicas are still equal", |stand| are_equal(stand) == Some(true));
    replicas::compare(stand);
}

fn come_to_rest(stand: &mut Stand<'_>) {
    poll(stand, |stand| quiescence::check(stand, &stand.present()));
}

/// Steps until `check` succeeds. A timeout is a violation.
pub fn poll(stand: &mut Stand<'_>, mut check: impl FnMut(&mut Stand<'_>) -> Result<(), String>) {
    let deadline = stand.sim.elapsed() + HEALING + CHANGING_TRIPS * stand.plan.distance.round_trip;
    while check(stand).is_err_and(|missing| !is_over(stand, deadline, &missing)) {
        stand.step();
        while !stand.is_time_to_poll() && !stand.ended {
            stand.step();
        }
    }
}

/// Steps until `reached` returns true. A timeout is a violation.
fn wait(stand: &mut Stand<'_>, most: Duration, what: &str, reached: impl Fn(&Stand<'_>) -> bool) {
    let deadline = stand.sim.elapsed() + most;
    while !reached(stand) && !is_over(stand, deadline, what) {
        stand.step();
    }
}

/// Steps until every client is done. A timeout is a violation.
fn wait_clients(stand: &mut Stand<'_>, most: Duration, what: &str) {
    let deadline = stand.sim.elapsed() + most;
    while !stand.step() && !is_over(stand, deadline, what) {}
}

fn is_over(stand: &mut Stand<'_>, deadline: Duration, what: &str) -> bool {
    let at = stand.sim.elapsed();
    if at >= deadline && !stand.ended {
        stand.violations.push(format!("timed out at {at:?}, waiting for: {what}"));
        // Later waits would time out for the same reason.
        stand.ended = true;
    }
    stand.ended
}

/// Returns whether the replicas of every group have applied the same entries, or `None` unless they
/// all agree on a leader.
#[must_use]
pub fn are_equal(stand: &Stand<'_>) -> Option<bool> {
    let mut equal = true;
    let mut seen = BTreeMap::new();
    for n in stand.present() {
        let cluster = stand.node(n).running()?.cluster().ok()?;
        for group in cluster.view().groups.values() {
            let leader = group.leadership.borrow().leader?;
            let last = group.applied.borrow().last;
            let (first_leader, first_last) = *seen.entry(group.gid).or_insert((leader, last));
            if first_leader != leader {
                return None;
            }
            equal &= first_last == last;
        }
    }
    Some(equal)
}

/// Collects the result of a finished run.
#[must_use]
pub fn into_ran(mut stand: Stand<'_>) -> Ran {
    let header = Header {
        format: oracle::history::FORMAT,
        seed: stand.plan.seed,
        made_by: "sim".to_owned(),
        plan: stand.plan.goal(),
    };
    let mut violations = stand.take_violations();
    let mut history = History::new(header);
    violations.append(&mut stand.stage.recorder.move_into(&mut history));
    let trace = stand.stage.trace.take();
    Ran { history, violations, trace, simulated: stand.sim.elapsed() }
}
