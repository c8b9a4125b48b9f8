//! Handle: one group's openraft instance, in this system's words.
//!
//! Its errors become refusals here: what openraft certainly did not append is
//! not applied, everything else that has no answer is unknown.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{
    ClientWriteError, Fatal, ForwardToLeader, InitializeError, LinearizableReadError, RaftError,
};
use openraft::metrics::RaftMetrics;
use openraft::raft::{
    AppendEntriesRequest, Precondition, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{LinearizerOption, ReadPolicy};
use tokio::sync::oneshot;
use tokio::time::Instant;

use api::meter::DurationHistogram;
use api::{CommandResults, GroupId, Member, NodeId, Payload, Unavailable};

use crate::consensus::{
    AppendResult, Callback, EntryContent, LeaderId, LogId, Membership, ProposalResult, Snapshot,
    StoredMembership, Types, Vote,
};

/// A stream of append results, boxed.
pub type AppendResults =
    std::pin::Pin<Box<dyn Stream<Item = Result<AppendResult, Fatal<Types>>> + Send>>;

/// One group's openraft instance. Clones share it.
#[derive(Clone)]
pub struct Handle(pub Raft<Types, state::Store>);

impl Handle {
    /// Puts one payload into the log and waits until it is applied. Records in `commits`
    /// how long it took until a majority had it.
    pub async fn propose(
        &self,
        group: GroupId,
        payload: Payload,
        commits: Arc<DurationHistogram>,
    ) -> Result<CommandResults, Unavailable> {
        let (begun, (done, outcome)) = (Instant::now(), oneshot::channel());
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

    /// The entry that a linearizable read must see applied, if its leader led after the call
    /// (the other half of a read: [`crate::request::confirmations`]). Where a follower will
    /// serve the read, `tell_followers` at once that they may apply so far.
    pub async fn read_index(
        &self,
        group: GroupId,
        tell_followers: bool,
    ) -> Result<LogId, Unavailable> {
        let linearizer = if tell_followers {
            self.0.get_read_linearizer(ReadPolicy::ReadIndex).await
        } else {
            // Without a heartbeat, unless the last one was heard too long ago to matter.
            self.0.get_read_linearizer(LinearizerOption::new(None, true)).await
        };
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

    /// The membership in force, from the core: openraft's metrics may lag. `None`: stopped.
    pub async fn effective_membership(&self) -> Option<Arc<StoredMembership>> {
        self.0.with_raft_state(|state| Arc::clone(state.membership_state.effective())).await.ok()
    }

    /// As whom `me` leads, and the membership, if that is committed.
    pub async fn committed_membership(
        &self,
        me: NodeId,
    ) -> Option<(LeaderId, Arc<StoredMembership>)> {
        let look = self.0.with_raft_state(move |state| {
            let (vote, memberships) = (state.vote_ref(), &state.membership_state);
            let leads = vote.committed && vote.leader_id.node_id == me;
            let is_committed = memberships.committed().log_id() == memberships.effective().log_id();
            (leads && is_committed).then(|| (vote.leader_id, Arc::clone(memberships.effective())))
        });
        look.await.ok()?
    }

    /// Appends the `next` membership if `leader` still leads under the `last` one, and waits
    /// until it is applied.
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
            tracing::debug!(%group, %error, "a change of the membership got no answer");
            Unavailable::Unknown { group, waited: std::time::Duration::ZERO }
        })
    }

    /// Answers a vote or a pre-vote.
    pub async fn vote(
        &self,
        request: VoteRequest<Types>,
        pre_vote: bool,
    ) -> Result<VoteResponse<Types>, RaftError<Types>> {
        if pre_vote { self.0.pre_vote(request).await } else { self.0.vote(request).await }
    }

    /// Hears that the leader wants to hand over.
    pub async fn hear_transfer(
        &self,
        request: TransferLeaderRequest<Types>,
    ) -> Result<TransferLeaderResponse<Types>, Fatal<Types>> {
        self.0.handle_transfer_leader(request).await
    }

    /// Forgets that `gone`, whom this member follows, was heard a moment ago: who stands
    /// from now on gets its vote without waiting for the end of that leader's lease.
    pub async fn release(&self, term: u64, gone: NodeId) -> Result<(), Fatal<Types>> {
        // What the leader would have said itself. Nobody takes over by this alone.
        let from = Vote::new_committed(term, gone);
        let told = self.0.handle_transfer_leader(TransferLeaderRequest::new(from, gone, None));
        told.await.map(drop)
    }

    /// Stands for election, if a majority would give its vote.
    pub async fn stand(&self) -> Result<(), Fatal<Types>> {
        self.0.trigger().elect(true).await
    }

    /// Appends what the leader streams; results come in the same order.
    pub fn append<S>(&self, requests: S) -> AppendResults
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        self.0.stream_append(requests).boxed()
    }

    /// Replaces the state by a received snapshot.
    pub async fn install(
        &self,
        vote: Vote,
        snapshot: Snapshot,
    ) -> Result<SnapshotResponse<Types>, Fatal<Types>> {
        self.0.install_full_snapshot(vote, snapshot).await
    }

    /// The newest snapshot on disk.
    pub async fn snapshot(&self) -> Option<Snapshot> {
        self.0.get_snapshot().await.ok().flatten()
    }

    /// Writes the first membership, unless there is one.
    pub async fn initialize(
        &self,
        members: BTreeMap<NodeId, Member>,
    ) -> Result<(), RaftError<Types, InitializeError<Types>>> {
        self.0.initialize(members).await
    }

    /// Whether the group has a membership here.
    pub async fn is_initialized(&self) -> Result<bool, Fatal<Types>> {
        self.0.is_initialized().await
    }

    /// Starts a snapshot.
    pub async fn build_snapshot(&self) -> Result<(), Fatal<Types>> {
        self.0.trigger().snapshot().await
    }

    /// Forgets the log's entries up to `upto` as far as a snapshot has them. A leader does it
    /// when it is not sending any of them.
    pub async fn purge_log(&self, upto: u64) -> Result<(), Fatal<Types>> {
        self.0.trigger().purge_log(upto).await
    }

    /// Hands leadership to another voter.
    pub async fn transfer_to(&self, node: NodeId) -> Result<(), Fatal<Types>> {
        self.0.trigger().transfer_leader(node).await
    }

    /// All figures, as they stand.
    #[must_use]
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
        // A leader without a recent quorum, or one that is handing over.
        _ => Unavailable::NoLeader { group },
    }
}
