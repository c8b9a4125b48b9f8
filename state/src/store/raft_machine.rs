//! Implements openraft's state machine traits for a store.
//!
//! openraft runs one worker per group, which applies entries, builds snapshots and installs them.
//! This module passes that work to the store, and splits entries into bounded chunks.
//!
//! # Limits
//!
//! A chunk is applied as a unit. It holds at most [`CHUNK_ENTRIES_MAX`] entries and
//! [`CHUNK_BYTES_MAX`] bytes, unless a single entry is larger.

use std::io;

use api::{CommandResults, Member, NodeId, Payload};
use futures::{Stream, TryStreamExt};
use openraft::alias::{SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftTypeConfig};

use super::backlog::payload_bytes;
use super::snapshot;
use super::{Entry, Store};
use crate::format::membership::{LeaderId, LogId, Membership};
use crate::snapshot::SnapshotFile;

/// The most entries applied at once.
pub const CHUNK_ENTRIES_MAX: usize = 1024;

/// The most payload bytes applied at once, unless a single entry is larger.
pub const CHUNK_BYTES_MAX: usize = 4 << 20;

/// An openraft type configuration that uses rdb's types.
pub trait Binding:
    RaftTypeConfig<
        D = Payload,
        R = CommandResults,
        NodeId = NodeId,
        Node = Member,
        Term = u64,
        LeaderId = LeaderId,
        Membership = Membership,
        Payload = EntryPayload<Payload, Membership>,
        Entry = Entry,
    >
{
}

impl<C> Binding for C where
    C: RaftTypeConfig<
            D = Payload,
            R = CommandResults,
            NodeId = NodeId,
            Node = Member,
            Term = u64,
            LeaderId = LeaderId,
            Membership = Membership,
            Payload = EntryPayload<Payload, Membership>,
            Entry = Entry,
        >
{
}

/// Builds snapshots of a store, concurrently with its state thread.
pub struct Builder {
    store: Store,
    /// The result of a build that runs out of disk space. openraft stops at an error, but ignores a
    /// snapshot that it already has.
    fallback: Option<SnapshotFile>,
}

impl<C: Binding> RaftStateMachine<C> for Store {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembershipOf<C>), io::Error> {
        self.settle().await?;
        Ok(self.position())
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<C>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunk = Chunk::<C>::default();
        while let Some((entry, responder)) = entries.try_next().await? {
            if !chunk.can_fit(&entry) {
                std::mem::take(&mut chunk).apply(self).await?;
            }
            chunk.push(entry, responder);
        }
        chunk.apply(self).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        if !force && !snapshot::is_likely_to_fit(&self.shared) {
            self.defer_build();
            let shared = self.shared.clone();
            // Verifying the newest snapshot takes long, and entries must be applied meanwhile.
            tokio::spawn(disk::blocking::run(move || snapshot::release_held_space(&shared)));
            return None;
        }
        let fallback = self.listed_snapshot().filter(|_| !force);
        Some(Builder { store: self.clone(), fallback })
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder { store: self.clone(), fallback: None }
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMetaOf<C>,
        snapshot: SnapshotFile,
    ) -> Result<(), io::Error> {
        let path = snapshot.path().to_owned();
        self.install(snapshot).await.map_err(|bad| bad.into_fault(&path).into())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<C, SnapshotFile>>, io::Error> {
        let store = self.clone();
        let newest = blocking(move || store.useful_snapshot()).await?;
        Ok(newest.map(to_openraft::<C>))
    }
}

impl<C: Binding> RaftSnapshotBuilder<C> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<C, SnapshotFile>, io::Error> {
        self.store.checkpoint().await?;
        let store = self.store.clone();
        let fallback = self.fallback.take();
        let built = blocking(move || Ok(store.build_snapshot_or(fallback)?)).await?;
        Ok(to_openraft::<C>(built))
    }
}

impl Store {
    /// Returns a snapshot from which a peer can catch up with the log. Builds a new one if the log
    /// has been purged beyond the newest snapshot, or was purged and there is no snapshot.
    fn useful_snapshot(&self) -> io::Result<Option<SnapshotFile>> {
        let newest = self.newest_snapshot()?;
        let ends_at = newest.as_ref().and_then(|file| file.header().last_index());
        if ends_at < self.shared.options.log.purged() {
            return Ok(Some(self.build_snapshot()?));
        }
        Ok(newest)
    }
}

fn to_openraft<C: Binding>(file: SnapshotFile) -> SnapshotOf<C, SnapshotFile> {
    let (last_log_id, last_membership) = (file.header().last, file.header().membership.clone());
    let meta = SnapshotMetaOf::<C> { last_log_id, last_membership };
    SnapshotOf::<C, SnapshotFile> { meta, snapshot: file }
}

/// A batch of entries to apply in one transaction.
#[derive(Default)]
struct Chunk<C: Binding> {
    entries: Vec<Entry>,
    responders: Vec<Option<ApplyResponder<C>>>,
    bytes: usize,
}

impl<C: Binding> Chunk<C> {
    fn can_fit(&self, entry: &Entry) -> bool {
        self.entries.is_empty()
            || self.entries.len() < CHUNK_ENTRIES_MAX
                && self.bytes + payload_bytes(entry) <= CHUNK_BYTES_MAX
    }

    fn push(&mut self, entry: Entry, responder: Option<ApplyResponder<C>>) {
        self.bytes += payload_bytes(&entry);
        self.entries.push(entry);
        self.responders.push(responder);
    }

    async fn apply(self, store: &Store) -> Result<(), io::Error> {
        if self.entries.is_empty() {
            return Ok(());
        }
        if self.responders.iter().all(Option::is_none) {
            return Ok(store.apply_soon(self.entries).await?);
        }
        let responders = self.responders;
        let on_results = move |results: Vec<CommandResults>| {
            assert_eq!(results.len(), responders.len(), "there is one result list per entry");
            for (responder, results) in responders.into_iter().zip(results) {
                if let Some(responder) = responder {
                    responder.send(results);
                }
            }
        };
        Ok(store.apply(self.entries, on_results).await?)
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    disk::blocking::run(work).await.unwrap_or_else(|error| Err(io::Error::other(error)))
}
