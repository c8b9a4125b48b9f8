//! Handover: others lead what this node leads, before it goes or loses its vote, or because
//! its disk is nearly full or slow, or to spread the leaders.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::metrics::RaftMetrics;
use tokio::time::Instant;

use api::wire::peer;
use api::wire::peer::campaign_client::CampaignClient;
use api::{GroupId, NodeId, majority};

use crate::consensus::Types;
use crate::group::Group;
use crate::group::view::Cluster;
use crate::host::space::Space;
use crate::node::Node;

/// How long a node waits for another to take over a group, on a local network.
const HANDOVER_PATIENCE: Duration = Duration::from_secs(2);

/// How often a node looks whether its disk is nearly full and others should lead.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How long it then leads what comes back to it: disks that are all about to be full must
/// not pass groups around.
const PAUSE: Duration = Duration::from_secs(10);

/// Entries that a follower may lack to take over at once. It gets them first, and nobody
/// leads meanwhile.
const LACKS_MAX: u64 = 16;

/// A member keeps up if it gets within this time and two round trips what the leader had before.
const NEAR: Duration = Duration::from_secs(1);

/// A disk is slow if a majority has had an entry for so long, and it has not.
const SLOW: Duration = Duration::from_millis(200);

/// At so many of the last eight looks.
const SLOW_LOOKS: u32 = 3;

/// The transfer, the vote and the first heartbeat take two round trips, and so may asking for them.
fn handover_timeout(cluster: &Cluster) -> Duration {
    HANDOVER_PATIENCE + 4 * cluster.round_trip()
}

/// Asks a group's `leader` to hand over, and waits for that, but not for long.
pub async fn ask(cluster: &Cluster, gid: GroupId, leader: NodeId, to: NodeId) {
    let asked = async {
        if let Some(peer) = cluster.peer(leader) {
            let request =
                peer::HandOverRequest { route: Some(cluster.route(gid, leader)), to: to.0 };
            let _asked_again_later =
                CampaignClient::new(peer.control.clone()).hand_over(request).await;
        } else if let Ok(group) = cluster.group(gid) {
            to_voter(&group, cluster, to).await;
        }
    };
    let _late = tokio::time::timeout(handover_timeout(cluster), asked).await;
}

/// Has that node lead the group, if it votes and keeps up.
pub(super) async fn to_voter(group: &Group, cluster: &Cluster, node: NodeId) {
    let mut near = near(group, cluster, [node].into()).await;
    near.retain(|id| cluster.view().voters(group.gid).iter().all(|voters| voters.contains(id)));
    to_one_of(group, cluster, &near).await;
}

/// Those of the other `members` that keep up with this leader.
pub async fn near(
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
    let within = NEAR + 2 * cluster.round_trip();
    let _late = group.handle.0.wait(Some(within)).metrics(all_have_it, "members keep up").await;
    let metrics = group.handle.metrics();
    members.retain(|id| has_it(&metrics, id));
    members
}

/// Has one of these voters lead the group, if it will.
pub async fn to_one_of(group: &Group, cluster: &Cluster, candidates: &BTreeSet<NodeId>) {
    // Not all groups to one of them.
    let turn = group.gid.0 as usize % candidates.len().max(1);
    if let Some(candidate) = candidates.iter().nth(turn) {
        tell(group, cluster, *candidate).await;
        let _late =
            tokio::time::timeout(handover_timeout(cluster), taken_over(group, cluster.me)).await;
    }
}

async fn taken_over(group: &Group, me: NodeId) {
    let mut leadership = group.leadership.clone();
    let _stopped = leadership.wait_for(|now| now.leader.is_some_and(|leader| leader != me)).await;
}

/// Has other nodes lead the groups that this one leads, as far as they will.
pub(crate) async fn hand_over(cluster: &Cluster, space: &Space) {
    let me = cluster.me;
    let mut led = cluster.view().led_by(me);
    led.retain(|group| !followers(group, cluster).is_empty());
    for group in &led {
        let followers = followers(group, cluster);
        // The one with the longest log takes over soonest, but a full disk soon ends it.
        let candidate = followers.iter().min_by_key(|(id, lacks)| {
            let unfit = *lacks > LACKS_MAX || space.disks.is_short(*id);
            (unfit, *lacks)
        });
        if let Some((candidate, _)) = candidate {
            tell(group, cluster, *candidate).await;
        }
    }
    let handed_over = futures::future::join_all(led.iter().map(|group| taken_over(group, me)));
    if tokio::time::timeout(handover_timeout(cluster), handed_over).await.is_err() {
        // As expected when all nodes are stopped together.
        tracing::info!("nobody took over some groups in time; they will elect a leader");
    }
}

/// Hands groups to nodes with plenty of room whenever this node's disk is nearly full or slow.
/// Until one takes over, it goes on leading.
pub(crate) async fn make_way(node: Arc<Node>, cluster: Arc<Cluster>) {
    let mut slow_looks = 0_u8;
    loop {
        let lags = lags(&cluster).await;
        slow_looks = slow_looks << 1 | u8::from(lags);
        let is_slow = lags && slow_looks.count_ones() >= SLOW_LOOKS;
        if is_slow {
            if !node.has_slow_disk() {
                tracing::warn!("this node's disk is much slower than the others: they should lead");
            }
            *node.slow_at.lock() = Some(Instant::now());
        }
        let is_unfit = is_slow || node.space.metrics().is_short();
        let made_way = is_unfit && pass_on(&cluster, &node.space).await;
        tokio::time::sleep(if made_way { PAUSE } else { LOOK_EVERY }).await;
    }
}

/// Whether a group that this node leads has committed what its own disk takes long for.
async fn lags(cluster: &Cluster) -> bool {
    let led = cluster.view().led_by(cluster.me).into_iter();
    let mut led = Vec::from_iter(led.map(|it| (it.committed().map(|at| at.index), it)));
    let lags = |(committed, group): &(_, Arc<Group>)| group.log.flushed_index() < *committed;
    led.retain(lags);
    if !led.is_empty() {
        tokio::time::sleep(SLOW).await;
    }
    led.iter().any(lags)
}

/// Returns whether somebody was told to take over.
async fn pass_on(cluster: &Cluster, space: &Space) -> bool {
    let mut told = false;
    let led = cluster.view().led_by(cluster.me);
    for group in &led {
        let mut candidates = followers(group, cluster);
        candidates.retain(|(id, lacks)| *lacks <= LACKS_MAX && space.disks.has_plenty(*id));
        candidates.retain(|(id, _)| cluster.view().answer(*id).is_some_and(|it| !it.slow_disk));
        // Not all groups to one of them.
        let turn = group.gid.0 as usize % candidates.len().max(1);
        if let Some((candidate, _)) = candidates.get(turn) {
            tell(group, cluster, *candidate).await;
            told = true;
        }
    }
    told
}

/// The other voters that can be reached, and how many entries each of them lacks.
fn followers(group: &Group, cluster: &Cluster) -> Vec<(NodeId, u64)> {
    let metrics = group.handle.metrics();
    let last = metrics.last_log_index.unwrap_or(0);
    let followers = metrics.replication.iter().flatten();
    // openraft would hand over to a learner, too.
    let voters = majority::ids(cluster.view().voters(group.gid));
    let followers = followers
        .filter(|(id, _)| voters.contains(id))
        .filter(|(id, _)| **id != cluster.me && cluster.is_reachable(**id))
        .map(|(id, matched)| (*id, last.saturating_sub(matched.map_or(0, |at| at.index))));
    followers.collect()
}

async fn tell(group: &Group, cluster: &Cluster, candidate: NodeId) {
    tracing::info!(group = %group.gid, candidate = cluster.name(candidate), "handing over");
    let _stopped = group.handle.transfer_to(candidate).await;
}
