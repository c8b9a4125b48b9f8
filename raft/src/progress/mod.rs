//! Measures how long this node's work waits, and makes it step aside if only its own waits long.
//!
//! A *wait* is the age of the oldest pending work at one of the `stages` of one group.
//! A node is *stalled* once a wait reaches [`crate::Timers::stall_timeout`].
//! Nodes exchange their waits in hellos, and `blame` decides whether a stalled node is *at fault*.
//! A leader whose writes time out may also end its `tenure` without being at fault.
//! The result is the node's [`Standing`], which elections, requests and probes follow.
//!
//! # Invariants
//!
//! * C6: a replica gives up leading and campaigning only while the other voters form a majority
//!   that can work.

mod blame;
mod horizon;
mod links;
pub(crate) mod probes;
mod readiness;
mod stages;
mod stopwatch;
mod tenure;
mod tracker;

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use api::GroupId;
use api::stall::{Stage, Stall};
use api::topology::GroupState;

use self::links::Links;
use self::readiness::Readiness;
use self::tracker::Tracker;
use crate::group::standing::Standing;
use crate::group::view::{Cluster, View};
use crate::node::Node;
use crate::transport::report::ProgressReport;

/// How often waits are sampled.
const TICK: Duration = Duration::from_millis(200);

/// What the samples of all groups share.
struct Tick<'a> {
    node: &'a Node,
    cluster: &'a Cluster,
    view: &'a View,
    links: &'a Links,
    log_progress: Option<u64>,
    /// The stall timeout.
    timeout: Duration,
}

#[derive(Default)]
struct Monitor {
    groups: BTreeMap<GroupId, Tracker>,
    readiness: Readiness,
    /// Ignores the faults of other nodes: two leaders with a broken link between them are both at
    /// fault until they yield.
    fitness: Readiness,
    /// Whether some replica had not caught up since the start, at the last tick.
    was_behind: bool,
    /// The stages that were logged for each stalled node.
    logged: BTreeMap<String, BTreeSet<Stage>>,
}

/// Keeps the node's standing and its progress report current, until the node stops.
pub(crate) async fn run(node: Arc<Node>, cluster: Arc<Cluster>, wal: wal::Wal) {
    let mut monitor = Monitor::default();
    let mut links = Links::default();
    loop {
        tokio::time::sleep(TICK).await;
        let view = cluster.view();
        links.sample(&view, cluster.me);
        let tick = Tick {
            node: &node,
            cluster: &cluster,
            view: &view,
            links: &links,
            log_progress: wal.progress(),
            timeout: node.stall_timeout(),
        };

        let standing = monitor.sample(&tick);
        if standing != view.standing {
            cluster.update(|view| view.standing = standing);
        }
        *node.progress.lock() = Some(monitor.report(&tick));
        monitor.log(&node.options.name, node.stalls());
    }
}

impl Monitor {
    fn sample(&mut self, tick: &Tick<'_>) -> Standing {
        let placements = &tick.view.topology.groups;
        self.groups.retain(|gid, _| placements.contains_key(gid));

        let mut standing = Standing::default();
        for (&gid, placement) in placements {
            if placement.state == GroupState::Forming {
                continue;
            }
            let group = self.groups.entry(gid).or_default();
            group.sample(tick, gid, slice::from_ref(&placement.settled_voters));
            standing.faults.extend(group.fault.map(|stage| (gid, stage)));
            standing.resigning.extend(group.tenure.yields().then_some(gid));
            let is_unled = group.leaderless_for(standing.bypasses(gid)) >= tick.timeout;
            if is_unled || !group.hears_majority || standing.rejects(gid) {
                standing.leaderless.insert(gid);
            }
        }

        let is_unheard = |(_, group): (_, &Tracker)| !group.hears_majority;
        standing.is_cut_off = self.groups.range(..=GroupId::META).any(is_unheard)
            && self.groups.range(GroupId(1)..).any(is_unheard);

        // Catching up after a start has a check of its own, and its end is no passing recovery.
        let is_behind = !tick.node.behind.lock().is_empty();
        if std::mem::replace(&mut self.was_behind, is_behind) && !is_behind {
            self.readiness = Readiness::default();
            self.fitness = Readiness::default();
        }

        let others = tick.links.reports().filter(|report| report.has_fault()).count();
        let most_are_at_fault = 2 * (others + 1) > tick.view.nodes.len();
        let fault = standing.faults.values().min().copied();
        standing.failing = self.readiness.sample(fault, most_are_at_fault, tick.timeout);
        standing.yields = self.fitness.sample(fault, false, tick.timeout).is_some();
        standing
    }

    fn report(&self, tick: &Tick<'_>) -> ProgressReport {
        let mut report = ProgressReport {
            failing_for: self.readiness.failing_for,
            has_just_resigned: tick.node.slowness.lock().has_just_resigned(),
            ..ProgressReport::default()
        };
        for (&gid, group) in &self.groups {
            report.waits.extend(group.report(gid, tick.timeout));
            report.horizons_ms.extend(group.horizon.time_ms().map(|time_ms| (gid, time_ms)));
        }
        report
    }

    /// Logs when stalls begin and end. Peers log a fault too, because its node may be unable to.
    fn log(&mut self, own_name: &str, mut stalls: Vec<Stall>) {
        stalls.retain(|stall| stall.at_fault || stall.node == own_name);
        self.logged.retain(|node, _| {
            let is_stalled = stalls.iter().any(|stall| stall.node == *node);
            if !is_stalled {
                tracing::info!(node, "{node} no longer reports a stall");
            }
            is_stalled
        });

        for Stall { node, gid: group, stage, waited_ms, at_fault, .. } in stalls {
            if self.logged.entry(node.clone()).or_default().insert(stage) {
                let symptom = stage.symptom();
                let stage = stage.name();
                tracing::warn!(
                    node,
                    group,
                    stage,
                    waited_ms,
                    at_fault,
                    "{node} is stalled: {symptom}"
                );
            }
        }
    }
}
