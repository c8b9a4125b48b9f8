//! Checks that the cluster serves while a minority of its nodes half works, and stays that way.
//!
//! The other faults of a run heal within seconds, so a cluster passes them by merely waiting.

mod clients;
mod defect;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::service::Check;
use api::stall::{Stage, Stall};
use api::topology::Phase;
use api::{GroupId, NodeId, health, majority};
use oracle::{Fault as FaultLine, Line};
use raft::group::Group;
use rand::RngExt;
use rand::seq::SliceRandom;

pub use self::clients::{Leases, Prober};
pub use self::defect::{Defect, repair, set_links};
use crate::run;
use crate::testbed::{Testbed, nanos};
use crate::twin::Served;

/// The promised time from a fault until clients are served again.
pub const OUTAGE_MAX: Duration = Duration::from_secs(15);

/// The same for a node that is too slow, which shows only once requests time out.
pub const SLOW_OUTAGE_MAX: Duration = Duration::from_secs(30);

/// How long a random run is checked after that. Scenarios cover several periods of the balancer.
const CHECKED_FOR: Duration = Duration::from_secs(5);

/// Two faulty leaders in a row, a move by the balancer, and a split vote for each.
const ELECTIONS_MAX: u64 = 6;

const SECOND: Duration = Duration::from_secs(1);

/// How long the run's own clients go on. Their history covers the failover.
const LOADED_FOR: Duration = Duration::from_secs(6);

/// Runs the phase on a quiescent cluster, with a random defect. It also ends the run's load.
///
/// Returns what the groups have served, if the checks have passed. A twin checks nothing.
pub fn run(testbed: &mut Testbed<'_>, is_twin: bool) -> Option<Served> {
    // After an earlier fault has healed, a node stays at fault for some seconds. A connection that
    // has lost packets stays dead until the watchdog closes it, at first without a stall.
    run::poll(testbed, |testbed| {
        let has_returned = |n| {
            gets_requests(testbed, n)
                && reaches_all(testbed, n)
                && own_stalls(testbed, n).is_empty()
        };
        let absent = testbed.present().into_iter().find(|n| !has_returned(*n));
        absent.map_or(Ok(()), |n| Err(format!("node {n} returns: {:?}", own_stalls(testbed, n))))
    });

    let mut faulty = choose_minority(testbed);
    // The checks of the coordination workload rely on the clocks of the plan.
    let defect = Defect::draw(&mut testbed.rng, !testbed.plan.coordinates);
    if let Defect::WrongClock(_) = defect {
        testbed.nodes.iter().for_each(|node| node.set_skew_ms(0));
        testbed.pass(CHECKED_FOR);
    }
    if !defect.stops_work() {
        faulty.truncate(1);
    }
    let begin_ns = nanos(testbed.sim.elapsed());

    let checked = Trial::begin(testbed, defect, &faulty).and_then(|trial| {
        if is_twin {
            return Ok(trial.run_without_remedies(testbed));
        }
        let loaded = trial.pass(testbed, LOADED_FOR);
        testbed.stage.recorder.end_run();
        loaded?;
        trial.check(testbed, CHECKED_FOR)
    });

    let target = format!("{defect:?} on {faulty:?}");
    if let Err(why) = &checked {
        testbed.violations.push(format!("with {target}, at {:?}: {why}", testbed.sim.elapsed()));
    }
    faulty.iter().for_each(|n| repair(testbed, *n));
    let end_ns = Some(nanos(testbed.sim.elapsed()));
    let kind = "lasting".to_owned();
    let installed = !faulty.is_empty();
    testbed.stage.record(Line::Fault(FaultLine { kind, target, begin_ns, end_ns, installed }));
    checked.ok()
}

/// Picks up to two nodes without which every group has a majority, usually leaders.
fn choose_minority(testbed: &mut Testbed<'_>) -> Vec<usize> {
    let mut candidates = testbed.present();
    candidates.shuffle(&mut testbed.rng);
    if testbed.rng.random_bool(0.75) {
        candidates.sort_by_key(|n| !is_leader_for(testbed, *n, *n));
    }

    let mut chosen = minority_of(testbed, candidates);
    chosen.truncate(testbed.rng.random_range(1..=2));
    chosen
}

/// Returns as many of the `candidates`, in their order, as leave every group a majority.
pub fn minority_of(testbed: &Testbed<'_>, candidates: Vec<usize>) -> Vec<usize> {
    let meta = testbed.meta();
    let mut chosen = Vec::new();
    for n in candidates {
        chosen.push(n);
        let is_sound = |id| chosen.iter().all(|n| id_of(testbed, *n) != Some(id));
        let mut voters = meta.topology.groups.values().map(|group| [group.voters.clone()]);
        if !voters.all(|voters| majority::agrees(&voters, is_sound)) {
            chosen.pop();
        }
    }
    chosen
}

fn id_of(testbed: &Testbed<'_>, n: usize) -> Option<NodeId> {
    Some(testbed.node(n).running()?.member.get()?.me)
}

fn open_groups(testbed: &Testbed<'_>, n: usize) -> Vec<Arc<Group>> {
    let cluster = testbed.node(n).running().and_then(|node| node.groups.cluster());
    cluster.map(|cluster| cluster.view().open_groups()).unwrap_or_default()
}

fn replicas_on(testbed: &Testbed<'_>, nodes: &[usize]) -> BTreeSet<(usize, GroupId)> {
    let of_node = |&n: &usize| open_groups(testbed, n).into_iter().map(move |group| (n, group.gid));
    nodes.iter().flat_map(of_node).collect()
}

/// Whether node `n` knows that the planner has taken its replica of the group away.
fn has_moved_away(testbed: &Testbed<'_>, n: usize, gid: GroupId) -> bool {
    let Some(cluster) = testbed.node(n).running().and_then(|node| node.cluster().ok()) else {
        return false;
    };
    let topology = cluster.topology();
    let phase = topology.groups.get(&gid).and_then(|placement| placement.phase(cluster.me));
    !phase.is_some_and(Phase::is_member)
}

/// Returns the highest term of each group on these nodes.
fn terms_on(testbed: &Testbed<'_>, nodes: &[usize]) -> BTreeMap<GroupId, u64> {
    let mut terms = BTreeMap::new();
    for group in nodes.iter().flat_map(|n| open_groups(testbed, *n)) {
        let highest: &mut u64 = terms.entry(group.gid).or_default();
        *highest = group.leadership.borrow().term.max(*highest);
    }
    terms
}

/// Whether every node has responded to the last hello of node `n`.
fn reaches_all(testbed: &Testbed<'_>, n: usize) -> bool {
    let cluster = testbed.node(n).running().and_then(|node| node.cluster().ok());
    let mut ids = testbed.present().into_iter().filter_map(|other| id_of(testbed, other));
    cluster.is_some_and(|cluster| ids.all(|id| cluster.is_reachable(id)))
}

/// Whether node `n` leads some group, as far as the node `observer` knows.
fn is_leader_for(testbed: &Testbed<'_>, n: usize, observer: usize) -> bool {
    let cluster = testbed.node(observer).running().and_then(|node| node.cluster().ok());
    let known = cluster.zip(id_of(testbed, n));
    known.is_some_and(|(cluster, id)| !cluster.view().led_by(id).is_empty())
}

/// Whether node `n` passes `/readyz?serving&majority`.
pub fn gets_requests(testbed: &Testbed<'_>, n: usize) -> bool {
    let Some(node) = testbed.node(n).running() else { return false };
    let passes = |check: &Check| check.failure.is_none() || check.name == Check::STORAGE;
    let checks = testbed.node(n).inspect(|_| node.readiness());
    checks.iter().flatten().all(passes)
        && node.cluster().is_ok_and(|cluster| cluster.view().standing.cut_off.is_none())
}

/// Returns the stalls that node `n` reports of itself.
pub fn own_stalls(testbed: &Testbed<'_>, n: usize) -> Vec<Stall> {
    let node = testbed.node(n);
    let stalls = node.inspect(|control| control.node().stalls()).into_iter().flatten();
    stalls.filter(|stall| stall.node == node.name).collect()
}

/// A defect in some nodes, and the clients that observe its effect.
pub struct Trial {
    defect: Defect,
    faulty: Vec<usize>,
    sound: Vec<usize>,
    began: Duration,
    probers: Vec<Prober>,
    leases: Leases,
    /// The replicas that the sound nodes had, and the groups' terms, when the defect began.
    replicas: BTreeSet<(usize, GroupId)>,
    terms: BTreeMap<GroupId, u64>,
}

impl Trial {
    /// Starts clients on all nodes, and injects the defect.
    pub fn begin(
        testbed: &mut Testbed<'_>,
        defect: Defect,
        faulty: &[usize],
    ) -> Result<Self, String> {
        let sound = Vec::from_iter(testbed.present().into_iter().filter(|n| !faulty.contains(n)));
        let leases = Leases::grant(testbed, *sound.first().ok_or("no node is sound")?)?;
        let is_stamped = matches!(defect, Defect::WrongClock(_));
        let start = if is_stamped { Prober::start_stamped } else { Prober::start };
        let probers = testbed.present().into_iter().map(|n| start(testbed, n)).collect();

        faulty.iter().for_each(|n| defect.inject(testbed, *n));
        let began = testbed.sim.elapsed();
        let replicas = replicas_on(testbed, &sound);
        let terms = terms_on(testbed, &sound);
        Ok(Self { defect, faulty: faulty.to_vec(), sound, began, probers, leases, replicas, terms })
    }

    fn served_from(&self) -> Duration {
        self.began + if self.defect.stops_work() { OUTAGE_MAX } else { SLOW_OUTAGE_MAX }
    }

    fn served(&self) -> Served {
        let mut served = Served::new();
        for (gid, writes) in self.probers.iter().flat_map(Prober::acknowledged) {
            *served.entry(gid).or_default() += writes;
        }
        served
    }

    /// Lets as much time pass as a random run checks, and returns what the groups have served.
    fn run_without_remedies(self, testbed: &mut Testbed<'_>) -> Served {
        failpoints::remedies::switch_off();
        testbed.pass(LOADED_FOR);
        testbed.stage.recorder.end_run();
        testbed.pass((self.served_from() + CHECKED_FOR).saturating_sub(testbed.sim.elapsed()));
        self.served()
    }

    /// Waits for the end of the promised outage, and then checks the cluster for `time`.
    pub fn finish(self, testbed: &mut Testbed<'_>, time: Duration) -> Result<(), String> {
        self.check(testbed, time).map(drop)
    }

    fn check(self, testbed: &mut Testbed<'_>, time: Duration) -> Result<Served, String> {
        let served_from = self.served_from();
        self.pass(testbed, served_from.saturating_sub(testbed.sim.elapsed()))?;
        for _ in 0..time.as_secs() {
            self.pass(testbed, SECOND)?;
            self.check_nodes(testbed)?;
        }

        if !self.sound.iter().any(|n| gets_requests(testbed, *n)) {
            return Err("no sound node is in service".to_owned());
        }
        let mut serving = self.probers.iter().filter(|prober| gets_requests(testbed, prober.node));
        serving.try_for_each(|prober| prober.check_served_from(served_from))?;
        self.check_elections(testbed)?;

        let served = self.served();
        self.leases.check(testbed).map(|()| served)
    }

    /// Lets time pass. Health must show a problem within a second of each write that times out.
    fn pass(&self, testbed: &mut Testbed<'_>, time: Duration) -> Result<(), String> {
        let is_healthy = |testbed: &Testbed<'_>| health::problems(&testbed.health()).is_empty();
        let until = testbed.sim.elapsed() + time;
        while testbed.sim.elapsed() < until && !testbed.ended {
            let before = testbed.sim.elapsed();
            let was_healthy = is_healthy(testbed);
            testbed.pass(SECOND.min(until.saturating_sub(before)));
            self.check_sound_nodes(testbed)?;

            let failed = self.probers.iter().find(|prober| prober.has_timed_out_after(before));
            if let Some(prober) = failed.filter(|_| was_healthy && is_healthy(testbed)) {
                return Err(format!(
                    "a write on node {} timed out, but all is healthy",
                    prober.node
                ));
            }
        }
        Ok(())
    }

    /// Checks that no sound node is unready, restarts or loses a replica (HEAL-4, HEAL-5).
    fn check_sound_nodes(&self, testbed: &Testbed<'_>) -> Result<(), String> {
        let replicas = replicas_on(testbed, &self.sound);
        // Replacing a faulty node's replicas changes the loads, so others may move for balance.
        let mut closed = self.replicas.difference(&replicas);
        if let Some((n, gid)) = closed.find(|(n, gid)| !has_moved_away(testbed, *n, *gid)) {
            return Err(format!("HEAL-4: node {n} is sound, but has closed group {gid}"));
        }

        for &n in &self.sound {
            let cluster = testbed.node(n).running().and_then(|node| node.groups.cluster());
            if let Some(stage) = cluster.and_then(|cluster| cluster.view().standing.failing) {
                return Err(format!("HEAL-5: node {n} is sound, but fails at {stage:?}"));
            }
        }
        Ok(())
    }

    /// Checks that leadership has settled (HEAL-6).
    fn check_elections(&self, testbed: &Testbed<'_>) -> Result<(), String> {
        for (gid, term) in terms_on(testbed, &self.sound) {
            let elections = term - self.terms.get(&gid).copied().unwrap_or(term);
            if elections > ELECTIONS_MAX {
                return Err(format!("HEAL-6: group {gid} has had {elections} elections"));
            }
        }
        Ok(())
    }

    fn check_nodes(&self, testbed: &Testbed<'_>) -> Result<(), String> {
        let report = testbed.health();
        if report.spare().is_none() {
            return Err(health::summary(&report, &health::problems(&report)));
        }

        for &n in self.faulty.iter().filter(|_| self.defect.stops_work()) {
            if self.sound.iter().any(|observer| is_leader_for(testbed, n, *observer)) {
                return Err(format!("node {n} leads"));
            }
            if !gets_requests(testbed, n) && own_stalls(testbed, n).is_empty() {
                return Err(format!("node {n} reports no stall"));
            }
        }
        for &n in &self.sound {
            let stalls = own_stalls(testbed, n);
            let is_out = !gets_requests(testbed, n) || stalls.iter().any(|stall| stall.at_fault);
            if is_out && !self.lags_behind_slow_leader(testbed, n) {
                return Err(format!("node {n} is sound, but out of service: {stalls:?}"));
            }
        }
        Ok(())
    }

    /// Whether the only fault of node `n` is that it lags behind a leader with slow links.
    ///
    /// Such a leader stays while a majority commits in time, and the replica that lags is bypassed.
    fn lags_behind_slow_leader(&self, testbed: &Testbed<'_>, n: usize) -> bool {
        let faults = own_stalls(testbed, n).into_iter().filter(|stall| stall.at_fault);
        let stages = BTreeSet::from_iter(faults.map(|stall| stall.stage));
        matches!(self.defect, Defect::SlowLinks(_))
            && self.faulty.iter().any(|faulty| is_leader_for(testbed, *faulty, n))
            && stages == [Stage::Replication].into()
    }
}
