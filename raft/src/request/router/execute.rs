//! The retry loop that takes a command, for rows or for the meta group, to its outcome.

use bytes::Bytes;

use api::limits::CLOCK_TOLERANCE_MS;
use api::meta::MetaRequest;
use api::service::{Call, RequestError, Route};
use api::{
    CollectionId, Fingerprint, GroupId, Header, MetaCommand, MetaOperation, Outcome, ShardId,
};

use super::{Owner, Router};
use crate::group::time::UNKNOWN_MS;
use crate::group::view::Cluster;
use crate::request::LocalNode;
use crate::request::attempts::{AttemptResult, Attempts, attempt, header};

/// A command that can be routed and encoded again for each attempt.
pub(super) trait Proposal {
    /// Identifies the request, to detect a reused request id.
    fn fingerprint(&self) -> Fingerprint;

    /// Finds the destination of the next attempt.
    async fn route(
        &mut self,
        router: &Router<impl LocalNode>,
        cluster: &Cluster,
        attempts: &mut Attempts,
    ) -> Result<Destination, RequestError>;

    /// Encodes the command.
    fn encode(&self, cluster: &Cluster, header: Header, attempts: &Attempts) -> Bytes;

    /// Called when a probe has shown that the group does not know the request's id.
    fn probe_passed(&mut self, _: &mut Attempts) {}

    /// Whether the command is for one incarnation of its collection, and ends if that is dropped.
    fn is_pinned(&self) -> bool {
        false
    }
}

/// Where one attempt goes.
pub(super) struct Destination {
    pub(super) owner: Owner,
    pub(super) collection: CollectionId,
    /// Whether the attempt only checks if the request has run before, and cannot run itself.
    pub(super) is_probe: bool,
}

/// A command that has run.
pub struct Executed {
    /// Its outcome.
    pub outcome: Outcome,
    /// Whether it had run before, so that this is the outcome of that run.
    pub replay: bool,
    /// Where it ran.
    pub route: Route,
}

impl<N: LocalNode> Router<N> {
    /// Runs a meta operation. Returns its result, and whether that is a replay.
    pub async fn meta_write<R: MetaRequest>(
        &self,
        cluster: &Cluster,
        call: Call,
        request: R,
    ) -> Result<(R::Result, bool), RequestError> {
        let mut operation = request.into();
        let mut attempts = self.attempts(call);
        let executed =
            self.execute::<MetaOperation>(cluster, &mut operation, &mut attempts).await?;
        Ok((executed.outcome.into(), executed.replay))
    }

    /// Retries a command until it has run, has failed for good, or is out of time.
    pub(super) async fn execute<P: Proposal>(
        &self,
        cluster: &Cluster,
        proposal: &mut P,
        attempts: &mut Attempts,
    ) -> Result<Executed, RequestError> {
        let fingerprint = proposal.fingerprint();
        let mut issued_at_ms = None;
        loop {
            let Destination { owner, collection, is_probe } =
                proposal.route(self, cluster, attempts).await?;

            // Retries keep the issue time, unless an attempt asks for a new one (U5).
            let issued = if is_probe {
                UNKNOWN_MS
            } else {
                *issued_at_ms.get_or_insert_with(|| {
                    attempts.issue_time(owner.group.time().now_ms(), self.node.cluster_time_ms())
                })
            };

            // The clock is read after the issue time was chosen, in case the node was paused in
            // between (U4).
            let wall_ms = self.node.cluster_time_ms();
            let header = header(attempts, issued, fingerprint, owner.shard, collection);
            let command = proposal.encode(cluster, header, attempts);

            match attempt(&owner.group, command, (issued, wall_ms), attempts).await? {
                AttemptResult::Executed { outcome, replay } => {
                    return Ok(Executed { outcome, replay, route: owner.route(cluster) });
                }
                AttemptResult::Again => {}
                AttemptResult::Elsewhere => {
                    owner.wait(cluster, attempts).await?;
                    continue;
                }
                AttemptResult::New => continue,
                AttemptResult::Restamp(_) if is_probe => {
                    proposal.probe_passed(attempts);
                    continue;
                }
                AttemptResult::Restamp(now_ms) => {
                    issued_at_ms = Some(attempts.issue_time(now_ms, self.node.cluster_time_ms()));
                    if issued == UNKNOWN_MS {
                        continue;
                    }
                }
                AttemptResult::Dropping if proposal.is_pinned() => {
                    return Err(RequestError::Dropped);
                }
                // A write that may have run must not reach a re-created collection (U2). In the
                // meta group, this only means that a drop has to finish first.
                AttemptResult::Dropping
                    if attempts.ambiguous && owner.group.gid() != GroupId::META =>
                {
                    return Err(attempts.unknown(owner.group.gid()));
                }
                AttemptResult::Dropping => {}
            }

            attempts.pause(&owner.group).await?;
        }
    }
}

impl Proposal for MetaOperation {
    fn fingerprint(&self) -> Fingerprint {
        self.fingerprint()
    }

    async fn route(
        &mut self,
        _: &Router<impl LocalNode>,
        cluster: &Cluster,
        _: &mut Attempts,
    ) -> Result<Destination, RequestError> {
        let owner = Owner { group: cluster.access(GroupId::META)?, shard: ShardId(0) };
        Ok(Destination { owner, collection: CollectionId(0), is_probe: false })
    }

    fn encode(&self, cluster: &Cluster, header: Header, attempts: &Attempts) -> Bytes {
        let actor = attempts.actor.as_deref().cloned();
        let wall_ms = wall_time_behind(cluster, header.issued_at_ms);
        MetaCommand { header, operation: self.clone(), actor, wall_ms }.encode()
    }
}

/// Returns the wall time if the meta group's time is ahead of it. Nodes check tokens against their
/// wall clocks, so a token that was dated in group time would then stay valid for too long.
fn wall_time_behind(cluster: &Cluster, issued_at_ms: u64) -> Option<u64> {
    let wall_ms = cluster.group(GroupId::META).ok()?.clock_ms();
    (issued_at_ms.saturating_sub(wall_ms) > CLOCK_TOLERANCE_MS).then_some(wall_ms)
}
