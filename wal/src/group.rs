//! The state of one group's open log, shared by its owner and its readers.

use std::ops::{ControlFlow, Range, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use disk::Fault;
use openraft::RaftTypeConfig;
use openraft::alias::LogIdOf;
use openraft::entry::RaftEntry;
use parking_lot::RwLock;

use crate::codec::Codec;
use crate::flushed::Reached;
use crate::key::Key;
use crate::queue::Owner;
use crate::recovery::Records;
use crate::span::Span;
use crate::store::Table;
use crate::tail::SizedEntry;
use crate::wal::Inner;

/// One group's open log.
pub(crate) struct Group<C: RaftTypeConfig, K> {
    pub(crate) inner: Arc<Inner>,
    pub(crate) owner: Arc<Owner>,
    pub(crate) codec: K,
    /// Written by the owner and read by readers. The lock is never held while waiting.
    pub(crate) span: RwLock<Span<C>>,
    /// Bytes of records appended since the log was opened.
    pub(crate) appended_bytes: AtomicU64,
}

/// The remaining byte budget of a read. The first entry always fits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    left: usize,
    spent: bool,
}

/// Where a reader finds the next entries.
pub(crate) enum Lookup<E> {
    /// These entries from memory complete the read.
    Memory(Vec<E>),
    /// The entries in this range are only on disk.
    Disk(Range<u64>),
    /// The log was truncated or purged during the read, which must start over.
    Changed,
}

/// The epoch in which a read began, and its exclusive end index.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seen {
    pub(crate) epoch: u64,
    pub(crate) end: u64,
}

impl Budget {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { left: bytes_max, spent: false }
    }

    /// Charges an entry of this size to the budget. Returns `false` if it does not fit.
    pub(crate) fn spend(&mut self, bytes: usize) -> bool {
        if self.spent && bytes > self.left {
            return false;
        }
        self.left = self.left.saturating_sub(bytes);
        self.spent = true;
        true
    }
}

impl<C, K> Group<C, K>
where
    C: RaftTypeConfig<Entry: Clone>,
    K: Codec<C>,
{
    /// Clamps `requested` to the log. Returns the start index, and the read's epoch and end.
    pub(crate) fn clamp(&self, requested: &Range<u64>) -> (u64, Seen) {
        let span = self.span.read();
        // An empty log has nothing between first and next.
        let start = requested.start.max(span.first);
        let end = requested.end.min(span.next());
        (start, Seen { epoch: span.epoch, end: end.max(start) })
    }

    /// Locates the entries from `next` on. `begun` means that the read already has entries before
    /// `next`, so it must not skip any that have been purged since.
    pub(crate) fn lookup(
        &self,
        next: u64,
        seen: Seen,
        begun: bool,
        budget: &mut Budget,
    ) -> Lookup<C::Entry> {
        let span = self.span.read();
        let purged = next < span.first;
        if span.epoch != seen.epoch || (purged && begun) {
            return Lookup::Changed;
        }

        let next = next.max(span.first);
        let end = seen.end.min(span.next());
        if next < span.tail.first().min(end) {
            return Lookup::Disk(next..span.tail.first().min(end));
        }

        let wanted = usize::try_from(end.saturating_sub(next)).unwrap_or(usize::MAX);
        let held = span.tail.from(next).take(wanted);
        let fitting = held.take_while(|held| budget.spend(held.bytes));
        Lookup::Memory(fitting.map(|held| held.entry.clone()).collect())
    }

    /// Reads as many entries from disk as fit the budget. Blocks.
    pub(crate) fn fetch(
        &self,
        range: &Range<u64>,
        mut budget: Budget,
    ) -> Result<Fetched<C::Entry>, Fault> {
        let records = self.records();
        let mut entries = Vec::new();
        let mut full = false;
        let from = self.entry_key(range.start);
        let to = self.entry_key(range.end - 1);

        self.inner.shared.store.scan(Table::Log, &from, &to, &mut |key, record| {
            full = !budget.spend(record.len());
            if full {
                return Ok(ControlFlow::Break(()));
            }
            let entry = records.entry(key, record)?;
            // A gap. The caller determines whether a purge or corruption caused it.
            if entry.index() != range.start + entries.len() as u64 {
                return Ok(ControlFlow::Break(()));
            }
            entries.push(entry);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(Fetched { entries, full, budget })
    }

    /// Whether the log has not been truncated since `seen`, and the entry at `index` is not purged.
    pub(crate) fn holds(&self, index: u64, seen: Seen) -> bool {
        let span = self.span.read();
        span.epoch == seen.epoch && span.first <= index
    }

    /// Appends entries in memory, where readers see them immediately. Returns the current epoch.
    pub(crate) fn accept(&self, entries: Vec<SizedEntry<C::Entry>>) -> u64 {
        let flushed = self.owner.watermark.index();
        let mut span = self.span.write();
        span.accept(entries);
        span.tail.evict(flushed);
        span.epoch
    }

    /// Truncates the log in memory after `after`. Returns the first removed index and the new
    /// watermark, or `None` if there is nothing to remove.
    pub(crate) fn cut(&self, after: Option<&LogIdOf<C>>) -> Option<(u64, Reached)> {
        let mut span = self.span.write();
        let from = span.cut(after)?;
        let index = span.last.as_ref().map(|last| last.index);
        let reached = Reached { epoch: span.epoch, index };
        // Lower the watermark under the lock, so that no append can come first (W3).
        self.owner.watermark.lower(reached);
        Some((from, reached))
    }

    /// Purges the log in memory. Returns the entries to delete, and the watermark that applies once
    /// the purge is durable. Returns `None` if the entries were already purged.
    pub(crate) fn purge(&self, upto: LogIdOf<C>) -> Option<(Option<RangeInclusive<u64>>, Reached)> {
        let index = Some(upto.index);
        let mut span = self.span.write();
        let to_delete = span.purge(upto)?;
        Some((to_delete, Reached { epoch: span.epoch, index }))
    }

    pub(crate) fn entry_key(&self, index: u64) -> Key {
        Key::entry(self.owner.gid, index)
    }

    pub(crate) fn records(&self) -> Records<'_, C, K> {
        Records::new(&*self.inner.shared.store, self.owner.gid, &self.codec)
    }
}

/// The result of a read from disk.
pub(crate) struct Fetched<E> {
    /// Consecutive entries from the start of the range.
    pub(crate) entries: Vec<E>,
    /// Whether the read stopped because the next entry did not fit the budget.
    pub(crate) full: bool,
    /// The remaining budget.
    pub(crate) budget: Budget,
}
