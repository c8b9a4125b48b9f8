//! Controller: a node whose settings say that it takes no data has the meta group record that.

use std::time::Duration;

use api::limits::{CONTROLLERS_MAX, NODES_MAX};
use api::topology::Change;
use api::version;

use raft::group::view::Cluster;
use raft::request::router::Router;

/// After a refusal, which lasts until nodes are added.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Ends when the topology says of this node what its settings say.
pub(crate) async fn run(router: &Router, cluster: &Cluster) {
    let (node, controller) = (cluster.me, router.node.options.controller);
    let mut views = cluster.subscribe();
    while cluster.topology().nodes.get(&node).is_some_and(|it| it.controller != controller) {
        drop(views.wait_for(|view| view.topology.cluster_version >= version::NODE_ROLES).await);
        if !matches!(router.change(cluster, Change::Control { node, controller }).await, Ok(true)) {
            tracing::warn!(
                "node.controller is not in force yet: it needs a majority, other nodes for the \
                 data, and room among {CONTROLLERS_MAX} controllers and {NODES_MAX} nodes"
            );
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
