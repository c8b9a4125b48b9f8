//! Implements openraft's network traits by dispatching each call to its protocol module.
//!
//! A [`Link`] connects one group's replica to one other member. openraft creates separate links for
//! entries, heartbeats and snapshots, and each kind uses its own connection.

use std::future::Future;
use std::time::Duration;

use futures::Stream;
use openraft::OptionalSend;
use openraft::base::BoxFuture;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    RaftNetworkFactory,
};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};

use api::{Member, NodeId, majority};

use crate::campaign;
use crate::consensus::{Snapshot, Types, Vote};
use crate::group::link::{Link, Network};
use crate::replication;
use crate::replication::AppendResults;
use crate::replication::heartbeat;
use crate::snapshot;

/// How long openraft waits before it calls an unreachable member again.
const BACKOFF: Duration = Duration::from_millis(100);

/// How long a candidate waits for a vote. The voter syncs it first, and openraft counts a late one.
const VOTE_TIMEOUT: Duration = Duration::from_secs(12);

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: NodeId, _: &Member) -> Link {
        Link {
            network: self.clone(),
            to: target,
            heartbeat: false,
            heartbeats: None,
            transfers: Default::default(),
        }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, _: &Member) -> Link {
        Link {
            network: self.clone(),
            to: target,
            heartbeat: true,
            heartbeats: None,
            transfers: Default::default(),
        }
    }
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
        _: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        if self.heartbeat {
            // With this timeout, the next heartbeat is sent before the follower could start an
            // election. openraft's own limit may be less than a round trip.
            let ttl = self.network.timers.election_min;
            Box::pin(heartbeat::send(self, requests, ttl))
        } else {
            Box::pin(replication::send_stream(self, requests))
        }
    }
}

impl NetVote<Types> for Link {
    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        campaign::request_vote(self, &request, false, VOTE_TIMEOUT).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let mut ttl = option.hard_ttl();
        // A delay lets better candidates campaign first. It leaves time for the response, because
        // this node may be the only electable one.
        if is_outranked(&self.network) {
            ttl /= 2;
            tokio::time::sleep(ttl).await;
        }
        campaign::request_vote(self, &request, true, ttl).await
    }
}

/// Whether another reachable voter would lead better than this node.
fn is_outranked(Network { cluster, space, group, .. }: &Network) -> bool {
    let own = cluster.candidate(space, cluster.me);
    let voters = majority::ids(cluster.view().voters(*group));
    let mut reachable = voters.into_iter().filter(|id| cluster.is_reachable(*id));
    reachable.any(|id| cluster.candidate(space, id).outranks(&own))
}

impl NetTransferLeader<Types> for Link {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        campaign::send_transfer(self, &request, option.hard_ttl()).await
    }
}

impl NetSnapshot<Types> for Link {
    type SnapshotData = state::SnapshotHandle;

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
