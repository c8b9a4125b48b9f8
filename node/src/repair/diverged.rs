//! Gives up a replica that is intact, but no longer has its group's data.
//!
//! No start could find that by itself, so the running node [records it](DivergedState). `fitness`
//! decides when the replica is closed, or the node restarts. The replica's next opening
//! [keeps the old files](kept_files), and [`super::state`] then replaces it with a copy.

use std::sync::Arc;
use std::time::Duration;

use api::GroupId;
use disk::Fault;
use raft::comparison;
use raft::group::Group;
use raft::group::view::Cluster;
use raft::host::storage::{blocking, state_folders};
use tokio::time::{sleep, timeout};

use super::state::RepairError;
use crate::shared::divergence::{DivergedState, Divergence};
use crate::shared::repairs::Part;
use crate::shared::{ClosedState, Node, kept_files};

/// How long a contradicted replica may take to write its committed entries to its state.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between attempts to copy the log, each of which fills the disk for a moment.
const COPY_PAUSE: Duration = Duration::from_secs(30);

/// Waits until the replica differs from a majority or a leader contradicts it, and records that.
pub(crate) async fn watch(node: Arc<Node>, cluster: Arc<Cluster>, group: Arc<Group>) {
    let (divergence, cause) = tokio::select! {
        biased;
        found = contradicted(&cluster, &group) => found,
        (majority, cause) = comparison::run(&cluster, &group) => {
            (Divergence::Outvoted { majority }, cause)
        }
    };
    let gid = group.gid;
    tracing::error!(
        "the replica of group {gid} has diverged: {cause}; it is replaced once it has its turn, \
         and no group needs it for a majority"
    );

    let state = DivergedState { cause, found_ms: node.wall_ms(), divergence };
    let folder = node.state_folder(gid);
    let record = state.clone();
    if let Err(fault) = blocking(move || record.write(&folder)).await {
        node.fault(&fault);
    }
    let _once = group.divergence.set((state.kind(), state.cause.clone()));

    // Replicas that wait for their turn must count as one incident (S2).
    let _reported_at_the_opening = begin_repair(&node, gid, &state).await;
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
    for (gid, _) in blocking(move || state_folders(&data)).await {
        prepare_replica(node, gid).await?;
    }
    Ok(())
}

/// Does that for one closed replica. Only a start may keep the log of a contradicted one.
pub(crate) async fn prepare_replica(node: &Node, gid: GroupId) -> Result<(), RepairError> {
    let folder = node.state_folder(gid);
    let Some(state) = blocking(move || DivergedState::read(&folder)).await? else { return Ok(()) };
    let stop = |why: String| {
        RepairError::Impossible(format!("the replica of group {gid} has diverged: {why}"))
    };
    begin_repair(node, gid, &state).await.map_err(stop)?;

    let cause = state.cause.clone();
    match keep_files(node, gid, &state).await {
        Ok(()) => node.has_kept_files.notify_one(),
        Err(fault) if state.may_lose_writes() => return Err(stop(format!("{cause}; {fault}"))),
        Err(fault) => tracing::warn!(group = %gid, %fault, "cannot keep the old files"),
    }

    node.closed_states.lock().insert(gid, ClosedState::new(gid, state.kind(), Some(cause)));
    Ok(())
}

/// Records the incident. The error says why the node must stop instead of repairing the replica.
async fn begin_repair(node: &Node, gid: GroupId, state: &DivergedState) -> Result<(), String> {
    let cause = state.cause.clone();
    if !node.options.storage.auto_repair {
        return Err(format!("{cause}; set storage.auto_repair to replace it"));
    }
    // A contradiction is no incident of this node, because another node's disk has failed.
    if state.may_lose_writes() {
        return Ok(());
    }

    let faults = Arc::clone(&node.faults);
    blocking(move || faults.begin_repair(Part::State(gid), cause)).await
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
