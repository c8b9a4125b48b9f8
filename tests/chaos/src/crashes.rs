//! Crashes the nodes of one cluster at every crash point.
//!
//! First, empty nodes bootstrap a cluster and crash while doing so. Then clients write, and one or
//! two nodes crash in each scenario; some are also killed repeatedly during recovery. Next, nodes
//! crash during membership changes and shard moves. The cluster is then healed, read back and
//! compared, as after a chaos run. Removing the last groups comes last, because it deletes the
//! rows.

mod changes;
mod shards;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use failpoints::CrashPoint;
use oracle::{Fault, Line, Plan as Goal};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::shards::ReshardCrasher;
use crate::client::Client;
use crate::crash_case::{CrashCase, Scenario};
use crate::plan::{HOSTS, Load, NODES, Plan, Settings};
use crate::proxy::ProxyProcess;
use crate::run::{self, RunOutcome};
use crate::scenario::{LOG_KEEP_ENTRIES, Trigger};
use crate::testbed::Testbed;

/// The initial number of data groups.
const GROUPS: u32 = 2;
/// Markers that a node writes when it starts: one per group, the meta group too.
const MARKERS: u64 = GROUPS as u64 + 1;
const CLIENTS: usize = 8;
/// How long the bootstrap may take, including its crashes.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(90);
/// How long the cluster may take to serve again after a scenario.
const HEAL_TIMEOUT: Duration = Duration::from_secs(60);
/// A run with fewer operations is inconclusive.
const OPS_MIN: u64 = 200;
/// After one in this many crashes, the node is also killed during recovery.
const RECOVERY_KILL_ONE_IN: u32 = 3;
const RECOVERY_KILLS_MAX: u32 = 4;
/// With at most this many bootstrap cases left, all nodes are armed with the same one.
const FEW: usize = 2;
const RECOVERY_KILL_DELAY_MS_MAX: u64 = 500;
/// How many times a scenario runs for a case that is not hit.
const TRIES: u32 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The result of a crash run on one cluster.
#[derive(Debug)]
pub struct CrashReport {
    /// The history and the violations.
    pub outcome: RunOutcome,
    /// How many times each case was hit.
    pub hits: BTreeMap<CrashCase, u64>,
    /// The number of processes killed during recovery.
    pub recovery_kills: u64,
}

/// Returns the plan of a crash run, which has no other faults.
pub fn plan(seed: u64) -> Plan {
    let settings = Settings {
        groups: GROUPS,
        replicas: NODES,
        snapshot_log_bytes: 1 << 20,
        log_keep_entries: LOG_KEEP_ENTRIES,
        archives: false,
    };
    let load = Load {
        keys: 12,
        key_requests: 300,
        pause: Duration::from_millis(20),
        timeout: Duration::from_secs(3),
    };
    let run = Duration::ZERO;
    Plan {
        seed,
        run,
        settings,
        load,
        clients: CLIENTS,
        faults: Vec::new(),
        slow: None,
        previous_release: None,
    }
}

/// Tries to crash a node in each of the cases. Logs through `progress`.
///
/// # Errors
///
/// If the cluster never bootstrapped, so that there is no history to check.
pub async fn run(
    plan: &Plan,
    testbed: &Testbed,
    cases: &[CrashCase],
    progress: impl Fn(&str),
) -> Result<CrashReport, String> {
    let rng = SmallRng::seed_from_u64(plan.seed);
    let (hits, recovery_kills) = Default::default();
    let mut crasher = Crasher { testbed, rng, hits, recovery_kills, progress: &progress };
    let is_bootstrap = |case: &&CrashCase| case.scenario == Scenario::Bootstrap;
    crasher.bootstrap(cases.iter().filter(is_bootstrap).copied().collect()).await?;
    testbed.proxy.iter().for_each(ProxyProcess::open);
    let mut clients = JoinSet::new();
    for _ in 0..plan.clients {
        let seed = crasher.rng.random();
        clients.spawn(Client::new(Arc::clone(&testbed.context), seed).run());
    }
    let rest = cases.iter().filter(|case| !is_bootstrap(case) && !case.scenario.is_resharding());
    let (changes, rest): (Vec<CrashCase>, _) = rest.partition(|case| case.scenario.is_change());
    crasher.all(rest).await;
    if !changes.is_empty() {
        if let Err(why) = crasher.changes(changes).await {
            testbed.context.violated(why);
        }
        crasher.disarm(&Vec::from_iter(0..HOSTS)).await;
    }
    let mut reshard_crasher = ReshardCrasher::new(&mut crasher, cases);
    if let Err(why) = Box::pin(reshard_crasher.reshard()).await {
        testbed.context.violated(why);
    }
    run::heal(testbed, &mut clients, &progress).await;
    run::finish(testbed, &progress).await;
    if let Err(why) = Box::pin(reshard_crasher.close()).await {
        testbed.context.violated(why);
    }
    let Crasher { hits, recovery_kills, .. } = crasher;
    let goal = Goal { ops: OPS_MIN, ..Goal::default() };
    Ok(CrashReport { outcome: run::into_outcome(plan.seed, goal, testbed), hits, recovery_kills })
}

/// Arms nodes with crash points and counts their crashes.
struct Crasher<'a, S> {
    testbed: &'a Testbed,
    rng: SmallRng,
    hits: BTreeMap<CrashCase, u64>,
    recovery_kills: u64,
    progress: &'a S,
}

/// An armed node, with the number of its earlier crashes at the same point.
struct Armed {
    trigger: Trigger,
    before: usize,
    begin_ns: u64,
}

impl<S: Fn(&str)> Crasher<'_, S> {
    /// Bootstraps the cluster. Each node is armed for its first start, and again for every restart
    /// while cases remain.
    async fn bootstrap(&mut self, mut cases: Vec<CrashCase>) -> Result<(), String> {
        cases.shuffle(&mut self.rng);
        let (firsts, mut others): (Vec<_>, Vec<_>) =
            cases.into_iter().partition(|case| is_first_start_only(case.point));
        let mut firsts = firsts.into_iter();
        let mut order: Vec<_> = (0..NODES).collect();
        order.shuffle(&mut self.rng);
        let mut armed: Vec<Option<Armed>> = (0..NODES).map(|_| None).collect();
        for n in order {
            let case = firsts.next().or_else(|| self.choose(&others));
            *armed.get_mut(n).expect("the index is below NODES") = self.launch(n, case);
        }
        let start = Instant::now();
        while let Err(why) = self.testbed.wait_serving(Duration::ZERO).await {
            if start.elapsed() > BOOTSTRAP_TIMEOUT {
                return Err(why);
            }
            for (n, slot) in armed.iter_mut().enumerate() {
                if self.testbed.member(n).is_running() {
                    continue;
                }
                if let Some(dead) = slot.take()
                    && self.record_crash(&dead)
                {
                    others.retain(|case| *case != dead.trigger.case);
                    self.kill_during_recovery(n).await;
                }
                let next = self.choose(&others);
                *slot = self.launch(n, next);
            }
            sleep(POLL_INTERVAL).await;
        }
        let spared: Vec<_> =
            (0..NODES).filter(|n| matches!(armed.get(*n), Some(Some(_)))).collect();
        for dead in armed.into_iter().flatten() {
            let _hit = self.record_crash(&dead);
        }
        self.disarm(&spared).await;
        let took = self.testbed.wait_serving(HEAL_TIMEOUT).await?;
        (self.progress)(&format!("bootstrapped in {:.1?} and {took:.1?}", start.elapsed()));
        Ok(())
    }

    /// Chooses a bootstrap case for a node. A point that only one unknown node reaches is certain
    /// to be hit only if all nodes are armed with it, so all get the same case when few are left.
    fn choose(&mut self, cases: &[CrashCase]) -> Option<CrashCase> {
        let case = if cases.len() <= FEW { cases.first() } else { cases.choose(&mut self.rng) };
        case.copied()
    }

    /// Starts a stopped node, armed if there is a case for it.
    fn launch(&mut self, n: usize, case: Option<CrashCase>) -> Option<Armed> {
        let Some(case) = case else {
            self.testbed.member(n).set_environment(Vec::new());
            self.testbed.member(n).start(&self.testbed.sandbox);
            return None;
        };
        let visit = case.visit(&mut self.rng, MARKERS);
        let armed = self.track(Trigger { n, case, visit });
        self.testbed.arm_and_start(armed.trigger);
        Some(armed)
    }

    fn track(&self, trigger: Trigger) -> Armed {
        let begin_ns = self.testbed.context.now_ns();
        Armed { trigger, before: self.testbed.crashes_at(trigger.n, trigger.case), begin_ns }
    }

    /// Runs scenarios in random order until every case is hit or out of attempts.
    async fn all(&mut self, cases: Vec<CrashCase>) {
        let mut left: Vec<_> = cases.into_iter().map(|case| (case, TRIES)).collect();
        left.shuffle(&mut self.rng);
        while let Some((first, _)) = left.first().copied() {
            let alone = self.rng.random_range(0..4) == 0;
            let count = if alone { 1 } else { first.scenario.victims_max() };
            let same =
                |(_, (case, _)): &(usize, &(CrashCase, u32))| case.scenario == first.scenario;
            let chosen: Vec<_> =
                left.iter().enumerate().filter(same).map(|(at, _)| at).take(count).collect();
            let batch: Vec<_> = chosen.iter().rev().map(|&at| left.remove(at)).collect();
            let cases: Vec<_> = batch.iter().map(|(case, _)| *case).collect();
            let hit = self.scenario(&cases).await;
            for ((case, tries), hit) in batch.into_iter().zip(hit) {
                if !hit && tries > 1 {
                    left.push((case, tries - 1));
                }
            }
        }
    }

    /// Runs one scenario for one or two cases. Returns which of them were hit.
    async fn scenario(&mut self, cases: &[CrashCase]) -> Vec<bool> {
        let start = Instant::now();
        let triggers = self.choose_triggers(cases).await;
        let victims: Vec<_> = triggers.iter().map(|trigger| trigger.n).collect();
        let armed: Vec<_> = triggers.iter().map(|trigger| self.track(*trigger)).collect();
        if let Err(why) = self.testbed.run_scenario(&triggers, &mut self.rng).await {
            self.testbed.context.violated(format!("{cases:?}: {why}"));
        }
        let dead: Vec<_> = armed.iter().filter(|armed| self.record_crash(armed)).collect();
        let dead: Vec<_> = dead.into_iter().map(|armed| armed.trigger.case).collect();
        let hit: Vec<_> = cases.iter().map(|case| dead.contains(case)).collect();
        for &n in &victims {
            if !self.testbed.member(n).is_running() {
                self.kill_during_recovery(n).await;
            }
        }
        self.disarm(&victims).await;
        let name = |Trigger { n, case, visit }: &Trigger| {
            let hit = if dead.contains(case) { "" } else { " NOT HIT" };
            format!("{case}:{visit} of {n}{hit}")
        };
        let names: Vec<_> = triggers.iter().map(name).collect();
        let healed = self.testbed.wait_serving(HEAL_TIMEOUT).await;
        let healed = healed.map_or_else(
            |why| {
                let what = format!("no service after {names:?}: {why}");
                self.testbed.context.violated(what);
                format!("NOT healed: {why}")
            },
            |took| format!("healed in {took:.1?}"),
        );
        (self.progress)(&format!(
            "{}, {healed}, {:.1?} in all",
            names.join(" and "),
            start.elapsed()
        ));
        hit
    }

    /// Chooses the victims of a scenario: all nodes or the current leader if the crash point needs
    /// a leader, otherwise random nodes.
    async fn choose_triggers(&mut self, cases: &[CrashCase]) -> Vec<Trigger> {
        let Some(first) = cases.first() else { return Vec::new() };
        let visit = first.visit(&mut self.rng, MARKERS);
        match first.scenario {
            Scenario::Leading => (0..NODES).map(|n| Trigger { n, case: *first, visit }).collect(),
            Scenario::Truncation => {
                let leader = self.testbed.leader(1).await;
                leader.into_iter().map(|n| Trigger { n, case: *first, visit }).collect()
            }
            _ => {
                let nodes = self.testbed.others(&mut self.rng, &[]);
                let mut trigger = |(n, case): (usize, &CrashCase)| {
                    let visit = case.visit(&mut self.rng, MARKERS);
                    Trigger { n, case: *case, visit }
                };
                nodes.into_iter().zip(cases).map(&mut trigger).collect()
            }
        }
    }

    /// Records and returns whether a node crashed at its crash point.
    fn record_crash(&mut self, armed: &Armed) -> bool {
        let Trigger { n, case, .. } = armed.trigger;
        let spoke = self.testbed.crashes_at(n, case) > armed.before;
        let hit = spoke && !self.testbed.member(n).is_running();
        self.testbed.context.recorder.note(Line::Fault(Fault {
            kind: case.to_string(),
            target: self.testbed.member(n).node.name.clone(),
            begin_ns: armed.begin_ns,
            end_ns: Some(self.testbed.context.now_ns()),
            installed: hit,
        }));
        if hit {
            *self.hits.entry(case).or_default() += 1;
        }
        hit
    }

    /// Sometimes kills a crashed node again, repeatedly, while it recovers.
    async fn kill_during_recovery(&mut self, n: usize) {
        let member = self.testbed.member(n);
        member.set_environment(Vec::new());
        if self.rng.random_range(0..RECOVERY_KILL_ONE_IN) != 0 {
            return;
        }
        for _ in 0..self.rng.random_range(1..=RECOVERY_KILLS_MAX) {
            let begin_ns = self.testbed.context.now_ns();
            member.start(&self.testbed.sandbox);
            sleep(Duration::from_millis(self.rng.random_range(1..=RECOVERY_KILL_DELAY_MS_MAX)))
                .await;
            let installed = member.kill().await;
            self.testbed.context.recorder.note(Line::Fault(Fault {
                kind: "kill-recovering".to_owned(),
                target: member.node.name.clone(),
                begin_ns,
                end_ns: Some(self.testbed.context.now_ns()),
                installed,
            }));
            self.recovery_kills += 1;
        }
    }

    /// Restarts the victims without a crash point, and starts all other stopped nodes.
    async fn disarm(&self, victims: &[usize]) {
        for &n in victims {
            let _ran = self.testbed.member(n).kill().await;
            self.testbed.member(n).set_environment(Vec::new());
        }
        self.testbed.members().for_each(|member| member.expect_nothing());
        self.testbed.start_stopped();
    }
}

/// Whether a node reaches `point` of the bootstrap only on its first start. On later starts it is
/// already a member and writes other files first.
fn is_first_start_only(point: CrashPoint) -> bool {
    use CrashPoint as P;
    let firsts =
        [P::FileWritten, P::FileSynced, P::FileRenamed, P::ClusterAdopting, P::ClusterAdopted];
    firsts.contains(&point)
}
