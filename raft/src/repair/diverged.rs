//! Gives up a replica that is intact, but no longer has its group's data.
//!
//! No start could find that by itself. So the running node [records it](DivergedState), and
//! restarts. The start [keeps the old files](kept_files), and leaves the replica closed until
//! [`super::state`] has replaced it with a copy.

use std::sync::Arc;
use std::time::Duration;

use api::GroupId;
use disk::Fault;
use tokio::time::{sleep, timeout};

use super::state::RepairError;
use crate::comparison;
use crate::group::Group;
use crate::group::view::Cluster;
use crate::host::storage::{blocking, state_folders};
use crate::node::divergence::{DivergedState, Divergence};
use crate::node::repairs::Part;
use crate::node::{ClosedState, Node, kept_files};

/// How long a contradicted replica may take to write its committed entries to its state.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between attempts to copy the log, each of which fills the disk for a moment.
const COPY_PAUSE: Duration = Duration::from_secs(30);

/// How long a restart waits for the second comparisons of the node's other replicas.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(15);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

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

    let state = DivergedState { cause, found_ms: node.wall_ms(), divergence };
    let folder = node.state_folder(group.gid);
    if let Err(fault) = blocking(move || state.write(&folder)).await {
        node.fault(&fault);
    }
    group.digests.set_suspected(false);

    // One fault often affects several groups, and a restart would begin their comparisons anew.
    let others_are_compared = async {
        while cluster.view().groups.values().any(|other| other.digests.is_suspected()) {
            sleep(POLL_INTERVAL).await;
        }
    };
    let _found_after_the_restart = timeout(OTHERS_TIMEOUT, others_are_compared).await;
    let _first = node.planned_restart.set(why);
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
    let data = node.options.data.clone();
    for (gid, folder) in blocking(move || state_folders(&data)).await {
        let Some(state) = blocking(move || DivergedState::read(&folder)).await? else { continue };
        let stop = |why: String| {
            RepairError::Impossible(format!("the replica of group {gid} has diverged: {why}"))
        };
        let cause = state.cause.clone();
        if !node.options.storage.auto_repair {
            return Err(stop(format!("{cause}; set storage.auto_repair to replace it")));
        }

        // A contradiction is no incident of this node, because another node's disk has failed.
        if !state.may_lose_writes() {
            let faults = Arc::clone(&node.faults);
            let cause = cause.clone();
            blocking(move || faults.begin_repair(Part::State(gid), cause)).await.map_err(stop)?;
        }

        match keep_files(node, gid, &state).await {
            Ok(()) => {}
            Err(fault) if state.may_lose_writes() => return Err(stop(format!("{cause}; {fault}"))),
            Err(fault) => tracing::warn!(group = %gid, %fault, "cannot keep the old files"),
        }

        let progress = format!("replacing the state of group {gid}, which has diverged");
        node.closed_states.lock().insert(gid, ClosedState { damage: Some(cause), progress });
    }
    Ok(())
}

/// Keeps a replica's old files. If they may hold lost writes, waits until the disk has space.
async fn keep_files(node: &Node, gid: GroupId, state: &DivergedState) -> Result<(), Fault> {
    loop {
        let data = node.options.data.clone();
        let diverged = state.clone();
        match blocking(move || kept_files::keep(&data, gid, &diverged)).await {
            Err(fault) if fault.is_disk_full() && state.may_lose_writes() => {}
            result => return result,
        }

        node.waits_for(format!("waiting for disk space to keep the lost writes of group {gid}"));
        kept_files::refresh(node).await;
        sleep(COPY_PAUSE).await;
    }
}
