//! Requests the last log ids of the other voters after an unclean stop, until a leader is heard.
//!
//! The request is a pre-vote for term 0. Every release responds to it with its last log id, and
//! changes nothing. It also carries this replica's own id, so one direction of a link is enough.
//! [`crate::group::survey`] decides what follows from the responses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::raft::VoteRequest;
use tokio::time::{sleep, timeout};

use api::wire::peer::campaign_client::CampaignClient;
use api::{NodeId, majority};

use crate::consensus::{Vote, message};
use crate::group::Group;
use crate::group::survey::SILENCE_MAX;
use crate::group::view::Cluster;

/// The pause between two rounds. It is short against an election timeout, because a voter that
/// starts later and has no survey of its own is noticed only in the next round.
const PAUSE: Duration = Duration::from_millis(200);

/// How long a round waits for a response. Several rounds must fit into [`SILENCE_MAX`].
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the replica's survey, if it has one, and ends it once the group has a leader.
pub async fn run(cluster: Arc<Cluster>, group: Arc<Group>) {
    if !group.survey.is_running() {
        return;
    }

    let mut leadership = group.leadership.clone();
    let has_leader = async { leadership.wait_for(|now| now.leader.is_some()).await.is_ok() };
    let has_leader = tokio::select! {
        biased;
        has_leader = has_leader => has_leader,
        () = query_voters(&cluster, &group) => false,
    };
    if has_leader {
        group.survey.end();
    }
}

/// Queries all other voters in rounds, for ever.
async fn query_voters(cluster: &Cluster, group: &Group) {
    let mut logged = BTreeSet::new();
    loop {
        let mut others = majority::ids(cluster.view().voters(group.gid));
        others.remove(&cluster.me);
        let queries = others.into_iter().map(|voter| query(cluster, group, voter));
        let silent: BTreeSet<_> =
            join_all(queries).await.into_iter().filter_map(Result::err).collect();

        if !silent.is_subset(&logged) {
            tracing::info!(
                group = %group.gid,
                silent = cluster.names(&silent),
                "after an unclean stop, votes wait up to {SILENCE_MAX:?} for silent voters"
            );
            logged.extend(silent);
        }
        sleep(PAUSE).await;
    }
}

/// Records the voter's last log id. The error is the voter, if it does not respond.
async fn query(cluster: &Cluster, group: &Group, voter: NodeId) -> Result<(), NodeId> {
    let peer = cluster.peer(voter).ok_or(voter)?;
    let mut client = CampaignClient::new(peer.control.clone());
    let request = VoteRequest::new(Vote::new(0, cluster.me), group.log.last_log_id());
    let request = message::vote_request(cluster.route(group.gid, voter), &request, true);

    let Ok(Ok(response)) = timeout(RESPONSE_TIMEOUT, client.vote(request)).await else {
        return Err(voter);
    };
    let response = message::read_vote_response(response.into_inner()).map_err(|_| voter)?;
    group.survey.record(voter, response.last_log_id);
    Ok(())
}
