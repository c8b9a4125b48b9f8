//! Sends a snapshot file to a member, or a plain copy of the state if no file is recent enough.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use failpoints::bounds::or_tiny;
use futures::channel::mpsc;
use futures::stream::BoxStream;
use futures::{SinkExt, Stream, StreamExt, stream};
use openraft::errors::{ReplicationClosed, StreamingError, Unreachable};
use openraft::raft::SnapshotResponse;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status};

use api::wire::peer;
use api::wire::peer::snapshot_client::SnapshotClient;
use disk::blocking;
use state::snapshot::Header;
use state::{SnapshotFile, SnapshotHandle, Store};

use super::{CHUNK_BYTES, STALL_MAX, unavailable};
use crate::consensus::{LogId, Snapshot, Types, Vote, message};
use crate::group::link::{Link, TransferAttempts};

/// After this many copies have failed, the sender takes a snapshot, which can be resumed.
const COPIES_MAX: u32 = 2;

/// Sends a state that is at least as new as `snapshot`, and waits until it is installed.
pub async fn send(
    link: &mut Link,
    vote: Vote,
    snapshot: Snapshot,
    cancel: impl Future<Output = ReplicationClosed>,
) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
    let SnapshotHandle::Local(store) = snapshot.snapshot else {
        unreachable!("openraft sends only the snapshots of its own state");
    };
    let channel = link.peer().map_err(StreamingError::Unreachable)?.transfer.clone();
    let client = SnapshotClient::new(channel).max_encoding_message_size(4 * CHUNK_BYTES);
    let mut transfer =
        Transfer { client, route: link.route(), vote, store, attempts: &mut link.transfers };

    let sending = transfer.run(snapshot.meta.last_log_id);
    let failed = |status| StreamingError::Unreachable(Unreachable::from_string(status));
    tokio::select! {
        biased;
        sent = sending => sent.map(SnapshotResponse::new).map_err(failed),
        closed = cancel => Err(StreamingError::Closed(closed)),
    }
}

/// One attempt to bring a member up to date. Its steps return the member's vote.
struct Transfer<'a> {
    client: SnapshotClient<Channel>,
    route: peer::Route,
    vote: Vote,
    store: Store,
    attempts: &'a mut TransferAttempts,
}

impl Transfer<'_> {
    async fn run(&mut self, at_least: Option<LogId>) -> Result<Vote, Status> {
        let store = self.store.clone();
        let index = at_least.map(|last| last.index);
        let found = blocking::run(move || (store.snapshot_from(index), store.used_bytes())).await;
        let (file, state_bytes) = found.map_err(unavailable)?;
        if let Some(file) = file.map_err(unavailable)? {
            return self.send_file(&file).await;
        }

        self.offer(String::new(), 0, state_bytes.map_err(unavailable)?).await?;
        if self.attempts.copies < COPIES_MAX {
            self.attempts.copies += 1;
            return self.send_copy().await;
        }
        self.attempts.copies = 0;

        // openraft must learn the file's position, or it would send the file twice.
        self.store.take_snapshot().await.map_err(unavailable)?;
        Err(unavailable("took a snapshot, which the next attempt sends"))
    }

    async fn send_file(&mut self, file: &SnapshotFile) -> Result<Vote, Status> {
        check_term(file.header().last, &self.vote)?;
        let have_bytes = self.offer(file.name(), file.bytes(), file.header().raw_bytes).await?;

        tracing::info!(file = file.name(), bytes = file.bytes(), have_bytes, "sending a snapshot");
        let store = self.store.clone();
        let sent = file.clone();
        let chunks = read_file(file.path().to_owned(), have_bytes)
            .filter_map(move |chunk| unless_unreadable(chunk, store.clone(), sent.clone()));
        self.install(Some(file), file.bytes(), chunks.boxed()).await
    }

    async fn send_copy(&mut self) -> Result<Vote, Status> {
        let group = self.store.group();
        let (header, chunks) = start_copy(self.store.clone()).await?;
        check_term(header.last, &self.vote)?;
        tracing::info!(%group, bytes = header.raw_bytes, "sending a copy of the state");
        self.install(None, header.raw_bytes, chunks.boxed()).await
    }

    /// Asks whether the member has the space. Returns how much of the file it already has.
    async fn offer(&mut self, file: String, bytes: u64, raw_bytes: u64) -> Result<u64, Status> {
        let offer =
            peer::SnapshotOfferRequest { route: Some(self.route.clone()), file, bytes, raw_bytes };
        let offered = timeout(STALL_MAX, self.client.offer(offer)).await;
        let offered = offered.map_err(|_| unavailable(format!("no response for {STALL_MAX:?}")))?;
        Ok(offered?.into_inner().have_bytes)
    }

    async fn install(
        &mut self,
        snapshot: Option<&SnapshotFile>,
        bytes: u64,
        chunks: BoxStream<'static, peer::SnapshotChunk>,
    ) -> Result<Vote, Status> {
        let file = snapshot.map(SnapshotFile::name).unwrap_or_default();
        let vote = Some(message::vote(&self.vote));
        let header = peer::SnapshotHeader { route: Some(self.route.clone()), vote, file, bytes };
        let header = peer::SnapshotChunk { header: Some(header), ..peer::SnapshotChunk::default() };

        let request = tonic::Request::new(stream::iter([header]).chain(chunks));
        let installed = futures::FutureExt::boxed(self.client.install(request)).await;
        if let Err(status) = &installed
            && status.code() == Code::InvalidArgument
            && !self.attempts.has_verified
        {
            let reason = status.message();
            let group = self.store.group();
            tracing::warn!(%group, reason, "verifying data that a peer rejected");
            self.attempts.has_verified = true;
            verify_rejected(self.store.clone(), snapshot.cloned()).await?;
        }

        let installed = installed?.into_inner();
        self.attempts.has_verified = false;
        message::read_vote(installed.vote).map_err(unavailable)
    }
}

/// Returns the chunk, or gives up a `snapshot` that every later attempt would fail to read too.
async fn unless_unreadable(
    chunk: io::Result<peer::SnapshotChunk>,
    store: Store,
    snapshot: SnapshotFile,
) -> Option<peer::SnapshotChunk> {
    let Err(error) = &chunk else { return chunk.ok() };
    tracing::error!(%error, "cannot read a snapshot to send");

    // A newer snapshot may have replaced the file.
    if error.kind() != io::ErrorKind::NotFound {
        let _reported_by_the_store = verify_rejected(store, Some(snapshot)).await;
    }
    None
}

/// Looks for damage in a state, and in its `snapshot`, that a peer has rejected.
pub(super) async fn verify_rejected(
    store: Store,
    snapshot: Option<SnapshotFile>,
) -> Result<(), Status> {
    let verified = blocking::run(move || store.verify_rejected(snapshot.as_ref())).await;
    verified.map_err(unavailable)?.map_err(unavailable)
}

/// A deposed leader's state may already have entries of a later term. openraft's receiver asserts
/// that a snapshot has none.
pub(super) fn check_term(last: Option<LogId>, vote: &Vote) -> Result<(), Status> {
    match last {
        Some(last) if last.leader_id > vote.leader_id => {
            Err(unavailable("this node no longer leads"))
        }
        _ => Ok(()),
    }
}

/// Starts to copy the last checkpoint. Returns its header, and its chunks.
pub(super) async fn start_copy(
    store: Store,
) -> Result<(Header, mpsc::Receiver<peer::SnapshotChunk>), Status> {
    let group = store.group();
    let (started, header) = oneshot::channel();
    let (sender, chunks) = mpsc::channel(1);
    tokio::spawn(async move {
        if let Err(error) = read_copy(store, started, sender).await {
            tracing::warn!(%group, %error, "cannot copy the state");
        }
    });

    let header = header.await.map_err(|_| unavailable("the copy did not start"))?;
    Ok((header, chunks))
}

/// Passes on a copy of the state in chunks, until their receiver is gone or stalls.
async fn read_copy(
    store: Store,
    started: oneshot::Sender<Header>,
    mut chunks: mpsc::Sender<peer::SnapshotChunk>,
) -> io::Result<()> {
    let mut copy = blocking::run(move || store.copy()).await??;
    let mut started = Some(started);
    let mut offset = 0;
    loop {
        let data;
        (data, copy) =
            blocking::run(move || next_chunk(&mut copy).map(|data| (data, copy))).await??;
        // The header may make the receiver delete its state, so it waits for the first read, which
        // fails on a low disk.
        if let Some(started) = started.take() {
            let _noticed_at_the_first_chunk = started.send(copy.header().clone());
        }

        let bytes = data.len() as u64;
        let chunk = peer::SnapshotChunk { header: None, offset, data };
        if bytes == 0 || !matches!(timeout(STALL_MAX, chunks.send(chunk)).await, Ok(Ok(()))) {
            drop(chunks);
            return Ok(blocking::run(move || drop(copy)).await?);
        }
        offset += bytes;
    }
}

/// Streams a file in chunks, starting at `offset`.
pub(super) fn read_file(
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
    next_chunk(&mut file).map(|data| (file, data))
}

fn next_chunk(source: &mut impl Read) -> io::Result<Bytes> {
    let bytes = or_tiny(CHUNK_BYTES, 4 << 10);
    let mut data = Vec::with_capacity(bytes);
    source.take(bytes as u64).read_to_end(&mut data)?;
    Ok(data.into())
}
