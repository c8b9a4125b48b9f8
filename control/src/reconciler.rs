//! Reconciler: brings a group to what the meta group has decided.
//!
//! Its leader has three duties here, and none waits for another:
//!
//! * To decide: data groups start to
//!   own the shards that the map gives them, fence collections that are being dropped, and
//!   report that. Clients wait for it.
//! * To sweep the rows of dropped collections, and report when none is left.
//! * To index the values of collections that are searched by value.
//!
//! The last two take processors, disks and the threads that change states from clients'
//! requests, on all nodes. So they go in small steps and rest in between, for longer the
//! longer a step took: whatever makes steps slow also makes them rare.
//!
//! # Limits
//!
//! `FENCES_AT_ONCE` fences; `SWEPT_ROWS` rows of `SWEPT_AT_ONCE` collections are
//! swept, [`ROWS_PER_STEP`] indexed.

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
use raft::group::Group;
use raft::group::view::Cluster;
use raft::request::INTERNAL_CALL;
use raft::request::router::Router;

/// Collections that are fenced together: their entries share syncs, and so do the reports.
const FENCES_AT_ONCE: usize = 64;

/// Rows that are swept in one step: fewer than may be, since requests wait for a step and
/// nobody for the end of a sweep.
const SWEPT_ROWS: u32 = 250;

/// Collections that are swept together: most are small.
const SWEPT_AT_ONCE: usize = 8;

/// The reconciler of one data group on one node.
pub(crate) struct Reconciler<'a> {
    pub(crate) router: &'a Router,
    pub(crate) cluster: &'a Cluster,
    pub(crate) group: &'a Group,
}

impl Reconciler<'_> {
    /// Acts whenever this node leads the group.
    pub(crate) async fn run(self) {
        let on_leader = || ControlLoop::on_leader(self.cluster, self.group);
        let (assigned, indexed) = (AtomicU64::new(0), AtomicU64::new(0));
        let decide = || async { self.assign(&assigned).await?.or_else(self.fence()).await };
        tokio::join!(
            biased;
            on_leader().run(decide),
            // Nobody waits for it.
            on_leader().throttled(400).run(|| self.sweep()),
            on_leader().throttled(100).run(|| self.index(&indexed)),
        );
    }

    /// Starts to own the shards that the map gives this group from no other. `assigned` is the
    /// config as of which none was left.
    async fn assign(&self, assigned: &AtomicU64) -> StepResult {
        let (view, gid) = (self.cluster.meta()?, self.group.gid);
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
        // One that has moved here may only not be visible yet.
        self.group.catch_up(INTERNAL_CALL.timeout).await?;
        if self.group.read(state::View::known_shards)? != known {
            return Ok(Step::Again);
        }
        lifecycle::prepare(self.group, &view).await?;
        let shards = Vec::from_iter(missing.iter().filter(|it| it.1 == epoch).map(|it| it.0));
        tracing::info!(group = %self.group.gid, shards = shards.len(), "taking over shards");
        self.group.take_step(Content::Assign { epoch, shards }).await?;
        CrashPoint::ShardsTaken.reached();
        Ok(Step::Again)
    }

    /// Fences the next dropping collections, and reports them.
    async fn fence(&self) -> StepResult {
        let view = self.cluster.meta()?;
        let group = self.group.gid;
        let mut unfenced = view.unfenced(group);
        unfenced.truncate(FENCES_AT_ONCE);
        let mut missing = Vec::new();
        for &(collection, config) in &unfenced {
            if self.group.read(|state| state.fence(collection))?.is_none() {
                missing.push(Content::Fence { collection, config });
            }
        }
        self.propose_all(missing).await?;
        let fenced = |(collection, _)| MetaOperation::AckFence { collection, group };
        self.report(unfenced.into_iter().map(fenced).collect()).await.map(Step::after)
    }

    /// Deletes some rows of the next dropped collections, and reports those that have none.
    async fn sweep(&self) -> StepResult {
        let view = self.cluster.meta()?;
        let group = self.group.gid;
        let mut unswept = view.unswept(group);
        unswept.truncate(SWEPT_AT_ONCE);
        let left = self.fenced(&unswept, false)?;
        let rows_max = SWEPT_ROWS / u32::try_from(left.len().max(1)).unwrap_or(u32::MAX);
        let sweep = |&collection: &_| Content::Sweep { collection, rows_max };
        self.propose_all(left.iter().map(sweep).collect()).await?;
        let swept = self.fenced(&unswept, true)?.into_iter();
        let swept = swept.map(|collection| MetaOperation::AckSwept { collection, group });
        Ok(Step::after(self.report(swept.collect()).await? || !left.is_empty()))
    }

    /// Those of the collections that are fenced here, and whose rows are gone or not.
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

    /// Indexes some rows of the next collection that is searched by value. `indexed` is
    /// the config as of which none was left: there may be thousands to look at.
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
        // What it writes is little beside the room that maps have beyond their bound.
        self.group.admit_bytes(0)?;
        self.group.take_step(Content::Index { collection, rows_max: ROWS_PER_STEP }).await?;
        Ok(Step::Again)
    }

    fn first_unindexed(
        state: &state::View,
        searched: impl Iterator<Item = CollectionId>,
    ) -> Result<Option<CollectionId>, disk::Fault> {
        for collection in searched {
            // A fence may be here before its drop is in this node's view of the meta group.
            if !state.is_indexed(collection)? && state.fence(collection)?.is_none() {
                return Ok(Some(collection));
            }
        }
        Ok(None)
    }

    /// Proposes several steps at once. When it fails, some may have been taken.
    async fn propose_all(&self, contents: Vec<Content>) -> Result<(), RequestError> {
        let proposed = join_all(contents.into_iter().map(|content| self.group.take_step(content)));
        Ok(proposed.await.into_iter().try_for_each(|taken| taken.map(drop))?)
    }

    /// Tells the meta group what was done here. Returns whether that was anything.
    async fn report(&self, done: Vec<MetaOperation>) -> Result<bool, RequestError> {
        if done.is_empty() {
            return Ok(false);
        }
        let told = join_all(done.into_iter().map(|operation| self.tell_meta(operation)));
        told.await.into_iter().collect::<Result<(), _>>()?;
        // The next look must find it, or it is reported again and again.
        self.router.catch_up_with_meta(self.cluster, INTERNAL_CALL).await?;
        Ok(true)
    }

    async fn tell_meta(&self, operation: MetaOperation) -> Result<(), RequestError> {
        self.router.meta_write(self.cluster, INTERNAL_CALL, operation).await?;
        Ok(())
    }
}
