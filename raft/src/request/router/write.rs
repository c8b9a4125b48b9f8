//! Routes a command to the group of its shard, and creates its collection if it needs one.
//!
//! A key's shard depends on the collection's name, not on its id, so the group that remembers a
//! request is known even while the collection does not exist. Such a command is sent with
//! [`CollectionId::NONE`], which never has rows:
//!
//! * A write that leaves an absent row absent runs there, and its outcome is remembered (U6). It
//!   takes effect at the meta read that found no collection.
//! * A command that would create the collection is sent as a probe, without an issue time. The
//!   group replays or rejects a known id, and never runs the probe. The collection is created only
//!   for a new id (U7).
//! * An ordered collection has all keys in one shard, so a possible retry first probes that one.
//!
//! A write that is not admitted is sent as a probe too, if it may be a retry.

use bytes::Bytes;

use api::action::{Action, LeaseOp, Maintenance};
use api::collection::{self, Layout, Settings};
use api::meta::CreateCollection;
use api::row::Lifetime;
use api::service::{Call, Consistency, RequestError};
use api::{
    Applied, Author, CollectionId, Command, Fingerprint, GroupId, Header, RequestClass, RequestId,
    ShardId, Unavailable, Verdict, version,
};
use space::{IdBudget, NewId};

use super::execute::{Destination, Executed, Proposal};
use super::{Router, Target};
use crate::group::view::Cluster;
use crate::request::LocalNode;
use crate::request::attempts::Attempts;

/// How far a command has come with creating its collection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Creation {
    /// The command may have run in an ordered collection that was dropped since.
    MayBeDropped,
    /// The command may be a retry, which must not create it.
    Unprobed,
    /// The group accepts writes, and does not know the request's id.
    Allowed,
    /// This request created it.
    Done,
}

/// Where a command stands with its collection's quota, and with its tenant's space for ids.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Admission {
    /// The request's id came from outside, so it may have run before.
    MayBeRetry,
    /// One of them is used up, so the attempt only looks for the outcome of an earlier run.
    Probing,
    /// The request has not run before.
    New,
    /// The command may run. That is never revoked, because an attempt may have run since.
    Granted,
}

/// A command on its way to the group of its shard.
struct Submission<'a> {
    name: &'a str,
    action: Action,
    fingerprint: Fingerprint,
    creation: Creation,
    admission: Admission,
    /// The request's other id, which each shard that is probed must look up.
    alias: Option<RequestId>,
    /// Why the group has rejected the command, which is then only looked up.
    rejection: Option<Unavailable>,
    /// The collection of the last attempt.
    target: Option<Target<'a>>,
    /// Whether further attempts must go to that same incarnation of the collection.
    is_pinned: bool,
}

impl<N: LocalNode> Router<N> {
    /// Runs a command on the collection `name` until it has an outcome or fails. Also returns the
    /// incarnation of the collection that the last attempt went to.
    pub fn submit<'n>(
        &self,
        call: Call,
        name: &'n str,
        action: Action,
    ) -> impl Future<Output = Result<(Executed, Target<'n>), RequestError>> {
        self.submit_as(call, name, action.fingerprint(name), action)
    }

    /// Like [`Self::submit`], but the action takes the place of the one with this `fingerprint`.
    /// Under one request id, whichever of them comes later gets the outcome of the first.
    pub async fn submit_as<'n>(
        &self,
        call: Call,
        name: &'n str,
        fingerprint: Fingerprint,
        action: Action,
    ) -> Result<(Executed, Target<'n>), RequestError> {
        let admission = match call.request_id {
            _ if !action.is_deduplicated() => Admission::Granted,
            Some(_) => Admission::MayBeRetry,
            None => Admission::New,
        };
        let cluster = &self.node.cluster()?;
        let attempts = &mut self.attempts(call);
        let mut submission = Submission {
            name,
            action,
            fingerprint,
            creation: match admission {
                Admission::MayBeRetry => Creation::MayBeDropped,
                _ => Creation::Unprobed,
            },
            admission,
            alias: attempts.alias,
            rejection: None,
            target: None,
            is_pinned: false,
        };

        let mut result = self.execute(cluster, &mut submission, attempts).await;
        // The leader checks the space before any replica looks for the id.
        if let Err(RequestError::Unavailable(cause)) = &result
            && cause.is_out_of_space()
            && attempts.class == RequestClass::Client
            && self.id_space.admit_probe(nodes(cluster))
        {
            submission.admission = Admission::MayBeRetry;
            submission.rejection = Some(cause.clone());
            result = Box::pin(self.execute(cluster, &mut submission, attempts)).await.or(result);
        }

        match result {
            Ok(executed) => {
                let Submission { action, target, .. } = submission;
                let target = target.expect("an attempt was routed");
                if action.is_deduplicated() && !executed.replay {
                    let id = new_id(cluster, attempts, target, &action);
                    self.id_space.charge(&id, &executed.outcome);
                }
                Ok((executed, target))
            }
            // No row has changed, but the collection stays (U7).
            Err(error)
                if submission.creation == Creation::Done && error.applied() == Applied::No =>
            {
                Err(attempts.unknown(GroupId::META))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the space that the shard's group has for ids, if the shard has a group.
    fn id_budget(&self, cluster: &Cluster, shard: ShardId) -> Option<IdBudget> {
        let meta = cluster.meta().ok()?;
        let gid = meta.owner(shard)?;
        let voters = &meta.topology.groups.get(&gid)?.voters;
        Some(self.node.space().id_budget(gid, cluster.me, std::slice::from_ref(voters)))
    }

    /// Runs a step of maintenance that a read has to wait for. If the collection is being dropped,
    /// nothing happens, and the read will find that out.
    pub(super) async fn maintain(
        &self,
        cluster: &Cluster,
        target: Target<'_>,
        step: Maintenance,
        read: &Attempts,
    ) -> Result<(), RequestError> {
        let action = Action::Maintain(step);
        let mut submission = Submission {
            name: target.name,
            fingerprint: action.fingerprint(target.name),
            action,
            creation: Creation::Unprobed,
            admission: Admission::Granted,
            alias: None,
            rejection: None,
            target: Some(target),
            is_pinned: true,
        };
        let attempts = &mut self.attempts(Call::within(read.left()));
        match self.execute(cluster, &mut submission, attempts).await {
            Ok(_) | Err(RequestError::Dropped) => Ok(()),
            // The step is harmless whether it ran or not, and the read itself has no effect.
            Err(RequestError::Unavailable(Unavailable::Unknown { group, waited })) => {
                Err(Unavailable::Expired { group, waited }.into())
            }
            Err(error) => Err(error),
        }
    }
}

impl Proposal for Submission<'_> {
    fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    async fn route(
        &mut self,
        router: &Router<impl LocalNode>,
        cluster: &Cluster,
        attempts: &mut Attempts,
    ) -> Result<Destination, RequestError> {
        // Once an attempt may have run, the lookup must neither fail the request nor send it to
        // another incarnation of the collection (U2).
        let target = match self.target {
            Some(target) if self.is_pinned || (attempts.ambiguous && !self.is_probe(target)) => {
                target
            }
            _ => self.collection(router, cluster, attempts).await?,
        };
        self.target = Some(target);

        if let Action::Write { ordered, .. } = &mut self.action {
            // A missing collection must not get a history.
            *ordered = target.layout() == Layout::Ordered && target.id != CollectionId::NONE;
        }

        if self.admission != Admission::Granted && !self.is_probe(target) {
            self.admit(router, cluster, target, attempts).await?;
        }

        let is_probe = self.is_probe(target) || self.admission == Admission::Probing;
        let owner = router.place(cluster, target.shard(self.action.key()), false, attempts).await?;
        let owner = owner.ok_or_else(|| attempts.give_up(GroupId::META, RequestError::NoGroups))?;
        Ok(Destination { owner, collection: target.id, is_probe })
    }

    fn encode(&self, cluster: &Cluster, header: Header, attempts: &Attempts) -> Bytes {
        // The group reads only the header of a probe, and rejected data must not fill the log.
        let is_probing = self.admission == Admission::Probing;
        let action = if is_probing { Action::probe() } else { self.action.clone() };

        let has_author =
            || action.has_author() && cluster.topology().cluster_version >= version::AUTHORS;
        let actor = attempts.actor.as_ref().filter(|_| has_author());
        let author = actor.map(|actor| Author::new(&actor.principal));
        Command { header, action, author }.encode()
    }

    fn probe_passed(&mut self, attempts: &mut Attempts) {
        match self.admission {
            Admission::Probing => self.admission = Admission::New,
            _ if self.creation == Creation::MayBeDropped => {
                self.creation = Creation::Unprobed;
                attempts.alias = self.alias;
            }
            _ => self.creation = Creation::Allowed,
        }
    }

    fn is_pinned(&self) -> bool {
        self.is_pinned
    }
}

impl<'a> Submission<'a> {
    /// Whether an attempt on `target` only checks if the request has run before.
    fn is_probe(&self, target: Target<'_>) -> bool {
        target.id == CollectionId::NONE
            && (self.action.creates() || self.creation == Creation::MayBeDropped)
    }

    /// Checks the space for ids, and the quota. Fails only for a request that is known not to have
    /// run.
    async fn admit(
        &mut self,
        router: &Router<impl LocalNode>,
        cluster: &Cluster,
        target: Target<'_>,
        attempts: &Attempts,
    ) -> Result<(), RequestError> {
        let id = new_id(cluster, attempts, target, &self.action);
        let shard = || target.shard(self.action.key());
        let budget = || router.id_budget(cluster, shard()).unwrap_or(IdBudget::UNLIMITED);

        let mut admitted = match self.rejection.clone() {
            Some(rejection) => Err(rejection.into()),
            None => router.id_space.admit(&id, budget),
        };
        if admitted.is_ok() && target.quota_bytes.is_some() && self.action.grows_state() {
            admitted = Box::pin(router.admit(target, &self.action, attempts.left())).await;
        }

        self.admission = match admitted {
            Ok(()) => Admission::Granted,
            Err(exceeded) if self.admission == Admission::New => return Err(exceeded),
            Err(_) => Admission::Probing,
        };
        Ok(())
    }

    /// Looks up the collection for the next attempt, and creates it if that is allowed.
    async fn collection(
        &mut self,
        router: &Router<impl LocalNode>,
        cluster: &Cluster,
        attempts: &mut Attempts,
    ) -> Result<Target<'a>, RequestError> {
        let name = self.name;
        let needs_ordered = self.action.needs_ordered();
        let layout = || {
            if needs_ordered { Layout::Ordered } else { router.node.default_layout(cluster, name) }
        };

        let found = match (Target::find(&*cluster.meta()?, name), self.action.creates()) {
            (Some(target), _) if !needs_ordered || target.layout() == Layout::Ordered => {
                Some(target)
            }
            (None, _) if self.creation == Creation::MayBeDropped => {
                return Ok(Target::missing(name, Layout::Ordered));
            }
            (None, true) if self.creation == Creation::Unprobed => {
                return Ok(Target::missing(name, layout()));
            }
            (None, true) => Some(Box::pin(self.create(router, cluster, layout(), attempts)).await?),
            // This node's view may be old (U1).
            _ => Box::pin(router.existing(cluster, name, attempts)).await?,
        };

        match (found, self.action.creates(), &self.action) {
            (Some(target), ..) if needs_ordered => target.ordered(),
            (Some(target), ..) => Ok(target),
            (None, true, _) => Ok(Target::missing(name, layout())),
            (
                None,
                _,
                Action::Lease(
                    LeaseOp::Renew(id) | LeaseOp::Revoke(id) | LeaseOp::RevokeWithin { id, .. },
                ),
            )
            | (None, _, Action::Write { lifetime: Lifetime::Lease(id), .. }) => {
                Err(RequestError::NoSuchLease { id: *id })
            }
            (None, _, Action::Write { .. }) => Ok(Target::missing(name, layout())),
            (None, ..) => Err(RequestError::NoSuchCollection { name: name.to_owned() }),
        }
    }

    async fn create(
        &mut self,
        router: &Router<impl LocalNode>,
        cluster: &Cluster,
        layout: Layout,
        attempts: &mut Attempts,
    ) -> Result<Target<'a>, RequestError> {
        // The inner request has an id of its own, because creating a collection is idempotent.
        let call = Call { actor: attempts.actor.clone(), ..Call::within(attempts.left()) };
        let name = self.name;
        let settings = Settings { layout, ..Settings::default() };
        let (created, _) = match layout {
            Layout::Hashed => {
                router.meta_write(cluster, call, CreateCollection(name.to_owned())).await?
            }
            Layout::Ordered => {
                let create = collection::CatalogChange::Create { name: name.to_owned(), settings };
                router.meta_write(cluster, call, create).await?
            }
        };

        match created.verdict {
            Verdict::TooLarge => Err(RequestError::TOO_MANY_COLLECTIONS),
            Verdict::Done => {
                self.creation = Creation::Done;
                Ok(Target { name, id: created.collection, settings, quota_bytes: None })
            }
            // Another request was first, and may have chosen the other layout.
            _ => {
                let found = router.collection(cluster, name, Consistency::Linearizable, attempts);
                Ok(found.await?.unwrap_or(Target::missing(name, layout)))
            }
        }
    }
}

fn new_id<'a>(
    cluster: &Cluster,
    attempts: &Attempts,
    target: Target<'_>,
    action: &'a Action,
) -> NewId<'a> {
    let Attempts { tenant, class, .. } = *attempts;
    NewId { tenant, class, collection: target.id, action, nodes: nodes(cluster) }
}

fn nodes(cluster: &Cluster) -> u64 {
    cluster.view().nodes.len().max(1) as u64
}
