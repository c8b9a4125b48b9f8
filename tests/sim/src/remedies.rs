//! Records the nodes' verdicts in the trace, and checks their remedies under any fault.
//!
//! * HEAL-1: no replica stays silent, and none is closed or restarted, while the other voters have
//!   long lacked a majority.
//! * HEAL-2: no node begins a costly remedy while a node that it hears runs one.
//! * HEAL-3: most nodes are never unready for long because of their progress.
//!
//! [`liveness`](crate::liveness) checks the other three, which need a fault that lasts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::{GroupId, NodeId, majority};
use fitness::{Cause, Life, Standing};
use raft::group::view::View;

use crate::node::SimNode;
use crate::trace::Trace;

/// The remedies that were seen so far.
#[derive(Default)]
pub struct Remedies {
    standings: BTreeMap<String, Standing>,
    /// Since when a group has lacked a majority without this node.
    needed_since: BTreeMap<(NodeId, GroupId), Duration>,
    /// Since when each node has been running a costly remedy.
    repairing_since: BTreeMap<NodeId, Duration>,
    most_failing_since: Option<Duration>,
    /// The violations found so far.
    pub violations: BTreeSet<String>,
}

/// A node that has opened its groups.
struct Running {
    name: String,
    view: Arc<View>,
    /// Two stall timeouts, in which the rules must have reacted.
    grace: Duration,
    is_restarting: bool,
    /// The nodes that responded to its last hello.
    reachable: BTreeSet<NodeId>,
}

impl Remedies {
    /// Checks every running node.
    pub fn check(&mut self, at: Duration, nodes: &[Arc<SimNode>], trace: &Trace) {
        let running: BTreeMap<_, _> = nodes.iter().filter_map(|node| running(node)).collect();
        for (id, node) in &running {
            self.check_silence(at, *id, node);
            self.check_repairs(at, *id, node);

            let standing = &node.view.standing;
            if self.standings.get(&node.name) != Some(standing) {
                trace.add_event(at, &node.name, format_args!("{standing:?}"));
                self.standings.insert(node.name.clone(), standing.clone());
            }
        }

        self.record_needs(at, &running);
        self.record_repairs(at, &running);
        self.check_readiness(at, &running);
    }

    fn record_needs(&mut self, at: Duration, running: &BTreeMap<NodeId, Running>) {
        let has_replica =
            |id, gid| running.get(&id).is_some_and(|it| it.view.groups.contains_key(gid));
        let mut needed_since = BTreeMap::new();
        for (&id, node) in running {
            for gid in node.view.groups.keys() {
                let voters = node.view.voters(*gid);
                let is_needed = majority::agrees(voters, |voter| has_replica(voter, gid))
                    && majority::agrees(voters, |voter| voter != id)
                    && !majority::agrees(voters, |voter| voter != id && has_replica(voter, gid));
                if is_needed {
                    let since = self.needed_since.get(&(id, *gid)).copied().unwrap_or(at);
                    needed_since.insert((id, *gid), since);
                }
            }
        }
        self.needed_since = needed_since;
    }

    /// Returns the groups that have needed this node for longer than it may take to notice that.
    fn needing(&self, at: Duration, id: NodeId, node: &Running) -> Vec<GroupId> {
        let old = self.needed_since.iter().filter(|(_, since)| at > **since + node.grace);
        old.filter(|((needed, _), _)| *needed == id).map(|((_, gid), _)| *gid).collect()
    }

    fn check_silence(&mut self, at: Duration, id: NodeId, node: &Running) {
        let standing = &node.view.standing;
        for gid in self.needing(at, id, node) {
            if standing.is_silent(gid) && !standing.is_condemned(gid) {
                self.violations.insert(format!("HEAL-1: {} is silent in group {gid}", node.name));
            }
        }
    }

    /// Checks the costly remedies that the node has begun since the last check.
    fn check_repairs(&mut self, at: Duration, id: NodeId, node: &Running) {
        let Some(before) = self.standings.get(&node.name) else { return };
        let restarts = node.is_restarting && !self.repairing_since.contains_key(&id);
        let closes =
            |gid: &GroupId| before.is_condemned(*gid) && !node.view.groups.contains_key(gid);
        let is_placed = |gid: &GroupId| node.view.holders(*gid).contains(&id);
        if !restarts && !before.replicas.keys().any(|gid| closes(gid) && is_placed(gid)) {
            return;
        }

        // Nothing is taken from a group that is down, and only the repair may bring it back.
        let needing = self.needing(at, id, node);
        let is_contradicted =
            |gid| before.replicas.get(gid) == Some(&Life::Condemned(Cause::Contradicted));
        let harmed = needing.iter().filter(|gid| !before.leaderless.contains(gid));
        let mut harmed = harmed.filter(|gid| restarts || (closes(gid) && is_placed(gid)));
        let name = &node.name;
        if let Some(gid) = harmed.next().filter(|_| !needing.iter().any(is_contradicted)) {
            self.violations.insert(format!("HEAL-1: a repair on {name} stops group {gid}"));
        }

        let mut others = self.repairing_since.iter().filter(|(other, _)| **other != id);
        if others.any(|(other, since)| node.reachable.contains(other) && at > *since + node.grace) {
            self.violations.insert(format!("HEAL-2: {name} repairs while another node does"));
        }
    }

    fn record_repairs(&mut self, at: Duration, running: &BTreeMap<NodeId, Running>) {
        let repairing = running.iter().filter(|(_, node)| node.is_repairing());
        let since = |id| self.repairing_since.get(id).copied().unwrap_or(at);
        self.repairing_since = repairing.map(|(id, _)| (*id, since(id))).collect();
    }

    fn check_readiness(&mut self, at: Duration, running: &BTreeMap<NodeId, Running>) {
        let Some(any) = running.values().max_by_key(|node| node.view.topology.version) else {
            return;
        };
        let failing = running.values().filter(|node| node.view.standing.failing.is_some());
        if 2 * failing.count() <= any.view.nodes.len() {
            self.most_failing_since = None;
        } else if at > *self.most_failing_since.get_or_insert(at) + any.grace {
            self.violations.insert("HEAL-3: most nodes are not ready".to_owned());
        }
    }
}

impl Running {
    fn is_repairing(&self) -> bool {
        let is_replaced = |life: &Life| matches!(life, Life::Replacing(_));
        self.is_restarting || self.view.standing.replicas.values().any(is_replaced)
    }
}

fn running(node: &SimNode) -> Option<(NodeId, Running)> {
    let process = node.running()?;
    let cluster = process.groups.cluster()?;
    let view = cluster.view();
    let running = Running {
        name: node.name.clone(),
        grace: 2 * process.stall_timeout(),
        is_restarting: process.planned_restart.initialized(),
        reachable: view.nodes.keys().copied().filter(|id| cluster.is_reachable(*id)).collect(),
        view,
    };
    Some((cluster.me, running))
}
