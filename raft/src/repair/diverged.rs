//! Gives up a replica that is intact, but no longer has its group's data.
//!
//! No start could find that by itself. So the running node records it, and restarts. The start
//! [keeps the old files](kept_files), and leaves the replica closed until [`super::state`] has
//! replaced it with a copy.

use std::sync::Arc;
use std::time::Duration;

use disk::Fault;
use tokio::time::{sleep, timeout};

use super::state::{RepairError, finish};
use crate::comparison;
use crate::group::Group;
use crate::group::view::Cluster;
use crate::host::storage::{STATE_FOLDER, blocking};
use crate::node::repairs::{DivergedState, Divergence};
use crate::node::{ClosedState, Fatal, Node, kept_files};

/// How long a contradicted replica may take to write its committed entries to its state.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between attempts to copy the log, each of which fills the disk for a moment.
const COPY_PAUSE: Duration = Duration::from_secs(30);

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
        Err(fault) => Fatal::Fault(format!("{why}; {fault}")),
    });
}

async fn contradicted(cluster: &Cluster, group: &Group) -> (Divergence, String) {
    let contradiction = *group.contradiction.wait().await;

    // This lets the operator read the lost rows in the state that is kept.
    let checkpoint = async {
        group.fresh().await;
        group.store.checkpoint().await
    };
    let _the_log_is_kept_too = timeout(CHECKPOINT_TIMEOUT, checkpoint).await;

    let cause = format!(
        "the leader {} lacks entry {}, which was committed, so acknowledged writes may be lost",
        cluster.name(contradiction.leader.node_id),
        contradiction.committed.index,
    );
    let author = contradiction.committed.leader_id;
    (Divergence::Contradicted { term: author.term, leader: author.node_id }, cause)
}

/// Keeps the files of the replicas that have diverged, and marks those replicas for their repair.
/// Call this before any file is opened.
pub(crate) async fn prepare(node: &Node) -> Result<(), RepairError> {
    for state in node.faults.repairs.diverged() {
        let DivergedState { gid, cause, .. } = state.clone();
        // The node has joined again since, or has deleted the replica.
        if !node.options.data.join(STATE_FOLDER).join(gid.to_string()).exists() {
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
        if !must_keep {
            node.faults.repairs.check_limit(node.wall_ms()).map_err(stop)?;
        }
        match keep_files(node, &state).await {
            Ok(()) => {}
            Err(fault) if must_keep => return Err(stop(fault.to_string())),
            Err(fault) => tracing::warn!(group = %gid, %fault, "cannot keep the old files"),
        }

        let progress = format!("replacing the state of group {gid}, which has diverged");
        node.closed_states.lock().insert(gid, ClosedState { damage: Some(cause), progress });
    }
    Ok(())
}

/// Keeps a replica's old files. If they may hold lost writes, waits until the disk has space.
async fn keep_files(node: &Node, state: &DivergedState) -> Result<(), Fault> {
    loop {
        let data = node.options.data.clone();
        let diverged = state.clone();
        match blocking(move || kept_files::keep(&data, &diverged)).await {
            Err(fault) if fault.is_disk_full() && state.divergence.may_lose_writes() => {}
            result => return result,
        }

        let gid = state.gid;
        node.waits_for(format!("waiting for disk space to keep the lost writes of group {gid}"));
        kept_files::refresh(node).await;
        sleep(COPY_PAUSE).await;
    }
}
