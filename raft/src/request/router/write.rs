//! Routes a write to the group of its shard, and creates its collection if it needs one.
//!
//! A key's shard depends on the collection's name, not on its id, so the group that remembers a
//! request is known even while the collection does not exist. Such a write is sent with
//! [`CollectionId::NONE`], which never has rows:
//!
//! * A write that leaves an absent row absent runs there, and its outcome is remembered (U6). It
//!   takes effect at the meta read that found no collection.
//! * Any other is sent as a probe, without an issue time. The group replays or rejects a known id,
//!   and never runs the probe. The collection is created only for a new id (U7).

use bytes::Bytes;

use api::meta::CreateCollection;
use api::service::{Call, RequestError, Write, WriteResult, Written};
use api::{Applied, CollectionId, Command, Fingerprint, GroupId, Header, Verdict};

use super::execute::{Destination, Executed, Proposal};
use super::{Router, too_many_collections};
use crate::group::view::Cluster;
use crate::request::attempts::Attempts;

/// A write's progress in creating its collection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Creation {
    /// The write may be a retry, which must not create the collection.
    Unprobed,
    /// The group accepts writes, and does not know the request's id.
    Allowed,
    /// This request created the collection.
    Done,
}

/// A write on its way to the group of its shard.
struct RowWrite<'a> {
    write: &'a Write,
    creation: Creation,
    /// The collection of the last attempt that could run.
    sent_to: Option<CollectionId>,
}

impl Router {
    /// Runs a write until it has a result or fails.
    pub(super) async fn run(
        &self,
        cluster: &Cluster,
        write: &Write,
        attempts: &mut Attempts,
    ) -> Result<Written, RequestError> {
        let mut proposal = RowWrite { write, creation: Creation::Unprobed, sent_to: None };
        let executed = self.execute(cluster, &mut proposal, attempts).await;
        let Executed { outcome, replay, route } =
            executed.map_err(|error| match (proposal.creation, error.applied()) {
                // The row is unchanged, but the collection stays (U7).
                (Creation::Done, Applied::No) => attempts.unknown(GroupId::META),
                _ => error,
            })?;
        let result = WriteResult::decode(write.operation(), outcome)?;
        Ok(Written { result, replay, route: Some(route) })
    }
}

impl Proposal for RowWrite<'_> {
    fn fingerprint(&self) -> Fingerprint {
        self.write.operation().fingerprint(self.write.collection())
    }

    async fn route(
        &mut self,
        router: &Router,
        cluster: &Cluster,
        attempts: &mut Attempts,
    ) -> Result<Destination, RequestError> {
        // Once an attempt may have run, the lookup must neither fail the request nor send it to
        // another incarnation of the collection (U2).
        let collection = match self.sent_to {
            Some(collection) if attempts.ambiguous => collection,
            _ => self.collection(router, cluster, attempts).await?,
        };
        let (name, operation) = (self.write.collection(), self.write.operation());
        let is_probe = collection == CollectionId::NONE && operation.creates_row();
        self.sent_to = (!is_probe).then_some(collection);
        let owner = router.place(cluster, name, operation.key(), false, attempts).await?;
        let owner = owner.ok_or_else(|| attempts.give_up(GroupId::META, RequestError::NoGroups))?;
        Ok(Destination { owner, collection, is_probe })
    }

    fn encode(&self, header: Header, _: &Attempts) -> Bytes {
        Command { header, operation: self.write.operation().clone() }.encode()
    }

    fn probe_passed(&mut self) {
        self.creation = Creation::Allowed;
    }
}

impl RowWrite<'_> {
    /// Looks up the collection for the next attempt, and creates it if that is allowed.
    async fn collection(
        &mut self,
        router: &Router,
        cluster: &Cluster,
        attempts: &mut Attempts,
    ) -> Result<CollectionId, RequestError> {
        let name = self.write.collection();
        if !self.write.operation().creates_row() {
            let found = router.collection(cluster, name, attempts).await?;
            return Ok(found.unwrap_or(CollectionId::NONE));
        }
        let known = cluster.meta()?.active(name);
        if known.is_some() || self.creation == Creation::Unprobed {
            return Ok(known.unwrap_or(CollectionId::NONE));
        }
        // The inner request has an id of its own, because creating a collection is idempotent.
        let call = Call { actor: attempts.actor.clone(), ..Call::within(attempts.left()) };
        let create = router.meta_write(cluster, call, CreateCollection(name.to_owned()));
        let (created, _) = Box::pin(create).await?;
        match created.verdict {
            Verdict::TooLarge => return Err(too_many_collections()),
            Verdict::Done => self.creation = Creation::Done,
            _ => {}
        }
        Ok(created.collection)
    }
}
