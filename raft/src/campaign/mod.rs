//! Elections and leadership transfer.
//!
//! openraft decides when to campaign and which candidate wins. This module carries votes, pre-votes
//! and transfers between nodes: `request_vote` and `send_transfer` send them, and
//! [`CampaignService`] handles them. The service also handles the leadership checks of linearizable
//! reads ([`crate::request::confirmations`]).
//!
//! Election timeouts are part of openraft's configuration, and the log supplies the last log id
//! that candidates are compared by. After an unclean stop, a `survey` restricts votes further. On
//! slow disks, `consensus::election_hold` delays the next election.
//!
//! # Invariants
//!
//! * C1: a granted vote is on disk before its response leaves the node (the log's `save_vote`
//!   returns only then).
//! * C2: a member that cannot be reached grants no pre-vote.

pub mod failover;
pub mod idle;
pub mod survey;
pub mod transfer;

use std::sync::Arc;
use std::time::Duration;

use failpoints::CrashPoint;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use openraft::errors::RPCError;
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse};
use tonic::{Request, Response, Status, Streaming};

use api::wire::peer;
use api::wire::peer::campaign_client::CampaignClient;
use api::wire::peer::campaign_server::Campaign;
use state::membership::encode_log_id;

use crate::consensus::Types;
use crate::consensus::message;
use crate::group::Group;
use crate::group::link::{Link, Network, unreachable};
use crate::group::registry::{GroupRegistry, peer_name, reject};

/// Requests a member's vote or pre-vote.
pub(crate) async fn request_vote(
    link: &Link,
    request: &VoteRequest<Types>,
    pre_vote: bool,
    ttl: Duration,
) -> Result<VoteResponse<Types>, RPCError<Types>> {
    let Network { cluster, group: gid, .. } = &link.network;
    let group = cluster.group(*gid).map_err(unreachable)?;
    // openraft counts a candidate's own vote without asking, so it must get no others (C7).
    if !group.may_vote_for(request.last_log_id) {
        return Err(unreachable("another voter may have a newer log"));
    }
    if pre_vote && group.awaits_election() {
        return Err(unreachable("the last election may still succeed"));
    }
    // A replica that is closed meanwhile must not wait for this call.
    drop(group);

    let mut client = CampaignClient::new(link.peer()?.control.clone());
    let call = client.vote(message::vote_request(link.route(), request, pre_vote));
    let response = tokio::time::timeout(ttl, call).await.map_err(unreachable)?;
    let response = response.map_err(unreachable)?.into_inner();
    let response = message::read_vote_response(response).map_err(unreachable)?;

    if let Ok(group) = cluster.group(*gid) {
        group.survey.record(link.to, response.last_log_id);
    }
    Ok(response)
}

/// Notifies a member that the leader is transferring leadership.
pub(crate) async fn send_transfer(
    link: &Link,
    request: &TransferLeaderRequest<Types>,
    ttl: Duration,
) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
    let mut client = CampaignClient::new(link.peer()?.control.clone());
    let call = client.transfer(message::transfer(link.route(), request));
    let response = tokio::time::timeout(ttl, call).await.map_err(unreachable)?;
    let rejection = message::read_transfer_response(response.map_err(unreachable)?.into_inner());
    Ok(rejection.map_err(unreachable)?.map_or(Ok(()), Err))
}

/// Handles votes, leadership transfers and leadership checks.
pub struct CampaignService(pub Arc<GroupRegistry>);

#[tonic::async_trait]
impl Campaign for CampaignService {
    type ConfirmStream = BoxStream<'static, Result<peer::ConfirmResponse, Status>>;

    async fn vote(
        &self,
        request: Request<peer::VoteRequest>,
    ) -> Result<Response<peer::VoteResponse>, Status> {
        let group = caught_up(self.0.group(&request, |message| message.route.as_ref())?)?;
        let message = request.into_inner();
        let pre_vote = message.pre_vote;
        let request = message::read_vote_request(message, group.log.vote());
        let request = request.map_err(|bad| reject(&bad))?;

        let candidate = request.vote.leader_id.node_id;
        let last = request.last_log_id;
        group.survey.record(candidate, last);

        // A pre-vote yields the vote and the last log id for a rejection, and changes nothing.
        let may_grant = group.may_vote_for(last);
        let response = group.handle.vote(request, pre_vote || !may_grant).await;
        let mut response = response.map_err(|fatal| Status::unavailable(fatal.to_string()))?;
        // This is checked last, because the request may have waited for a vote to be saved.
        let is_premature = pre_vote && group.awaits_election();
        response.vote_granted &= may_grant && !is_premature;
        if response.last_log_id > last {
            group.stale_candidate.send_replace(Some(candidate));
        }

        CrashPoint::VoteResponding.reached();
        Ok(Response::new(message::vote_response(&response)))
    }

    async fn confirm(
        &self,
        request: Request<Streaming<peer::ConfirmRequest>>,
    ) -> Result<Response<Self::ConfirmStream>, Status> {
        let name = peer_name(&request)?;
        let groups = Arc::clone(&self.0);
        let responses = request.into_inner().and_then(move |check| {
            let group = groups.group_of(check.route.as_ref(), &name);
            async move {
                let group = group?;
                let sender = check.route.unwrap_or_default().from.into();
                let vote = message::read_vote(check.vote).map_err(|bad| reject(&bad))?;
                let entry = group.read_index_with(sender, &vote).await;
                let read_index = entry.as_ref().map(encode_log_id);
                Ok::<_, Status>(peer::ConfirmResponse { follows: group.follows(&vote), read_index })
            }
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn hand_over(
        &self,
        request: Request<peer::HandOverRequest>,
    ) -> Result<Response<peer::Blank>, Status> {
        let group = self.0.group(&request, |message| message.route.as_ref())?;
        if let Some(cluster) = self.0.cluster() {
            transfer::to_voter(&group, &cluster, request.get_ref().to.into()).await;
        }
        Ok(Response::new(peer::Blank {}))
    }

    async fn transfer(
        &self,
        request: Request<peer::TransferRequest>,
    ) -> Result<Response<peer::TransferResponse>, Status> {
        let group = caught_up(self.0.group(&request, |message| message.route.as_ref())?)?;
        let request = message::read_transfer(request.into_inner()).map_err(|bad| reject(&bad))?;
        let response = group.handle.handle_transfer(request).await;
        let response = response.map_err(|fatal| Status::unavailable(fatal.to_string()))?;
        Ok(Response::new(message::transfer_response(response.as_ref().err())))
    }
}

/// Rejects the request if the replica is still catching up, because it must not take part in
/// elections yet (C5).
fn caught_up(group: Arc<Group>) -> Result<Arc<Group>, Status> {
    group
        .has_caught_up()
        .then_some(group)
        .ok_or(Status::failed_precondition("the replica is still catching up"))
}
