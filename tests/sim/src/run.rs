//! Runs one cluster from its bootstrap to the final reads.
//!
//! First, faults are injected while clients write. Then all faults are healed, and the cluster has
//! a bounded time to serve again and become quiescent. It must then serve despite a lasting fault,
//! and converge once that ends. Finally every row is read, through the cluster and from every
//! replica, and the full states of all replicas are verified and compared.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api::ShardSet;
use oracle::coordination::workload::write_randomly;
use oracle::{Header, History};
use rand::seq::IndexedRandom;

use crate::backups::Backups;
use crate::changes::Operator;
use crate::client::Client;
use crate::injection::inject_faults;
use crate::plan::Plan;
use crate::testbed::Testbed;
use crate::twin::Served;
use crate::{coordination, liveness, quiescence, replicas, zones};

/// How long a healed cluster may take until it serves and its replicas are equal.
const HEALING: Duration = Duration::from_secs(30);
/// The round trips that changes may take on top of that: dozens of moves, one after the other.
const CHANGING_TRIPS: u32 = 2_000;
/// Writes that the healed cluster must acknowledge.
const HEALED_WRITES: usize = 20;
/// A shorter run has no liveness phase, which would take most of its time.
const LIVENESS_FROM: Duration = Duration::from_secs(15);
/// How long the last reads may take.
const READING: Duration = Duration::from_secs(120);

/// The result of a run.
pub struct RunResult {
    /// The recorded history.
    pub history: History,
    /// The invariant violations, found during the run and at its end.
    pub violations: Vec<String>,
    /// The shards in which health says in the end that acknowledged writes may be lost.
    pub shards_with_losses: ShardSet,
    /// What the groups have served during the lasting fault, if there was one and it has passed.
    pub served: Option<Served>,
    /// The exact event trace.
    pub trace: Vec<String>,
    /// Simulated time in all.
    pub simulated: Duration,
}

/// Runs the plan in `data`, which is empty.
pub fn run(plan: &Plan, data: &Path) -> RunResult {
    let (mut testbed, mut backups) = run_until_healed(plan, data);
    let mut served = None;
    if plan.run >= LIVENESS_FROM && !testbed.ended {
        served = liveness::run(&mut testbed, false);
        quiesce(&mut testbed);
    }

    converge(&mut testbed, &mut backups);
    let keys = testbed.stage.all_keys();
    read_back(&mut testbed, &keys);
    RunResult { served, ..into_result(testbed) }
}

/// Runs the plan's twin until the end of the lasting fault, and returns what the groups served.
pub fn run_twin(plan: &Plan, data: &Path) -> Option<Served> {
    let (mut testbed, _) = run_until_healed(plan, data);
    liveness::run(&mut testbed, true)
}

fn run_until_healed<'a>(plan: &'a Plan, data: &Path) -> (Testbed<'a>, Backups) {
    disk::blocking::inline_on_this_thread();
    raft::consensus::runtime::seed_this_thread(plan.seed);
    let mut testbed = Testbed::new(plan, data);
    let mut operator = Operator::new(&plan.changes);
    if plan.coordinates {
        let clocks = coordination::clocks(plan);
        coordination::spawn(&mut testbed, clocks, async |driver| write_randomly(driver).await);
    }
    let mut backups = Backups::default();
    inject_faults(&mut testbed, &mut operator, &mut backups);
    heal(&mut testbed, &mut operator);
    (testbed, backups)
}

/// Ends all faults, and waits for the cluster to serve.
fn heal(testbed: &mut Testbed<'_>, operator: &mut Operator) {
    testbed.start_all();
    poll(testbed, |testbed| {
        operator.work(testbed);
        operator.check_done()
    });
    quiesce(testbed);
    wait(testbed, HEALING, "every group agrees on a leader", |testbed| {
        are_equal(testbed).is_some()
    });
    let before = testbed.stage.recorder.acknowledged();
    wait(testbed, HEALING, "the healed cluster acknowledges writes", |testbed| {
        testbed.stage.recorder.acknowledged() > before + HEALED_WRITES
    });
}

/// Ends the load, and waits for the replicas to converge.
fn converge(testbed: &mut Testbed<'_>, backups: &mut Backups) {
    testbed.stage.recorder.end_run();
    if testbed.plan.coordinates {
        poll(testbed, |testbed| {
            backups.start(testbed);
            backups.poll(testbed)
        });
        wait_clients(testbed, READING, "the coordination workload ends");
    }
    wait_clients(testbed, HEALING, "the clients end");
    wait(testbed, zones::LEADERS_MAX, "the leader zone leads", zones::leaders_are_placed);
    wait(testbed, HEALING, "the replicas become equal", |testbed| are_equal(testbed) == Some(true));
}

/// Restarts all nodes, and waits for the clients to end and the replicas to converge.
pub fn settle(testbed: &mut Testbed<'_>) {
    testbed.start_all();
    wait_clients(testbed, HEALING, "the clients end");
    quiesce(testbed);
    wait(testbed, HEALING, "the replicas become equal", |testbed| are_equal(testbed) == Some(true));
}

/// Reads these rows, through the cluster and from every replica, and compares the
/// replicas.
pub fn read_back(testbed: &mut Testbed<'_>, keys: &[String]) {
    let nodes = testbed.present();
    let entry = nodes.choose(&mut testbed.rng).copied().unwrap_or_default();
    let reader = Client::new(Arc::clone(&testbed.stage), testbed.plan.seed);
    testbed.sim.client("reader", reader.read_all(entry, keys.to_vec()));
    wait_clients(testbed, READING, "every row is read");
    let reader = Client::new(Arc::clone(&testbed.stage), testbed.plan.seed);
    testbed.sim.client("replica-reader", reader.read_replicas(nodes, keys.to_vec()));
    wait_clients(testbed, READING, "every replica is read");
    wait(testbed, HEALING, "the replicas are still equal", |testbed| {
        are_equal(testbed) == Some(true)
    });
    replicas::compare(testbed);
}

fn quiesce(testbed: &mut Testbed<'_>) {
    poll(testbed, |testbed| quiescence::check(testbed, &testbed.present()));
}

/// Steps until `check` succeeds. A timeout is a violation.
pub fn poll(
    testbed: &mut Testbed<'_>,
    mut check: impl FnMut(&mut Testbed<'_>) -> Result<(), String>,
) {
    let deadline =
        testbed.sim.elapsed() + HEALING + CHANGING_TRIPS * testbed.plan.distance.round_trip;
    while check(testbed).is_err_and(|missing| !is_over(testbed, deadline, &missing)) {
        testbed.step();
        while !testbed.is_time_to_poll() && !testbed.ended {
            testbed.step();
        }
    }
}

/// Steps until `reached` returns true. A timeout is a violation.
fn wait(
    testbed: &mut Testbed<'_>,
    most: Duration,
    what: &str,
    reached: impl Fn(&Testbed<'_>) -> bool,
) {
    let deadline = testbed.sim.elapsed() + most;
    while !reached(testbed) && !is_over(testbed, deadline, what) {
        testbed.step();
    }
}

/// Steps until every client is done. A timeout is a violation.
fn wait_clients(testbed: &mut Testbed<'_>, most: Duration, what: &str) {
    let deadline = testbed.sim.elapsed() + most;
    while !testbed.step() && !is_over(testbed, deadline, what) {}
}

fn is_over(testbed: &mut Testbed<'_>, deadline: Duration, what: &str) -> bool {
    let at = testbed.sim.elapsed();
    if at >= deadline && !testbed.ended {
        testbed.violations.push(format!("timed out at {at:?}, waiting for: {what}"));
        // Later waits would time out for the same reason.
        testbed.ended = true;
    }
    testbed.ended
}

/// Returns whether the replicas of every group have applied the same entries, or `None` unless they
/// all agree on a leader.
pub fn are_equal(testbed: &Testbed<'_>) -> Option<bool> {
    let mut equal = true;
    let mut seen = BTreeMap::new();
    for n in testbed.present() {
        let cluster = testbed.node(n).running()?.cluster().ok()?;
        for group in cluster.view().groups.values() {
            let leader = group.leadership.borrow().leader?;
            let last = group.applied.borrow().last;
            let (first_leader, first_last) = *seen.entry(group.gid).or_insert((leader, last));
            if first_leader != leader {
                return None;
            }
            equal &= first_last == last && last >= group.committed();
        }
    }
    Some(equal)
}

/// Collects the result of a finished run.
pub fn into_result(mut testbed: Testbed<'_>) -> RunResult {
    let header = Header {
        format: oracle::history::FORMAT,
        seed: testbed.plan.seed,
        made_by: "sim".to_owned(),
        plan: testbed.plan.goal(),
    };
    let mut violations = testbed.take_violations();
    let mut history = History::new(header);
    violations.append(&mut testbed.stage.recorder.move_into(&mut history));
    let trace = testbed.stage.trace.take();
    let shards_with_losses = testbed.shards_with_losses();
    RunResult {
        history,
        violations,
        shards_with_losses,
        served: None,
        trace,
        simulated: testbed.sim.elapsed(),
    }
}
