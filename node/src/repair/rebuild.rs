//! Rebuilds a group's state from a peer's snapshot, on a node that lost the state but still has its
//! log. The node must be stopped.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tonic::Status;

use api::{GroupId, NodeId};
use disk::{DirectoryLock, Fault};
use raft::group::view::Cluster;
use raft::host::storage::{LOG_FOLDER, STATE_FOLDER};
use raft::identity::Identity;
use raft::snapshot::{self, Wanted};
use raft::transport::Transport;
use raft::transport::peers::Peers;
use state::{BadSnapshot, SnapshotFile};
use wal::inspect::Inspector;

use crate::shared::Options;
use crate::shared::claim::StartError;

/// Why a group's state was not rebuilt. Nothing has changed.
#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    /// The node is running, or the directory is not its own.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The node belongs to no cluster, so it has no state to rebuild.
    #[error("this node belongs to no cluster yet: there is nothing to rebuild")]
    NoCluster,
    /// The cluster has no such group.
    #[error("there is no group {group}; groups are numbered from 0 to {last}")]
    NoGroup {
        /// The requested group.
        group: GroupId,
        /// The highest group id.
        last: u32,
    },
    /// This node has no replica of the group.
    #[error("this node has no replica of group {group}: there is nothing to rebuild")]
    NoReplica {
        /// The requested group.
        group: GroupId,
    },
    /// No peer provided a usable snapshot. The operator must start a peer, or have one take a
    /// snapshot.
    #[error(
        "no peer provided a snapshot of group {group}: {}; start other nodes, or have the running \
         ones take one with `rdbctl snapshot`, and try again", errors.join("; ")
    )]
    NoSnapshot {
        /// The group.
        group: GroupId,
        /// Each peer's error.
        errors: Vec<String>,
    },
    /// The snapshot that a peer sent cannot be used.
    #[error(transparent)]
    Bad(#[from] BadSnapshot),
}

/// A snapshot file from a peer. It is deleted on drop, unless the state has moved it away.
struct Received(PathBuf);

impl Drop for Received {
    fn drop(&mut self) {
        let _taken = std::fs::remove_file(&self.0);
    }
}

/// Fetches the group's newest snapshot from the first peer that has one, and makes it the state
/// that the node starts from. Returns the snapshot's name.
pub async fn rebuild(
    options: &Options,
    transport: Arc<dyn Transport>,
    group: GroupId,
) -> Result<String, RebuildError> {
    let _lock = DirectoryLock::take(&options.data).map_err(StartError::from)?;
    let identity = Identity::load(&options.data, &options.name).map_err(StartError::from)?;
    let adopted = identity.and_then(|identity| identity.adopted).ok_or(RebuildError::NoCluster)?;

    let topology = adopted.topology();
    let last = topology.last_group().0;
    if group.0 > last {
        return Err(RebuildError::NoGroup { group, last });
    }
    if !topology.replica(group, adopted.node_id).is_some_and(|replica| replica.phase.is_member()) {
        return Err(RebuildError::NoReplica { group });
    }

    let at_least = if adopted.has_log() { purged(&options.data, group)? } else { 0 };
    let peers = Peers::new(transport, &options.name, options.seeds.clone());
    let cluster = Cluster::new(&adopted, Arc::new(peers));
    let folder = options.data.join(STATE_FOLDER).join(group.to_string());

    let mut errors = Vec::new();
    let view = cluster.view();
    for (id, peer) in view.peers.iter().filter(|(id, _)| view.holders(group).contains(id)) {
        match download(&cluster, group, *id, at_least, &folder).await {
            Ok((file, name)) => {
                state::recovery::rebuild(&folder, adopted.cluster_id, group, &file.0, *id)?;
                tracing::info!(%group, from = peer.name, snapshot = name, "state rebuilt");
                return Ok(name);
            }
            Err(status) => errors.push(format!("{}: {}", peer.name, status.message())),
        }
    }
    Err(RebuildError::NoSnapshot { group, errors })
}

/// Returns the index up to which the group's log is purged. The snapshot must cover it.
fn purged(data: &Path, group: GroupId) -> Result<u64, StartError> {
    let log = Inspector::open(&data.join(LOG_FOLDER))?;
    // A damaged record is ignored here, because the node detects it at startup anyway.
    let purged = log.summary(group)?.purged.and_then(Result::ok);
    Ok(purged.map_or(0, |purged| purged.index))
}

/// Downloads one peer's newest snapshot. Returns the file and its name.
async fn download(
    cluster: &Cluster,
    group: GroupId,
    source: NodeId,
    at_least: u64,
    folder: &Path,
) -> Result<(Received, String), Status> {
    let io_error = |error: std::io::Error| Status::unavailable(error.to_string());
    let (header, messages) =
        snapshot::fetch(cluster, group, source, at_least, Wanted::Snapshot).await?;
    if header.file.contains('/') {
        return Err(Status::invalid_argument("the snapshot's name is a path"));
    }

    let incoming = folder.join("incoming");
    std::fs::create_dir_all(&incoming).map_err(io_error)?;
    let path = incoming.join(&header.file);
    disk::file::remove_if_present(&path)
        .map_err(|fault: Fault| Status::unavailable(fault.to_string()))?;
    let received = Received(path);
    snapshot::receive(&received.0, header.bytes, messages).await?;

    let file = SnapshotFile::open(&received.0);
    let file = file.map_err(|bad| Status::invalid_argument(bad.to_string()))?;
    let last = file.header().last_index().unwrap_or_default();
    if last < at_least {
        let what = format!("its snapshot ends at {last}, but the log here begins after {at_least}");
        return Err(Status::failed_precondition(what));
    }
    Ok((received, header.file))
}
