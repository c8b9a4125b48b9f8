//! Remembers how many keys the spans of an ordered collection have, and which keys came and went.
//!
//! The index is a cache for reads, and starts empty. Readers add the spans that they have counted
//! (see `count`), and the state thread keeps those current. It also journals recent creations and
//! deletions, which convert a count from one revision to another. An overwrite changes nothing
//! here.
//!
//! # Invariants
//!
//! * K8: spans are disjoint, and each has its number of keys after the journal's last entry. No
//!   command's outcome depends on the index.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use api::row::KeyRange;
use bytes::Bytes;
use imbl::{OrdMap, Vector};
use parking_lot::Mutex;

use crate::format::key::Partition;

/// The fewest keys of a new span. Tests use tiny spans, so that a few rows have many.
pub(super) const SPAN_KEYS_MIN: u64 = if cfg!(test) { 4 } else { 256 };

/// A group gets no further spans once they take this much memory.
const SPANS_BYTES_MAX: usize = 4 << 20;

/// The memory of a span or a journal entry besides its keys, in a node that is half full.
const ENTRY_BYTES: usize = 160;

/// A revision, and the number of an operation in it.
type Position = (u64, u16);

/// The keys of one kind of event, oldest first.
type Journal = Vector<(Position, Bytes)>;

/// The index of a group. Clones share it, so it may be ahead of a view.
///
/// The lock is held for one update, or to clone a [`PartitionIndex`] in constant time.
#[derive(Clone, Default)]
pub(crate) struct KeyIndex(Arc<Mutex<Shared>>);

#[derive(Default)]
struct Shared {
    partitions: BTreeMap<Partition, PartitionIndex>,
    /// Where each journal entry is, oldest first.
    journal_order: VecDeque<(Partition, KeyEvent)>,
    journal_bytes: usize,
    spans_bytes: usize,
}

/// What happened to a key.
#[derive(Clone, Copy)]
pub(crate) enum KeyEvent {
    Created,
    Deleted,
}

/// The spans and the journal of one ordered collection.
#[derive(Clone, Default)]
pub(crate) struct PartitionIndex {
    /// The spans by their exclusive ends.
    spans: OrdMap<Bytes, Span>,
    created: Journal,
    deleted: Journal,
    /// The journal is complete for all later revisions.
    complete_after: u64,
}

/// A range whose keys were counted.
#[derive(Clone)]
pub(super) struct Span {
    pub(super) start: Bytes,
    pub(super) keys: u64,
}

impl KeyIndex {
    /// Forgets a partition. With a `revision`, it indexes the partition anew from there.
    pub(super) fn reset(&self, partition: Partition, revision: Option<u64>) {
        let shared = &mut *self.0.lock();
        if let Some(old) = shared.partitions.remove(&partition) {
            let spans = old.spans.iter().map(|(end, span)| span.memory_bytes(end));
            shared.spans_bytes -= spans.sum::<usize>();
            let journal = old.created.iter().chain(&old.deleted);
            let journal_bytes: usize = journal.map(|(_, key)| ENTRY_BYTES + key.len()).sum();
            if journal_bytes > 0 {
                shared.journal_bytes -= journal_bytes;
                shared.journal_order.retain(|(other, _)| *other != partition);
            }
        }
        if let Some(complete_after) = revision {
            let index = PartitionIndex { complete_after, ..PartitionIndex::default() };
            shared.partitions.insert(partition, index);
        }
    }

    /// Records an event, and trims the group's journal to `journal_bytes_max`.
    pub(crate) fn record(
        &self,
        partition: Partition,
        position: Position,
        key: &[u8],
        event: KeyEvent,
        journal_bytes_max: usize,
    ) {
        let shared = &mut *self.0.lock();
        let Some(index) = shared.partitions.get_mut(&partition) else { return };
        index.journal(event).push_back((position, Bytes::copy_from_slice(key)));
        shared.journal_order.push_back((partition, event));
        shared.journal_bytes += ENTRY_BYTES + key.len();

        let containing = index.spans_from(key).next().filter(|(_, span)| *span.start <= *key);
        if let Some(end) = containing.map(|(end, _)| end.clone())
            && let Some(span) = index.spans.get_mut(&end)
        {
            span.keys = match event {
                KeyEvent::Created => span.keys + 1,
                KeyEvent::Deleted => span.keys.saturating_sub(1),
            };
            if span.keys < SPAN_KEYS_MIN / 4 {
                shared.remove_span(partition, &end);
            }
        }

        shared.trim_journal(journal_bytes_max);
    }

    /// A partition's index, if its journal is complete from the start of `revision`.
    pub(crate) fn since(&self, partition: Partition, revision: u64) -> Option<PartitionIndex> {
        let shared = self.0.lock();
        shared.partitions.get(&partition).filter(|index| index.complete_after < revision).cloned()
    }

    /// Adds a span that was counted at `revision`, unless it overlaps another. A short one is only
    /// used to extend the span that follows it.
    pub(super) fn add_span(&self, partition: Partition, revision: u64, span: Span, end: &[u8]) {
        let shared = &mut *self.0.lock();
        let Some(index) = shared.partitions.get_mut(&partition) else { return };
        if index.complete_after > revision || shared.spans_bytes >= SPANS_BYTES_MAX {
            return;
        }

        // A slice of a request would keep all of it in memory.
        let start = Bytes::copy_from_slice(&span.start);
        let mut end = Bytes::copy_from_slice(end);
        let range = KeyRange { start: start.clone(), end: Some(end.clone()) };
        let mut keys = span.keys.saturating_add_signed(index.growth(&range, (revision + 1, 0)));
        match index.spans_from(&start).next() {
            Some((_, next)) if next.start < end => return,
            _ if keys >= SPAN_KEYS_MIN => {}
            Some((next_end, next)) if next.start == end => {
                shared.spans_bytes -= next.memory_bytes(next_end);
                keys += next.keys;
                end = next_end.clone();
            }
            _ => return,
        }

        let span = Span { start, keys };
        shared.spans_bytes += span.memory_bytes(&end);
        index.spans.insert(end, span);
    }

    /// Forgets the span with this end.
    pub(super) fn remove_span(&self, partition: Partition, end: &[u8]) {
        self.0.lock().remove_span(partition, end);
    }
}

impl Shared {
    fn remove_span(&mut self, partition: Partition, end: &[u8]) {
        let removed = self.partitions.get_mut(&partition).and_then(|index| index.spans.remove(end));
        self.spans_bytes -= removed.map_or(0, |span| span.memory_bytes(end));
    }

    fn trim_journal(&mut self, bytes_max: usize) {
        while self.journal_bytes > bytes_max
            && let Some((partition, event)) = self.journal_order.pop_front()
            && let Some(index) = self.partitions.get_mut(&partition)
            && let Some(((revision, _), key)) = index.journal(event).pop_front()
        {
            index.complete_after = revision;
            self.journal_bytes -= ENTRY_BYTES + key.len();
        }
    }
}

impl PartitionIndex {
    /// The keys that were created in `range` from `since` on, less those that were deleted.
    pub(crate) fn growth(&self, range: &KeyRange, since: Position) -> i64 {
        let count = |journal| -> i64 {
            keys_since(journal, since).map(|key| i64::from(range.contains(key))).sum()
        };
        count(&self.created) - count(&self.deleted)
    }

    /// What a call of [`Self::growth`] costs at most, in the bytes of an interrupt.
    pub(crate) fn growth_cost(&self) -> usize {
        8 * (self.created.len() + self.deleted.len())
    }

    /// The keys that were deleted from `since` on.
    pub(crate) fn deleted_since(&self, since: Position) -> impl Iterator<Item = &[u8]> {
        keys_since(&self.deleted, since)
    }

    /// The spans that contain or follow `key`, each after its end.
    pub(super) fn spans_from<'i>(
        &'i self,
        key: &[u8],
    ) -> impl Iterator<Item = (&'i Bytes, &'i Span)> + use<'i> {
        self.spans.range::<_, [u8]>((Excluded(key), Unbounded))
    }

    fn journal(&mut self, event: KeyEvent) -> &mut Journal {
        match event {
            KeyEvent::Created => &mut self.created,
            KeyEvent::Deleted => &mut self.deleted,
        }
    }
}

impl Span {
    fn memory_bytes(&self, end: &[u8]) -> usize {
        ENTRY_BYTES + self.start.len() + end.len()
    }
}

fn keys_since(journal: &Journal, since: Position) -> impl Iterator<Item = &[u8]> {
    let recent = journal.iter().rev().take_while(move |(position, _)| *position >= since);
    recent.map(|(_, key)| &key[..])
}

#[cfg(test)]
mod tests {
    use api::{CollectionId, ShardId};

    use super::*;

    #[test]
    fn a_trimmed_journal_rejects_old_readers_and_a_reset_frees_all_memory() {
        let partition = Partition { shard: ShardId(0), collection: CollectionId(1) };
        let index = KeyIndex::default();
        index.reset(partition, Some(1));
        for key in 2..=9_u8 {
            let position = (key.into(), 0);
            index.record(partition, position, &[key], KeyEvent::Created, 3 * (ENTRY_BYTES + 1));
        }
        assert!(index.since(partition, 6).is_none());
        for (revision, expected) in [(5, None), (6, Some(103))] {
            index.add_span(partition, revision, Span { start: Bytes::new(), keys: 100 }, b"z");
            let current = index.since(partition, 7).unwrap();
            assert_eq!(current.spans_from(b"").next().map(|(_, span)| span.keys), expected);
        }
        index.reset(partition, None);
        let shared = index.0.lock();
        assert_eq!([shared.spans_bytes, shared.journal_bytes, shared.journal_order.len()], [0; 3]);
    }
}
