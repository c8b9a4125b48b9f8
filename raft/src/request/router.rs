//! Routes a request to the group that owns its key, and retries it.
//!
//! Any node can route any request. It resolves the collection name in its local view of the meta
//! group, finds the key's shard, looks up the shard's group, and reaches that group's leader in
//! one hop. A request is retried until it has a result or its deadline passes. Every attempt
//! carries the same request id, so an attempt with an unknown outcome is safe to repeat.
//!
//! # Invariants
//!
//! * U1: a collection is never reported as not found from a view that may be stale: a meta read
//!   round that started after the request comes first.
//! * U2: once an attempt may have taken effect, the request is never sent to another incarnation of
//!   its collection. It ends with a result or with `Unknown`.
//! * U3: an error says `not applied` only if no attempt can have taken effect.
//! * U4: no attempt begins after the request's deadline, however long this node was paused. One
//!   that began earlier carries an issue time that shows its age.
//! * U6: every outcome of a write comes from the log of its shard's group, even if the collection
//!   does not exist, so that a retry gets the same outcome.
//! * U7: a write that is replayed, or reported as not applied, has created no collection.

mod calls;
mod execute;
mod ordered;
mod queries;
mod quota;
mod target;
mod topology;
mod write;

use std::sync::Arc;

use api::action::Maintenance;
use api::service::{Call, Consistency, Found, Get, RequestError, Route};
use api::{CollectionId, GroupId, MetaOperation, ShardId, Verdict};
use space::IdSpace;
use state::MetaView;
use state::read::ReadError;

use crate::group::access::Access;
use crate::group::view::Cluster;
use crate::request::LocalNode;
use crate::request::attempts::{Attempts, RequestIds};
use crate::request::query::{Query, Rows};

pub use execute::Executed;
pub use target::Target;

/// Serves requests on one node.
pub struct Router<N> {
    /// The node.
    pub node: Arc<N>,
    ids: RequestIds,
    id_space: IdSpace,
    quotas: quota::Meters,
}

/// The shard of a row, and the group that currently owns it.
pub(super) struct Owner {
    group: Access,
    shard: ShardId,
}

impl Owner {
    /// Waits before a retry, after the group did not serve the shard.
    async fn wait(&self, cluster: &Cluster, attempts: &Attempts) -> Result<(), RequestError> {
        Box::pin(attempts.wait_for_shard(cluster.watch_meta()?, self.group.gid(), self.shard)).await
    }

    fn route(&self, cluster: &Cluster) -> Route {
        let leader = self.group.leader().map(|leader| cluster.name(leader));
        Route { shard: self.shard, group: self.group.gid(), leader }
    }
}

impl<N: LocalNode> Router<N> {
    /// Creates the router of `node`. `nonce` must be random for each process start.
    pub fn new(node: Arc<N>, nonce: u64) -> Self {
        let ids = RequestIds::new(nonce);
        let id_space = IdSpace::new(Arc::clone(node.space()));
        Self { node, ids, id_space, quotas: quota::Meters::default() }
    }

    fn attempts(&self, call: Call) -> Attempts {
        Attempts::new(call, &self.ids)
    }

    /// Returns a catalogue and shard map that are no older than this call (U1).
    pub(super) async fn fresh_meta_view(
        &self,
        cluster: &Cluster,
        attempts: &mut Attempts,
    ) -> Result<MetaView, RequestError> {
        let meta = &cluster.access(GroupId::META)?;
        self.linearize(meta, attempts).await?;
        Ok(cluster.meta()?)
    }

    /// Waits until this node has applied everything that the meta group committed before the call.
    pub async fn catch_up_with_meta(
        &self,
        cluster: &Cluster,
        call: Call,
    ) -> Result<(), RequestError> {
        self.linearize(&cluster.access(GroupId::META)?, &mut self.attempts(call)).await
    }

    /// Waits until the local replica, if there is one, is recent enough for a read of this
    /// consistency. Returns false if the read must be routed again instead.
    pub(super) async fn prepare(
        &self,
        access: &Access,
        stale: bool,
        mut attempts: Attempts,
    ) -> Result<bool, RequestError> {
        match access {
            Access::Local(group) if stale => group.fresh().await,
            _ => match self.linearize(access, &mut attempts).await {
                Err(_) if access.is_outdated() => return Ok(false),
                linearized => linearized?,
            },
        }
        Ok(true)
    }

    /// Waits until the local replica, if there is one, has applied everything that was acknowledged
    /// before the call. Also returns if the replica is closed, because it then cannot be read.
    async fn linearize(
        &self,
        access: &Access,
        attempts: &mut Attempts,
    ) -> Result<(), RequestError> {
        let Access::Local(group) = access else { return Ok(()) };
        while !group.is_closed() {
            match group.reader.read_index(false, attempts.left()).await {
                Ok(read) => match group.wait_applied(read, attempts.deadline).await {
                    Err(error) if !group.is_closed() => return Err(error.into()),
                    _ => break,
                },
                Err(_) if group.is_closed() => break,
                Err(error) => attempts.handle_error(group.gid, error)?,
            }
            attempts.pause(access).await?;
        }
        Ok(())
    }

    /// Looks up a collection. Unless the read may be stale, `None` means that it does not exist.
    async fn collection<'n>(
        &self,
        cluster: &Cluster,
        name: &'n str,
        consistency: Consistency,
        attempts: &mut Attempts,
    ) -> Result<Option<Target<'n>>, RequestError> {
        let known = Target::find(&*cluster.meta()?, name);
        if known.is_some() || consistency == Consistency::Stale {
            return Ok(known);
        }
        Box::pin(self.existing(cluster, name, attempts)).await
    }

    /// Looks up a collection linearizably, and waits for a drop in progress to finish.
    async fn existing<'n>(
        &self,
        cluster: &Cluster,
        name: &'n str,
        attempts: &mut Attempts,
    ) -> Result<Option<Target<'n>>, RequestError> {
        loop {
            let view = self.fresh_meta_view(cluster, attempts).await?;
            if !view.is_dropping(name) {
                return Ok(Target::find(&view, name));
            }
            attempts.pause(&cluster.access(GroupId::META)?).await?;
        }
    }

    /// Returns the owner of `shard` according to the newest view, and waits until one is known.
    /// Returns `None` if the last group was removed.
    async fn place(
        &self,
        cluster: &Cluster,
        shard: ShardId,
        stale: bool,
        attempts: &mut Attempts,
    ) -> Result<Option<Owner>, RequestError> {
        loop {
            let mut map = cluster.meta()?;
            if map.owner(shard).is_none() && !stale {
                let fresh = Box::pin(self.fresh_meta_view(cluster, attempts)).await;
                map = fresh.map_err(|failure| attempts.give_up(GroupId::META, failure))?;
            }

            match map.owner(shard).map(|owner| cluster.access(owner)) {
                Some(Ok(group)) => return Ok(Some(Owner { group, shard })),
                Some(Err(error)) => attempts.handle_error(GroupId::META, error)?,
                // The cluster is still bootstrapping.
                None if map.cluster().is_none() => {}
                None => return Ok(None),
            }
            attempts.pause(&cluster.access(GroupId::META)?).await?;
        }
    }

    /// Starts indexing a collection's values when it is first scanned by value. Returns once the
    /// request is committed in the meta group and applied on this node.
    async fn index_values(
        &self,
        cluster: &Cluster,
        name: &str,
        collection: CollectionId,
        attempts: &mut Attempts,
    ) -> Result<(), RequestError> {
        if cluster.meta()?.is_indexed(name) {
            return Ok(());
        }
        let call = Call::within(attempts.left());
        let operation = MetaOperation::IndexValues { collection };
        let (verdict, _) = self.meta_write(cluster, call, operation).await?;
        if verdict == Verdict::Done {
            tracing::info!(name, %collection, "first scan by value: indexing the collection");
        }
        self.linearize(&cluster.access(GroupId::META)?, attempts).await
    }

    pub(super) async fn read_row(
        &self,
        cluster: &Cluster,
        get: &Get,
        attempts: &mut Attempts,
    ) -> Result<Found, RequestError> {
        let stale = get.consistency == Consistency::Stale;
        let mut may_expire = !stale;
        loop {
            let target =
                self.collection(cluster, &get.collection, get.consistency, attempts).await?;
            let Some(target) = target else { return Ok(Found { row: None, route: None }) };
            let place = self.place(cluster, target.shard(&get.key), stale, attempts).await?;
            let Some(place) = place else { return Ok(Found { row: None, route: None }) };

            let rows = Rows::One { shard: place.shard, key: get.key.clone() };
            let query = Query { collection: target.id, stale, rows, tenant: attempts.tenant };
            if !self.prepare(&place.group, stale, attempts.clone()).await? {
                attempts.pause(&place.group).await?;
                continue;
            }

            let reply = match &place.group {
                Access::Local(group) => {
                    query.run(group, None).map_err(|fault| self.node.fault(&fault))?
                }
                Access::Remote(remote) => {
                    Box::pin(remote.try_read(cluster, &query, attempts)).await?
                }
            };

            match reply {
                // Only the log deletes a row, and the leader's time decides whether it is due.
                Some(Ok(part))
                    if may_expire && part.rows.iter().any(|row| row.ttl_ms == Some(0)) =>
                {
                    let expire = Maintenance::ExpireKey(get.key.clone());
                    Box::pin(self.maintain(cluster, target, expire, attempts)).await?;
                    may_expire = false;
                }
                Some(Ok(mut part)) => {
                    return Ok(Found { row: part.rows.pop(), route: Some(place.route(cluster)) });
                }
                Some(Err(ReadError::Dropping)) if stale => {
                    return Ok(Found { row: None, route: None });
                }
                Some(Err(ReadError::Loading)) => return Err(RequestError::Loading),
                Some(Err(ReadError::NotOwner { .. })) => place.wait(cluster, attempts).await?,
                // The replica moved, or the collection is being dropped. Route the read again.
                _ => attempts.pause(&place.group).await?,
            }
        }
    }
}
