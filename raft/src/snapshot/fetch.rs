//! Requests another member's state, for a replica that has lost its own.

use tokio::time::timeout;
use tonic::{Status, Streaming};

use api::wire::peer;
use api::wire::peer::snapshot_client::SnapshotClient;
use api::{GroupId, NodeId};

use super::{CHUNK_BYTES, STALL_MAX};
use crate::group::view::Cluster;

/// The form in which a state is requested.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Wanted {
    /// A snapshot file. The source takes one first if it has to, which may take long.
    Snapshot,
    /// A plain copy, for which the source needs no space.
    Copy,
    /// The same after a bad copy. The source verifies its state first, and repairs any damage.
    VerifiedCopy,
}

/// Starts the transfer of a state that covers the index `at_least`. Returns its header and chunks.
pub async fn fetch(
    cluster: &Cluster,
    group: GroupId,
    source: NodeId,
    at_least: u64,
    wanted: Wanted,
) -> Result<(peer::SnapshotHeader, Streaming<peer::SnapshotChunk>), Status> {
    let peer = cluster.peer(source).ok_or_else(|| Status::unavailable("no longer a member"))?;
    let mut client =
        SnapshotClient::new(peer.transfer.clone()).max_decoding_message_size(4 * CHUNK_BYTES);
    let route = Some(cluster.route(group, source));
    let request = peer::SnapshotFetchRequest {
        route,
        at_least,
        wants_copy: wanted != Wanted::Snapshot,
        verify: wanted == Wanted::VerifiedCopy,
    };

    let start = async {
        let mut chunks = client.fetch(request).await?.into_inner();
        let header = chunks.message().await?.and_then(|chunk| chunk.header);
        Ok((header.ok_or(Status::aborted("transfer has no header"))?, chunks))
    };
    match wanted {
        // The source first reads its whole state. If it dies, the connection's pings notice that.
        Wanted::Snapshot | Wanted::VerifiedCopy => start.await,
        Wanted::Copy => {
            let started = timeout(STALL_MAX, start).await;
            started.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")))
        }
    }
}
