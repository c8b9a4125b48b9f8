//! Routes a write to the group of its shard, and creates its collection if it needs one.
//!
//! A key's shard depends on the collection's name, not on its id, so the group that remembers a
//! request is known even while the collection does not exist. Such a write is sent with
//! [`CollectionId::NONE`], which never has rows:
//!
//! * One that leaves an absent row absent runs there, and its outcome is remembered (U6). It takes
//!   effect at the meta read that found no collection.
//! * Any other is sent as a probe, without an issue time. The group replays or rejects a known id,
//!   and never runs the probe. The collection is created only for a new id (U7).

use api::Outcome;
use api::meta::CreateCollection;
use api::service::{Call, RequestError, Route, Write, WriteResult, Written};
use api::{Applied, CollectionId, Command, GroupId, Verdict};

use super::{Router, too_many_collections};
use crate::membership::view::Cluster;
use crate::request::attempts::{AttemptResult, Attempts, attempt, header};
use crate::request::group_time::UNKNOWN_MS;

/// How far a write has come with creating its collection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Creation {
    /// The write may be a retry, which must not create it.
    Unprobed,
    /// The group accepts writes, and does not know the request's id.
    Allowed,
    /// This request created it.
    Done,
}

impl Router {
    /// Runs a write until it has an outcome or fails.
    pub(super) async fn run(
        &self,
        cluster: &Cluster,
        write: &Write,
        attempts: &mut Attempts,
    ) -> Result<Written, RequestError> {
        let mut creation = Creation::Unprobed;
        let result = self.send_write(cluster, write, attempts, &mut creation).await;
        let (outcome, replay, route) =
            result.map_err(|failure| match (creation, failure.applied()) {
                // The row is unchanged, but the collection stays (U7).
                (Creation::Done, Applied::No) => attempts.unknown(GroupId::META),
                _ => failure,
            })?;
        let result = WriteResult::decode(write.operation(), outcome)?;
        Ok(Written { result, replay, route: Some(route) })
    }

    async fn send_write(
        &self,
        cluster: &Cluster,
        write: &Write,
        attempts: &mut Attempts,
        creation: &mut Creation,
    ) -> Result<(Outcome, bool, Route), RequestError> {
        let fingerprint = write.operation().fingerprint(write.collection());
        let mut issued_at_ms = None;
        let mut sent_to = None;
        loop {
            // Once an attempt may have run, the lookup must neither fail the request nor send it
            // to another incarnation of the collection (U2).
            let collection = match sent_to {
                Some(collection) if attempts.ambiguous => collection,
                _ => self.target_collection(cluster, write, attempts, creation).await?,
            };
            let is_probe = collection == CollectionId::NONE && write.operation().creates_row();
            sent_to = (!is_probe).then_some(collection);
            let key = write.operation().key();
            let place = self.place(cluster, write.collection(), key, false, attempts).await?;
            let place =
                place.ok_or_else(|| attempts.give_up(GroupId::META, RequestError::NoGroups))?;
            let issued = if is_probe {
                UNKNOWN_MS
            } else {
                *issued_at_ms.get_or_insert_with(|| {
                    attempts.issue_time(place.group.time().now_ms(), self.node.wall_ms())
                })
            };
            let wall_ms = self.node.wall_ms();
            let command = Command {
                header: header(attempts, issued, fingerprint, place.shard, collection),
                operation: write.operation().clone(),
            };
            match attempt(&place.group, command.encode(), (issued, wall_ms), attempts).await? {
                AttemptResult::Executed { outcome, replay } => {
                    let route = place.route(cluster);
                    return Ok((outcome, replay, route));
                }
                AttemptResult::Again => {}
                AttemptResult::Elsewhere => {
                    place.wait(cluster, attempts).await?;
                    continue;
                }
                AttemptResult::New => continue,
                AttemptResult::Restamp(_) if is_probe => {
                    *creation = Creation::Allowed;
                    continue;
                }
                AttemptResult::Restamp(now_ms) => {
                    issued_at_ms = Some(attempts.issue_time(now_ms, self.node.wall_ms()));
                    if issued == UNKNOWN_MS {
                        continue;
                    }
                }
                AttemptResult::Dropping if attempts.ambiguous => {
                    return Err(attempts.unknown(place.group.gid()));
                }
                AttemptResult::Dropping => {}
            }
            attempts.pause(&place.group).await?;
        }
    }

    /// The collection that the next attempt is sent to.
    async fn target_collection(
        &self,
        cluster: &Cluster,
        write: &Write,
        attempts: &mut Attempts,
        creation: &mut Creation,
    ) -> Result<CollectionId, RequestError> {
        let name = write.collection();
        if !write.operation().creates_row() {
            return Ok(self
                .collection(cluster, name, attempts)
                .await?
                .unwrap_or(CollectionId::NONE));
        }
        let known = cluster.meta()?.active(name);
        if known.is_some() || *creation == Creation::Unprobed {
            return Ok(known.unwrap_or(CollectionId::NONE));
        }
        // The inner request has an id of its own, because creating a collection is idempotent.
        let call = Call { actor: attempts.actor.clone(), ..Call::within(attempts.left()) };
        let (created, _) =
            self.meta_write(cluster, call, CreateCollection(name.to_owned())).await?;
        match created.verdict {
            Verdict::TooLarge => return Err(too_many_collections()),
            Verdict::Done => *creation = Creation::Done,
            _ => {}
        }
        Ok(created.collection)
    }
}
