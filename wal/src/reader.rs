//! Implements openraft's log reader for one group.
//!
//! Recent entries come from memory. Older ones are read from disk on tokio's blocking pool, with
//! bounded concurrency. A read returns a consistent view of the log: it restarts if a truncation
//! happens in the middle of it.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use api::limits::APPEND_BYTES_MAX;
use disk::Fault;
use futures::Stream;
use futures::stream::{self, TryStreamExt};
use openraft::alias::{LogIdOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::storage::RaftLogReader;
use openraft::{OptionalSend, RaftTypeConfig};

use crate::codec::Codec;
use crate::group::{Budget, Fetched, Group, Lookup};

/// Reads one group's log while its owner writes it. Clones read the same log.
pub struct LogReader<C: RaftTypeConfig, K> {
    pub(crate) group: Arc<Group<C, K>>,
}

impl<C: RaftTypeConfig, K> Clone for LogReader<C, K> {
    fn clone(&self) -> Self {
        Self { group: Arc::clone(&self.group) }
    }
}

impl<C, K> LogReader<C, K>
where
    C: RaftTypeConfig<Entry: Clone>,
    K: Codec<C>,
{
    /// Returns the index of the last purged entry, if any.
    pub fn purged_index(&self) -> Option<u64> {
        self.group.span.read().purged.as_ref().map(|purged| purged.index)
    }

    /// Returns the id of the last entry, which may be purged or not durable yet.
    pub fn last_log_id(&self) -> Option<LogIdOf<C>> {
        self.group.span.read().last.clone()
    }

    /// Returns the last log id known to be committed. Raft saves it before it applies the entry,
    /// so it is never behind the state machine.
    pub fn committed(&self) -> Option<LogIdOf<C>> {
        self.group.span.read().committed.clone()
    }

    /// Returns the latest vote, which may not be durable yet.
    pub fn vote(&self) -> Option<VoteOf<C>> {
        self.group.span.read().vote.clone()
    }

    /// Bytes of records appended since the log was opened.
    pub fn appended_bytes(&self) -> u64 {
        self.group.appended_bytes.load(Ordering::Relaxed)
    }

    /// Returns the size of the records from index `first` on. The size index is sparse, so this may
    /// include some earlier records.
    pub fn bytes_from(&self, first: u64) -> u64 {
        self.group.span.read().sizes.bytes_from(first)
    }

    /// Returns the index up to which the log must be purged to fit into `bytes_max`, or `None` if
    /// it already fits. The index may be past the end of the log.
    pub fn beyond(&self, bytes_max: u64) -> Option<u64> {
        self.group.span.read().sizes.beyond(bytes_max)
    }

    /// Replaces [`Options::tail_bytes`](crate::Options::tail_bytes) for this log.
    pub fn keep_in_memory(&self, bytes_max: usize) {
        // The next append evicts entries: only the log's owner knows that no truncation is running.
        self.group.span.write().tail.bytes_max = bytes_max;
    }

    /// Returns the index of the last durable entry.
    pub fn flushed_index(&self) -> Option<u64> {
        self.group.owner.watermark.index()
    }

    /// Reads the entries of the range that the log holds. Returns as many as fit into `bytes_max`,
    /// but at least one.
    pub async fn read(&self, requested: Range<u64>, bytes_max: usize) -> io::Result<Vec<C::Entry>> {
        loop {
            if let Some(entries) = self.try_read(&requested, bytes_max).await? {
                return Ok(entries);
            }
        }
    }

    /// Makes one attempt to read. Returns `None` if a truncation or purge interfered.
    async fn try_read(
        &self,
        requested: &Range<u64>,
        bytes_max: usize,
    ) -> io::Result<Option<Vec<C::Entry>>> {
        let (mut next, seen) = self.group.clamp(requested);
        let mut budget = Budget::new(bytes_max);
        let mut entries: Vec<C::Entry> = Vec::new();

        loop {
            match self.group.lookup(next, seen, !entries.is_empty(), &mut budget) {
                Lookup::Changed => return Ok(None),
                Lookup::Memory(rest) => {
                    entries.extend(rest);
                    return Ok(Some(entries));
                }
                Lookup::Disk(missing) => {
                    let fetched = self.fetch(missing.clone(), budget).await?;
                    budget = fetched.budget;
                    next = missing.start + fetched.entries.len() as u64;
                    entries.extend(fetched.entries);

                    let cut_short = next < missing.end;
                    if cut_short && !self.group.holds(next, seen) {
                        return Ok(None);
                    }
                    if fetched.full {
                        return Ok(Some(entries));
                    }
                    if cut_short {
                        return Err(self.missing(next));
                    }
                }
            }
        }
    }

    /// Reads from disk on the blocking pool, or inline in a simulation.
    async fn fetch(&self, range: Range<u64>, budget: Budget) -> io::Result<Fetched<C::Entry>> {
        let inner = &self.group.inner;
        if inner.is_inline() {
            return self.group.fetch(&range, budget).map_err(|fault| self.fail(fault));
        }
        let permit = Arc::clone(&inner.reads).acquire_owned().await.map_err(io::Error::other)?;
        let group = Arc::clone(&self.group);
        let read = tokio::task::spawn_blocking(move || {
            // Moved into the closure, so that a cancelled read keeps its permit until it ends.
            let _permit = permit;
            group.fetch(&range, budget)
        });
        read.await.map_err(io::Error::other)?.map_err(|fault| self.fail(fault))
    }

    fn missing(&self, index: u64) -> io::Error {
        self.fail(self.group.records().corrupt(format!("entry {index} is missing")))
    }

    /// Stops the whole log. Corruption is permanent, so the node must not continue.
    fn fail(&self, fault: Fault) -> io::Error {
        self.group.inner.shared.fail(fault).into()
    }
}

impl<C, K> RaftLogReader<C> for LogReader<C, K>
where
    C: RaftTypeConfig<Entry: Clone>,
    K: Codec<C>,
{
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<C::Entry>> {
        self.read(half_open(&range), usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<C::Entry>> {
        self.read(start..end, APPEND_BYTES_MAX).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<C>>> {
        Ok(self.vote())
    }

    /// Reads in chunks, because a replica that catches up may apply a log that does not fit into
    /// memory.
    async fn entries_stream<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<C::Entry>> + OptionalSend {
        let range = half_open(&range);
        let reader = self.clone();
        let chunks = stream::try_unfold((reader, range), |(reader, range)| async move {
            let entries = reader.read(range.clone(), APPEND_BYTES_MAX).await?;
            let Some(last) = entries.last() else { return Ok::<_, io::Error>(None) };
            let rest = last.index() + 1..range.end;
            Ok(Some((stream::iter(entries.into_iter().map(Ok)), (reader, rest))))
        });
        Box::pin(chunks.try_flatten())
    }
}

fn half_open(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}
