//! Transfers leadership to another voter.
//!
//! A node does this before it stops or loses its vote, when `fitness` finds it unfit to lead, and
//! when the control plane balances leaders.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::metrics::RaftMetrics;

use api::wire::peer;
use api::wire::peer::campaign_client::CampaignClient;
use api::{GroupId, NodeId};
use fitness::successors;

use crate::consensus::Types;
use crate::group::Group;
use crate::group::view::Cluster;

/// How long a node waits for a leadership transfer to complete, on a local network.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// A member is up to date if it replicates the leader's current log within this time plus two round
/// trips.
const UP_TO_DATE_WITHIN: Duration = Duration::from_secs(1);

/// Returns the timeout of a transfer. The transfer, the vote and the first heartbeat take two round
/// trips, and requesting the transfer may take two more.
fn transfer_timeout(cluster: &Cluster) -> Duration {
    TRANSFER_TIMEOUT + 4 * cluster.round_trip()
}

/// Requests that a group's `leader` transfer leadership to `to`, and waits for a limited time.
/// Failures are ignored.
pub async fn request_transfer(cluster: &Cluster, gid: GroupId, leader: NodeId, to: NodeId) {
    let call = async {
        if let Some(peer) = cluster.peer(leader) {
            let request =
                peer::HandOverRequest { route: Some(cluster.route(gid, leader)), to: to.0 };
            let _retried_later = CampaignClient::new(peer.control.clone()).hand_over(request).await;
        } else if let Ok(group) = cluster.group(gid) {
            to_voter(&group, cluster, to).await;
        }
    };
    let _late = tokio::time::timeout(transfer_timeout(cluster), call).await;
}

/// Transfers leadership to `node`, if it is a voter and up to date.
pub(super) async fn to_voter(group: &Group, cluster: &Cluster, node: NodeId) {
    let mut up_to_date = up_to_date(group, cluster, [node].into()).await;
    up_to_date
        .retain(|id| cluster.view().voters(group.gid).iter().all(|voters| voters.contains(id)));
    to_one_of(group, cluster, &up_to_date).await;
}

/// Returns those of the other `members` that are reachable and keep up with this leader's log.
pub async fn up_to_date(
    group: &Group,
    cluster: &Cluster,
    mut members: BTreeSet<NodeId>,
) -> BTreeSet<NodeId> {
    members.retain(|id| *id != cluster.me && cluster.is_reachable(*id));
    let last = group.handle.metrics().last_log_index;
    let has_it = |metrics: &RaftMetrics<Types>, id: &NodeId| {
        let matched = metrics.replication.as_ref().and_then(|all| *all.get(id)?);
        matched.map(|at| at.index) >= last
    };
    let all_have_it = |metrics: &_| members.iter().all(|id| has_it(metrics, id));
    let within = UP_TO_DATE_WITHIN + 2 * cluster.round_trip();
    let _late = group.handle.0.wait(Some(within)).metrics(all_have_it, "members keep up").await;
    let metrics = group.handle.metrics();
    members.retain(|id| has_it(&metrics, id));
    members
}

/// Transfers leadership to one of these voters, and waits for a limited time. The transfer may
/// fail.
pub async fn to_one_of(group: &Group, cluster: &Cluster, candidates: &BTreeSet<NodeId>) {
    let candidates = candidates.iter().map(|id| group.candidate(*id, 0));
    if let Some(candidate) = successors(group.gid, candidates).first() {
        start(group, cluster, candidate.id).await;
        let _late =
            tokio::time::timeout(transfer_timeout(cluster), taken_over(group, cluster.me)).await;
    }
}

async fn taken_over(group: &Group, me: NodeId) {
    let mut leadership = group.leadership.clone();
    let _stopped = leadership.wait_for(|now| now.leader.is_some_and(|leader| leader != me)).await;
}

/// Tries to transfer the leadership of every group that this node leads.
pub async fn transfer_all(cluster: &Cluster) {
    let me = cluster.me;
    let mut led = Vec::new();
    for group in cluster.view().led_by(me) {
        if let Some(successor) = best_follower(&group, cluster) {
            start(&group, cluster, successor).await;
            led.push(group);
        }
    }

    let transferred = futures::future::join_all(led.iter().map(|group| taken_over(group, me)));
    if tokio::time::timeout(transfer_timeout(cluster), transferred).await.is_err() {
        // This is expected when all nodes are stopped together.
        tracing::info!("some leadership transfers timed out; those groups will elect a leader");
    }
}

fn best_follower(group: &Group, cluster: &Cluster) -> Option<NodeId> {
    // A silent leader cannot announce a transfer.
    if cluster.view().standing.is_silent(group.gid) {
        return None;
    }

    let reachable = group.lags().into_iter().filter(|(id, _)| cluster.is_reachable(*id));
    let candidates = reachable.map(|(id, lag)| group.candidate(id, lag));
    successors(group.gid, candidates).first().map(|candidate| candidate.id)
}

/// Starts a transfer to a voter, and does not wait for its result.
pub async fn start(group: &Group, cluster: &Cluster, candidate: NodeId) {
    tracing::info!(
        group = %group.gid,
        candidate = cluster.name(candidate),
        "transferring leadership"
    );
    let _stopped = group.handle.transfer_to(candidate).await;
}
