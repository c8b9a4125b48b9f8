//! Plans the node and group changes of a run, and executes them as an operator would.
//!
//! Changes overlap with each other and with all faults. Only one node per run loses its data
//! without a drain, because a group of three does not survive the loss of two replicas.

use std::ops::Range;
use std::time::Duration;

use api::ShardId;
use api::cluster::{AdminOp, AdminRequest, PlacementChange};
use api::limits::SHARDS;
use api::service::Collections;
use oracle::coordination::workload::ORDERED;
use oracle::{Fault, Line};
use rand::RngExt;
use rand::rngs::SmallRng;

use crate::admin::PendingOp;
use crate::coordination::adapter;
use crate::faults::{self, Planned};
use crate::scene::calls::SHORT_CALL;
use crate::testbed::{Testbed, nanos};

/// A change to one node, or to the groups.
#[derive(Clone, Debug)]
pub struct Change {
    /// The name of the change in histories.
    pub kind: &'static str,
    /// The node that changes or whose zone is to lead, or `None` if groups or pins change.
    pub node: Option<usize>,
    begin: Duration,
    /// The remaining steps. Each starts when the previous one is done.
    acts: &'static [Act],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Act {
    Add,
    Drain,
    Undrain,
    Remove,
    Discard,
    Wipe,
    AddGroup,
    RemoveGroup,
    Pin,
    Unpin,
    SetLeaderZone,
    ClearLeaderZone,
    AutoGroups(bool),
    Dedicate,
    RemoveDedicated,
}

impl Change {
    /// Whether this change may keep node `n` out of the cluster during `fault`.
    pub fn keeps_away(&self, n: usize, fault: &Planned) -> bool {
        let is_early =
            self.acts.contains(&Act::Add) && fault.begin < self.begin + faults::RECOVERY_TIME;
        let is_late = self.acts.contains(&Act::Discard) && self.begin <= fault.end;
        Some(n) == self.node && (is_early || is_late)
    }
}

/// Plans one join, one drain and one node loss, each starting in the first half of `span`.
pub fn plan(rng: &mut SmallRng, initial_members: usize, span: Range<Duration>) -> Vec<Change> {
    let drained: (_, &[Act]) = match rng.random() {
        true => ("drain", &[Act::Drain, Act::Undrain]),
        false => ("remove", &[Act::Drain, Act::Remove, Act::Discard]),
    };
    let lost: (_, &[Act]) = match rng.random() {
        true => ("wipe", &[Act::Wipe]),
        false => ("remove-dead", &[Act::Discard, Act::Remove]),
    };
    let nodes = [initial_members].into_iter().chain(faults::shuffled(rng, initial_members));
    let changes = nodes.zip([("join", [Act::Add].as_slice()), drained, lost]);
    let change = |(n, (kind, acts))| Change { kind, node: Some(n), begin: early(rng, &span), acts };
    changes.map(change).collect()
}

/// Plans to add and remove a group and, concurrently, to pin and unpin shards.
pub fn plan_groups(rng: &mut SmallRng, span: Range<Duration>) -> [Change; 2] {
    [("groups", &[Act::AddGroup, Act::RemoveGroup]), ("pins", &[Act::Pin, Act::Unpin])]
        .map(|(kind, acts)| Change { kind, node: None, begin: early(rng, &span), acts })
}

/// Plans to prefer leaders in the zones of two nodes, in either order. One of the changes clears
/// the setting again, so about half of the runs end without a leader zone.
pub fn plan_leader_zones(
    rng: &mut SmallRng,
    nodes: [usize; 2],
    span: &Range<Duration>,
) -> Vec<Change> {
    let acts: [&[Act]; 2] = [&[Act::SetLeaderZone], &[Act::SetLeaderZone, Act::ClearLeaderZone]];
    let change =
        |(n, acts)| Change { kind: "leader-zone", node: Some(n), begin: early(rng, span), acts };
    nodes.into_iter().zip(acts).map(change).collect()
}

/// Plans to turn `auto_groups` on until it has added a group.
pub fn plan_auto_groups(rng: &mut SmallRng, span: &Range<Duration>) -> Change {
    let acts = &[Act::AutoGroups(true), Act::AutoGroups(false)];
    Change { kind: "auto-groups", node: None, begin: early(rng, span), acts }
}

/// Plans to give an ordered collection a group of its own, and perhaps to remove that group again.
pub fn plan_dedicated_group(rng: &mut SmallRng, span: &Range<Duration>) -> Change {
    let acts: &[Act] =
        if rng.random() { &[Act::Dedicate] } else { &[Act::Dedicate, Act::RemoveDedicated] };
    Change { kind: "dedicated-group", node: None, begin: early(rng, span), acts }
}

fn early(rng: &mut SmallRng, span: &Range<Duration>) -> Duration {
    rng.random_range(span.start..=(span.start + span.end) / 2)
}

/// Executes changes. Holds the remaining steps of each, and its pending admin operation.
pub struct Operator(Vec<(Change, Option<PendingOp>)>);

impl Operator {
    /// Creates an operator that has not started any of `changes`.
    pub fn new(changes: &[Change]) -> Self {
        Self(changes.iter().map(|change| (change.clone(), None)).collect())
    }

    /// Takes the next step of every change that is due, and records those that are complete.
    pub fn work(&mut self, testbed: &mut Testbed<'_>) {
        let now = testbed.sim.elapsed();
        self.0.retain_mut(|(change, pending)| {
            let mut is_open =
                |it: &mut PendingOp| !(it.poll(testbed, &testbed.present()) && it.is_done(testbed));
            if now < change.begin || pending.as_mut().is_some_and(&mut is_open) {
                return true;
            }
            if let Some((&act, rest)) = change.acts.split_first() {
                *pending = None;
                if prepare(testbed, act) {
                    change.acts = rest;
                    *pending =
                        begin(testbed, act, change.node.unwrap_or_default()).map(PendingOp::new);
                }
                return true;
            }
            testbed.stage.record(Line::Fault(Fault {
                kind: change.kind.to_owned(),
                target: change.node.map(|n| testbed.node(n).name.clone()).unwrap_or_default(),
                begin_ns: nanos(change.begin),
                end_ns: Some(nanos(now)),
                installed: true,
            }));
            false
        });
    }

    /// Returns an error that describes the first incomplete change, if there is one.
    pub fn check_done(&self) -> Result<(), String> {
        match self.0.first() {
            Some((_, Some(pending))) => Err(pending.to_string()),
            Some((change, None)) => Err(format!("{change:?} is incomplete")),
            None => Ok(()),
        }
    }
}

/// Returns whether a step can begin, and works towards that if it cannot.
fn prepare(testbed: &mut Testbed<'_>, act: Act) -> bool {
    match act {
        Act::Dedicate if testbed.meta().collection(ORDERED).is_none() => {
            let n = testbed.rng.random_range(0..testbed.nodes.len());
            let settings = Some(adapter::settings(true));
            testbed.node(n).call(async move |control| {
                control.create_collection(SHORT_CALL, ORDERED.to_owned(), settings).await
            });
            false
        }
        // The setting stays on until it has added a group.
        Act::AutoGroups(false) => {
            let meta = testbed.meta();
            let shared = meta.topology.data_groups().filter(|(_, group)| !group.dedicated);
            shared.count() > testbed.plan.settings.groups as usize
        }
        _ => true,
    }
}

/// Performs a step directly, or returns the admin request that performs it.
fn begin(testbed: &mut Testbed<'_>, act: Act, n: usize) -> Option<AdminRequest> {
    let name = testbed.node(n).name.clone();
    let shards = (0..SHARDS).step_by(8).map(ShardId).collect();
    let placement = PlacementChange::default();
    match act {
        Act::Add => testbed.add(n, &testbed.present()),
        Act::Discard => testbed.discard(n),
        Act::Wipe => testbed.wipe(n),
        Act::Drain => return Some(AdminOp::Drain(name).into()),
        Act::Undrain => return Some(AdminOp::Undrain(name).into()),
        Act::Remove => return Some(AdminOp::Remove(name).into()),
        Act::AddGroup => return Some(AdminOp::AddGroup { replicas: None }.into()),
        Act::RemoveGroup => return Some(AdminOp::RemoveGroup { gid: 2, last: None }.into()),
        Act::Pin => return Some(AdminOp::Pin { shards, to: 1 }.into()),
        Act::Unpin => return Some(AdminOp::Unpin(shards).into()),
        Act::SetLeaderZone => {
            return Some(placement.with_leader_zone(testbed.node(n).zone()).into());
        }
        Act::ClearLeaderZone => return Some(placement.with_leader_zone(None).into()),
        Act::AutoGroups(enabled) => return Some(placement.with_auto_groups(enabled).into()),
        Act::Dedicate => return Some(AdminRequest::dedicate(ORDERED, None)),
        Act::RemoveDedicated => {
            // If it was group 2, another change may have removed it.
            let meta = testbed.meta();
            let (gid, _) = meta.topology.data_groups().find(|(_, group)| group.dedicated)?;
            return Some(AdminOp::RemoveGroup { gid: gid.0, last: None }.into());
        }
    }
    None
}
