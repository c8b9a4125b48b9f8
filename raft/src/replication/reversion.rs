//! Detects a follower whose log has lost entries that it had acknowledged.
//!
//! That happens when a node starts from a copy of its running directory, such as a VM snapshot,
//! that is too recent for [generations](crate::identity::generations) to detect. The node may have
//! lost votes as well, so it must stop.
//!
//! A heartbeat names the last entry that its receiver has acknowledged to this leader. A follower
//! that accepts the leader and lacks that entry has lost it.

use openraft::errors::RPCError;
use openraft::raft::AppendError;

use api::advice::START_EMPTY;

use crate::consensus::{AppendResult, LogId, Types};
use crate::group::Group;
use crate::group::link::{Link, unreachable};
use crate::group::view::Cluster;

/// On a follower: checks its response to a heartbeat. If the response shows that entries were lost,
/// this makes the node stop and returns false.
pub(super) fn check_heartbeat(cluster: &Cluster, group: &Group, response: &AppendResult) -> bool {
    // A replica that was opened empty may replace an earlier one that a deposed leader still
    // tracks.
    let Some(lost) = conflict(response).filter(|_| group.opened_with_entries) else { return true };
    cluster.lost_entries.send_replace(Some(format!(
        "this data directory is an old copy, or its disk has lost synced writes: it lacks entry {} \
         of group {}, which this node had acknowledged. It must not vote; if there is a newer \
         copy, use that. {START_EMPTY}",
        lost.index, group.gid,
    )));
    false
}

/// On a leader: turns a conflict about an acknowledged entry into an error, because openraft
/// assumes that none occurs.
pub(super) fn check_append(
    link: &Link,
    response: AppendResult,
) -> Result<AppendResult, RPCError<Types>> {
    match conflict(&response) {
        Some(lost) if Some(lost.index) <= link.acknowledged() => Err(unreachable(format!(
            "the follower has lost entry {}, which it had acknowledged: its data directory may be \
             an old copy",
            lost.index
        ))),
        _ => Ok(response),
    }
}

fn conflict(response: &AppendResult) -> Option<LogId> {
    match response {
        Err(AppendError::Conflict { log_id, .. }) => Some(*log_id),
        _ => None,
    }
}
