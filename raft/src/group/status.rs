//! Describes a replica for the operator. Everything comes from memory.

use std::collections::BTreeMap;

use openraft::ServerState;

use api::metrics::RaftMetrics;
use api::status::{Diagnostics, GroupStatus, ReplicaState, ReplicaStatus, SnapshotStatus};
use api::{GroupId, majority};
use space::Usage;
use state::SnapshotFile;

use super::Group;

impl Group {
    /// Returns the replica's view of its group.
    pub fn status(&self, usage: &Usage) -> GroupStatus {
        let cluster = &self.shared.cluster;
        // Flush the apply backlog, so that the next status shows all committed entries as applied.
        self.freshen();
        let metrics = self.handle.metrics();
        let leader = cluster.live_leader(self.gid);
        // A stalled replica may still name a former leader.
        let leader = leader.filter(|id| metrics.current_leader == Some(*id));
        let shards = match self.gid {
            GroupId::META => 0,
            gid => cluster.meta().map_or(0, |view| view.shards_of(gid).len()),
        };

        let replicas = metrics.membership_config.nodes().map(|(id, member)| {
            let matched =
                metrics.replication.as_ref().and_then(|all| all.get(id).copied().flatten());
            let here = *id == cluster.me;
            let own = self.applied_index();
            ReplicaStatus {
                node: member.name.clone(),
                applied: if here { Some(own) } else { matched.map(|at| at.index) },
                state: match metrics.state {
                    ServerState::Leader if here && leader.is_none() => ReplicaState::Unknown,
                    state if here => state_of(state),
                    _ if leader == Some(*id) => ReplicaState::Leader,
                    _ if !metrics.membership_config.voter_ids().any(|voter| voter == *id) => {
                        ReplicaState::Learner
                    }
                    _ if leader.is_some() => ReplicaState::Follower,
                    _ => ReplicaState::Unknown,
                },
            }
        });

        GroupStatus {
            gid: self.gid.0,
            leader: leader.map(|id| cluster.name(id)),
            term: metrics.current_term,
            committed: metrics.local_committed.map_or(0, |at| at.index),
            applied: self.applied_index(),
            shards,
            state_bytes: usage.state_bytes(self.gid),
            snapshot: self.store.listed_snapshot().as_ref().and_then(snapshot_status),
            replicas: replicas.collect(),
        }
    }

    /// Adds what the operator should know of this replica.
    pub fn diagnose(&self, diagnostics: &mut Diagnostics) {
        let cluster = &self.shared.cluster;
        let view = cluster.view();
        let voters = view.voters(self.gid);
        let gid = self.gid.0;

        diagnostics.recent_elections.insert(gid, self.leader_changes.recent());
        diagnostics.comparisons.extend(self.digests.report().map(|found| (gid, found)));
        if self.has_caught_up() && !voters.is_empty() {
            diagnostics.voters.insert(gid, voters.to_vec());
        }
        if !self.has_second_copy() && majority::ids(voters).iter().eq([&cluster.me]) {
            diagnostics.single_copies.insert(gid);
        }
        if self.lacks_space() && cluster.leader(self.gid) != Some(cluster.me) {
            diagnostics.waiting_for_space.insert(gid);
        }
    }

    /// Returns the replica's metrics, without those of its state.
    pub fn metrics(&self) -> RaftMetrics {
        let cluster = &self.shared.cluster;
        let metrics = self.handle.metrics();
        let leader = cluster.live_leader(self.gid);
        let committed = metrics.local_committed.map_or(0, |at| at.index);

        let others = metrics.replication.iter().flatten().filter(|(id, _)| **id != cluster.me);
        let lags = others.map(|(id, matched)| {
            // Indexes start at 0, so a member without entries lags by `committed + 1`.
            let lag = match (metrics.local_committed, matched) {
                (None, _) => 0,
                (Some(_), None) => committed + 1,
                (Some(_), Some(matched)) => committed.saturating_sub(matched.index),
            };
            (cluster.name(*id), lag)
        });
        let lags: BTreeMap<_, _> = lags.collect();

        RaftMetrics {
            has_leader: leader.is_some(),
            is_leader: leader == Some(cluster.me),
            term: metrics.current_term,
            leader_changes: self.leader_changes.total(),
            committed,
            applied: self.applied_index(),
            lags: lags.into_iter().collect(),
            pending: self.writer.pending(),
            failed: self.writer.failed.get(),
            forwarded: self.forwarded(),
            log_bytes_behind_snapshot: self.log_bytes_behind_snapshot(),
            arrivals_failed: self.arrivals_failed.get(),
            write_waits: self.writer.waits.read(),
            write_batches: self.writer.batches.read(),
            commits: self.commits.read(),
            read_waits: self.reader.waits.read(),
        }
    }
}

/// Returns `None` for a snapshot of a state that had applied nothing.
fn snapshot_status(file: &SnapshotFile) -> Option<SnapshotStatus> {
    let index = file.header().last_index()?;
    Some(SnapshotStatus { index, bytes: file.bytes(), file: file.name() })
}

fn state_of(state: ServerState) -> ReplicaState {
    match state {
        ServerState::Leader => ReplicaState::Leader,
        ServerState::Follower => ReplicaState::Follower,
        ServerState::Candidate => ReplicaState::Candidate,
        ServerState::Learner => ReplicaState::Learner,
        ServerState::Shutdown => ReplicaState::Unknown,
    }
}
