//! Describes replicas and nodes in the plain data from which `fitness` decides.
//!
//! Every sample comes from memory, and needs neither the disk nor openraft's core.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;

use api::{NodeId, majority};
use fitness::{Candidate, ReplicaSample, Room};
use space::{Space, Work};

use super::Group;
use super::view::Cluster;

impl Group {
    /// Returns the replica's positions and its pending work.
    pub fn sample(&self) -> ReplicaSample {
        let cluster = &self.shared.cluster;
        let leader = self.leader();
        let leads = leader == Some(cluster.me);
        let lags = if leads { self.lags() } else { BTreeMap::new() };

        let metrics = self.handle.0.metrics();
        let metrics = metrics.borrow_watched();
        let since_contact = if !leads {
            self.last_contact.lock().map(|at| at.elapsed())
        } else if majority::agrees(cluster.view().voters(self.gid), |id| id == cluster.me) {
            Some(Duration::ZERO)
        } else {
            metrics.last_quorum_acked.map(|at| at.elapsed())
        };

        ReplicaSample {
            leader,
            since_contact,
            last: metrics.last_log_index.unwrap_or(0),
            flushed: self.log.flushed_index().unwrap_or(0),
            committed: self.committed().map_or(0, |entry| entry.index),
            leader_committed: metrics.cluster_committed.map_or(0, |entry| entry.index),
            applied: self.applied_index(),
            applied_ms: self.applied.borrow().group_time_ms,
            checkpoint: self.store.checkpoint_progress(),
            apply: self.store.progress(),
            lags,
            is_behind: false,
            is_receiving: self.arrival.available_permits() == 0,
            lacks_space: self.lacks_space(),
        }
    }

    /// Returns by how many entries each other voter lags behind this leader.
    pub(crate) fn lags(&self) -> BTreeMap<NodeId, u64> {
        let cluster = &self.shared.cluster;
        // openraft would also transfer leadership to a learner.
        let voters = majority::ids(cluster.view().voters(self.gid));
        let metrics = self.handle.0.metrics();
        let metrics = metrics.borrow_watched();

        let last = metrics.last_log_index.unwrap_or(0);
        let followers = metrics.replication.iter().flatten();
        let followers = followers.filter(|(id, _)| **id != cluster.me && voters.contains(id));
        let lag = |matched: Option<u64>| last.saturating_sub(matched.unwrap_or(0));
        followers.map(|(id, matched)| (*id, lag(matched.map(|at| at.index)))).collect()
    }

    /// Returns how well a node would lead this group, if it lags by this many entries.
    pub(crate) fn candidate(&self, id: NodeId, lag: u64) -> Candidate {
        Candidate { lag, ..self.shared.cluster.candidate(&self.shared.space, id) }
    }
}

impl Cluster {
    /// Returns how well a node would lead, according to its last hello or this node's standing.
    pub fn candidate(&self, space: &Space, id: NodeId) -> Candidate {
        let view = self.view();
        if id == self.me {
            let is_at_fault = !view.standing.faults.is_empty();
            let avoids_leading = view.standing.avoids_leading;
            return Candidate { id, is_at_fault, room: own_room(space), avoids_leading, lag: 0 };
        }

        // The last response keeps its word if one hello is lost, as on a link that is too slow.
        let hello = view.peers.get(&id).and_then(|peer| peer.contact.last_response());
        Candidate {
            id,
            is_at_fault: view.report(id).is_some_and(|report| report.has_fault()),
            room: room_of(space, id),
            avoids_leading: hello.is_some_and(|hello| hello.slow_disk),
            lag: 0,
        }
    }
}

fn own_room(space: &Space) -> Room {
    let levels =
        [(Work::Background, Room::Ample), (Work::Write, Room::Tight), (Work::Delete, Room::Short)];
    let reached = levels.into_iter().find(|(work, _)| space.allows(*work));
    reached.map_or(Room::Full, |(_, room)| room)
}

fn room_of(space: &Space, peer: NodeId) -> Room {
    if space.disks.has_headroom(peer) {
        Room::Ample
    } else if !space.disks.is_short(peer) {
        Room::Tight
    } else if space.disks.is_above_floor(peer) {
        Room::Short
    } else {
        Room::Full
    }
}
