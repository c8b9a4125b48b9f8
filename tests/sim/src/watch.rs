//! Checks the invariants that must hold at every tick, under any fault.
//!
//! * The leaders that a node follows increase by term and node id. openraft allows several leaders
//!   in a term, the one with the greatest id last.
//! * The entry that is committed or applied at an index is the same on every node, and across
//!   restarts. Only a loss that health reports in its group excuses a contradiction.
//! * The committed and applied indexes of a running node never decrease.
//! * Nothing is applied that is not committed.
//! * A group stops only when its node does.
//! * A node that is reported as the leader of a term did lead in that term.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::{GroupId, NodeId};
use raft::group::{Group, Leadership};

use crate::node::SimNode;
use crate::trace::Trace;

/// What was seen so far.
#[derive(Default)]
pub struct Watch {
    entries: BTreeMap<(GroupId, u64), String>,
    /// The replicas of the running nodes, by node name and group.
    replicas: BTreeMap<(String, GroupId), Replica>,
    /// Who has led, and in which term.
    reigns: BTreeSet<(GroupId, u64, NodeId)>,
    violations: Vec<String>,
    /// The first index of each group at which two different entries were committed.
    contradictions: BTreeMap<GroupId, String>,
}

/// The state of one replica at the last check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Replica {
    term: u64,
    leader: Option<NodeId>,
    /// The last known leader and its term, even if the replica currently has no leader.
    reign: (u64, NodeId),
    committed: u64,
    applied: u64,
}

impl Watch {
    /// Checks every running node.
    pub fn check(&mut self, at: Duration, nodes: &[Arc<SimNode>], trace: &Trace) {
        for node in nodes {
            let Some(cluster) = node.running().and_then(|node| node.cluster().ok()) else {
                continue;
            };
            let view = cluster.view();
            // A replica that is opened again may begin behind where it was.
            self.replicas
                .retain(|(name, gid), _| *name != node.name || view.groups.contains_key(gid));
            for group in view.groups.values() {
                let key = (node.name.clone(), group.gid);
                let before = self.replicas.get(&key).cloned().unwrap_or_default();
                let now = self.replica(node, group, &before);
                if let Some(leader) = now.leader {
                    self.reigns.insert((group.gid, now.term, leader));
                }
                self.names_a_leader(node, group);
                if now != before {
                    trace.add_event(at, &node.name, format_args!("{} {now:?}", group.gid));
                    self.replicas.insert(key, now);
                }
            }
        }
    }

    /// Forgets a crashed node, because it may restart at earlier positions.
    pub fn forget(&mut self, node: &str) {
        self.replicas.retain(|(name, _), _| name != node);
    }

    /// Describes the groups in which two different entries were committed, except these.
    pub fn contradictions_outside(&self, excused: &BTreeSet<GroupId>) -> Vec<String> {
        let others = self.contradictions.iter().filter(|(gid, _)| !excused.contains(gid));
        others.map(|(_, what)| what.clone()).collect()
    }

    /// The other violations found so far.
    pub fn violations(&self) -> &[String] {
        &self.violations
    }

    fn replica(&mut self, node: &SimNode, group: &Group, before: &Replica) -> Replica {
        let (name, gid) = (&node.name, group.gid);
        // Read the applied position first, so that the committed one cannot appear to be behind it.
        let applied = group.applied.borrow().last;
        let metrics = group.handle.metrics();
        let (term, leader) = (metrics.current_term, metrics.current_leader);
        // After a snapshot, the log learns of it later than openraft.
        let committed = metrics.local_committed.max(group.committed());
        let known = [(applied, before.applied), (committed, before.committed)];
        for (last, known) in known {
            // Most ticks bring nothing new.
            if let Some(last) = last.filter(|last| last.index != known) {
                self.is_agreed(name, gid, last.index, last.to_string());
            }
        }
        let index = |last: Option<u64>| last.unwrap_or_default();
        let now = Replica {
            term,
            leader,
            reign: leader.map_or(before.reign, |leader| (term, leader)),
            committed: index(committed.map(|last| last.index)),
            applied: index(applied.map(|last| last.index)),
        };
        let positions = |at: &Replica| [at.term, at.committed, at.applied];
        let mut moves = positions(before).into_iter().zip(positions(&now));
        if now.reign < before.reign || moves.any(|(before, now)| now < before) {
            self.report(format!("group {gid} on {name} went from {before:?} to {now:?}"));
        }
        if now.applied > now.committed {
            self.report(format!("group {gid} on {name} applied too much: {now:?}"));
        }
        if let Err(why) = metrics.running_state
            && !node.is_ending()
        {
            self.report(format!("group {gid} stopped on {name}: {why}"));
        }
        now
    }

    /// Checks the leader that a node reports. A leader leads for at least a tick before others
    /// know.
    fn names_a_leader(&mut self, node: &SimNode, group: &Group) {
        let Leadership { term, leader } = *group.leadership.borrow();
        if let Some(leader) = leader
            && !self.reigns.contains(&(group.gid, term, leader))
        {
            let (name, gid) = (&node.name, group.gid);
            self.report(format!("{name} says that {leader} leads group {gid} in term {term}"));
        }
    }

    fn is_agreed(&mut self, node: &str, group: GroupId, index: u64, id: String) {
        let before = self.entries.entry((group, index)).or_insert_with(|| id.clone());
        if *before != id {
            let describe = || format!("group {group} has {before}, and {id} on {node}");
            self.contradictions.entry(group).or_insert_with(describe);
        }
    }

    /// Records a violation. Most repeat at every tick, so only the first few are kept.
    fn report(&mut self, what: String) {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(what);
        }
    }
}

/// How many violations are kept.
const VIOLATIONS_MAX: usize = 20;
