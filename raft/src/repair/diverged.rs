//! Gives up a replica that is intact, but no longer has its group's data.
//!
//! No start could find that by itself. So the running node records it, and restarts. The start
//! [keeps the old files](kept_files), and leaves the replica closed until [`super::state`] has
//! replaced it with a copy.

use std::sync::Arc;

use tokio::time::sleep;

use super::RETRY_PAUSE;
use super::state::{RepairError, finish};
use crate::comparison;
use crate::group::Group;
use crate::group::view::Cluster;
use crate::host::storage::{STATE_FOLDER, blocking};
use crate::node::repairs::{DivergedState, Divergence};
use crate::node::{ClosedState, Fatal, Node, kept_files};

/// Waits until the replica differs from a majority or a leader contradicts it, and then restarts
/// the node.
pub(crate) async fn watch(node: Arc<Node>, cluster: Arc<Cluster>, group: Arc<Group>) {
    let (divergence, cause) = tokio::select! {
        biased;
        found = contradicted(&cluster, &group) => found,
        found = comparison::run(&cluster, &group) => found,
    };
    let why = format!("the replica of group {} has diverged: {cause}", group.gid);
    tracing::error!("{why}");

    let state = DivergedState { gid: group.gid, cause, found_ms: node.wall_ms(), divergence };
    let faults = Arc::clone(&node.faults);
    let recorded = blocking(move || faults.repairs.begin_diverged(state)).await;
    (node.world.on_fatal)(match recorded {
        Ok(()) => Fatal::Restart(why),
        Err(limit) => Fatal::Fault(format!("{why}; {limit}")),
    });
}

async fn contradicted(cluster: &Cluster, group: &Group) -> (Divergence, String) {
    let contradiction = *group.contradiction.wait().await;

    // The state that is kept must have the committed entries, because the log will be deleted.
    group.fresh().await;
    while group.store.checkpoint().await.is_err() {
        sleep(RETRY_PAUSE).await;
    }

    let term = contradiction.leader.term;
    let leader = contradiction.leader.node_id;
    let cause = format!(
        "the leader {} lacks entry {}, which was committed, so acknowledged writes may be lost",
        cluster.name(leader),
        contradiction.committed.index,
    );
    (Divergence::Contradicted { term, leader }, cause)
}

/// Keeps the files of the replicas that have diverged, and marks those replicas for their repair.
/// Call this before any file is opened.
pub(crate) async fn prepare(node: &Node) -> Result<(), RepairError> {
    for state in node.faults.repairs.diverged() {
        let DivergedState { gid, cause, .. } = state.clone();
        let data = node.options.data.clone();
        // The node has joined again since, or has deleted the replica.
        if !data.join(STATE_FOLDER).join(gid.to_string()).exists() {
            finish(node, gid).await?;
            continue;
        }

        let stop = |why: String| {
            RepairError::Impossible(format!(
                "the replica of group {gid} has diverged: {cause}; {why}"
            ))
        };
        if !node.options.storage.auto_repair {
            return Err(stop("set storage.auto_repair to let this node replace it".to_owned()));
        }

        let must_keep = state.divergence.may_lose_writes();
        let reserve_bytes = node.space.metrics().reserve_bytes;
        match blocking(move || kept_files::keep(&data, &state, reserve_bytes)).await {
            Ok(()) => {}
            Err(fault) if must_keep => return Err(stop(fault.to_string())),
            Err(fault) => tracing::warn!(group = %gid, %fault, "cannot keep the old files"),
        }

        let progress = format!("replacing the state of group {gid}, which has diverged");
        node.closed_states.lock().insert(gid, ClosedState { damage: Some(cause), progress });
    }
    Ok(())
}
