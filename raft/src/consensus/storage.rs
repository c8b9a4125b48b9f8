//! Connects a group's log and state to openraft, and keeps payloads out of openraft's buffers.
//!
//! openraft reads all entries of a batch before it applies the first, and bounds its batches by
//! their number of entries, if at all. A replica that catches up on large values would exceed any
//! memory limit. So openraft gets payloads only for replication. Its other reads return blank
//! entries in their place, and [`StateMachine`] reads the real ones while it applies them.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::pin::pin;
use std::sync::Arc;

use futures::{Stream, StreamExt, TryStreamExt, stream};
use openraft::OptionalSend;
use openraft::storage::{
    EntryResponder, IOFlushed, LogState, RaftLogReader, RaftLogStorage, RaftStateMachine,
};
use tokio::time::Instant;

use state::{SnapshotHandle, Store};

use crate::consensus::codec::Codec;
use crate::consensus::election_hold::ElectionHold;
use crate::consensus::{
    Entry, EntryContent, LogId, Snapshot, SnapshotMeta, StoredMembership, Types, Vote,
};

/// Wraps a group's log and state. Each result works only together with the other.
pub(crate) fn connect(
    log: wal::Log<Types, Codec>,
    store: Store,
    election_hold: Arc<ElectionHold>,
) -> (Log, StateMachine) {
    let machine = StateMachine { store, log: log.reader() };
    (Log { log, election_hold }, machine)
}

/// Makes the log agree with a state that has `applied` entries which the log lacks. openraft then
/// purges the log up to the state.
///
/// The state may be another replica's copy, or the disk may have dropped the end of the log. Either
/// way it has only committed entries, so it is the better record. Whatever else was dropped is left
/// to the replica's [survey](crate::group::survey).
pub(crate) async fn align_log(
    log: &mut wal::Log<Types, Codec>,
    applied: Option<LogId>,
) -> io::Result<()> {
    let mut reader = log.reader();
    let known = reader.committed().max(log.get_log_state().await?.last_purged_log_id);
    let Some(applied) = applied.filter(|applied| Some(*applied) > known) else { return Ok(()) };

    // The state has only committed entries, so any that differ from them never were.
    let held = reader.try_get_log_entries(applied.index..=applied.index).await?;
    if held.first().map(|entry| entry.log_id) != Some(applied) {
        tracing::warn!(
            group = %log.gid(),
            applied = applied.index,
            "the log lacks the state's last entry; unless the state was just copied from another \
             node, the disk has lost synced writes"
        );
        log.truncate_after(known).await?;
    }

    // An older leader could otherwise send entries that conflict with the state.
    if reader.vote().is_none_or(|vote| vote.leader_id < applied.leader_id) {
        log.save_vote(&Vote { leader_id: applied.leader_id, committed: false }).await?;
    }
    Ok(())
}

/// openraft's reader of a group's log.
pub struct Reader(wal::LogReader<Types, Codec>);

impl RaftLogReader<Types> for Reader {
    /// Reads entries for replication, with their payloads.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.0.limited_get_log_entries(start, end).await
    }

    /// Reads only log ids and memberships.
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.0.entries_stream(range).await.map_ok(without_payload).try_collect().await
    }

    /// Returns the vote as not committed, so that a restarted follower can vote at once.
    ///
    /// Otherwise openraft starts with a new lease for the old leader. That protects lease reads,
    /// which rdb does not use, and would delay the first election after a full restart. The replica
    /// still votes for no earlier candidate, and a live leader's next message commits the vote.
    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.0.vote().map(|vote| Vote { committed: false, ..vote }))
    }
}

fn without_payload(mut entry: Entry) -> Entry {
    if let EntryContent::Normal(_) = entry.payload {
        entry.payload = EntryContent::Blank;
    }
    entry
}

/// A group's state, which takes the entries to apply from the log.
pub struct StateMachine {
    store: Store,
    log: wal::LogReader<Types, Codec>,
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = Store;

    /// The log still has the entries: committed ones are never truncated, and a purge waits for a
    /// snapshot, which openraft builds or installs only after this call.
    async fn apply<S>(&mut self, batch: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let batch = batch.map_ok(|(entry, responder)| (entry.log_id, responder));
        let batch: Vec<_> = batch.try_collect().await?;
        let Some(((first, _), (last, _))) = batch.first().zip(batch.last()) else { return Ok(()) };

        let stored = self.log.entries_stream(first.index..=last.index).await;
        // A log that ends early must cause an error, and not a shorter batch.
        let stored = stored.map_ok(Some).chain(stream::repeat_with(|| Ok(None)));
        let entries = stream::iter(batch).zip(stored).map(|((id, responder), stored)| {
            let entry = stored?.filter(|entry| entry.log_id == id);
            let missing = || io::Error::other(format!("the log lacks the committed entry {id}"));
            Ok((entry.ok_or_else(missing)?, responder))
        });
        RaftStateMachine::<Types>::apply(&mut self.store, pin!(entries)).await
    }

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        RaftStateMachine::<Types>::applied_state(&mut self.store).await
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        RaftStateMachine::<Types>::get_snapshot_builder(&mut self.store).await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotHandle,
    ) -> io::Result<()> {
        RaftStateMachine::<Types>::install_snapshot(&mut self.store, meta, snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        RaftStateMachine::<Types>::get_current_snapshot(&mut self.store).await
    }
}

/// A group's log, which gives openraft a [`Reader`].
pub struct Log {
    log: wal::Log<Types, Codec>,
    election_hold: Arc<ElectionHold>,
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Reader;

    async fn get_log_reader(&mut self) -> Reader {
        Reader(self.log.reader())
    }

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        self.log.get_log_state().await
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let started = Instant::now();
        self.log.save_vote(vote).await?;
        self.election_hold.record(vote.leader_id, started.elapsed());
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.log.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.log.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.log.append(entries, callback).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.log.truncate_after(last).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.log.purge(upto).await
    }
}
