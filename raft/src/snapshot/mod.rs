//! Sends a snapshot to a member that needs entries which the log has purged.
//!
//! The compressed file is sent as it is on disk, over a dedicated connection. The receiver reports
//! how much of that file it already has, so an interrupted transfer resumes where it stopped. The
//! file is named after its hash, which the receiver verifies before openraft installs it.
//!
//! Without a recent file, the sender streams a plain copy of its state, which has no name and is
//! not resumed. The receiver verifies every page and row of either.
//!
//! # Limits
//!
//! A message carries at most [`CHUNK_BYTES`]. A transfer that makes no progress for [`STALL_MAX`]
//! is abandoned. A group receives one snapshot at a time: other senders are rejected until it is
//! installed, and retry. Offers are rejected too, because an offer deletes other partial files.

mod fetch;
pub mod housekeeping;
mod purge;
pub mod requests;
mod schedule;
mod send;

use std::fs::File;
use std::future::Future;
use std::io::{self, Seek, SeekFrom, Write};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use failpoints::CrashPoint;
use futures::{Stream, StreamExt, stream};
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Request, Response, Status, Streaming};

use api::NodeId;
use api::wire::peer;
use api::wire::peer::snapshot_server;
use disk::blocking;
use disk::bulk::SyncPacer;
use disk::file::sync_or_remove;
use state::SnapshotHandle;

use crate::consensus::message;
use crate::consensus::{Snapshot, SnapshotMeta, Vote};
use crate::group::Group;
use crate::group::registry::{GroupRegistry, peer_name, reject};
pub use fetch::{Wanted, fetch};
use send::read_file;
pub use send::send;

/// The most file bytes in one message.
pub const CHUNK_BYTES: usize = 1 << 20;

/// How long a transfer or an install may go without progress.
pub const STALL_MAX: Duration = Duration::from_secs(60);

/// The pieces of a snapshot, or of a copy of a state.
pub type Chunks = Pin<Box<dyn Stream<Item = Result<peer::SnapshotChunk, Status>> + Send>>;

/// Receives snapshots from leaders, and serves one, or a copy, to a member that lost its state.
pub struct SnapshotService(pub Arc<GroupRegistry>);

#[tonic::async_trait]
impl snapshot_server::Snapshot for SnapshotService {
    async fn offer(
        &self,
        request: Request<peer::SnapshotOfferRequest>,
    ) -> Result<Response<peer::SnapshotOfferResponse>, Status> {
        let group = self.0.group(&request, |message| message.route.as_ref())?;
        let _permit = lock_incoming(&group)?;
        let offer = request.into_inner();

        let path = match offer.file.as_str() {
            "" => incoming_copy(&group).await?.path(),
            name => group.store.incoming(name).map_err(invalid)?,
        };
        let have_bytes = std::fs::metadata(&path).map_or(0, |file| file.len());
        // A file longer than the offered one cannot be a prefix of it.
        let have_bytes = if have_bytes > offer.bytes { 0 } else { have_bytes };

        // Filling the disk would hold up the replicas of all other groups too.
        let needed_bytes = (offer.bytes - have_bytes).saturating_add(offer.raw_bytes);
        if !group.admit_snapshot(needed_bytes) {
            group.arrivals_failed.add();
            let why =
                format!("not enough free disk space: the snapshot needs {needed_bytes} bytes");
            return Err(Status::unavailable(why));
        }
        Ok(Response::new(peer::SnapshotOfferResponse { have_bytes }))
    }

    async fn install(
        &self,
        request: Request<Streaming<peer::SnapshotChunk>>,
    ) -> Result<Response<peer::SnapshotInstalled>, Status> {
        let name = peer_name(&request)?;
        let mut messages = request.into_inner();
        let first = messages.message().await?.and_then(|message| message.header);
        let header = first.ok_or(Status::invalid_argument("transfer has no header"))?;
        let group = self.0.group_of(header.route.as_ref(), &name)?;
        let vote = message::read_vote(header.vote).map_err(|bad| reject(&bad))?;

        let permit = lock_incoming(&group)?;
        let arrived = run_detached(permit, async move {
            arrive(&group, vote, header, messages).await.inspect_err(|status| {
                let reason = status.message();
                group.arrivals_failed.add();
                tracing::warn!(group = %group.gid, reason, "failed to receive a snapshot");
            })
        });
        Ok(Response::new(arrived.await?))
    }

    type FetchStream = Chunks;

    async fn fetch(
        &self,
        request: Request<peer::SnapshotFetchRequest>,
    ) -> Result<Response<Self::FetchStream>, Status> {
        let group = self.0.group(&request, |message| message.route.as_ref())?;
        reject_diverged(&group)?;

        let peer::SnapshotFetchRequest { route, at_least, wants_copy, verify } =
            request.into_inner();
        let with_header = |file, bytes, chunks: Self::FetchStream| {
            let header = Some(peer::SnapshotHeader { route, vote: None, file, bytes });
            let header = peer::SnapshotChunk { header, ..peer::SnapshotChunk::default() };
            Response::new(stream::once(async { Ok(header) }).chain(chunks).boxed())
        };
        if verify {
            send::verify_rejected(group.store.clone(), None).await?;
        }
        if wants_copy {
            let (bytes, chunks) = copy(&group, at_least).await?;
            return Ok(with_header(String::new(), bytes, chunks));
        }

        // A new snapshot could not cover more than the applied index.
        let needed = group.applied.borrow().index().min(Some(at_least));
        let store = group.store.clone();
        let found = blocking::run(move || store.snapshot_from(needed)).await;
        let file = match found.map_err(unavailable)?.map_err(unavailable)? {
            Some(file) => file,
            None => group.store.take_snapshot().await.map_err(unavailable)?,
        };
        let chunks = read_file(file.path().to_owned(), 0).map(|chunk| chunk.map_err(unavailable));
        Ok(with_header(file.name(), file.bytes(), chunks.boxed()))
    }
}

/// Starts a plain copy of a local state that covers the index `at_least`. Returns its length and
/// its chunks, which end early if the copy fails.
pub async fn copy(group: &Group, at_least: u64) -> Result<(u64, Chunks), Status> {
    reject_diverged(group)?;
    group.store.checkpoint().await.map_err(unavailable)?;
    if group.store.checkpoint_index() < Some(at_least) {
        return Err(unavailable("its state ends before this node's log begins"));
    }

    let (header, chunks) = send::start_copy(group.store.clone()).await?;
    Ok((header.raw_bytes, chunks.map(Ok).boxed()))
}

fn reject_diverged(group: &Group) -> Result<(), Status> {
    match group.divergence.get() {
        Some(_) => Err(unavailable("its own replica has diverged")),
        None => Ok(()),
    }
}

/// Takes the permit for exclusive access to the group's incoming snapshot files.
fn lock_incoming(group: &Group) -> Result<OwnedSemaphorePermit, Status> {
    let busy = |_| Status::unavailable("another snapshot of this group is being received");
    Arc::clone(&group.arrival).try_acquire_owned().map_err(busy)
}

/// Runs `work` in its own task, which holds the permit until it ends. A received snapshot is then
/// installed even if its sender disconnects, and no other transfer can touch it meanwhile.
async fn run_detached<T: Send + 'static>(
    permit: OwnedSemaphorePermit,
    work: impl Future<Output = Result<T, Status>> + Send + 'static,
) -> Result<T, Status> {
    let working = tokio::spawn(async move {
        let _permit = permit;
        work.await
    });
    working.await.unwrap_or_else(|error| Err(Status::unavailable(error.to_string())))
}

/// Receives a complete snapshot and installs it through openraft.
async fn arrive(
    group: &Arc<Group>,
    vote: Vote,
    header: peer::SnapshotHeader,
    messages: Streaming<peer::SnapshotChunk>,
) -> Result<peer::SnapshotInstalled, Status> {
    let source = vote.leader_id.node_id;
    let snapshot = if header.file.is_empty() {
        receive_copy(group, source, header.bytes, messages).await?
    } else {
        let path = group.store.incoming(&header.file).map_err(invalid)?;
        receive(&path, header.bytes, messages).await?;
        accept(group, source, header.file).await?
    };
    CrashPoint::SnapshotAccepted.reached();
    if !group.accepts_history(&vote, snapshot.meta.last_log_id.into_iter()) {
        return Err(Status::data_loss("the leader lacks entries that this node has committed"));
    }

    let installed = group.handle.install(vote, snapshot).await;
    let installed = installed.map_err(unavailable)?;
    Ok(peer::SnapshotInstalled { vote: Some(message::vote(&installed.vote)) })
}

/// Verifies the received file and returns it as a snapshot.
async fn accept(group: &Arc<Group>, source: NodeId, name: String) -> Result<Snapshot, Status> {
    let store = group.store.clone();
    let accepted = blocking::run(move || store.accept(&name)).await;
    let file = accepted.map_err(unavailable)?;
    let file = file.map_err(invalid)?;
    let header = file.header();
    let meta =
        SnapshotMeta { last_log_id: header.last, last_membership: header.membership.clone() };
    Ok(Snapshot { meta, snapshot: SnapshotHandle::File(file, source) })
}

/// Receives and verifies a plain copy of the state.
async fn receive_copy(
    group: &Group,
    source: NodeId,
    bytes: u64,
    messages: Streaming<peer::SnapshotChunk>,
) -> Result<Snapshot, Status> {
    let incoming = incoming_copy(group).await?;
    receive(&incoming.path(), bytes, messages).await?;

    let store = group.store.clone();
    let accepted = blocking::run(move || store.accept_copy(incoming)).await;
    let copy = accepted.map_err(unavailable)?.map_err(invalid)?;
    let (last_log_id, last_membership) = copy.position();
    let meta = SnapshotMeta { last_log_id, last_membership };
    Ok(Snapshot { meta, snapshot: SnapshotHandle::Copy(copy, source) })
}

async fn incoming_copy(group: &Group) -> Result<state::store::IncomingCopy, Status> {
    let store = group.store.clone();
    blocking::run(move || store.incoming_copy()).await.map_err(unavailable)?.map_err(unavailable)
}

fn unavailable(why: impl ToString) -> Status {
    Status::unavailable(why.to_string())
}

/// `InvalidArgument` makes the sender verify its data, so a local fault gets another code.
fn invalid(bad: state::BadSnapshot) -> Status {
    match bad {
        state::BadSnapshot::Fault(fault) => unavailable(fault),
        bad => Status::invalid_argument(bad.to_string()),
    }
}

/// Writes chunks to the file at `path` until it is `bytes` long.
pub async fn receive(
    path: &Path,
    bytes: u64,
    mut messages: impl Stream<Item = Result<peer::SnapshotChunk, Status>> + Unpin,
) -> Result<(), Status> {
    let io_error = |error: io::Error| Status::unavailable(format!("cannot receive: {error}"));
    let file = File::options().create(true).write(true).truncate(false).open(path);
    let file = Arc::new(file.map_err(io_error)?);
    let mut have = file.metadata().map_err(io_error)?.len();
    if have > bytes {
        file.set_len(0).map_err(io_error)?;
        have = 0;
    }

    let mut pieces = SyncPacer::default();
    while have < bytes {
        let next = tokio::time::timeout(STALL_MAX, messages.next()).await;
        let next = next.map_err(|_| Status::deadline_exceeded("transfer stalled"))?;
        let chunk = next.ok_or(Status::aborted("transfer ended early"))??;

        let end = chunk.offset.checked_add(chunk.data.len() as u64);
        let end = end.filter(|end| *end <= bytes && chunk.offset <= have && !chunk.data.is_empty());
        let misplaced = || Status::invalid_argument("chunk does not continue the transfer");
        let end = end.ok_or_else(misplaced)?;

        // A retry may overlap the bytes that are already here. They should be identical, and the
        // hash check fails if they are not.
        let is_piece = pieces.add(chunk.data.len());
        let path = path.to_owned();
        on_disk(&file, move |mut file| {
            file.seek(SeekFrom::Start(chunk.offset))?;
            file.write_all(&chunk.data)?;
            if is_piece { Ok(sync_or_remove(file, &path)?) } else { Ok(()) }
        })
        .await
        .map_err(io_error)?;
        CrashPoint::ChunkReceived.reached();
        have = have.max(end);
    }

    let path = path.to_owned();
    on_disk(&file, move |file| Ok(sync_or_remove(file, &path)?)).await.map_err(io_error)?;
    CrashPoint::SnapshotReceived.reached();
    Ok(())
}

async fn on_disk(
    file: &Arc<File>,
    work: impl FnOnce(&File) -> io::Result<()> + Send + 'static,
) -> io::Result<()> {
    let file = Arc::clone(file);
    let done = blocking::run(move || work(&file)).await;
    done.unwrap_or_else(|error| Err(io::Error::other(error)))
}

#[cfg(test)]
mod tests;
