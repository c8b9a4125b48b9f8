//! Plans the node and group changes of a run, and executes them as an operator would.
//!
//! Changes overlap with each other and with all faults. Only one node per run loses its data
//! without a drain, because a group of three does not survive the loss of two replicas.

use std::ops::Range;
use std::time::Duration;

use api::ShardId;
use api::cluster::AdminOp;
use api::limits::SHARDS;
use oracle::{Fault, Line};
use rand::RngExt;
use rand::rngs::SmallRng;

use crate::admin::PendingOp;
use crate::faults::{self, Planned};
use crate::testbed::{Testbed, nanos};

/// A change to one node, or to the groups.
#[derive(Clone, Debug)]
pub struct Change {
    /// The name of the change in histories.
    pub kind: &'static str,
    /// The node that changes, or `None` if groups or pins do.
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
            if let Some(act) = change.acts.split_off_first() {
                *pending = begin(testbed, *act, change.node.unwrap_or_default())
                    .map(|op| PendingOp::new(op.into()));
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

/// Performs a step directly, or returns the admin operation that performs it.
fn begin(testbed: &mut Testbed<'_>, act: Act, n: usize) -> Option<AdminOp> {
    let name = testbed.node(n).name.clone();
    let shards = (0..SHARDS).step_by(8).map(ShardId).collect();
    match act {
        Act::Add => testbed.add(n, &testbed.present()),
        Act::Discard => testbed.discard(n),
        Act::Wipe => testbed.wipe(n),
        Act::Drain => return Some(AdminOp::Drain(name)),
        Act::Undrain => return Some(AdminOp::Undrain(name)),
        Act::Remove => return Some(AdminOp::Remove(name)),
        Act::AddGroup => return Some(AdminOp::AddGroup { replicas: None }),
        Act::RemoveGroup => return Some(AdminOp::RemoveGroup { gid: 2, last: None }),
        Act::Pin => return Some(AdminOp::Pin { shards, to: 1 }),
        Act::Unpin => return Some(AdminOp::Unpin(shards)),
    }
    None
}
