//! Finds out whether a node's cluster exists, without joining or bootstrapping it.

use tokio::time::Instant;

use api::backup::BackupId;

use crate::membership::bootstrap::{self, Next, SEARCH_INTERVAL};
use crate::shared::Node;

/// What a node's data directory and its seeds say about its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    /// All seeds are empty, and this node would bootstrap the cluster.
    Missing,
    /// This node is a member of a cluster that has not finished restoring this backup.
    Restoring(BackupId),
    /// This node is a member, or would join.
    Exists,
}

/// Polls the seeds until the state is certain. `node` must not be started, and must be the one that
/// would bootstrap the cluster.
pub async fn cluster_state(node: &Node) -> ClusterState {
    let identity = node.registry.identity();
    if let Some(adopted) = &identity.adopted {
        return adopted.topology().restoring.map_or(ClusterState::Exists, ClusterState::Restoring);
    }

    let mut empty_since = None;
    loop {
        let responses = node.greet_all().await;
        let since = empty_since.take().unwrap_or_else(Instant::now);
        match bootstrap::next_step(node, &responses) {
            // Members beyond the seeds get time to contact them (F5).
            Next::Bootstrap(_) if since.elapsed() < node.options.founding_delay => {
                empty_since = Some(since);
            }
            Next::Bootstrap(_) => return ClusterState::Missing,
            Next::Join(_) => return ClusterState::Exists,
            Next::Wait(why) => node.waits_for(why),
        }
        tokio::time::sleep(SEARCH_INTERVAL).await;
    }
}
