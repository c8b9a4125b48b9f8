//! Reports the progress of shard moves and what blocks them, and reads current and past shard maps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use api::cluster::{Map, Moves, Progress, Stage, Transfer};
use api::reshard::Size;
use api::service::{Call, RequestError};
use api::topology::GroupState;
use api::wire::peer::sharding_client::ShardingClient;
use api::{GroupId, ShardSet, Unavailable};
use state::MetaState;

use super::policy;
use crate::placement::health::Health;
use node::Router;
use raft::group::Group;
use raft::group::access::Access;
use raft::group::view::Cluster;

/// How long a group may take to report its shard sizes, plus the round trips to connect and call.
const SIZES_TIMEOUT: Duration = Duration::from_secs(2);

/// After this many consecutive aborts, their cause is reported as persistent.
const ABORTS_TOLERATED: u32 = 2;

/// Lists the moves in progress, followed by those that have not begun.
pub(crate) fn transfers(meta: &MetaState, health: &Health) -> Vec<Transfer> {
    let begun = meta.sharding.moves.values().map(|transfer| {
        let stage = transfer.committed.map_or(Stage::Copying, |_| Stage::Clearing);
        (transfer.from, transfer.to, transfer.shards, stage)
    });
    let waiting = policy::wanted(meta).into_iter();
    let all = begun.chain(waiting.map(|((from, to), shards)| (from, to, shards, Stage::Waiting)));

    let is_down =
        |gid: &GroupId| !meta.topology.has_ended(*gid) && !health.serves(&meta.topology, *gid);
    let transfer = |(from, to, shards, stage): (GroupId, GroupId, _, _)| {
        let obstacle = match [GroupId::META, from, to].into_iter().find(is_down) {
            Some(gid) => Some(format!("a majority of group {gid}")),
            None => persistent_abort(meta, from, to).map(|why| format!("a retry, because {why}")),
        };
        Transfer { from: from.0, to: to.0, shards, stage, obstacle }
    };
    all.map(transfer).collect()
}

/// Returns why moves between two groups keep being aborted, if they do.
pub(crate) fn persistent_abort(meta: &MetaState, from: GroupId, to: GroupId) -> Option<&str> {
    meta.sharding
        .abort(from, to)
        .filter(|abort| abort.times >= ABORTS_TOLERATED)
        .map(|abort| &*abort.why)
}

/// Reads a shard map.
pub(crate) async fn read_map(
    router: &Router,
    call: Call,
    number: Option<u64>,
) -> Result<Map, RequestError> {
    let cluster = router.node.cluster()?;
    let known = cluster.meta()?.config.0;
    if number.is_none_or(|number| number > known) {
        router.catch_up_with_meta(&cluster, call).await?;
    }
    router.scan_meta(&cluster, move |state| state.map(number)).await?
}

/// Reports the progress of all moves.
pub(crate) async fn read_moves(router: &Router, call: Call) -> Result<Moves, RequestError> {
    let cluster = &*router.node.cluster()?;
    let meta = cluster.meta()?;
    let transfers = transfers(&meta, &Health::observe(&router.node, cluster, &meta.topology));
    if transfers.is_empty() {
        return Ok(Moves::default());
    }

    let permit = router.node.reads.admin_scans.try_acquire();
    let _permit = permit.map_err(|_| Unavailable::Busy { group: GroupId::META })?;
    let sizes_timeout = (SIZES_TIMEOUT + 3 * cluster.round_trip()).min(call.timeout / 2);
    let fetch = |gid| async move {
        Some((gid, timeout(sizes_timeout, sizes(cluster, GroupId(gid))).await.ok()??))
    };
    let groups: BTreeSet<_> =
        transfers.iter().flat_map(|transfer| [transfer.from, transfer.to]).collect();
    let sizes = join_all(groups.into_iter().map(fetch)).await.into_iter().flatten().collect();

    let moves =
        transfers.into_iter().map(|transfer| progress(cluster, &meta, &sizes, transfer)).collect();
    Ok(totals(moves, &meta, router.node.wall_ms()))
}

fn progress(
    cluster: &Cluster,
    meta: &MetaState,
    sizes: &BTreeMap<u32, Vec<Size>>,
    transfer: Transfer,
) -> Progress {
    let Transfer { from, to, shards, stage, .. } = transfer;
    let at =
        |gid| shards.iter().map(|shard| sizes.get(&gid)?.get(usize::from(shard.0)).copied()).sum();
    let (size, copied, work) = match stage {
        Stage::Copying => (at(from), at(to), "the copy".to_owned()),
        Stage::Clearing => (at(to), at(to), format!("group {from} to delete its rows")),
        Stage::Waiting | Stage::Unknown => (at(from), Some(Size::default()), "its turn".to_owned()),
    };

    let leaderless = [0, from, to].into_iter().map(GroupId).find(|gid| {
        meta.topology.group_state(*gid) == Some(GroupState::Forming)
            || cluster.access(*gid).is_ok_and(|access| access.leader().is_none())
    });
    let leader = leaderless.map(|gid| format!("a leader of group {gid}"));
    Progress {
        waits_for: transfer.obstacle.clone().or(leader).unwrap_or(work),
        transfer,
        size,
        copied,
    }
}

fn totals(moves: Vec<Progress>, meta: &MetaState, now_ms: u64) -> Moves {
    let tally = meta.sharding.tally_at(now_ms);
    let open = || moves.iter().filter(|progress| progress.transfer.stage != Stage::Clearing);
    let copied: Size = open().filter_map(|progress| progress.copied).sum();
    let left = open().map(|progress| progress.size).sum::<Option<Size>>().map(|all| Size {
        rows: all.rows.saturating_sub(copied.rows),
        bytes: all.bytes.saturating_sub(copied.bytes),
    });

    let moved: Size = [tally.size, copied].into_iter().sum();
    let passed_ms = now_ms.saturating_sub(tally.since_ms);
    let rate = |count: u64| count.saturating_mul(1000).checked_div(passed_ms).unwrap_or(0);
    let per_second = Size { rows: rate(moved.rows), bytes: rate(moved.bytes) };
    let is_advancing =
        per_second.bytes > 0 && open().all(|progress| progress.transfer.obstacle.is_none());
    let seconds_left =
        left.filter(|_| is_advancing).map(|left| left.bytes.div_ceil(per_second.bytes));
    Moves { moves, moved, left, per_second, seconds_left }
}

/// Fetches the size of each shard from any replica of the group, preferring the local one.
async fn sizes(cluster: &Cluster, gid: GroupId) -> Option<Vec<Size>> {
    if let Access::Local(group) = cluster.access(gid).ok()? {
        return measure(group).await.ok();
    }
    let holder = cluster.view().holders(gid).into_iter().find(|id| cluster.is_reachable(*id))?;
    let mut client = ShardingClient::new(cluster.peer(holder)?.read.clone());
    let all = client.sizes(cluster.route(gid, holder)).await.ok()?.into_inner();
    Some(all.rows.into_iter().zip(all.bytes).map(|(rows, bytes)| Size { rows, bytes }).collect())
}

/// Measures the size of each shard in this node's replica.
pub(super) async fn measure(group: Arc<Group>) -> Result<Vec<Size>, Unavailable> {
    group.fresh().await;
    let each = ShardSet::ALL.iter().map(|shard| [shard].into_iter().collect::<ShardSet>());
    let read = move || group.read(|state| each.map(|shard| state.size(shard)).collect());
    disk::blocking::run(read).await.map_err(|_| Unavailable::Stopping)?
}
