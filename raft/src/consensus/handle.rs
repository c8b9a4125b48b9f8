//! Wraps one group's openraft instance.
//!
//! openraft's errors are converted to [`Unavailable`] here. A proposal that was certainly not
//! appended is reported as not applied. Any other proposal without a result is reported as unknown.

use std::sync::Arc;

use futures::{Stream, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{
    ClientWriteError, Fatal, ForwardToLeader, LinearizableReadError, RaftError,
};
use openraft::metrics::RaftMetrics;
use openraft::raft::{
    AppendEntriesRequest, Precondition, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{LinearizerOption, Raft};
use tokio::sync::oneshot;
use tokio::time::Instant;

use api::{CommandResults, GroupId, NodeId, Payload, Unavailable};
use runtime::meter::DurationHistogram;

use crate::consensus::storage::StateMachine;
use crate::consensus::{
    AppendResult, Callback, EntryContent, LeaderId, LogId, Membership, ProposalResult, Snapshot,
    StoredMembership, Types, Vote,
};

/// A boxed stream of append results.
pub type LocalAppendResults =
    std::pin::Pin<Box<dyn Stream<Item = Result<AppendResult, Fatal<Types>>> + Send>>;

/// One group's openraft instance. Clones share it.
#[derive(Clone)]
pub struct Handle(pub Raft<Types, StateMachine>);

impl Handle {
    /// Appends one payload to the log and waits until it is applied. Records the commit latency in
    /// `commits`.
    pub async fn propose(
        &self,
        group: GroupId,
        payload: Payload,
        commits: Arc<DurationHistogram>,
    ) -> Result<CommandResults, Unavailable> {
        let begun = Instant::now();
        let (done, outcome) = oneshot::channel();
        let committed = move || commits.record(begun.elapsed());
        let callback = Callback::new(committed, move |result: ProposalResult| {
            let _gone = done.send(result);
        });

        let proposed = self.0.client_write_ff(payload, Some(callback)).await;
        if proposed.is_err() {
            return Err(Unavailable::Stopping);
        }

        let unknown = Unavailable::Unknown { group, waited: std::time::Duration::ZERO };
        match outcome.await {
            Ok(Ok(written)) => Ok(written.data),
            Ok(Err(ClientWriteError::ForwardToLeader(forward))) => Err(not_leader(group, &forward)),
            // Discarded entries may yet commit through another leader.
            Ok(Err(_)) | Err(_) => Err(unknown),
        }
    }

    /// Returns the entry that a linearizable read must wait for.
    ///
    /// The result is only valid if the entry's leader still led after this call began, which
    /// [`crate::request::confirmations`] checks.
    pub async fn read_index(&self, group: GroupId) -> Result<LogId, Unavailable> {
        // Sends no heartbeat, unless the last acknowledged one is too old.
        let linearizer = self.0.get_read_linearizer(LinearizerOption::new(None, true)).await;
        match linearizer {
            Ok(linearizer) => Ok(*linearizer.read_log_id().log_id()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(not_leader(group, &forward))
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(Unavailable::NoLeader { group })
            }
            Err(RaftError::Fatal(_)) => Err(Unavailable::Stopping),
        }
    }

    /// Returns the effective membership from openraft's core, because its metrics may lag. Returns
    /// `None` if the group has stopped.
    pub(crate) async fn effective_membership(&self) -> Option<Arc<StoredMembership>> {
        self.0.with_raft_state(|state| Arc::clone(state.membership_state.effective())).await.ok()
    }

    /// Returns the leader id and the membership, if `me` is the leader and the membership is
    /// committed.
    pub async fn committed_membership(
        &self,
        me: NodeId,
    ) -> Option<(LeaderId, Arc<StoredMembership>)> {
        let query = self.0.with_raft_state(move |state| {
            let vote = state.vote_ref();
            let memberships = &state.membership_state;
            let leads = vote.committed && vote.leader_id.node_id == me;
            let is_committed = memberships.committed().log_id() == memberships.effective().log_id();
            (leads && is_committed).then(|| (vote.leader_id, Arc::clone(memberships.effective())))
        });
        query.await.ok()?
    }

    /// Appends the `next` membership and waits until it is applied. Fails unless `leader` still
    /// leads and `last` is still the latest membership.
    pub async fn append_membership(
        &self,
        group: GroupId,
        leader: LeaderId,
        last: &StoredMembership,
        next: Membership,
    ) -> Result<(), Unavailable> {
        let conditions = [
            Precondition::CommittedLeaderId { committed_leader_id: leader },
            Precondition::LastMembershipLogId { last_membership_log_id: *last.log_id() },
        ];
        let appended = self.0.append_membership(next, EntryContent::Blank, conditions).await;
        appended.map(drop).map_err(|error| {
            tracing::debug!(%group, %error, "a membership change failed; its outcome is unknown");
            Unavailable::Unknown { group, waited: std::time::Duration::ZERO }
        })
    }

    /// Handles a vote or pre-vote request.
    pub async fn vote(
        &self,
        request: VoteRequest<Types>,
        pre_vote: bool,
    ) -> Result<VoteResponse<Types>, RaftError<Types>> {
        if pre_vote { self.0.pre_vote(request).await } else { self.0.vote(request).await }
    }

    /// Handles the leader's request to transfer leadership.
    pub(crate) async fn handle_transfer(
        &self,
        request: TransferLeaderRequest<Types>,
    ) -> Result<TransferLeaderResponse<Types>, Fatal<Types>> {
        self.0.handle_transfer_leader(request).await
    }

    /// Ends this member's lease on the leader `gone`, so that it grants votes to candidates without
    /// waiting for the lease to expire.
    pub async fn release(&self, term: u64, gone: NodeId) -> Result<(), Fatal<Types>> {
        // Imitates a transfer from the leader to itself, which makes no other node campaign.
        let from = Vote::new_committed(term, gone);
        let handled = self.0.handle_transfer_leader(TransferLeaderRequest::new(from, gone, None));
        handled.await.map(drop)
    }

    /// Campaigns for leadership, starting with a pre-vote.
    pub async fn campaign(&self) -> Result<(), Fatal<Types>> {
        self.0.trigger().elect(true).await
    }

    /// Appends the entries that the leader streams. Results are returned in request order.
    pub fn append<S>(&self, requests: S) -> LocalAppendResults
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        self.0.stream_append(requests).boxed()
    }

    /// Replaces the state with a received snapshot.
    pub async fn install(
        &self,
        vote: Vote,
        snapshot: Snapshot,
    ) -> Result<SnapshotResponse<Types>, Fatal<Types>> {
        self.0.install_full_snapshot(vote, snapshot).await
    }

    /// Purges log entries up to `upto`, as far as a checkpoint covers them. A leader defers the
    /// purge while it is replicating any of them.
    pub(crate) async fn purge_log(&self, upto: u64) -> Result<(), Fatal<Types>> {
        /// A slow checkpoint must not hold up the other groups. The caller tries again.
        const CHECKPOINT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);

        // openraft learns of a checkpoint only as the result of a snapshot build.
        let is_covered =
            |metrics: &RaftMetrics<Types>| metrics.snapshot.is_some_and(|last| last.index >= upto);
        if !is_covered(&self.metrics()) {
            self.0.trigger().snapshot().await?;
            let _late =
                self.0.wait(Some(CHECKPOINT_TIMEOUT)).metrics(is_covered, "checkpoint").await;
        }
        self.0.trigger().purge_log(upto).await
    }

    /// Starts transferring leadership to another voter.
    pub async fn transfer_to(&self, node: NodeId) -> Result<(), Fatal<Types>> {
        self.0.trigger().transfer_leader(node).await
    }

    /// Returns a copy of openraft's current metrics.
    pub fn metrics(&self) -> RaftMetrics<Types> {
        self.0.metrics().borrow_watched().clone()
    }

    /// Stops the group's tasks.
    pub async fn shutdown(&self) {
        let stopped = self.0.shutdown().await;
        if let Err(error) = stopped {
            tracing::warn!(%error, "a group did not stop cleanly");
        }
    }
}

fn not_leader(group: GroupId, forward: &ForwardToLeader<Types>) -> Unavailable {
    use openraft::errors::ForwardReason;
    match (&forward.reason, forward.leader_id) {
        (ForwardReason::NotLeader, Some(leader)) => {
            Unavailable::NotLeader { group, leader: Some(leader) }
        }
        // This node leads but has no recent quorum, or is transferring leadership.
        _ => Unavailable::NoLeader { group },
    }
}
