//! Builds the status and the diagnostics that a node reports.
//!
//! Everything comes from memory, so a node responds at once even if its disk has stalled.

use std::collections::{BTreeMap, BTreeSet};

use api::metrics::DiskSpace;
use api::status::{Diagnostics, NodeStatus, PeerLatency, Status, StorageStatus};
use api::{NodeId, version};

use crate::shared::Node;

impl Node {
    /// Returns this node's view of the cluster, without the overview that the control plane adds.
    pub fn status(&self) -> Status {
        let reason = self.readiness().into_iter().find_map(|check| check.failure);
        let DiskSpace { free_bytes, reserve_bytes } = self.space.metrics();
        let usage = self.space.usage();
        let log_bytes = usage.log.map(|log| log.used_bytes);

        // A node that waits for space knows its cluster only from its identity.
        let ids = self.member.get().map(|cluster| (cluster.id, cluster.me)).or_else(|| {
            self.registry.identity().adopted.map(|adopted| (adopted.cluster_id, adopted.node_id))
        });
        let groups = self.groups.cluster().map_or_else(Vec::new, |cluster| {
            cluster.view().groups.values().map(|group| group.status(&usage)).collect()
        });

        Status {
            cluster_id: ids.map(|(cluster, _)| cluster.to_string()).unwrap_or_default(),
            node: self.options.name.clone(),
            node_id: ids.map_or(0, |(_, node)| node.0),
            ready: reason.is_none() && !groups.is_empty(),
            reason,
            storage: Some(StorageStatus { log_bytes, free_bytes, reserve_bytes }),
            nodes: self.nodes(),
            groups,
            cluster: None,
            auth: None,
        }
    }

    /// Returns this node's measurements of its peers and groups.
    pub fn diagnostics(&self) -> Diagnostics {
        let mut diagnostics = Diagnostics::default();
        diagnostics.dial_errors = self.dial_errors();
        diagnostics.foreign_nodes = self.foreign.clusters();
        diagnostics.stalls = self.stalls();
        let slow_sync = self.opened.get().and_then(|opened| opened.wal.slow_sync());
        diagnostics.slow_sync_ms = slow_sync.and_then(|took| took.as_millis().try_into().ok());
        diagnostics.repairs = self.faults.repairs.report(self.wall_ms());
        diagnostics.lost_writes.clone_from(&self.lost_writes.lock());
        diagnostics.zone = self.options.zone.as_ref().map(ToString::to_string);

        let Some(cluster) = self.member.get() else { return diagnostics };
        let view = cluster.view();
        diagnostics.has_resigned = view.standing.has_resigned;
        for (id, member) in view.topology.members() {
            if let Some(speed) = self.peers.traffic(&member.name).slow_link() {
                diagnostics.slow_links.insert(member.name.clone(), speed);
            }
            if let Some(measured) = cluster.latency(id) {
                let latency = PeerLatency::new(measured.round_trip, measured.clock_offset_ms);
                diagnostics.peers.insert(member.name.clone(), latency);
            }
            if view.topology.nodes.get(&id).is_some_and(|node| node.controller) {
                diagnostics.controllers.insert(member.name.clone());
            }
        }

        view.groups.values().for_each(|group| group.diagnose(&mut diagnostics));
        diagnostics.obsolete_nodes = self.too_old_nodes();
        diagnostics.removed_seeds = cluster.removed_seeds(&self.options.initial_members);
        diagnostics.hashed_etcd_stores = self.hashed_etcd_stores(cluster);
        diagnostics
    }

    /// Returns why connections to seeds and members fail, by name.
    pub(super) fn dial_errors(&self) -> BTreeMap<String, String> {
        let members = self.nodes().into_iter().map(|node| node.name);
        let names = members.chain(self.peers.seeds().into_keys());
        let peers = names.filter_map(|name| self.peers.named(&name));
        peers.filter_map(|peer| Some((peer.name.clone(), peer.dial_error()?))).collect()
    }

    /// Returns the other nodes whose release is too old to take part.
    fn too_old_nodes(&self) -> BTreeSet<String> {
        let peers = self.nodes().into_iter().filter_map(|node| self.peers.named(&node.name));
        peers.filter(|peer| peer.contact.is_too_old()).map(|peer| peer.name.clone()).collect()
    }

    /// Names the nodes whose release is too old, if there are any, and says what to do.
    pub fn too_old_warning(&self) -> Option<String> {
        let names = Vec::from_iter(self.too_old_nodes()).join(", ");
        if names.is_empty() {
            return None;
        }

        let current = self.member.get().map_or(0, |cluster| cluster.topology().cluster_version);
        Some(format!("the release of {names} is too old; {}", version::upgrade_advice(current)))
    }

    /// Returns the nodes of the cluster, or the seeds while this node has no cluster.
    pub(super) fn nodes(&self) -> Vec<NodeStatus> {
        let Some(cluster) = self.member.get() else {
            let seed = |name: String| {
                let reachable =
                    self.peers.named(&name).is_none_or(|peer| peer.contact.response().is_some());
                NodeStatus { name, node_id: 0, reachable }
            };
            return self.peers.seeds().into_keys().map(seed).collect();
        };
        let node = |id: &NodeId| NodeStatus {
            name: cluster.name(*id),
            node_id: id.0,
            reachable: cluster.is_reachable(*id),
        };
        cluster.view().nodes.keys().map(node).collect()
    }
}
