//! Measures this node's wait at each stage of one group's work.

use std::collections::BTreeMap;
use std::time::Duration;

use api::stall::Stage;

use crate::input::{GroupSample, ReplicaSample};
use crate::limits::TICK;
use crate::step::Tick;
use crate::stopwatch::Stopwatch;

/// The running wait at each stage.
pub(crate) type Waits = BTreeMap<Stage, Duration>;

/// The stopwatches of one group.
#[derive(Default)]
pub(crate) struct Stages {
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
    pub(crate) unled: Stopwatch,
}

impl Stages {
    /// Takes one tick's sample. Without a replica, this node only depends on reaching the leader.
    pub(crate) fn sample(&mut self, tick: &Tick<'_>, group: &GroupSample) -> Waits {
        let unled = self.unled.sample_step(group.leader.is_none().then_some(0), tick.limits);
        let other_leader = group.leader.filter(|leader| *leader != tick.input.me);
        let forwarding = other_leader.map(|leader| tick.links.blocked(leader));
        // A node that reaches the leader needs no other link.
        let network = tick.links.majority_blocked(&group.voters);
        let network = network.min(forwarding.unwrap_or(Duration::MAX));

        let mut waits = Waits::from([
            (Stage::Network, network),
            (Stage::Contact, unled),
            (Stage::Forwarding, forwarding.unwrap_or_default()),
        ]);
        if let Some(replica) = group.replica() {
            waits.extend(self.sample_storage(tick, replica));
            waits.extend(self.sample_raft(tick, replica));
        }

        let has_leader = waits.get(&Stage::Contact).is_some_and(|it| *it < tick.limits.stall);
        waits.insert(Stage::Write, self.sample_writes(tick, group, has_leader));
        waits
    }

    fn sample_storage(
        &mut self,
        tick: &Tick<'_>,
        replica: &ReplicaSample,
    ) -> [(Stage, Duration); 3] {
        let Tick { limits, input, .. } = tick;
        let sync = self.sync.sample_step(input.disk.log_write, limits);
        let identity = self.identity.sample_step(input.disk.identity_write, limits);
        let checkpoint = self.checkpoint.sample_step(replica.checkpoint, limits);
        let apply = self.apply.sample_step(replica.apply, limits);

        // Only a long entry excuses other replicas for long. A disk that has hung says nothing
        // about theirs, and it has held up the state too.
        if self.sync.recent.max(self.identity.recent).max(self.checkpoint.recent) >= limits.stall {
            for stopwatch in self.storage_stopwatches() {
                stopwatch.forget_within(limits.recovery);
            }
        }
        [(Stage::Sync, sync.max(identity)), (Stage::Checkpoint, checkpoint), (Stage::Apply, apply)]
    }

    fn sample_raft(&mut self, tick: &Tick<'_>, replica: &ReplicaSample) -> [(Stage, Duration); 3] {
        let leads = replica.leader == Some(tick.input.me);
        let follows = replica.leader.is_some() && !leads;
        self.contact = replica.since_contact.unwrap_or(Duration::MAX).min(self.contact + TICK);

        // A snapshot advances only the state.
        let committed = replica.committed.max(replica.applied);
        let unapplied = if follows { replica.applied..replica.leader_committed } else { 0..0 };
        let uncommitted = if leads { committed..replica.last } else { 0..0 };
        [
            (Stage::Contact, self.contact),
            (Stage::Replication, self.replication.sample(unapplied, tick.limits)),
            (Stage::Commit, self.commit.sample(uncommitted, tick.limits)),
        ]
    }

    /// Returns the age of the oldest write without a result. One that has timed out still counts,
    /// until a later one gets a result or clients stop writing.
    fn sample_writes(
        &mut self,
        tick: &Tick<'_>,
        group: &GroupSample,
        has_leader: bool,
    ) -> Duration {
        self.timed_out = group.timed_out;

        let since_last = self.last_write.sample_step(Some(group.unresolved.end), tick.limits);
        let is_recent = since_last < tick.limits.request + tick.limits.stall / 2;
        let pending = if has_leader && is_recent { group.unresolved.clone() } else { 0..0 };
        self.writes.sample(pending, tick.limits)
    }

    /// Returns the waits that have ended recently: the longest for storage, and a write's timeout.
    pub(crate) fn recent(&self) -> [(Stage, Duration); 4] {
        [
            (Stage::Sync, self.sync.recent.max(self.identity.recent)),
            (Stage::Checkpoint, self.checkpoint.recent),
            (Stage::Apply, self.apply.recent),
            (Stage::Write, self.timed_out),
        ]
    }

    /// Forgets those for storage.
    pub(crate) fn forget_recent(&mut self) {
        for stopwatch in self.storage_stopwatches() {
            stopwatch.forget_recent();
        }
    }

    fn storage_stopwatches(&mut self) -> [&mut Stopwatch; 4] {
        [&mut self.sync, &mut self.identity, &mut self.checkpoint, &mut self.apply]
    }
}
