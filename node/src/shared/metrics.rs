//! Collects the metrics of a node and its groups.

use std::collections::BTreeMap;

use api::NodeId;
use api::metrics::{GroupMetrics, Metrics};
use raft::group::view::Cluster;

use crate::shared::Node;

impl Node {
    /// Returns this node's metrics. Blocks briefly on the disk.
    pub fn metrics(&self) -> Metrics {
        let cluster = self.groups.cluster();
        let others = self.nodes().into_iter().filter(|node| node.name != self.options.name);
        // If two node ids share a name, the newer one wins.
        let peers: BTreeMap<_, _> = others.map(|node| (node.name.clone(), node)).collect();
        let members = peers.values().filter(|node| node.node_id != 0);

        Metrics {
            groups: cluster.as_deref().map(group_metrics).unwrap_or_default(),
            log: cluster.as_ref().and(self.opened.get()).map(|opened| opened.wal.metrics()),
            space: Some(self.space.metrics()),
            scrub: cluster.map(|_| *self.scrubbed.lock()),
            traffic: members
                .map(|node| self.peers.traffic(&node.name).read(NodeId(node.node_id)))
                .collect(),
            peers: peers.into_iter().map(|(name, node)| (name, node.reachable)).collect(),
        }
    }
}

fn group_metrics(cluster: &Cluster) -> Vec<GroupMetrics> {
    let view = cluster.view();
    let metrics = view.groups.values().map(|group| GroupMetrics {
        group: group.gid,
        raft: group.metrics(),
        state: group.store.metrics(),
    });
    metrics.collect()
}
