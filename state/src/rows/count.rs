//! Counts the keys of a range in a view, without reading or verifying their values.
//!
//! A count skips the spans that the key index knows, walks the keys between them, and adds those to
//! the index. A count that is interrupted thus leaves less to do for the next one.
//!
//! The partition's total is stored, so counting the keys outside the range is just as good. Both
//! counts take turns until one ends. Even with an empty index, a range is therefore cheap if it has
//! few keys, or nearly all.

use api::row::KeyRange;
use bytes::Bytes;
use disk::Fault;

use super::interrupt::Interrupt;
use super::key_index::{PartitionIndex, SPAN_KEYS_MIN, Span};
use super::partition::PartitionReader;
use crate::format::counts::Counts;
use crate::format::seal::Record;

/// A large partition gets longer spans, so that about this many cover it.
const SPANS_PER_PARTITION: u64 = 2_048;

/// A span that has grown by this factor is divided when a range starts or ends in it.
const SPAN_GROWTH_MAX: u64 = 4;

/// A count in progress.
#[derive(Default)]
struct Tally {
    remaining: Vec<KeyRange>,
    keys: u64,
    /// How many of those keys were visited.
    walked: u64,
}

/// Advances the tallies of one view.
struct Counter<'t> {
    reader: PartitionReader<'t>,
    revision: u64,
    index: PartitionIndex,
    /// The keys of a new span.
    span_keys: u64,
}

impl PartitionReader<'_> {
    /// Counts the current user rows in `range`. The reader must belong to a view.
    pub(crate) fn count_user_rows(self, range: &KeyRange) -> Result<u64, Fault> {
        let summary = &self.rows.summary;
        let Some(metadata) = summary.metadata(self.partition).filter(|metadata| metadata.ordered)
        else {
            return self.user_keys(range)?.map(|key| key.map(|_| 1_u64)).sum();
        };

        let total = Counts::read(&self.rows.tables, self.txn, self.partition)?;
        let total = total.map_or(0, |counts| counts.rows);
        let counter = Counter {
            reader: self,
            revision: metadata.revision,
            index: summary.keys.since(self.partition, metadata.revision + 1).unwrap_or_default(),
            span_keys: SPAN_KEYS_MIN.max(total / SPANS_PER_PARTITION),
        };

        let mut inside = Tally::default();
        let mut outside = Tally::default();
        inside.push(range.clone());
        outside.push(KeyRange { start: Bytes::new(), end: Some(range.start.clone()) });
        if let Some(start) = range.end.clone() {
            outside.push(KeyRange { start, end: None });
        }

        while !inside.remaining.is_empty() && !counter.is_interrupted() {
            if outside.remaining.is_empty() {
                let keys = total.checked_sub(outside.keys);
                return keys.ok_or_else(|| self.corrupt("K3: a row was never counted"));
            }
            counter.step(if inside.walked <= outside.walked {
                &mut inside
            } else {
                &mut outside
            })?;
        }
        Ok(inside.keys)
    }
}

impl Tally {
    fn push(&mut self, range: KeyRange) {
        if !range.is_empty() {
            self.remaining.push(range);
        }
    }
}

impl Counter<'_> {
    /// Skips known spans, and then walks at most the keys of one new span.
    fn step(&self, tally: &mut Tally) -> Result<(), Fault> {
        let Some(mut range) = tally.remaining.pop() else { return Ok(()) };
        tally.keys += self.skip_spans(&mut range);
        if range.is_empty() {
            return Ok(());
        }

        let shared = &self.reader.rows.summary.keys;
        let boundary = self.index.spans_from(&range.start).next().map(|(end, span)| {
            if span.start > range.start {
                return span.start.clone();
            }
            if span.keys > SPAN_GROWTH_MAX * self.span_keys {
                shared.remove_span(self.reader.partition, end);
            }
            end.clone()
        });

        let mut piece = range.clone().intersect(KeyRange { start: Bytes::new(), end: boundary });
        let mut keys = 0;
        for key in self.reader.user_keys(&piece)? {
            let key = key?;
            if keys == self.span_keys {
                piece.end = Some(Bytes::copy_from_slice(key));
                break;
            }
            keys += 1;
        }
        tally.keys += keys;
        tally.walked += keys;

        // An interrupted walk has missed keys.
        if let Some(end) = piece.end.filter(|_| !self.is_interrupted()) {
            let span = Span { start: piece.start, keys };
            shared.add_span(self.reader.partition, self.revision, span, &end);
            tally.push(KeyRange { start: end, end: range.end });
        }
        Ok(())
    }

    /// Removes adjacent spans from the start of `range`, and returns their keys in this view.
    fn skip_spans(&self, range: &mut KeyRange) -> u64 {
        let mut reached = &range.start;
        let mut keys = 0_u64;
        for (end, span) in self.index.spans_from(&range.start) {
            if span.start != *reached || range.end.as_ref().is_some_and(|limit| end > limit) {
                break;
            }
            keys += span.keys;
            reached = end;
        }
        let reached = reached.clone();
        let start = std::mem::replace(&mut range.start, reached.clone());
        let skipped = KeyRange { start, end: Some(reached) };
        keys.saturating_add_signed(-self.index.growth(&skipped, (self.revision + 1, 0)))
    }

    fn is_interrupted(&self) -> bool {
        self.reader.interrupt.is_some_and(Interrupt::has_fired)
    }
}
