//! Gives a new group its first membership, and starts its first election.
//!
//! Each initial member writes the same first entry before it can vote. One that had voted without
//! a membership could never campaign, so the group would not survive its first leader.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use failpoints::CrashPoint;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};

use api::topology::GroupState;
use api::{GroupId, Member, NodeId};
use state::membership::log_id;

use crate::consensus::codec::Codec;
use crate::consensus::{Entry, EntryContent, Types};
use crate::group::view::Cluster;
use crate::group::{Group, LogReader};
use crate::identity::Adopted;

/// Roughly how long the other members take to learn of a group and open it.
const OPENED_AFTER: Duration = Duration::from_millis(100);

/// After this many attempts, the first election is left to the election timers.
const CAMPAIGNS_MAX: u32 = 10;

/// Writes the first membership into an unused log, if this node is an initial member of its group.
pub(super) async fn write(
    log: &mut wal::Log<Types, Codec>,
    cluster: &Cluster,
    adopted: &Adopted,
) -> io::Result<()> {
    let Some(members) = initial_members(log.gid(), cluster, adopted) else { return Ok(()) };
    if has_voted(&log.reader()) || log.get_log_state().await?.last_log_id.is_some() {
        return Ok(());
    }

    // No node has this id, so the entry has the same log id on all members.
    let log_id = log_id(0, NodeId(0), 0);
    let entry = Entry { log_id, payload: EntryContent::Membership(members.into()) };
    CrashPoint::MembershipWriting.reached();
    log.blocking_append([entry]).await.map_err(io::Error::other)?;
    CrashPoint::MembershipWritten.reached();
    tracing::info!(group = %log.gid(), "wrote the first membership");
    Ok(())
}

/// Spares a new group the election timeout. The meta leader campaigns if it is a member, and
/// otherwise the member with the lowest id.
pub async fn campaign(group: &Group, cluster: &Cluster, adopted: &Adopted) {
    let Some(members) = initial_members(group.gid, cluster, adopted) else { return };
    let meta_leader = cluster.leader(GroupId::META).filter(|id| members.contains_key(id));
    if meta_leader.or(members.into_keys().next()) != Some(cluster.me) {
        return;
    }

    for _ in 0..CAMPAIGNS_MAX {
        tokio::time::sleep(OPENED_AFTER + 2 * cluster.round_trip()).await;
        if has_voted(&group.log) || group.handle.campaign().await.is_err() {
            return;
        }
    }
}

/// Returns the initial members of a group that may not have formed yet, if this node is one.
fn initial_members(
    gid: GroupId,
    cluster: &Cluster,
    adopted: &Adopted,
) -> Option<BTreeMap<NodeId, Member>> {
    let topology = cluster.topology();
    let placement = topology.groups.get(&gid)?;
    if placement.state == GroupState::Forming && placement.voters.contains(&cluster.me) {
        let record = |id: &NodeId| Some((*id, topology.nodes.get(id)?.member.clone()));
        return placement.voters.iter().map(record).collect();
    }

    let is_initial_replica = placement.replicas.get(&cluster.me)?.id == 0;
    (is_initial_replica && !adopted.founded).then(|| adopted.initial_members())
}

fn has_voted(log: &LogReader) -> bool {
    log.vote().is_some_and(|vote| vote.leader_id.term > 0)
}
