//! Merges the sorted ranges of many shards with a heap that holds the next class of each.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Bound;

use api::{CollectionId, ShardId, ShardSet};
use disk::Fault;
use disk::fault::OrFault;

use super::Span;
use super::page::Candidate;
use crate::format::index;
use crate::format::key::{self, PREFIX_BYTES};
use crate::format::row::{self, Row};
use crate::overlay::{Pair, require};
use crate::read::view::View;

/// A seek costs about as much as stepping over this many keys.
const STEPS_PER_SEEK: usize = 8;

/// Merges the sorted ranges of many shards, class by class.
pub(super) struct Merge<'v, 's> {
    view: &'v View,
    span: &'s Span<'s>,
    collection: CollectionId,
    cursors: Vec<Cursor<'v>>,
    /// The next class of every cursor that has one.
    heap: BinaryHeap<Reverse<(&'v [u8], usize)>>,
}

/// Keys and values of `rows` or `values`, in order.
type TableEntries<'v> = Box<dyn Iterator<Item = heed::Result<Pair<'v>>> + 'v>;

/// One shard's range and its next entry.
struct Cursor<'v> {
    shard: ShardId,
    entries: TableEntries<'v>,
    next: Option<ScanEntry<'v>>,
    /// The key and value of `next` in the table.
    next_pair: Option<Pair<'v>>,
}

/// The parts of an entry of `rows` or `values` that the merge needs.
#[derive(Clone, Copy)]
struct ScanEntry<'v> {
    class: &'v [u8],
    user_key: &'v [u8],
    /// The encoded row, if the entry is from `rows`.
    stored: Option<&'v [u8]>,
}

impl<'v, 's> Merge<'v, 's> {
    pub(super) fn open(
        view: &'v View,
        collection: CollectionId,
        span: &'s Span<'s>,
        shards: ShardSet,
    ) -> Result<Self, Fault> {
        let heap = BinaryHeap::new();
        let mut merge = Self { view, span, collection, cursors: Vec::new(), heap };
        let empty = matches!(&span.classes, (first, Some(past)) if first >= past);
        let occupied = shards & view.summary().occupancy.occupied(collection);
        occupied.iter().filter(|_| !empty).try_for_each(|shard| merge.add(shard))?;
        Ok(merge)
    }

    fn add(&mut self, shard: ShardId) -> Result<(), Fault> {
        let entries = self.entries(shard, &self.span.classes.0)?;
        self.cursors.push(Cursor { shard, entries, next: None, next_pair: None });
        self.advance(self.cursors.len() - 1)
    }

    /// Moves all cursors past the keys with `prefix`, which none of them may be before. Returns how
    /// many had to move.
    pub(super) fn skip(&mut self, prefix: &[u8]) -> Result<usize, Fault> {
        let end = self.span.classes.1.as_ref();
        let first = key::past_prefix(prefix).filter(|first| end.is_none_or(|end| first < end));
        let Some(first) = first else {
            self.heap.clear();
            return Ok(0);
        };
        let mut seeks = 0;
        while self.next_class().is_some_and(|class| class.starts_with(prefix)) {
            let Some(Reverse((_, number))) = self.heap.pop() else { break };
            if !self.step_past(number, prefix)? {
                let shard = self.cursor(number).shard;
                self.cursor(number).entries = self.entries(shard, &first)?;
                self.step(number)?;
            }
            self.enqueue(number);
            seeks += 1;
        }
        Ok(seeks)
    }

    /// Steps a cursor past the keys with `prefix`, if they are few. Returns whether they were.
    fn step_past(&mut self, number: usize, prefix: &[u8]) -> Result<bool, Fault> {
        for _ in 0..STEPS_PER_SEEK {
            let skipped = self.cursor(number).next_pair;
            self.step(number)?;
            if self.cursor(number).next.is_none_or(|next| !next.class.starts_with(prefix)) {
                // The keys are in order, so only the last can be one that damage has moved here.
                self.verify_key(skipped.expect("a cursor in the heap has an entry"))?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn cursor(&mut self, number: usize) -> &mut Cursor<'v> {
        self.cursors.get_mut(number).expect("the heap holds valid cursor indexes")
    }

    /// Opens a shard's range, from the class `first` to the end of the span.
    fn entries(&self, shard: ShardId, first: &[u8]) -> Result<TableEntries<'v>, Fault> {
        let prefix = key::prefix(shard, self.collection);
        let first = [&prefix, first].concat();
        let past = match &self.span.classes.1 {
            Some(past) => Some([&prefix, &past[..]].concat()),
            None => key::past_prefix(&prefix),
        };
        let past = past.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let bounds = (Bound::Included(&first[..]), past);
        let View { txn, tables, rows, .. } = self.view;
        Ok(if self.span.by_value {
            Box::new(rows.index_range(txn, &bounds).or_fault("open scan", tables.path())?)
        } else {
            Box::new(self.view.range(&bounds)?)
        })
    }

    /// Fails if damage has moved the next key of a shard out of the page (K10).
    pub(super) fn verify_next_keys(&self) -> Result<(), Fault> {
        let unfinished =
            self.heap.iter().filter_map(|Reverse((_, number))| self.cursors.get(*number));
        unfinished.filter_map(|cursor| cursor.next_pair).try_for_each(|pair| self.verify_key(pair))
    }

    fn verify_key(&self, (key, value): Pair<'_>) -> Result<(), Fault> {
        let View { txn, rows, .. } = self.view;
        let is_intact = if self.span.by_value {
            rows.is_entry_intact(txn, key, value)
        } else {
            rows.is_key_intact(txn, key, value)
        };
        require(is_intact, key).or_fault("scan rows", self.view.path())
    }

    /// Returns the smallest remaining class, if any.
    pub(super) fn next_class(&self) -> Option<&'v [u8]> {
        self.heap.peek().map(|Reverse((class, _))| *class)
    }

    /// Reads all rows of `class`, which must be the next class.
    pub(super) fn read_class(
        &mut self,
        class: &'v [u8],
        mut found: impl FnMut(Candidate<'v>),
    ) -> Result<(), Fault> {
        while self.next_class() == Some(class) {
            let Some(Reverse((_, number))) = self.heap.pop() else { break };
            let cursor = self.cursors.get(number).expect("the heap holds valid cursor indexes");
            let entry = cursor.next.expect("a cursor in the heap has an entry");
            let row = self.candidate(cursor.shard, &entry)?;
            if self
                .view
                .interrupt
                .as_ref()
                .is_some_and(|interrupt| !interrupt.allows_row(row.bytes()))
            {
                self.heap.clear();
                break;
            }
            found(row);
            self.advance(number)?;
        }
        Ok(())
    }

    /// Advances a cursor, and pushes its next class onto the heap.
    fn advance(&mut self, number: usize) -> Result<(), Fault> {
        self.step(number).map(|()| self.enqueue(number))
    }

    fn enqueue(&mut self, number: usize) {
        if let Some(entry) = self.cursor(number).next {
            self.heap.push(Reverse((entry.class, number)));
        }
    }

    fn step(&mut self, number: usize) -> Result<(), Fault> {
        let path = self.view.path();
        let cursor = self.cursors.get_mut(number).expect("the heap holds valid cursor indexes");
        let found = cursor.entries.next().transpose().or_fault("scan rows", path)?;
        cursor.next_pair = found;

        cursor.next = match found {
            None => None,
            Some((stored_key, stored_value)) => {
                let entry = if self.span.by_value {
                    index::parse(stored_key, stored_value).map(|parsed| ScanEntry {
                        class: parsed.class,
                        user_key: parsed.user_key,
                        stored: None,
                    })
                } else {
                    stored_key.get(PREFIX_BYTES..).map(|user_key| ScanEntry {
                        class: user_key,
                        user_key,
                        stored: Some(stored_value),
                    })
                };
                let unknown = || row::broken(stored_key, "malformed table entry", path);
                Some(entry.ok_or_else(unknown)?)
            }
        };
        Ok(())
    }

    fn candidate(&self, shard: ShardId, entry: &ScanEntry<'v>) -> Result<Candidate<'v>, Fault> {
        let View { rows, txn, .. } = self.view;
        let path = self.view.path();
        let row_key = || key::row(shard, self.collection, entry.user_key);
        let row: Row<'v> = match entry.stored {
            Some(stored) => Row::open(self.collection, entry.user_key, stored)
                .map_err(|what| row::broken(&row_key(), what, path))?,
            None => rows
                .get(txn, &row_key())?
                .ok_or_else(|| row::broken(&row_key(), "K4: indexed row is missing", path))?,
        };
        if entry.stored.is_none() && index::class(row.value, entry.user_key) != entry.class {
            return Err(row::broken(&row_key(), "K4: indexed under another value", path));
        }

        Ok(Candidate {
            order: self.span.order(row.value),
            key: entry.user_key,
            value: row.value,
            version: row.version,
            attributes: row.attributes,
            shard,
        })
    }
}
