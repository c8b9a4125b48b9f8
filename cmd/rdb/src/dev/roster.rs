//! Tracks which nodes belong to the dev cluster, and which were removed.
//!
//! The source is the nodes' identity files, each of which holds the newest topology that its node
//! has seen. A removal is therefore known even if the removed node or `rdb dev` was not running
//! at the time.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

use api::ClusterId;
use api::limits::REPLICAS_MAX;
use api::topology::{State, Topology};
use raft::identity::{Adopted, Identity};

use crate::config::seeds::Seeds;
use crate::dev::plan::{NodePlan, Plan};

/// The cluster's membership, according to the data directories of a plan.
#[derive(Debug, Default)]
pub struct Roster {
    /// The inode and modification time of each identity file when it was last read. Nodes replace
    /// the file atomically, so these reveal a change.
    stamps: Vec<Option<(u64, SystemTime)>>,
    /// The cluster membership that each identity file records, by node name.
    identities: BTreeMap<String, Adopted>,
    cluster: Option<ClusterId>,
    newest: Topology,
}

impl Roster {
    /// Reads the identity files. Skips damaged ones, which their nodes report themselves.
    pub fn read(plan: &Plan) -> Self {
        let mut roster = Self::default();
        roster.refresh(plan);
        roster
    }

    /// Reads the identity files again if any of them has changed.
    pub fn refresh(&mut self, plan: &Plan) {
        let files = plan.nodes.iter().map(|node| (node, node.data.join("identity")));
        let stamps: Vec<_> = files.clone().map(|(_, path)| stamp(&path)).collect();
        if stamps == self.stamps {
            return;
        }

        self.stamps = stamps;
        let read = files.filter_map(|(node, path)| Some((node.name.clone(), adopted(&path)?)));
        self.identities = read.collect();

        // Prefer the cluster that most directories belong to, in case one is from another cluster.
        let all = || self.identities.values();
        let cluster_size =
            |node: &Adopted| all().filter(|other| other.cluster_id == node.cluster_id).count();
        let version = |node: &Adopted| node.topology.as_ref().map(|topology| topology.version);
        if let Some(newest) = all().max_by_key(|node| (cluster_size(node), version(node))) {
            self.cluster = Some(newest.cluster_id);
            self.newest = newest.topology();
        }
    }

    /// Whether any node has belonged to a cluster.
    pub fn is_bootstrapped(&self) -> bool {
        self.cluster.is_some()
    }

    /// Returns the node id recorded in the node's data directory.
    pub fn id(&self, name: &str) -> Option<u64> {
        self.identities.get(name).map(|adopted| adopted.node_id.0)
    }

    /// Whether the node id in the node's data directory has been removed. If the directory has no
    /// id, this checks the most recent node with that name.
    pub fn is_removed(&self, name: &str) -> bool {
        let state = match self.identities.get(name) {
            Some(own) if Some(own.cluster_id) == self.cluster => self.newest.state(own.node_id),
            Some(own) => own.topology().state(own.node_id),
            None => self.newest.named(name).map(|(_, node)| node.state),
        };
        state == Some(State::Removed)
    }

    /// Returns the plan's nodes that have not been removed.
    pub fn present<'a>(&self, plan: &'a Plan) -> impl Iterator<Item = &'a NodePlan> {
        plan.nodes.iter().filter(|node| !self.is_removed(&node.name))
    }

    /// Returns the nodes that every node lists beside itself. Until the bootstrap, these are the
    /// initial members, so any further node has too many seeds to bootstrap, and waits to join.
    pub fn seeds(&self, plan: &Plan) -> Seeds {
        if self.is_bootstrapped() {
            return self.addresses(plan);
        }
        plan.nodes.iter().take(REPLICAS_MAX).map(|node| (node.name.clone(), node.peer())).collect()
    }

    /// Returns the addresses of the present nodes, and of members that `rdb dev` did not start.
    pub fn addresses(&self, plan: &Plan) -> Seeds {
        let members = self.newest.members().filter(|(_, member)| !self.is_removed(&member.name));
        let members = members.map(|(_, member)| (member.name.clone(), member.peer.clone()));
        members.chain(self.present(plan).map(|node| (node.name.clone(), node.peer()))).collect()
    }
}

fn stamp(path: &Path) -> Option<(u64, SystemTime)> {
    let file = fs::metadata(path).ok()?;
    Some((file.ino(), file.modified().ok()?))
}

fn adopted(path: &Path) -> Option<Adopted> {
    serde_json::from_slice::<Identity>(&disk::sealed::read(path).ok()??).ok()?.adopted
}
