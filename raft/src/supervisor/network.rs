//! Network: hands each of openraft's calls to the conversation it belongs to.
//!
//! One [`Link`] goes to one member for one group. openraft makes separate links
//! for entries, heartbeats and snapshots; they differ in the connection used.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use openraft::OptionalSend;
use openraft::base::BoxFuture;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    RaftNetworkFactory,
};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};

use api::wire::peer;
use api::{GroupId, Member, NodeId};

use crate::membership::view::Cluster;
use crate::node::binding::{Snapshot, Types, Vote};
use crate::node::group::LogReader;
use crate::node::space::Space;
use crate::replication::AppendResults;
use crate::replication::heartbeat;
use crate::transport::exchange::Exchange;
use crate::transport::peers::Peer;
use crate::{Timers, campaign, replication, snapshot};

/// How long openraft waits before it calls an unreachable member again.
const BACKOFF: Duration = Duration::from_millis(100);

/// Makes the links of one group.
#[derive(Clone)]
pub struct Network {
    pub(crate) group: GroupId,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) log: LogReader,
    pub(crate) space: Arc<Space>,
    pub(crate) timers: Timers,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: NodeId, _: &Member) -> Link {
        Link { network: self.clone(), to: target, heartbeat: false, heartbeats: None }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, _: &Member) -> Link {
        Link { network: self.clone(), to: target, heartbeat: true, heartbeats: None }
    }
}

/// The way to one member for one group.
pub struct Link {
    network: Network,
    to: NodeId,
    heartbeat: bool,
    /// How the last heartbeat went, for the next one.
    pub(crate) heartbeats: Option<Exchange<peer::AppendRequest, peer::AppendResponse>>,
}

impl Link {
    /// The member, if the view knows it and it can read what the cluster writes.
    pub fn peer(&self) -> Result<Arc<Peer>, Unreachable<Types>> {
        let unknown = || Unreachable::from_string(format!("node {} is no member", self.to));
        let cluster = &self.network.cluster;
        let peer = cluster.peer(self.to).ok_or_else(unknown)?;
        if peer
            .contact
            .answer()
            .is_some_and(|hello| hello.level < cluster.topology().cluster_version)
        {
            let why = format!("{} runs an older release than the cluster; upgrade it", peer.name);
            return Err(Unreachable::from_string(why));
        }
        Ok(peer)
    }

    /// Whether a leader of this node's that leads by `vote` still does, as far as its log
    /// knows.
    pub fn leads_by(&self, vote: &Vote) -> impl Fn() -> bool + Send + use<> {
        let (log, leader) = (self.network.log.clone(), vote.leader_id);
        move || log.vote().is_some_and(|vote| vote.leader_id == leader)
    }

    /// The index of the last entry that the member has acknowledged to this node as its leader.
    pub(crate) fn acknowledged(&self) -> Option<u64> {
        let metrics = self.network.cluster.group(self.network.group).ok()?.handle.metrics();
        Some((*metrics.replication.as_ref()?.get(&self.to)?)?.index)
    }

    /// The route of a message on this link.
    #[must_use]
    pub fn route(&self) -> peer::Route {
        self.network.cluster.route(self.network.group, self.to)
    }
}

/// The member cannot be reached now; openraft backs off before it tries again.
pub fn unreachable(why: impl ToString) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(why))
}

impl NetBackoff<Types> for Link {
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(BACKOFF)))
    }
}

impl NetStreamAppend<Types> for Link {
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        if self.heartbeat {
            // A follower gets its next heartbeat after this long at the latest, so before it
            // could start an election. openraft's own limit may be less than a round trip.
            let ttl = self.network.timers.election_min;
            Box::pin(heartbeat::send(self, requests, ttl))
        } else {
            Box::pin(replication::send_stream(self, requests, option.hard_ttl()))
        }
    }
}

impl NetVote<Types> for Link {
    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        campaign::ask_vote(self, &request, false, option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let mut ttl = option.hard_ttl();
        // With a disk that is nearly full this node stands later than others would, and
        // still in time for an answer: it may be the only one that can be elected.
        if self.network.space.metrics().is_short() {
            ttl /= 2;
            tokio::time::sleep(ttl).await;
        }
        campaign::ask_vote(self, &request, true, ttl).await
    }
}

impl NetTransferLeader<Types> for Link {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        campaign::tell_transfer(self, &request, option.hard_ttl()).await
    }
}

impl NetSnapshot<Types> for Link {
    type SnapshotData = state::SnapshotFile;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        snapshot::send(self, vote, snapshot, cancel).await
    }
}
