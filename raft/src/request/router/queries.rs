//! Runs a query on all shards of a collection, wherever they are, retrying until its deadline.

use futures::FutureExt;
use futures::future::join_all;

use api::action::Maintenance;
use api::collection::Layout;
use api::query::{Query, QueryError, Read, Reply};
use api::service::{Call, Consistency, RequestError};
use api::{CollectionId, GroupId, ShardSet};

use super::{Router, Target};
use crate::group::view::Cluster;
use crate::request::LocalNode;
use crate::request::attempts::Attempts;
use crate::request::lookup::{self, Freshness};

/// A read of some shards of one incarnation of a collection.
pub(super) struct ShardRead<'a> {
    pub(super) target: Target<'a>,
    pub(super) shards: ShardSet,
    pub(super) read: Read,
    pub(super) consistency: Consistency,
}

impl<N: LocalNode> Router<N> {
    /// Looks up a collection. `None` means that it did not exist at some point during the call.
    pub async fn resolve<'n>(
        &self,
        call: Call,
        name: &'n str,
    ) -> Result<Option<Target<'n>>, RequestError> {
        let cluster = &self.node.cluster()?;
        let attempts = &mut self.attempts(call);
        self.existing_ordered_or_fresh(cluster, name, attempts).await
    }

    /// Reads `shards` of one incarnation of a collection. There is one reply for each group that
    /// served some of them, and none for shards without a group.
    pub async fn query(
        &self,
        call: Call,
        target: Target<'_>,
        shards: ShardSet,
        read: Read,
        consistency: Consistency,
    ) -> Result<Result<Vec<Reply>, QueryError>, RequestError> {
        let cluster = &self.node.cluster()?;
        let attempts = &mut self.attempts(call);
        self.gather(cluster, ShardRead { target, shards, read, consistency }, attempts).await
    }

    /// Reads all shards of the collection `name`, following it if it is dropped and created again.
    /// `read` gives the query for the collection's layout, or `None` if that must be ordered. The
    /// result is `None` if the collection does not exist.
    pub async fn read_collection<'n>(
        &self,
        call: Call,
        name: &'n str,
        consistency: Consistency,
        read: impl Fn(Layout) -> Option<Read>,
    ) -> Result<Option<(Target<'n>, Vec<Reply>)>, RequestError> {
        let cluster = &self.node.cluster()?;
        let attempts = &mut self.attempts(call);

        loop {
            let mut target = self.collection(cluster, name, consistency, attempts).await?;
            if target.is_some_and(|target| read(target.layout()).is_none()) {
                target = self.existing(cluster, name, attempts).await?;
            }
            let Some(target) = target else { return Ok(None) };

            let read = read(target.layout()).ok_or_else(|| target.needs_ordered())?;
            let read = ShardRead { target, shards: target.shards(), read, consistency };
            match self.gather(cluster, read, attempts).await? {
                Ok(replies) => return Ok(Some((target, replies))),
                Err(QueryError::Dropping) if consistency == Consistency::Stale => return Ok(None),
                Err(QueryError::Dropping) => {
                    attempts.pause(&cluster.access(GroupId::META)?).await?
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Looks up a collection whose layout matters. A hashed one in this node's view may have been
    /// replaced by an ordered one, or have new settings, so only an ordered one is trusted.
    pub(super) async fn existing_ordered_or_fresh<'n>(
        &self,
        cluster: &Cluster,
        name: &'n str,
        attempts: &mut Attempts,
    ) -> Result<Option<Target<'n>>, RequestError> {
        match Target::find(&*cluster.meta()?, name) {
            Some(target) if target.layout() == Layout::Ordered => Ok(Some(target)),
            _ => Box::pin(self.existing(cluster, name, attempts)).await,
        }
    }

    /// Reads each shard from the group that owns it. The inner error is a group's reply, and the
    /// outer one means that some group gave none.
    pub(super) async fn gather(
        &self,
        cluster: &Cluster,
        read: ShardRead<'_>,
        attempts: &mut Attempts,
    ) -> Result<Result<Vec<Reply>, QueryError>, RequestError> {
        let ShardRead { target, shards: mut missing, read, consistency } = read;
        let is_stale = consistency == Consistency::Stale;
        let mut freshness = if is_stale { Freshness::Stale } else { Freshness::Linearizable };
        let has_revisions = target.layout() == Layout::Ordered && target.id != CollectionId::NONE;
        let mut replies = Vec::new();

        loop {
            let mut map = cluster.meta()?;
            if !is_stale && missing.iter().any(|shard| map.owner(shard).is_none()) {
                map = Box::pin(self.fresh_meta_view(cluster, attempts)).await?;
            }
            let owners = map.owners_of(missing);
            missing = owners.values().fold(ShardSet::default(), |all, shards| all | *shards);

            let Attempts { deadline, tenant, .. } = *attempts;
            let send = |(&gid, &shards): (&GroupId, &ShardSet)| {
                let query = Query { collection: target.id, shards, read: read.clone() };
                lookup::send(&*self.node, gid, query, freshness, deadline, tenant)
                    .map(move |result| (gid, result))
            };
            let mut failed = None;
            let mut is_unopened = false;
            let results = match owners.first_key_value() {
                Some(only) if owners.len() == 1 => vec![send(only).await],
                _ => {
                    let lookups: Vec<_> = owners.iter().map(send).collect();
                    join_all(lookups).await
                }
            };

            for (gid, result) in results {
                match result {
                    Ok(Ok(Reply { revision: 0, .. }))
                    | Ok(Err(QueryError::NoHistory | QueryError::FutureRevision { current: 0 }))
                        if has_revisions =>
                    {
                        is_unopened = true;
                    }
                    Ok(Ok(reply)) => {
                        missing = missing - reply.served;
                        replies.push(reply);
                    }
                    Ok(Err(QueryError::NotOwner)) => {}
                    // This replica may only be behind.
                    Ok(Err(QueryError::FutureRevision { .. })) if freshness == Freshness::Stale => {
                        freshness = Freshness::Linearizable;
                    }
                    Ok(Err(error)) => return Ok(Err(error)),
                    Err(error) => failed = attempts.handle_error(gid, error).map(|()| Some(gid))?,
                }
            }

            let Some(shard) = missing.iter().next() else { return Ok(Ok(replies)) };
            if is_unopened {
                // A revision that is reported must be stored, so the first reader stores it.
                let start = Maintenance::StartHistory { ordered: true };
                Box::pin(self.maintain(cluster, target, start, attempts)).await?;
                freshness = Freshness::Linearizable;
            } else if let Some(gid) = failed {
                let access = cluster.access(gid).or_else(|_| cluster.access(GroupId::META))?;
                attempts.pause(&access).await?;
            } else {
                let owner = map.owner(shard).unwrap_or_default();
                Box::pin(attempts.wait_for_shard(cluster.watch_meta()?, owner, shard)).await?;
            }
        }
    }
}
