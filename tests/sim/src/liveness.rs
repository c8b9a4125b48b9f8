//! Checks that the cluster serves while a minority of its nodes half works, and stays that way.
//!
//! The other faults of a run heal within seconds, so a cluster passes them by merely waiting.

mod clients;

use std::time::Duration;

use api::service::Check;
use api::stall::Stall;
use api::{NodeId, majority};
use oracle::{Fault as FaultLine, Line};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

pub use self::clients::{Leases, Prober};
use crate::disk::Volume;
use crate::run;
use crate::testbed::{Testbed, nanos};
use crate::wire::LinkFault;

/// The promised time from a fault until clients are served again.
pub const OUTAGE_MAX: Duration = Duration::from_secs(15);

/// How long a random run is checked after that. Scenarios cover several periods of the balancer.
const CHECKED_FOR: Duration = Duration::from_secs(5);

/// How long the run's own clients go on. Their history covers the failover.
const LOADED_FOR: Duration = Duration::from_secs(6);

/// A fault that stops a node's progress, but not its process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// Writes to this volume never finish.
    Hung(Volume),
    /// Full-sized packets to and from the node are dropped.
    WrongMtu,
    /// Other nodes cannot connect to it.
    NoInbound,
    /// It cannot connect to other nodes.
    NoOutbound,
    /// Nothing passes between it and other nodes.
    Isolated,
}

impl Defect {
    /// All defects.
    pub const ALL: [Self; 6] = [
        Self::Hung(Volume::Log),
        Self::Hung(Volume::State),
        Self::WrongMtu,
        Self::NoInbound,
        Self::NoOutbound,
        Self::Isolated,
    ];

    /// Gives node `n` this defect.
    pub fn inject(self, testbed: &Testbed<'_>, n: usize) {
        let blocked = Some(LinkFault::Blocked);
        let small = Some(LinkFault::SmallPacketsOnly);
        match self {
            Self::Hung(volume) => testbed.node(n).disk.set_hung(Some(volume)),
            Self::WrongMtu => set_links(testbed, n, small, small),
            Self::NoInbound => set_links(testbed, n, blocked, None),
            Self::NoOutbound => set_links(testbed, n, None, blocked),
            Self::Isolated => set_links(testbed, n, blocked, blocked),
        }
    }
}

/// Ends any defect of node `n`.
pub fn repair(testbed: &Testbed<'_>, n: usize) {
    testbed.node(n).disk.set_hung(None);
    set_links(testbed, n, None, None);
}

/// Sets the faults of the connections to and from node `n`.
pub fn set_links(
    testbed: &Testbed<'_>,
    n: usize,
    inbound: Option<LinkFault>,
    outbound: Option<LinkFault>,
) {
    testbed.links(&[n], &testbed.present(), |_, own, other| {
        testbed.stage.wire.set_fault(other, own, inbound);
        testbed.stage.wire.set_fault(own, other, outbound);
    });
}

/// Runs the phase on a quiescent cluster, with a random defect. It also ends the run's load.
pub fn run(testbed: &mut Testbed<'_>) {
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

    let faulty = choose_minority(testbed);
    let defect = *Defect::ALL.choose(&mut testbed.rng).expect("there are defects");
    let begin_ns = nanos(testbed.sim.elapsed());

    let checked = Trial::begin(testbed, defect, &faulty).and_then(|trial| {
        testbed.pass(LOADED_FOR);
        testbed.stage.recorder.end_run();
        trial.finish(testbed, CHECKED_FOR)
    });

    let target = format!("{defect:?} on {faulty:?}");
    if let Err(why) = checked {
        testbed.violations.push(format!("with {target}, at {:?}: {why}", testbed.sim.elapsed()));
    }
    faulty.iter().for_each(|n| repair(testbed, *n));
    let end_ns = Some(nanos(testbed.sim.elapsed()));
    let kind = "lasting".to_owned();
    let installed = !faulty.is_empty();
    testbed.stage.record(Line::Fault(FaultLine { kind, target, begin_ns, end_ns, installed }));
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
        && node.cluster().is_ok_and(|cluster| !cluster.view().standing.is_cut_off)
}

/// Returns the stalls that node `n` reports of itself.
pub fn own_stalls(testbed: &Testbed<'_>, n: usize) -> Vec<Stall> {
    let node = testbed.node(n);
    let stalls = node.inspect(|control| control.node().stalls()).into_iter().flatten();
    stalls.filter(|stall| stall.node == node.name).collect()
}

/// A defect in some nodes, and the clients that observe its effect.
pub struct Trial {
    faulty: Vec<usize>,
    sound: Vec<usize>,
    began: Duration,
    probers: Vec<Prober>,
    leases: Leases,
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
        let probers = testbed.present().into_iter().map(|n| Prober::start(testbed, n)).collect();

        faulty.iter().for_each(|n| defect.inject(testbed, *n));
        let began = testbed.sim.elapsed();
        Ok(Self { faulty: faulty.to_vec(), sound, began, probers, leases })
    }

    /// Waits for the end of the promised outage, and then checks the cluster for `time`.
    pub fn finish(self, testbed: &mut Testbed<'_>, time: Duration) -> Result<(), String> {
        let served_from = self.began + OUTAGE_MAX;
        testbed.pass(served_from.saturating_sub(testbed.sim.elapsed()));
        for _ in 0..time.as_secs() {
            testbed.pass(Duration::from_secs(1));
            self.check_nodes(testbed)?;
        }

        let mut serving = self.probers.iter().filter(|prober| gets_requests(testbed, prober.node));
        serving.try_for_each(|prober| prober.check_served_from(served_from))?;
        self.leases.check(testbed)
    }

    fn check_nodes(&self, testbed: &Testbed<'_>) -> Result<(), String> {
        for &n in &self.faulty {
            if self.sound.iter().any(|observer| is_leader_for(testbed, n, *observer)) {
                return Err(format!("node {n} leads"));
            }
            if !gets_requests(testbed, n) && own_stalls(testbed, n).is_empty() {
                return Err(format!("node {n} reports no stall"));
            }
        }
        for &n in &self.sound {
            let stalls = own_stalls(testbed, n);
            if !gets_requests(testbed, n) || stalls.iter().any(|stall| stall.at_fault) {
                return Err(format!("node {n} is sound, but out of service: {stalls:?}"));
            }
        }
        Ok(())
    }
}
