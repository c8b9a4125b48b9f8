//! Applies the meta group's decisions about shards and collections in one data group.
//!
//! The group's leader runs three independent control loops:
//!
//! * The first takes ownership of the shards that the map assigns to the group, fences collections
//!   that are being dropped, and reports the fences. Clients wait for this work.
//! * The second sweeps the rows of dropped collections, and reports when none are left.
//! * The third builds the value indexes of collections that are searched by value.
//!
//! Sweeping and indexing compete with client requests for CPU, disk and the apply thread on every
//! replica. They therefore run in small steps, and are throttled in proportion to the duration of
//! each step.
//!
//! # Limits
//!
//! One step fences up to `FENCE_BATCH` collections, sweeps `SWEEP_ROWS` rows from up to
//! `SWEEP_BATCH` collections, or indexes [`ROWS_PER_STEP`] rows.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use failpoints::CrashPoint;
use futures::future::join_all;

use api::limits::ROWS_PER_STEP;
use api::service::RequestError;
use api::topology::GroupState;
use api::{CollectionId, Content, MetaOperation};

use crate::control_loop::{ControlLoop, Step, StepResult};
use crate::sharding::lifecycle;
use node::Router;
use raft::group::Group;
use raft::group::view::Cluster;
use raft::request::INTERNAL_CALL;
use state::meta::drops::DropStep;

/// How many collections are fenced together. Their entries share syncs, and so do their reports.
const FENCE_BATCH: usize = 64;

/// How many rows one step sweeps. It is below [`ROWS_PER_STEP`], because client requests wait
/// behind each step, while nothing waits for the sweep to finish.
const SWEEP_ROWS: u32 = 250;

/// How many collections are swept together. Most collections are small.
const SWEEP_BATCH: usize = 8;

/// The reconciler of one data group on one node.
pub(crate) struct Reconciler<'a> {
    pub(crate) router: &'a Router,
    pub(crate) cluster: &'a Cluster,
    pub(crate) group: &'a Group,
}

impl Reconciler<'_> {
    /// Runs the three loops whenever this node leads the group.
    pub(crate) async fn run(self) {
        let on_leader = || ControlLoop::on_leader(self.cluster, self.group);
        let assigned = AtomicU64::new(0);
        let indexed = AtomicU64::new(0);
        let decide = || async { self.assign(&assigned).await?.or_else(self.fence()).await };
        tokio::join!(
            biased;
            on_leader().run(decide),
            // No client waits for a sweep, so it is throttled the most.
            on_leader().throttled(400).run(|| self.sweep()),
            on_leader().throttled(100).run(|| self.index(&indexed)),
        );
    }

    /// Takes ownership of the shards that the map assigns to this group without a move. `assigned`
    /// caches the last config version in which there were none.
    async fn assign(&self, assigned: &AtomicU64) -> StepResult {
        let view = self.cluster.meta()?;
        let gid = self.group.gid;
        if view.config.0 == assigned.load(Relaxed)
            || view.topology.group_state(gid) == Some(GroupState::Closing)
        {
            return Ok(Step::Idle);
        }

        let known = self.group.read(state::View::known_shards)?;
        let mut missing = view.shards_of(gid);
        missing.retain(|(shard, _)| !known.contains(*shard));
        let Some(&(_, epoch)) = missing.first() else {
            assigned.store(view.config.0, Relaxed);
            return Ok(Step::Idle);
        };

        // A shard that moved here may seem missing only because its entries are not visible yet.
        self.group.catch_up(INTERNAL_CALL.timeout).await?;
        if self.group.read(state::View::known_shards)? != known {
            return Ok(Step::Again);
        }

        // A new group must fence all earlier drops before it gets its first shard.
        lifecycle::prepare(self.group, &view).await?;
        let shards: Vec<_> =
            missing.iter().filter(|(_, other)| *other == epoch).map(|(shard, _)| *shard).collect();
        tracing::info!(group = %self.group.gid, shards = shards.len(), "taking over shards");
        self.group.take_step(Content::Assign { epoch, shards }).await?;
        CrashPoint::ShardsTaken.reached();
        Ok(Step::Again)
    }

    /// Takes the next step for the collections that are being dropped.
    async fn fence(&self) -> StepResult {
        let view = self.cluster.meta()?;
        let next = self.group.read(|state| view.drop_step(self.group.gid, state, FENCE_BATCH))?;
        match next {
            DropStep::Propose(entries) => self.propose_all(entries).await.map(|()| Step::Again),
            DropStep::Report(operations) => self.report(operations).await.map(Step::after),
        }
    }

    /// Deletes some rows of the next dropped collections, and reports those that are now empty.
    async fn sweep(&self) -> StepResult {
        let view = self.cluster.meta()?;
        let group = self.group.gid;
        let mut unswept = view.unswept(group);
        unswept.truncate(SWEEP_BATCH);
        let left = self.fenced(&unswept, false)?;
        let rows_max = SWEEP_ROWS / u32::try_from(left.len().max(1)).unwrap_or(u32::MAX);
        let sweep = |&collection: &_| Content::Sweep { collection, rows_max };
        self.propose_all(left.iter().map(sweep).collect()).await?;
        let swept = self.fenced(&unswept, true)?.into_iter();
        let swept = swept.map(|collection| MetaOperation::AckSwept { collection, group });
        Ok(Step::after(self.report(swept.collect()).await? || !left.is_empty()))
    }

    /// Returns the collections that are fenced in this group, and whose sweep is complete or
    /// incomplete, as `swept` selects.
    fn fenced(
        &self,
        collections: &[CollectionId],
        swept: bool,
    ) -> Result<Vec<CollectionId>, RequestError> {
        let mut found = Vec::new();
        for &collection in collections {
            let fence = self.group.read(|state| state.fence(collection))?;
            if fence.is_some_and(|fence| fence.swept == swept) {
                found.push(collection);
            }
        }
        Ok(found)
    }

    /// Indexes some rows of the next collection that is searched by value. `indexed` caches the
    /// last config version in which all indexes were complete, which saves checking thousands.
    async fn index(&self, indexed: &AtomicU64) -> StepResult {
        let view = self.cluster.meta()?;
        if view.config.0 == indexed.load(Relaxed) {
            return Ok(Step::Idle);
        }
        let next = self.group.read(|state| Self::first_unindexed(state, view.indexed()))?;
        let Some(collection) = next else {
            indexed.store(view.config.0, Relaxed);
            return Ok(Step::Idle);
        };
        // A step counts as 0 bytes.
        self.group.admit_bytes(0)?;
        self.group.admit_background(0)?;

        self.group.take_step(Content::Index { collection, rows_max: ROWS_PER_STEP }).await?;
        Ok(Step::Again)
    }

    fn first_unindexed(
        state: &state::View,
        searched: impl Iterator<Item = CollectionId>,
    ) -> Result<Option<CollectionId>, disk::Fault> {
        for collection in searched {
            // The fence may be applied here before this node's meta state shows the drop.
            if !state.is_indexed(collection)? && state.fence(collection)?.is_none() {
                return Ok(Some(collection));
            }
        }
        Ok(None)
    }

    /// Proposes several entries concurrently. If it fails, some of them may have been applied.
    async fn propose_all(&self, contents: Vec<Content>) -> Result<(), RequestError> {
        let proposed = join_all(contents.into_iter().map(|content| self.group.take_step(content)));
        Ok(proposed.await.into_iter().try_for_each(|taken| taken.map(drop))?)
    }

    /// Reports completed work to the meta group. Returns whether there was any.
    async fn report(&self, done: Vec<MetaOperation>) -> Result<bool, RequestError> {
        if done.is_empty() {
            return Ok(false);
        }
        let reports = join_all(done.into_iter().map(|operation| self.propose_meta(operation)));
        reports.await.into_iter().collect::<Result<(), _>>()?;
        // The next step must see these reports in the meta state, or it would repeat them.
        self.router.catch_up_with_meta(self.cluster, INTERNAL_CALL).await?;
        Ok(true)
    }

    async fn propose_meta(&self, operation: MetaOperation) -> Result<(), RequestError> {
        self.router.meta_write(self.cluster, INTERNAL_CALL, operation).await?;
        Ok(())
    }
}
