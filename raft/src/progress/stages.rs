//! Measures this node's wait at each stage of one group's work.
//!
//! Every sample comes from memory, and needs neither the disk nor openraft's core.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;

use api::GroupId;
use api::majority::{self, Voters};
use api::stall::Stage;

use super::stopwatch::Stopwatch;
use super::{TICK, Tick};
use crate::group::Group;

/// The running wait at each stage.
pub(super) type Waits = BTreeMap<Stage, Duration>;

/// The stopwatches of one group.
#[derive(Default)]
pub(super) struct Stages {
    sync: Stopwatch,
    identity: Stopwatch,
    checkpoint: Stopwatch,
    apply: Stopwatch,
    replication: Stopwatch,
    commit: Stopwatch,
    writes: Stopwatch,
    /// Runs since the last write arrived.
    last_write: Stopwatch,
    /// The wait of a write that has recently timed out.
    timed_out: Duration,
    contact: Duration,
    /// Runs while the route of requests has no leader.
    pub(super) unled: Stopwatch,
    /// The group's commit index according to its leader.
    pub(super) leader_committed: u64,
}

impl Stages {
    /// Takes one tick's sample. Without a `replica`, this node only depends on reaching the leader.
    pub(super) fn sample(
        &mut self,
        tick: &Tick<'_>,
        gid: GroupId,
        voters: &Voters,
        replica: Option<&Group>,
    ) -> Waits {
        let leader = tick.cluster.leader(gid);
        let unled = self.unled.sample_step(leader.is_none().then_some(0), tick.timeout);
        let other_leader = leader.filter(|leader| *leader != tick.cluster.me);
        let forwarding = other_leader.map(|leader| tick.links.blocked(leader));
        // A node that reaches the leader needs no other link.
        let network = tick.links.majority_blocked(voters).min(forwarding.unwrap_or(Duration::MAX));

        let mut waits = Waits::from([
            (Stage::Network, network),
            (Stage::Contact, unled),
            (Stage::Forwarding, forwarding.unwrap_or_default()),
        ]);
        if let Some(group) = replica {
            waits.extend(self.sample_storage(tick, group));
            waits.extend(self.sample_raft(tick, voters, group));
        }

        let has_leader = waits.get(&Stage::Contact).is_some_and(|waited| *waited < tick.timeout);
        waits.insert(Stage::Write, self.sample_writes(tick, gid, has_leader));
        waits
    }

    fn sample_storage(&mut self, tick: &Tick<'_>, group: &Group) -> [(Stage, Duration); 3] {
        let sync = self.sync.sample_step(tick.log_progress, tick.timeout);
        let identity =
            self.identity.sample_step(tick.node.registry.writes.progress(), tick.timeout);
        let checkpoint =
            self.checkpoint.sample_step(group.store.checkpoint_progress(), tick.timeout);
        let apply = self.apply.sample_step(group.store.progress(), tick.timeout);

        // Only a long entry excuses other replicas for long. A disk that has hung says nothing
        // about theirs, and it has held up the state too.
        if self.sync.recent.max(self.identity.recent).max(self.checkpoint.recent) >= tick.timeout {
            for stopwatch in self.storage_stopwatches() {
                stopwatch.forget_within(2 * tick.timeout);
            }
        }
        [(Stage::Sync, sync.max(identity)), (Stage::Checkpoint, checkpoint), (Stage::Apply, apply)]
    }

    fn sample_raft(
        &mut self,
        tick: &Tick<'_>,
        voters: &Voters,
        group: &Group,
    ) -> [(Stage, Duration); 3] {
        let me = tick.cluster.me;
        let leader = group.leader();
        let leads = leader == Some(me);
        // A snapshot advances only the state.
        let committed = group.committed().map_or(0, |entry| entry.index).max(group.applied_index());
        let metrics = group.handle.0.metrics();
        let metrics = metrics.borrow_watched();
        self.leader_committed = metrics.cluster_committed.map_or(0, |entry| entry.index);

        let since_contact = if !leads {
            group.last_contact.lock().map(|at| at.elapsed())
        } else if majority::agrees(voters, |id| id == me) {
            Some(Duration::ZERO)
        } else {
            metrics.last_quorum_acked.map(|at| at.elapsed())
        };
        self.contact = since_contact.unwrap_or(Duration::MAX).min(self.contact + TICK);

        let follows = leader.is_some() && !leads;
        let unapplied = if follows { group.applied_index()..self.leader_committed } else { 0..0 };
        let uncommitted = if leads { committed..metrics.last_log_index.unwrap_or(0) } else { 0..0 };
        [
            (Stage::Contact, self.contact),
            (Stage::Replication, self.replication.sample(unapplied, tick.timeout)),
            (Stage::Commit, self.commit.sample(uncommitted, tick.timeout)),
        ]
    }

    /// Returns the age of the oldest write without a result. One that has timed out still counts,
    /// until a later one gets a result or clients stop writing.
    fn sample_writes(&mut self, tick: &Tick<'_>, gid: GroupId, has_leader: bool) -> Duration {
        let local = tick.view.groups.get(&gid).map(|group| &group.writer);
        let remote = tick.view.remotes.get(&gid).map(|remote| &remote.writer);
        let timeouts = local.into_iter().chain(remote).map(|writer| writer.recent_timeout());
        self.timed_out = timeouts.max().unwrap_or_default();

        let writer = tick.view.serving(gid).map(|group| &group.writer).or(remote);
        let unresolved = writer.map_or(0..0, |writer| writer.unresolved());

        let since_last = self.last_write.sample_step(Some(unresolved.end), tick.timeout);
        let is_recent = since_last < tick.node.options.request_timeout + tick.timeout / 2;
        let pending = if has_leader && is_recent { unresolved } else { 0..0 };
        self.writes.sample(pending, tick.timeout)
    }

    /// Returns the waits that have ended recently: the longest for storage, and a write's timeout.
    pub(super) fn recent(&self) -> [(Stage, Duration); 4] {
        [
            (Stage::Sync, self.sync.recent.max(self.identity.recent)),
            (Stage::Checkpoint, self.checkpoint.recent),
            (Stage::Apply, self.apply.recent),
            (Stage::Write, self.timed_out),
        ]
    }

    /// Forgets those for storage.
    pub(super) fn forget_recent(&mut self) {
        for stopwatch in self.storage_stopwatches() {
            stopwatch.forget_recent();
        }
    }

    fn storage_stopwatches(&mut self) -> [&mut Stopwatch; 4] {
        [&mut self.sync, &mut self.identity, &mut self.checkpoint, &mut self.apply]
    }
}
