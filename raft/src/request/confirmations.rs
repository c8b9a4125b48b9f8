//! Confirms with a majority that this node is still the group's leader.
//!
//! This is one half of ReadIndex (Raft thesis, 6.4). openraft would send heartbeats to all
//! followers. Here a bare majority responds, each from its last vote alone: a follower that has not
//! voted for a newer leader cannot have helped to elect one before the read.
//!
//! Each round gets the effective membership from openraft's core. One sample is enough, because the
//! majorities of consecutive memberships share a member, which would reject a deposed leader.
//!
//! A follower that forms a majority with the leader runs the check itself. It sends its last vote,
//! and the leader responds with the read index, so the round takes one round trip instead of two.
//!
//! # Invariants
//!
//! * R3: a leader is confirmed by a majority of each voter set of its effective membership, each
//!   queried after the read arrived.

use std::collections::BTreeMap;
use std::sync::Arc;

use failpoints::InjectedBug;
use futures::StreamExt;
use futures::future::ready;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tonic::Status;

use api::wire::peer;
use api::wire::peer::campaign_client::CampaignClient;
use api::{GroupId, NodeId, majority};
use state::membership::decode_log_id;

use super::quorum::Quorum;
use crate::consensus::LeaderId;
use crate::consensus::handle::Handle;
use crate::consensus::message;
use crate::group::LogReader;
use crate::group::read_index::{ReadIndex, are_majority};
use crate::group::view::Cluster;
use crate::transport::exchange::Exchange;

type ConfirmStream = Arc<Exchange<peer::ConfirmRequest, peer::ConfirmResponse>>;

/// Runs the leadership checks of one group.
pub struct Confirmations {
    group: GroupId,
    cluster: Arc<Cluster>,
    log: LogReader,
    quorum: Quorum,
    /// The stream to each member, and the vote that all of its requests carry. So the response to
    /// a later request also confirms an earlier round. The lock is never held across an await.
    streams: Mutex<BTreeMap<NodeId, (peer::Vote, ConfirmStream)>>,
}

impl Confirmations {
    /// Creates the checker, with no stream open. `log` is this node's log of the group.
    pub fn new(group: GroupId, cluster: Arc<Cluster>, log: LogReader) -> Self {
        Self { group, cluster, log, quorum: Quorum::default(), streams: Mutex::default() }
    }

    /// Returns this node's leader id, if a majority confirms that it led the group at some moment
    /// after the call began.
    pub async fn confirm(&self, handle: &Handle) -> Option<LeaderId> {
        let mine = self.log.vote().filter(|vote| vote.leader_id.node_id == self.cluster.me)?;
        let vote = message::vote(&mine);
        let call =
            async |member| self.call(member, vote).await.is_ok_and(|response| response.follows);

        let membership = handle.effective_membership().await?;
        self.streams.lock().retain(|id, _| membership.get_node(id).is_some());

        if InjectedBug::LearnerCounted.is_active() {
            let others = membership.nodes().filter(|(id, _)| **id != self.cluster.me);
            let responses: FuturesUnordered<_> = others.map(|(id, _)| call(*id)).collect();
            let needed = majority::size(membership.voter_ids().count()) - 1;
            let agreed = responses.filter(|agrees| ready(*agrees)).take(needed).count().await;
            return (agreed == needed).then_some(mine.leader_id);
        }

        self.quorum
            .agrees(self.cluster.me, membership.get_joint_config(), call)
            .await
            .then_some(mine.leader_id)
    }

    /// Gets a read index that this follower's own vote confirms. Returns `None` if the leader has
    /// to run a round instead.
    pub async fn confirm_with(&self, leader: NodeId) -> Option<ReadIndex> {
        // The view only saves a useless call. The leader decides by its effective membership.
        if !are_majority(self.cluster.view().voters(self.group), leader, self.cluster.me) {
            return None;
        }
        let last = self.log.vote().filter(|vote| vote.leader_id.node_id == leader)?;
        let response = self.call(leader, message::vote(&last)).await.ok()?;
        Some(decode_log_id(&response.read_index?).into())
    }

    async fn call(
        &self,
        member: NodeId,
        vote: peer::Vote,
    ) -> Result<peer::ConfirmResponse, Status> {
        let stream = self.stream(member, vote).ok_or_else(|| Status::not_found("not a member"))?;
        let route = Some(self.cluster.route(self.group, member));
        let response = stream.call(peer::ConfirmRequest { route, vote: Some(vote) }).await;
        if response.is_err() {
            self.streams.lock().retain(|_, (_, kept)| !Arc::ptr_eq(kept, &stream));
        }
        response
    }

    fn stream(&self, member: NodeId, vote: peer::Vote) -> Option<ConfirmStream> {
        let mut streams = self.streams.lock();
        if let Some((carried, stream)) = streams.get(&member)
            && *carried == vote
            && stream.is_open()
        {
            return Some(Arc::clone(stream));
        }
        let mut client = CampaignClient::new(self.cluster.peer(member)?.control.clone());
        let stream = Arc::new(Exchange::new(|checks| async move { client.confirm(checks).await }));
        streams.insert(member, (vote, Arc::clone(&stream)));
        Some(stream)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::Vote;
    use crate::group::follows;

    #[test]
    fn only_a_member_whose_last_vote_is_for_the_leader_confirms_it() {
        let leader = Vote::new_committed(3, NodeId(1));
        for last in [Vote::new(3, NodeId(1)), Vote::new_committed(3, NodeId(1))] {
            assert!(follows(Some(&last), &leader));
        }
        for last in [Vote::new(3, NodeId(2)), Vote::new(4, NodeId(1)), Vote::new(2, NodeId(1))] {
            assert!(!follows(Some(&last), &leader), "{last}");
        }
        assert!(!follows(None, &leader));
    }
}
