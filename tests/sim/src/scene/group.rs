//! Inspects the Raft state of the first data group.

use std::sync::Arc;
use std::time::Duration;

use api::{GroupId, NodeId};
use raft::group::Group;

use crate::scene::{Checked, ScenarioError, Scene, ensure};

/// The first data group.
pub const GROUP: GroupId = GroupId(1);

/// The number of polls for a leader, and the interval between them.
const POLLS: usize = 10;
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The timeout for taking a snapshot and purging the log, and the number of attempts.
const TRIMMING_MAX: Duration = Duration::from_secs(3);
const TRIMS: usize = 3;

/// Who leads, and in which term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reign {
    /// The node's number.
    pub leader: usize,
    /// Its term.
    pub term: u64,
}

impl Scene<'_, '_> {
    /// The node's replica of the data group, if it runs.
    pub fn replica(&self, n: usize) -> Option<Arc<Group>> {
        self.testbed.nodes.get(n)?.replica(GROUP)
    }

    /// The node's id, if it runs.
    pub fn id(&self, n: usize) -> Option<NodeId> {
        Some(self.testbed.nodes.get(n)?.running()?.cluster().ok()?.me)
    }

    /// The term in which the node says that it leads.
    pub fn leads(&self, n: usize) -> Option<u64> {
        let leadership = *self.replica(n)?.leadership.borrow();
        (leadership.leader.is_some() && leadership.leader == self.id(n)).then_some(leadership.term)
    }

    /// The node's term.
    pub fn term(&self, n: usize) -> u64 {
        self.replica(n).map_or(0, |group| group.leadership.borrow().term)
    }

    /// Returns the leader that all these nodes follow, if it is one of them.
    pub fn reign(&self, among: &[usize]) -> Option<Reign> {
        let reigns = among.iter().filter_map(|n| Some(Reign { leader: *n, term: self.leads(*n)? }));
        let reign = reigns.max_by_key(|reign| reign.term)?;
        let id = self.id(reign.leader);
        let follows = |n: &usize| {
            let leadership = self.replica(*n).map(|group| *group.leadership.borrow());
            leadership.is_some_and(|now| now.term == reign.term && now.leader == id)
        };
        among.iter().all(follows).then_some(reign)
    }

    /// Polls ten times in five seconds for a leader that all these nodes follow.
    pub fn one_leader(&mut self, among: &[usize]) -> Checked<Reign> {
        for _ in 0..POLLS {
            self.pass(POLL_INTERVAL)?;
            if let Some(reign) = self.reign(among) {
                return Ok(reign);
            }
        }
        let seen: Vec<_> = among.iter().map(|n| (*n, self.leads(*n), self.term(*n))).collect();
        Err(ScenarioError(format!("no leader among {among:?}: (node, leads in, term) {seen:?}")))
    }

    /// Waits for a leader that all connected nodes follow.
    pub fn leader(&mut self) -> Checked<usize> {
        let connected = self.connected();
        Ok(self.one_leader(&connected)?.leader)
    }

    /// Checks that none of these nodes claims to lead.
    pub fn no_leader(&self, among: &[usize]) -> Checked {
        let leader = among.iter().find(|n| self.leads(**n).is_some());
        ensure(leader.is_none(), || format!("{leader:?} leads without a majority"))
    }

    /// Makes the node campaign as if its leader had crashed.
    pub fn mislead(&self, n: usize) {
        if let Some(group) = self.replica(n) {
            self.runner().mislead(group.handle.clone(), *group.leadership.borrow());
        }
    }

    /// The last index that the node has applied.
    pub fn applied(&self, n: usize) -> u64 {
        self.replica(n).map_or(0, |group| group.applied_index())
    }

    /// The furthest that any node has applied, or is about to. A response precedes its visibility.
    pub fn applied_anywhere(&self) -> u64 {
        let committed = |n| self.replica(n)?.committed().map(|entry| entry.index);
        (0..self.size()).map(|n| self.applied(n).max(committed(n).unwrap_or(0))).max().unwrap_or(0)
    }

    /// The last index in the node's log.
    pub fn last_index(&self, n: usize) -> u64 {
        self.replica(n).and_then(|group| group.handle.metrics().last_log_index).unwrap_or(0)
    }

    /// The last index that the node's log has purged.
    pub fn purged(&self, n: usize) -> u64 {
        let purged = self.replica(n).and_then(|group| group.handle.metrics().purged);
        purged.map_or(0, |last| last.index)
    }

    /// Bytes of the node's log behind its last snapshot.
    pub fn log_bytes(&self, n: usize) -> u64 {
        self.replica(n).map_or(0, |group| group.log_bytes_behind_snapshot())
    }

    /// Bytes of the node's newest snapshot.
    pub fn snapshot_bytes(&self, n: usize) -> u64 {
        let snapshot = self.replica(n).and_then(|group| group.store.listed_snapshot());
        snapshot.map_or(0, |snapshot| snapshot.bytes())
    }

    /// Has every node take a snapshot of what it has applied.
    pub fn request_snapshots(&self) {
        for node in &self.testbed.nodes {
            let Some(node) = node.running() else { continue };
            // A node that is starting or stopping takes no snapshot.
            let _requested = node.request_snapshots();
        }
    }

    /// Makes every node take a snapshot, and waits until the logs are purged. A leader keeps
    /// entries that it is still sending, and if it is deposed meanwhile, it keeps them until its
    /// next snapshot. That is why this retries.
    pub fn trim(&mut self) -> Checked {
        for _ in 1..TRIMS {
            if self.trim_once().is_ok() {
                return Ok(());
            }
        }
        self.trim_once()
    }

    /// Commits a new entry first, because a node skips a snapshot that would contain nothing new.
    fn trim_once(&mut self) -> Checked {
        let index = self.agree_all()?;
        let held: Vec<_> = self.connected().into_iter().map(|n| (n, self.log_bytes(n))).collect();
        self.request_snapshots();
        self.until(TRIMMING_MAX, "logs are trimmed", |scene| {
            held.iter().all(|(n, bytes)| scene.purged(*n) >= index && scene.log_bytes(*n) < *bytes)
        })?;
        Ok(())
    }
}
