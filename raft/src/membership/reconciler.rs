//! Reconciler: brings a group to what the meta group has decided.
//!
//! Every node runs one reconciler per group; only the leader's acts. It looks at
//! replicated state alone (the meta view, and its own group's shards and
//! fences) and takes the next step that is missing, so a new leader goes on
//! where the old one stopped. Every step is harmless if it was taken already.
//!
//! It has three duties, and none waits for another:
//!
//! * To decide: the meta group writes the first state of the cluster; data groups start to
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

use std::sync::Arc;
use std::time::Duration;

use failpoints::CrashPoint;
use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::Instant;

use api::cluster::{Setting, Settings};
use api::limits::{ROWS_PER_STEP, SHARDS};
use api::service::Failure;
use api::topology::{Change, LEVEL};
use api::{CollectionId, ConfigVersion, Content, GroupId, MetaOperation, Payload, Refusal};

use crate::membership::identity::Adopted;
use crate::membership::view::Cluster;
use crate::node::group::Group;
use crate::placement::OWN_CALL;
use crate::request::router::Router;
use crate::transport::peers::Peer;

/// How often a reconciler looks when nothing calls it.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// How long it waits after a step failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Collections that are fenced together: their entries share syncs, and so do the reports.
const FENCES_AT_ONCE: usize = 64;

/// Rows that are swept in one step: fewer than may be, since requests wait for a step and
/// nobody for the end of a sweep.
const SWEPT_ROWS: u32 = 250;

/// Collections that are swept together: most are small.
const SWEPT_AT_ONCE: usize = 8;

/// The longest rest. A step that took much longer did not wait for its own work.
const REST_MAX: Duration = Duration::from_secs(1);

/// One group's reconciler on one node.
pub struct Reconciler {
    /// The group.
    pub group: Arc<Group>,
    /// For what the meta group has decided.
    pub cluster: Arc<Cluster>,
    /// The way to the meta group.
    pub router: Arc<Router>,
    /// What the cluster was founded with.
    pub adopted: Adopted,
}

/// What a reconciler does side by side.
#[derive(Clone, Copy)]
enum Duty {
    Decide,
    Sweep,
    Index,
}

impl Duty {
    /// How long it rests after a step that took so long.
    fn rest(self, step: Duration) -> Duration {
        let times = match self {
            Self::Decide => 0,
            // Nobody waits for it.
            Self::Sweep => 4,
            Self::Index => 1,
        };
        (step * times).min(REST_MAX)
    }
}

impl Reconciler {
    /// Acts whenever this node leads the group.
    pub async fn run(&self) {
        join_all([Duty::Decide, Duty::Sweep, Duty::Index].map(|duty| self.perform(duty))).await;
    }

    async fn perform(&self, duty: Duty) {
        let mut leadership = self.group.leadership.clone();
        let Ok(mut views) = self.cluster.watch_meta() else { return };
        let mut indexed = ConfigVersion(0);
        loop {
            let begun = Instant::now();
            let more = if self.leads() { self.step(duty, &mut indexed).await } else { Ok(false) };
            if let Err(failure) = &more {
                tracing::debug!(group = %self.group.gid, %failure, "a step has to wait");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            match more {
                Ok(true) => tokio::time::sleep(duty.rest(begun.elapsed())).await,
                _ => news(&mut views, &mut leadership).await,
            }
        }
    }

    fn leads(&self) -> bool {
        self.group.leader() == Some(self.cluster.me)
    }

    /// Takes the next missing step. Returns whether there may be another.
    async fn step(&self, duty: Duty, indexed: &mut ConfigVersion) -> Result<bool, Failure> {
        match (self.group.gid, duty) {
            (GroupId::META, Duty::Decide) => self.found().await,
            (GroupId::META, _) => Ok(false),
            (_, Duty::Decide) => Ok(self.assign().await? || self.fence().await?),
            (_, Duty::Sweep) => self.sweep().await,
            (_, Duty::Index) => self.index(indexed).await,
        }
    }

    async fn found(&self) -> Result<bool, Failure> {
        if self.cluster.meta()?.cluster().is_some() {
            return Ok(false);
        }
        // The state may only be behind its log, and settings must not be set a second time.
        self.router.catch_up_with_meta(&self.cluster, OWN_CALL).await?;
        if self.cluster.meta()?.cluster().is_some() {
            return Ok(false);
        }
        // First, or a crash in between would leave a cluster that looks like an older release's.
        self.set_first_settings().await?;
        let members = self.adopted.members().map(|(id, member)| (id, member.clone())).collect();
        let operation = MetaOperation::Found {
            cluster: self.adopted.cluster_id,
            shards: SHARDS,
            groups: self.adopted.groups,
            members,
        };
        CrashPoint::ClusterRegistering.reached();
        self.tell_meta(operation).await?;
        CrashPoint::ClusterRegistered.reached();
        tracing::info!(cluster = %self.adopted.cluster_id, "the cluster is founded");
        Ok(true)
    }

    /// Unless a founder may run an older release. One that just missed a hello does not.
    async fn set_first_settings(&self) -> Result<(), Failure> {
        let peers = self.cluster.view().peers.clone();
        let level = |peer: &Peer| peer.contact.last_answer().map_or(0, |hello| hello.level);
        if let Some(peer) = peers.values().find(|peer| level(peer) < LEVEL) {
            tracing::warn!(
                "{} may run an older release, so cluster.replicas and cluster.replace_after are \
                 not taken from the settings; give them with `rdbctl cluster set`",
                peer.name
            );
            return Ok(());
        }
        let Settings { replicas, replace_after_ms } = self.router.node.options.settings;
        let settings = replicas.map(Setting::Replicas).into_iter();
        let settings = settings.chain([Setting::ReplaceAfterMs(replace_after_ms)]).collect();
        self.tell_meta(MetaOperation::Change(Change::Set(settings))).await
    }

    /// Starts to own shards that the map gives this group.
    async fn assign(&self) -> Result<bool, Failure> {
        let view = self.cluster.meta()?;
        let state = self.look()?;
        let owned = state.owned_shards().map_err(|fault| self.broken(&fault))?;
        let epochs: std::collections::BTreeMap<_, _> = owned.into_iter().collect();
        let missing = view
            .shards_of(self.group.gid)
            .into_iter()
            .filter(|(shard, epoch)| epochs.get(shard).is_none_or(|own| own < epoch));
        let mut by_epoch = std::collections::BTreeMap::<_, Vec<_>>::new();
        for (shard, epoch) in missing {
            by_epoch.entry(epoch).or_default().push(shard);
        }
        drop(state);
        let Some((epoch, shards)) = by_epoch.pop_first() else { return Ok(false) };
        tracing::info!(group = %self.group.gid, shards = shards.len(), "taking over shards");
        self.propose(Content::Assign { epoch, shards }).await?;
        CrashPoint::ShardsTaken.reached();
        Ok(true)
    }

    /// Fences the next dropping collections, and reports them.
    async fn fence(&self) -> Result<bool, Failure> {
        let view = self.cluster.meta()?;
        let group = self.group.gid;
        let mut unfenced = view.unfenced(group);
        unfenced.truncate(FENCES_AT_ONCE);
        let state = self.look()?;
        let mut missing = Vec::new();
        for &(collection, config) in &unfenced {
            if state.fence(collection).map_err(|fault| self.broken(&fault))?.is_none() {
                missing.push(Content::Fence { collection, config });
            }
        }
        drop(state);
        self.propose_all(missing).await?;
        let fenced = |(collection, _)| MetaOperation::AckFence { collection, group };
        self.report(unfenced.into_iter().map(fenced).collect()).await
    }

    /// Deletes some rows of the next dropped collections, and reports those that have none.
    async fn sweep(&self) -> Result<bool, Failure> {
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
        Ok(self.report(swept.collect()).await? || !left.is_empty())
    }

    /// Those of the collections that are fenced here, and whose rows are gone or not.
    fn fenced(
        &self,
        collections: &[CollectionId],
        swept: bool,
    ) -> Result<Vec<CollectionId>, Failure> {
        let state = self.look()?;
        let mut found = Vec::new();
        for &collection in collections {
            let fence = state.fence(collection).map_err(|fault| self.broken(&fault))?;
            if fence.is_some_and(|fence| fence.swept == swept) {
                found.push(collection);
            }
        }
        Ok(found)
    }

    /// Indexes some rows of the next collection that is searched by value. `indexed` is
    /// the config as of which none was left: there may be thousands to look at.
    async fn index(&self, indexed: &mut ConfigVersion) -> Result<bool, Failure> {
        let view = self.cluster.meta()?;
        if view.config == *indexed {
            return Ok(false);
        }
        let next = self.first_unindexed(view.indexed()).map_err(|fault| self.broken(&fault))?;
        let Some(collection) = next else {
            *indexed = view.config;
            return Ok(false);
        };
        // What it writes is little beside the room that maps have beyond their bound.
        self.group.admit_bytes(0)?;
        self.propose(Content::Index { collection, rows_max: ROWS_PER_STEP }).await?;
        Ok(true)
    }

    fn first_unindexed(
        &self,
        searched: impl Iterator<Item = CollectionId>,
    ) -> Result<Option<CollectionId>, disk::Fault> {
        let state = self.group.store.view()?;
        for collection in searched {
            // A fence may be here before its drop is in this node's view of the meta group.
            if !state.is_indexed(collection)? && state.fence(collection)?.is_none() {
                return Ok(Some(collection));
            }
        }
        Ok(None)
    }

    fn look(&self) -> Result<state::View, Failure> {
        self.group.store.view().map_err(|fault| self.broken(&fault))
    }

    async fn propose(&self, content: Content) -> Result<(), Failure> {
        let payload = Payload::encode(self.group.stamp_ms(), &content);
        let commits = Arc::clone(&self.group.commits);
        self.group.handle.propose(self.group.gid, payload, commits).await?;
        // The next look must find what this came to, or the step is taken again and again.
        self.group.store.settle().await.map_err(|fault| self.broken(&fault))
    }

    /// Proposes several steps at once. When it fails, some may have been taken.
    async fn propose_all(&self, contents: Vec<Content>) -> Result<(), Failure> {
        let proposed = join_all(contents.into_iter().map(|content| self.propose(content)));
        proposed.await.into_iter().collect()
    }

    /// Tells the meta group what was done here. Returns whether that was anything.
    async fn report(&self, done: Vec<MetaOperation>) -> Result<bool, Failure> {
        if done.is_empty() {
            return Ok(false);
        }
        let told = join_all(done.into_iter().map(|operation| self.tell_meta(operation)));
        told.await.into_iter().collect::<Result<(), _>>()?;
        // As above.
        self.router.catch_up_with_meta(&self.cluster, OWN_CALL).await?;
        Ok(true)
    }

    async fn tell_meta(&self, operation: MetaOperation) -> Result<(), Failure> {
        self.router.meta_write(&self.cluster, OWN_CALL, operation).await?;
        Ok(())
    }

    /// The store stops the process by itself; this step just ends.
    fn broken(&self, fault: &disk::Fault) -> Failure {
        if !self.group.is_closed() {
            tracing::error!(group = %self.group.gid, %fault, "cannot read the group's state");
        }
        Refusal::Stopping.into()
    }
}

/// Waits for either to change, or until it is time to look. Of a group that has stopped
/// nothing changes any more.
async fn news<A, B>(views: &mut watch::Receiver<A>, leadership: &mut watch::Receiver<B>) {
    tokio::select! {
        biased;
        Ok(()) = views.changed() => {}
        Ok(()) = leadership.changed() => {}
        () = tokio::time::sleep(LOOK_EVERY) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_group_that_has_stopped_keeps_nobody_busy() {
        let (changing, mut views) = watch::channel(0);
        let (ending, mut leadership) = watch::channel(0);
        let start = Instant::now();
        changing.send_replace(1);
        news(&mut views, &mut leadership).await;
        assert_eq!(start.elapsed(), Duration::ZERO);
        drop((changing, ending));
        news(&mut views, &mut leadership).await;
        assert_eq!(start.elapsed(), LOOK_EVERY);
    }
}
