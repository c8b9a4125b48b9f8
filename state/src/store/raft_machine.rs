//! Implements openraft's state machine traits for a store.
//!
//! openraft runs one worker per group, which applies entries, builds snapshots and installs them.
//! This module passes that work to the store, and splits entries into bounded chunks.
//!
//! openraft purges its log only up to a snapshot, but never looks into one. So its snapshots are
//! checkpoints here, and their data is a [`SnapshotHandle`]. Snapshot files are built without it.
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
use super::{AcceptedCopy, Entry, Store};
use crate::format::membership::{LeaderId, LogId, Membership, StoredMembership};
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

/// Where the state of one of openraft's snapshots is.
pub enum SnapshotHandle {
    /// In this store. A sender may take any snapshot file or copy that is not older.
    Local(Store),
    /// In a snapshot file that was received from this node.
    File(SnapshotFile, NodeId),
    /// In a copy that was received from this node.
    Copy(AcceptedCopy, NodeId),
}

impl<C: Binding> RaftStateMachine<C> for Store {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = Self;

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

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMetaOf<C>,
        snapshot: SnapshotHandle,
    ) -> io::Result<()> {
        let (file, source) = match snapshot {
            SnapshotHandle::Copy(copy, source) => {
                return Ok(self.install_copy(copy, source).await?);
            }
            SnapshotHandle::File(file, source) => (file, source),
            // Only openraft's test suite passes one, between stores that belong to no node.
            SnapshotHandle::Local(other) => (other.take_snapshot().await?, NodeId::default()),
        };
        let path = file.path().to_owned();
        self.install(file, source).await.map_err(|bad| bad.into_fault(&path).into())
    }

    /// Entries wait for this call, so it does not touch the disk.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<C, SnapshotHandle>>> {
        // A file costs the sender nothing and can be resumed, if the log continues it.
        let purged = self.shared.options.log.purged().max(self.purge_goal());
        let snapshot = match self
            .listed_snapshot()
            .filter(|file| file.header().last_index() >= purged)
        {
            Some(file) => self.handle::<C>(file.header().last, file.header().membership.clone()),
            None => self.last_checkpoint::<C>(),
        };
        Ok(Some(snapshot).filter(|snapshot| snapshot.meta.last_log_id.is_some()))
    }
}

impl<C: Binding> RaftSnapshotBuilder<C> for Store {
    type SnapshotData = SnapshotHandle;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<C, SnapshotHandle>> {
        match self.checkpoint().await {
            Err(fault) if !fault.is_out_of_space() => Err(fault.into()),
            // On a full disk, the log is purged up to the previous checkpoint.
            _ => Ok(self.last_checkpoint::<C>()),
        }
    }
}

impl Store {
    /// Records that openraft is about to be asked for a purge. It sends none of those entries from
    /// then on, even if the purge has to wait, so an older snapshot is of no use to a follower.
    pub fn set_purge_goal(&self, index: u64) {
        *self.shared.purge_goal.lock() = Some(index);
    }

    /// The last index that was passed to [`Self::set_purge_goal`].
    pub fn purge_goal(&self) -> Option<u64> {
        *self.shared.purge_goal.lock()
    }

    fn last_checkpoint<C: Binding>(&self) -> SnapshotOf<C, SnapshotHandle> {
        let durable = self.shared.checkpointer.durable.borrow().clone();
        self.handle::<C>(durable.last, durable.membership)
    }

    fn handle<C: Binding>(
        &self,
        last_log_id: Option<LogId>,
        last_membership: StoredMembership,
    ) -> SnapshotOf<C, SnapshotHandle> {
        let meta = SnapshotMetaOf::<C> { last_log_id, last_membership };
        SnapshotOf::<C, SnapshotHandle> { meta, snapshot: SnapshotHandle::Local(self.clone()) }
    }
}

/// A batch of entries to apply together.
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
