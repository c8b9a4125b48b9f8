//! Records this node's `node.controller` setting in the topology. A controller holds no data.

use std::time::Duration;

use api::limits::{CONTROLLERS_MAX, NODES_MAX};
use api::topology::TopologyChange;

use node::Router;
use raft::group::view::Cluster;

/// The pause after a rejected change. The cause usually lasts until an operator adds nodes.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Proposes the change until the topology agrees with this node's setting.
pub(crate) async fn run(router: &Router, cluster: &Cluster) {
    let node = cluster.me;
    let controller = router.node.options.controller;
    while cluster.topology().nodes.get(&node).is_some_and(|record| record.controller != controller)
    {
        if !matches!(
            router.change(cluster, TopologyChange::Control { node, controller }).await,
            Ok(true)
        ) {
            tracing::warn!(
                "node.controller has not taken effect yet: it needs a meta group majority, enough \
                 other nodes for the data, and a cluster within the limits of {CONTROLLERS_MAX} \
                 controllers and {NODES_MAX} nodes"
            );
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
