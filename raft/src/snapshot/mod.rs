//! Sends a snapshot to a member that needs entries which the log has purged.
//!
//! The compressed file is sent as it is on disk, over a dedicated connection. The receiver reports
//! how much of that file it already has, so an interrupted transfer resumes where it stopped. The
//! file is named after its hash, which the receiver verifies before openraft installs it.
//!
//! # Limits
//!
//! A message carries at most [`CHUNK_BYTES`]. A transfer that makes no progress for [`STALL_MAX`]
//! is abandoned. A group receives one snapshot at a time: other senders are rejected until it is
//! installed, and retry. Offers are rejected too, because an offer deletes other partial files.

pub mod housekeeping;
pub mod rebuild;

use std::fs::File;
use std::future::Future;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use failpoints::CrashPoint;
use failpoints::bounds::or_tiny;
use futures::{Stream, StreamExt, stream};
use openraft::errors::{ReplicationClosed, StreamingError, Unreachable};
use openraft::raft::SnapshotResponse;
use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Request, Response, Status, Streaming};

use api::wire::peer;
use api::wire::peer::snapshot_client::SnapshotClient;
use api::wire::peer::snapshot_server;
use disk::blocking;
use disk::bulk::SyncPacer;
use disk::file::sync_or_remove;
use state::SnapshotFile;

use crate::consensus::message;
use crate::consensus::{Snapshot, SnapshotMeta, Types, Vote};
use crate::group::Group;
use crate::group::link::Link;
use crate::group::registry::{GroupRegistry, peer_name, reject};

/// The most file bytes in one message.
pub const CHUNK_BYTES: usize = 1 << 20;

/// How long a transfer or an install may go without progress.
pub const STALL_MAX: Duration = Duration::from_secs(60);

/// Sends a snapshot and waits until the receiver has installed it.
pub async fn send(
    link: &Link,
    vote: Vote,
    snapshot: Snapshot,
    cancel: impl Future<Output = ReplicationClosed>,
) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
    tokio::select! {
        biased;
        sent = transfer(link, vote, &snapshot.snapshot) => sent,
        closed = cancel => Err(StreamingError::Closed(closed)),
    }
}

async fn transfer(
    link: &Link,
    vote: Vote,
    file: &SnapshotFile,
) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
    let channel = link.peer().map_err(StreamingError::Unreachable)?.transfer.clone();
    let mut client = SnapshotClient::new(channel).max_encoding_message_size(4 * CHUNK_BYTES);
    let offer = peer::SnapshotOfferRequest {
        route: Some(link.route()),
        file: file.name(),
        bytes: file.bytes(),
        raw_bytes: file.header().raw_bytes,
    };
    let offered = tokio::time::timeout(STALL_MAX, client.offer(offer)).await;
    let have_bytes = offered.map_err(stalled)?.map_err(failed)?.into_inner().have_bytes;
    tracing::info!(file = file.name(), bytes = file.bytes(), have_bytes, "sending a snapshot");
    let header = peer::SnapshotHeader {
        route: Some(link.route()),
        vote: Some(message::vote(&vote)),
        file: file.name(),
        bytes: file.bytes(),
    };
    let header = peer::SnapshotChunk { header: Some(header), ..peer::SnapshotChunk::default() };
    let chunks = read_file(file.path().to_owned(), have_bytes).filter_map(|chunk| async {
        chunk.inspect_err(|error| tracing::error!(%error, "cannot read a snapshot to send")).ok()
    });
    let messages = stream::once(async { header }).chain(chunks);
    let installed = client.install(Box::pin(messages)).await.map_err(failed)?.into_inner();
    let vote = message::read_vote(installed.vote).map_err(|bad| failed(bad.to_string()))?;
    Ok(SnapshotResponse::new(vote))
}

fn failed(why: impl ToString) -> StreamingError<Types> {
    StreamingError::Unreachable(Unreachable::from_string(why))
}

fn stalled(_: tokio::time::error::Elapsed) -> StreamingError<Types> {
    failed(format!("no response for {STALL_MAX:?}"))
}

/// Streams a file in chunks, starting at `offset`.
fn read_file(
    path: PathBuf,
    offset: u64,
) -> impl Stream<Item = io::Result<peer::SnapshotChunk>> + Send + 'static {
    stream::try_unfold((None, offset), move |(file, offset)| {
        let path = path.clone();
        async move {
            let read = blocking::run(move || read_chunk(&path, file, offset)).await;
            let (file, data) = read.unwrap_or_else(|error| Err(io::Error::other(error)))?;
            let end = offset + data.len() as u64;
            let more = !data.is_empty();
            let chunk = peer::SnapshotChunk { header: None, offset, data };
            Ok(more.then_some((chunk, (Some(file), end))))
        }
    })
}

/// Reads the next chunk of a file. Opens the file at `offset` if it is not open yet.
fn read_chunk(path: &Path, file: Option<File>, offset: u64) -> io::Result<(File, Bytes)> {
    let mut file = match file {
        Some(file) => file,
        None => {
            let mut file = File::open(path)?;
            file.seek(SeekFrom::Start(offset))?;
            file
        }
    };
    let mut data = Vec::with_capacity(CHUNK_BYTES);
    (&mut file).take(or_tiny(CHUNK_BYTES, 4 << 10) as u64).read_to_end(&mut data)?;
    Ok((file, Bytes::from(data)))
}

/// Receives snapshots from leaders, and serves the newest one to a member that lost its state.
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
        let path = group.store.incoming(&offer.file).map_err(invalid)?;
        let have_bytes = std::fs::metadata(&path).map_or(0, |file| file.len());
        // A file longer than the offered one cannot be a prefix of it.
        let have_bytes = if have_bytes > offer.bytes { 0 } else { have_bytes };
        // Filling the disk would stop this node, and the replicas of all other groups with it.
        let needed_bytes = (offer.bytes - have_bytes).saturating_add(offer.raw_bytes);
        if !group.store.has_space_for(needed_bytes) {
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

    type FetchStream =
        Pin<Box<dyn Stream<Item = Result<peer::SnapshotChunk, Status>> + Send + 'static>>;

    async fn fetch(
        &self,
        request: Request<peer::SnapshotFetchRequest>,
    ) -> Result<Response<Self::FetchStream>, Status> {
        let group = self.0.group(&request, |message| message.route.as_ref())?;
        let peer::SnapshotFetchRequest { route, at_least } = request.into_inner();
        let newest = group.handle.snapshot().await.map(|newest| newest.snapshot);
        // A new snapshot could not cover more than the applied index.
        let needed = group.applied.borrow().index().min(Some(at_least));
        let file = match newest.filter(|file| file.header().last_index() >= needed) {
            Some(file) => file,
            None => take(&group).await?,
        };
        let header =
            peer::SnapshotHeader { route, vote: None, file: file.name(), bytes: file.bytes() };
        let header = peer::SnapshotChunk { header: Some(header), ..peer::SnapshotChunk::default() };
        let chunks = read_file(file.path().to_owned(), 0)
            .map(|chunk| chunk.map_err(|error| Status::unavailable(error.to_string())));
        Ok(Response::new(Box::pin(stream::once(async { Ok(header) }).chain(chunks))))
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

/// Builds a snapshot for a peer that lost its state. Fails if it does not fit on the disk.
async fn take(group: &Group) -> Result<SnapshotFile, Status> {
    let mut store = group.store.clone();
    let builder = RaftStateMachine::<Types>::try_create_snapshot_builder(&mut store, false).await;
    let mut builder = builder.ok_or(Status::unavailable("not enough free space for a snapshot"))?;
    tracing::info!(group = %group.gid, "taking a snapshot for a node that lost its state");
    let taken = RaftSnapshotBuilder::<Types>::build_snapshot(&mut builder).await;
    Ok(taken.map_err(|error| Status::unavailable(error.to_string()))?.snapshot)
}

/// Receives a complete snapshot and installs it through openraft.
async fn arrive(
    group: &Arc<Group>,
    vote: Vote,
    header: peer::SnapshotHeader,
    messages: Streaming<peer::SnapshotChunk>,
) -> Result<peer::SnapshotInstalled, Status> {
    let path = group.store.incoming(&header.file).map_err(invalid)?;
    receive(&path, header.bytes, messages).await?;
    let snapshot = accept(group, header.file).await?;
    CrashPoint::SnapshotAccepted.reached();
    let installed = group.handle.install(vote, snapshot).await;
    let installed = installed.map_err(|fatal| Status::unavailable(fatal.to_string()))?;
    Ok(peer::SnapshotInstalled { vote: Some(message::vote(&installed.vote)) })
}

/// Verifies the received file and returns it as a snapshot.
async fn accept(group: &Arc<Group>, name: String) -> Result<Snapshot, Status> {
    let store = group.store.clone();
    let accepted = blocking::run(move || store.accept(&name)).await;
    let file = accepted.map_err(|error| Status::unavailable(error.to_string()))?;
    let file = file.map_err(invalid)?;
    let header = file.header();
    let meta =
        SnapshotMeta { last_log_id: header.last, last_membership: header.membership.clone() };
    Ok(Snapshot { meta, snapshot: file })
}

fn invalid(bad: state::BadSnapshot) -> Status {
    Status::invalid_argument(bad.to_string())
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
        let (is_piece, path) = (pieces.add(chunk.data.len()), path.to_owned());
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
