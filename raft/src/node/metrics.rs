//! Collects the metrics of a node and its groups.

use std::collections::BTreeMap;

use api::NodeId;
use api::metrics::{GroupMetrics, Metrics, RaftMetrics};

use crate::group::Group;
use crate::group::view::Cluster;
use crate::node::Node;

impl Node {
    /// Returns this node's metrics. Blocks briefly on the disk.
    pub fn metrics(&self) -> Metrics {
        let cluster = self.groups.cluster();
        let others = self.nodes().into_iter().filter(|node| node.name != self.options.name);
        // If two node ids share a name, the newer one wins.
        let peers: BTreeMap<_, _> = others.map(|node| (node.name.clone(), node)).collect();
        let members = peers.values().filter(|node| node.node_id != 0);

        Metrics {
            groups: cluster
                .as_deref()
                .map(|cluster| group_metrics(self, cluster))
                .unwrap_or_default(),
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

fn group_metrics(node: &Node, cluster: &Cluster) -> Vec<GroupMetrics> {
    let view = cluster.view();
    let metrics = view.groups.values().map(|group| GroupMetrics {
        group: group.gid,
        raft: raft_metrics(node, cluster, group),
        state: group.store.metrics(),
    });
    metrics.collect()
}

fn raft_metrics(node: &Node, cluster: &Cluster, group: &Group) -> RaftMetrics {
    let metrics = group.handle.metrics();
    let leader = node.live_leader(cluster, group.gid);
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
        leader_changes: group.leader_changes.total(),
        committed,
        applied: group.applied_index(),
        lags: lags.into_iter().collect(),
        pending: group.writer.pending(),
        failed: group.writer.failed.get(),
        forwarded: group.forwarded(),
        log_bytes_behind_snapshot: group.log_bytes_behind_snapshot(),
        arrivals_failed: group.arrivals_failed.get(),
        write_waits: group.writer.waits.read(),
        write_batches: group.writer.batches.read(),
        commits: group.commits.read(),
        read_waits: group.reader.waits.read(),
    }
}
