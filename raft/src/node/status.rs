//! Status: what one node knows, for people and programs.
//!
//! All of it is in memory: a node whose disk stands still says so at once.

use openraft::ServerState;

use api::figures::SpaceFigures;
use api::status::{
    GroupStatus, NodeStatus, ReplicaState, ReplicaStatus, SnapshotStatus, Status, StorageStatus,
};
use api::{GroupId, NodeId};
use state::SnapshotFile;

use crate::membership::view::Cluster;
use crate::node::Node;
use crate::node::group::Group;
use crate::node::sizes::Sizes;

impl Node {
    /// What this node knows of the cluster.
    #[must_use]
    pub fn status(&self) -> Status {
        let reason = self.readiness().into_iter().find_map(|check| check.failure);
        let SpaceFigures { free_bytes, reserve_bytes } = self.space.figures();
        let (sizes, adopted) = (self.sizes.lock().clone(), self.registry.membership());
        let of_node = |name: &String, id: Option<NodeId>| NodeStatus {
            name: name.clone(),
            node_id: id.map_or(0, |id| id.0),
            reachable: self.peers.named(name).is_none_or(|peer| peer.is_reachable()),
        };
        let (nodes, groups) = if let Some(cluster) = self.switchboard.cluster() {
            let view = cluster.view();
            let nodes = view.nodes.iter().map(|(id, node)| of_node(&node.name, Some(*id)));
            let groups = view.groups.values().map(|group| of_group(&sizes, &cluster, group));
            (nodes.collect(), groups.collect())
        } else {
            let id = |name| Some(adopted.as_ref()?.members().find(|(_, it)| &it.name == name)?.0);
            (self.peers.seeds.keys().map(|name| of_node(name, id(name))).collect(), Vec::new())
        };
        Status {
            cluster_id: adopted.as_ref().map(|it| it.cluster_id.to_string()).unwrap_or_default(),
            node: self.options.name.clone(),
            node_id: adopted.map_or(0, |adopted| adopted.node_id.0),
            ready: reason.is_none() && !groups.is_empty(),
            reason,
            storage: Some(StorageStatus { log_bytes: sizes.log, free_bytes, reserve_bytes }),
            nodes,
            groups,
        }
    }
}

fn of_group(sizes: &Sizes, cluster: &Cluster, group: &Group) -> GroupStatus {
    // So that the next status shows everything applied.
    group.freshen();
    let metrics = group.handle.metrics();
    let shards = match group.gid {
        GroupId::META => 0,
        gid => cluster.meta().map_or(0, |view| view.shards_of(gid).len()),
    };
    let replicas = metrics.membership_config.nodes().map(|(id, member)| {
        let matched = metrics.replication.as_ref().and_then(|all| all.get(id).copied().flatten());
        let here = *id == cluster.me;
        let own = group.applied_index();
        ReplicaStatus {
            node: member.name.clone(),
            applied: if here { Some(own) } else { matched.map(|at| at.index) },
            state: match metrics.state {
                state if here => state_of(state),
                _ if metrics.current_leader == Some(*id) => ReplicaState::Leader,
                _ if metrics.current_leader.is_some() => ReplicaState::Follower,
                _ => ReplicaState::Unknown,
            },
        }
    });
    GroupStatus {
        gid: group.gid.0,
        leader: metrics.current_leader.map(|id| cluster.name(id)),
        term: metrics.current_term,
        committed: metrics.local_committed.map_or(0, |at| at.index),
        applied: group.applied_index(),
        shards,
        state_bytes: sizes.states.get(&group.gid).copied(),
        snapshot: group.store.listed_snapshot().as_ref().and_then(of_snapshot),
        replicas: replicas.collect(),
    }
}

/// A snapshot of a state to which nothing was applied is none to speak of.
fn of_snapshot(file: &SnapshotFile) -> Option<SnapshotStatus> {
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
