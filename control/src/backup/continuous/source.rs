//! Gets the ends of logs, entries and states for the archiver, from this node or from others.
//!
//! # Invariants
//!
//! * LOG-1: a segment has only committed entries, so overlapping segments agree.

use std::future::ready;
use std::time::Duration;

use futures::StreamExt;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use api::wire::peer;
use api::{GroupId, NodeId, Unavailable};
use failpoints::InjectedBug;
use raft::consensus::{Entry, message};
use raft::group::Group;
use raft::group::view::Cluster;
use raft::snapshot::{self, Chunks, Wanted};

use super::ArchiveError;
use crate::backup::cut::within;
use crate::backup::{client, leader, unavailable};

/// How long a group may take to confirm the end of its log, beyond its round trips. This outlasts
/// an election, and is all that a group without a majority delays the others.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
const CONFIRM_TRIPS: u32 = 8;
const CONFIRM_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The most bytes of entries in one response, unless its only entry is larger, and its timeout.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn confirm_timeout(cluster: &Cluster) -> Duration {
    CONFIRM_TIMEOUT + CONFIRM_TRIPS * cluster.round_trip()
}

/// Asks the group's leader where the committed log ends.
pub(super) async fn log_end(cluster: &Cluster, gid: GroupId) -> Result<peer::LogEnd, String> {
    let ask = async || {
        let leader = leader(cluster, gid)?;
        if leader == cluster.me {
            return confirm_end(&*cluster.group(gid).map_err(unavailable)?).await;
        }
        let mut client = client(cluster, leader, |peer| &peer.read)?;
        Ok(client.confirm_end(cluster.route(gid, leader)).await?.into_inner())
    };

    let deadline = Instant::now() + confirm_timeout(cluster);
    loop {
        match within(deadline.saturating_duration_since(Instant::now()), ask()).await {
            Err(_) if Instant::now() + CONFIRM_RETRY_DELAY < deadline => {}
            result => return result.map_err(|status| status.message().to_owned()),
        }
        sleep(CONFIRM_RETRY_DELAY).await;
    }
}

/// Reads the first of these committed entries, at least one, from any replica that has them.
pub(super) async fn entries(
    cluster: &Cluster,
    gid: GroupId,
    first: u64,
    last: u64,
) -> Result<Vec<Entry>, ArchiveError> {
    let read = async |node: NodeId| {
        if node == cluster.me {
            return read_entries(&*cluster.group(gid).map_err(unavailable)?, first, last).await;
        }
        let request = peer::EntriesRequest { route: Some(cluster.route(gid, node)), first, last };
        let response = client(cluster, node, |peer| &peer.bulk)?.read_entries(request).await?;
        let entries = response.into_inner().entries.into_iter().map(message::read_entry);
        entries.collect::<Result<_, _>>().map_err(unavailable)
    };

    let mut is_purged = false;
    let mut why = NO_REPLICA.to_owned();
    for node in replicas(cluster, gid) {
        match within(BATCH_TIMEOUT, read(node)).await {
            Ok(entries) => return Ok(entries),
            Err(status) if status.code() == Code::OutOfRange => is_purged = true,
            Err(status) => status.message().clone_into(&mut why),
        }
    }
    Err(if is_purged { ArchiveError::Purged(gid) } else { ArchiveError::Group(gid, why) })
}

/// Starts to copy a state that covers the index `at_least`. Returns its length and its chunks.
pub(super) async fn copy(
    cluster: &Cluster,
    gid: GroupId,
    at_least: u64,
) -> Result<(u64, Chunks), ArchiveError> {
    let start = async |node: NodeId| {
        if node == cluster.me {
            let group = cluster.group(gid).map_err(unavailable)?;
            return within(snapshot::STALL_MAX, snapshot::copy(&group, at_least)).await;
        }
        let (header, chunks) = snapshot::fetch(cluster, gid, node, at_least, Wanted::Copy).await?;
        Ok((header.bytes, chunks.boxed()))
    };

    let mut why = NO_REPLICA.to_owned();
    for node in replicas(cluster, gid) {
        match start(node).await {
            Ok(copy) => return Ok(copy),
            Err(status) => status.message().clone_into(&mut why),
        }
    }
    Err(ArchiveError::Group(gid, why))
}

const NO_REPLICA: &str = "none of its replicas is reachable";

/// Returns the reachable nodes with the group's data: this one first, and then the leader.
fn replicas(cluster: &Cluster, gid: GroupId) -> Vec<NodeId> {
    let leader = cluster.leader(gid);
    let mut nodes = Vec::from_iter(cluster.view().holders(gid));
    nodes.extend(leader.filter(|leader| !nodes.contains(leader)));
    nodes.retain(|node| *node == cluster.me || cluster.is_reachable(*node));
    nodes.sort_by_key(|node| (*node != cluster.me, Some(*node) != leader));
    nodes
}

/// Returns an index that covers all that the group had committed before the call.
pub(in crate::backup) async fn confirm_end(group: &Group) -> Result<peer::LogEnd, Status> {
    let index = committed_index(group, group.catch_up(CONFIRM_TIMEOUT)).await?;

    let group_ms = group.now_ms();
    Ok(peer::LogEnd { index, lead_ms: group_ms.saturating_sub(group.clock_ms()) })
}

/// Reads the first of these entries from a local replica, as far as it knows them to be committed.
pub(in crate::backup) async fn read_entries(
    group: &Group,
    first: u64,
    last: u64,
) -> Result<Vec<Entry>, Status> {
    if group.divergence.get().is_some() {
        return Err(unavailable("the replica has diverged"));
    }
    let last = last.min(committed_index(group, ready(Ok(()))).await?);
    if last < first {
        return Err(unavailable("the replica is behind"));
    }

    let entries = group.log.read(first..last + 1, BATCH_BYTES).await.map_err(unavailable)?;
    match entries.first() {
        Some(entry) if entry.log_id.index == first => Ok(entries),
        _ => Err(Status::out_of_range("the entries are purged")),
    }
}

/// Returns the last index that the replica knows to be committed, once `wait` has ended.
async fn committed_index(
    group: &Group,
    wait: impl Future<Output = Result<(), Unavailable>>,
) -> Result<u64, Status> {
    let last = if InjectedBug::ArchivesUncommitted.is_active() {
        group.log.last_log_id()
    } else {
        wait.await.map_err(unavailable)?;
        group.committed()
    };
    last.map(|last| last.index).ok_or_else(|| unavailable("its log is empty"))
}
