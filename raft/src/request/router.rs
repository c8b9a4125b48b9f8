//! Router: from a collection's name and a key to an answer.
//!
//! Any node routes any request: name to collection (the local view of the meta
//! group), key to shard, shard to group, group to its leader, in one hop. A
//! request is tried until it has an answer or its time is up; every attempt
//! carries the same request id, so an attempt whose fate is unknown may be
//! repeated without harm.
//!
//! # Invariants
//!
//! * U1: "not found" for a collection is never answered from a view that may be
//!   old: a meta read round that started after the request comes first.
//! * U2: once an attempt may have taken effect, the request is never sent to
//!   another incarnation of its collection; it ends with an answer or `Unknown`.
//! * U3: a failure says `not applied` only if no attempt can have taken effect.
//! * U4: no attempt begins after the request's time, however long this node stood
//!   still; one that began earlier carries an issue time that shows its age.
//! * U6: every outcome of a write comes from the log of its shard's group, even if the
//!   collection does not exist, so that a retry gets the same outcome.
//! * U7: a write that is replayed, or reported as not applied, has created no collection.

mod calls;
mod execute;
mod topology;
mod write;

use std::sync::Arc;

use api::service::{Call, Consistency, Found, Get, RequestError, Route};
use api::{CollectionId, GroupId, MetaOperation, ShardId, Verdict};
use state::MetaView;
use state::read::ReadError;

use crate::group::access::Access;
use crate::group::view::Cluster;
use crate::node::Node;
use crate::request::attempts::{Attempts, RequestIds};
use crate::request::query::{Query, Rows};

/// Serves requests on one node.
pub struct Router {
    /// The node.
    pub node: Arc<Node>,
    ids: RequestIds,
}

/// Where a row lives now.
pub(super) struct Owner {
    group: Access,
    shard: ShardId,
}

impl Owner {
    /// Waits after the group did not serve the shard.
    async fn wait(&self, cluster: &Cluster, attempts: &Attempts) -> Result<(), RequestError> {
        Box::pin(attempts.wait_for_shard(cluster.watch_meta()?, self.group.gid(), self.shard)).await
    }

    fn route(&self, cluster: &Cluster) -> Route {
        let leader = self.group.leader().map(|leader| cluster.name(leader));
        Route { shard: self.shard, group: self.group.gid(), leader }
    }
}

impl Router {
    /// Routes for `node`. `nonce` is random per process start.
    #[must_use]
    pub fn new(node: Arc<Node>, nonce: u64) -> Self {
        Self { ids: RequestIds::new(nonce, Arc::clone(&node.peers.upgrade)), node }
    }

    fn attempts(&self, call: Call) -> Attempts {
        Attempts::new(call, &self.ids)
    }

    /// The catalogue and map, no older than this call (U1).
    pub(super) async fn fresh_meta_view(
        &self,
        cluster: &Cluster,
        attempts: &mut Attempts,
    ) -> Result<MetaView, RequestError> {
        let meta = &cluster.access(GroupId::META)?;
        self.linearize(meta, attempts).await?;
        Ok(cluster.meta()?)
    }

    /// Returns once this node's view has all that the meta group decided before the call.
    pub async fn catch_up_with_meta(
        &self,
        cluster: &Cluster,
        call: Call,
    ) -> Result<(), RequestError> {
        self.linearize(&cluster.access(GroupId::META)?, &mut self.attempts(call)).await
    }

    /// Brings this node's replica, if it has one, as far as a read of this consistency needs it.
    pub(super) async fn prepare(
        &self,
        access: &Access,
        stale: bool,
        mut attempts: Attempts,
    ) -> Result<(), RequestError> {
        match access {
            Access::Local(group) if stale => group.fresh().await,
            _ => self.linearize(access, &mut attempts).await?,
        }
        Ok(())
    }

    /// Returns once this node's replica, if it has one, has applied everything that was
    /// acknowledged before the call, or is closed, so that it cannot be read.
    async fn linearize(
        &self,
        access: &Access,
        attempts: &mut Attempts,
    ) -> Result<(), RequestError> {
        let Access::Local(group) = access else { return Ok(()) };
        while !group.is_closed() {
            match group.reader.read_index(false, attempts.left()).await {
                Ok(read) => match group.wait_applied(read, attempts.deadline).await {
                    Err(refusal) if !group.is_closed() => return Err(refusal.into()),
                    _ => break,
                },
                Err(_) if group.is_closed() => break,
                Err(refusal) => attempts.refused(group.gid, refusal)?,
            }
            attempts.pause(access).await?;
        }
        Ok(())
    }

    /// The collection's id; `None` if there is none.
    async fn collection(
        &self,
        cluster: &Cluster,
        name: &str,
        attempts: &mut Attempts,
    ) -> Result<Option<CollectionId>, RequestError> {
        if let Some(found) = cluster.meta()?.active(name) {
            return Ok(Some(found));
        }
        self.existing(cluster, name, attempts).await
    }

    /// The collection's id as of now, waiting out a drop that is under way.
    async fn existing(
        &self,
        cluster: &Cluster,
        name: &str,
        attempts: &mut Attempts,
    ) -> Result<Option<CollectionId>, RequestError> {
        loop {
            let view = self.fresh_meta_view(cluster, attempts).await?;
            if !view.is_dropping(name) {
                return Ok(view.active(name));
            }
            attempts.pause(&cluster.access(GroupId::META)?).await?;
        }
    }

    /// Where `key` of the collection lives, by the newest view. Waits until that is known.
    /// `None`: nowhere, because the last group was removed.
    async fn place(
        &self,
        cluster: &Cluster,
        name: &str,
        key: &[u8],
        stale: bool,
        attempts: &mut Attempts,
    ) -> Result<Option<Owner>, RequestError> {
        let shard = api::shard::of_key(name, key);
        loop {
            let mut map = cluster.meta()?;
            if map.owner(shard).is_none() && !stale {
                let fresh = Box::pin(self.fresh_meta_view(cluster, attempts)).await;
                map = fresh.map_err(|failure| attempts.give_up(GroupId::META, failure))?;
            }
            match map.owner(shard).map(|owner| cluster.access(owner)) {
                Some(Ok(group)) => return Ok(Some(Owner { group, shard })),
                Some(Err(refusal)) => attempts.refused(GroupId::META, refusal)?,
                // The cluster is still bootstrapping.
                None if map.cluster().is_none() => {}
                None => return Ok(None),
            }
            attempts.pause(&cluster.access(GroupId::META)?).await?;
        }
    }

    /// Has every group index the values of a collection that is searched by value for the
    /// first time. Returns once they know of it.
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
            tracing::info!(name, %collection, "searched by value from now on: indexing its values");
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
        loop {
            let collection = if stale {
                cluster.meta()?.active(&get.collection)
            } else {
                self.collection(cluster, &get.collection, attempts).await?
            };
            let Some(collection) = collection else { return Ok(Found { row: None, route: None }) };
            let place = self.place(cluster, &get.collection, &get.key, stale, attempts).await?;
            let Some(place) = place else { return Ok(Found { row: None, route: None }) };
            let rows = Rows::One { shard: place.shard, key: get.key.clone() };
            let query = Query { collection, stale, rows };
            self.prepare(&place.group, stale, attempts.clone()).await?;
            let reply = match &place.group {
                Access::Local(group) => {
                    query.run(group).map_err(|fault| self.node.fault(&fault))?
                }
                Access::Remote(remote) => {
                    Box::pin(remote.try_read(cluster, &query, attempts)).await?
                }
            };
            match reply {
                Some(Ok(mut part)) => {
                    return Ok(Found { row: part.rows.pop(), route: Some(place.route(cluster)) });
                }
                Some(Err(ReadError::Dropping)) if stale => {
                    return Ok(Found { row: None, route: None });
                }
                Some(Err(ReadError::NotOwner { .. })) => place.wait(cluster, attempts).await?,
                // The replica moved, or the collection goes: look again.
                _ => attempts.pause(&place.group).await?,
            }
        }
    }
}

fn too_many_collections() -> RequestError {
    RequestError::TooManyCollections { limit: api::limits::COLLECTIONS_MAX }
}
