//! Transfers leadership to another voter.
//!
//! A node does this before it stops or loses its vote, when its disk is nearly full or slow, when
//! it is stalled in another group, and when the control plane balances leaders.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::metrics::RaftMetrics;

use api::wire::peer;
use api::wire::peer::campaign_client::CampaignClient;
use api::{GroupId, NodeId, majority};
use space::{Space, Work};

use crate::consensus::Types;
use crate::group::Group;
use crate::group::view::Cluster;
use crate::node::Node;

/// How long a node waits for a leadership transfer to complete, on a local network.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a node checks whether its disk is nearly full or slow.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after such a transfer, during which the node keeps any leadership that returns to it.
/// This stops groups from bouncing between nodes whose disks are all nearly full.
const PAUSE: Duration = Duration::from_secs(10);

/// The most entries that a follower may lag by and still take over promptly. It must receive them
/// first, and the group has no leader meanwhile.
const LAG_MAX: u64 = 16;

/// A member is up to date if it replicates the leader's current log within this time plus two round
/// trips.
const UP_TO_DATE_WITHIN: Duration = Duration::from_secs(1);

/// A disk is slow if it has still not flushed an entry this long after the entry was committed.
const SLOW: Duration = Duration::from_millis(200);

/// How many of the last eight checks must find the disk slow before leadership is transferred.
const SLOW_CHECKS: u32 = 3;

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
    if let Some(candidate) = choose(group.gid, candidates.iter()) {
        start_transfer(group, cluster, *candidate).await;
        let _late =
            tokio::time::timeout(transfer_timeout(cluster), taken_over(group, cluster.me)).await;
    }
}

/// Chooses a candidate by group id, so that the groups spread over the candidates.
fn choose<T>(gid: GroupId, mut candidates: impl ExactSizeIterator<Item = T>) -> Option<T> {
    let turn = gid.0 as usize % candidates.len().max(1);
    candidates.nth(turn)
}

async fn taken_over(group: &Group, me: NodeId) {
    let mut leadership = group.leadership.clone();
    let _stopped = leadership.wait_for(|now| now.leader.is_some_and(|leader| leader != me)).await;
}

/// Tries to transfer the leadership of every group that this node leads.
pub(crate) async fn transfer_all(cluster: &Cluster, space: &Space) {
    let me = cluster.me;
    let mut led = cluster.view().led_by(me);
    led.retain(|group| !followers(group, cluster).is_empty());

    for group in &led {
        let followers = followers(group, cluster);
        // The follower with the longest log takes over fastest, but avoid one with a slow or
        // full disk, because it would not lead for long.
        let candidate = followers.iter().min_by_key(|(id, lag)| {
            let is_slow = cluster.view().hello_response(*id).is_some_and(|hello| hello.slow_disk);
            let unfit = *lag > LAG_MAX || is_slow || space.disks.is_short(*id);
            (unfit, *lag)
        });
        if let Some((candidate, _)) = candidate {
            start_transfer(group, cluster, *candidate).await;
        }
    }

    let transferred = futures::future::join_all(led.iter().map(|group| taken_over(group, me)));
    if tokio::time::timeout(transfer_timeout(cluster), transferred).await.is_err() {
        // This is expected when all nodes are stopped together.
        tracing::info!("some leadership transfers timed out; those groups will elect a leader");
    }
}

/// Transfers leaderships to nodes with disk headroom whenever this node's disk is nearly full or
/// slow, or the node is failing. It keeps leading until one of them takes over.
pub(crate) async fn watch_disk(node: Arc<Node>, cluster: Arc<Cluster>) {
    let mut slow_checks = 0_u8;
    loop {
        let lags = lags(&cluster).await;
        slow_checks = slow_checks << 1 | u8::from(lags);
        let is_slow = lags && slow_checks.count_ones() >= SLOW_CHECKS;
        if is_slow {
            if !node.avoids_leading() {
                tracing::warn!(
                    "this node's disk is much slower than its peers'; yielding leadership"
                );
            }
            node.slowness.lock().record_fault();
        }

        let is_urgent = cluster.view().standing.yields || !node.space.allows(Work::Write);
        let is_unfit = is_slow || is_urgent;
        let transferred = is_unfit && transfer_to_healthy(&cluster, &node.space, is_urgent).await;
        tokio::time::sleep(if transferred { PAUSE } else { POLL_INTERVAL }).await;
    }
}

/// Whether this node's disk is slow to flush entries that a group it leads has already committed.
async fn lags(cluster: &Cluster) -> bool {
    let led = cluster.view().led_by(cluster.me).into_iter();
    let mut led: Vec<_> = led.map(|group| (group.committed().map(|at| at.index), group)).collect();
    let lags = |(committed, group): &(_, Arc<Group>)| group.log.flushed_index() < *committed;
    led.retain(lags);
    if !led.is_empty() {
        tokio::time::sleep(SLOW).await;
    }
    led.iter().any(lags)
}

/// Starts transferring each group that this node leads to a healthy follower. Returns whether any
/// transfer was started. If it `is_urgent`, a follower that was slow recently is the last resort.
async fn transfer_to_healthy(cluster: &Cluster, space: &Space, is_urgent: bool) -> bool {
    let view = cluster.view();
    let is_fast = |id| view.hello_response(id).is_some_and(|hello| !hello.slow_disk);
    let will_do = |id| is_urgent && view.report(id).is_some_and(|report| !report.has_fault());
    let has_space = |id| {
        space.disks.has_headroom(id)
            || (!space.allows(Work::Delete) && space.disks.is_above_floor(id))
    };

    let mut started = false;
    for group in &view.led_by(cluster.me) {
        let mut candidates = followers(group, cluster);
        candidates.retain(|(id, lag)| *lag <= LAG_MAX && has_space(*id));
        let has_fast = candidates.iter().any(|(id, _)| is_fast(*id));
        candidates.retain(|(id, _)| if has_fast { is_fast(*id) } else { will_do(*id) });
        if let Some((candidate, _)) = choose(group.gid, candidates.iter()) {
            start_transfer(group, cluster, *candidate).await;
            started = true;
        }
    }
    started
}

/// Returns the other reachable voters, each with the number of entries that it lags by.
fn followers(group: &Group, cluster: &Cluster) -> Vec<(NodeId, u64)> {
    // A silent leader cannot announce a transfer.
    if cluster.view().standing.is_silent(group.gid) {
        return Vec::new();
    }
    let metrics = group.handle.metrics();
    let last = metrics.last_log_index.unwrap_or(0);
    let followers = metrics.replication.iter().flatten();
    // openraft would also transfer leadership to a learner.
    let voters = majority::ids(cluster.view().voters(group.gid));
    let followers = followers
        .filter(|(id, _)| voters.contains(id))
        .filter(|(id, _)| **id != cluster.me && cluster.is_reachable(**id))
        .map(|(id, matched)| (*id, last.saturating_sub(matched.map_or(0, |at| at.index))));
    followers.collect()
}

async fn start_transfer(group: &Group, cluster: &Cluster, candidate: NodeId) {
    tracing::info!(
        group = %group.gid,
        candidate = cluster.name(candidate),
        "transferring leadership"
    );
    let _stopped = group.handle.transfer_to(candidate).await;
}
