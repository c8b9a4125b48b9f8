//! Reads the events of a watch from the change logs of one or many shards.
//!
//! # Invariants
//!
//! * WATCH-1: a page has every change in its range between the requested positions and the position
//!   that it reports. Every later change of its shards gets a higher version, in whichever group.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use api::limits::RANGE_BYTES_MAX;
use api::query::{QueryError, ReadOutput};
use api::row::{self, KeyRange};
use api::watch::{Event, EventKind, Positions};
use api::{CollectionId, ShardId};
use bytes::Bytes;
use disk::Fault;
use failpoints::bounds::or_tiny;
use runtime::account;

use super::after_version;
use super::past::end_of;
use crate::format::change::{Change, Effect, keyed_key};
use crate::format::key::Partition;
use crate::format::row::Row;
use crate::read::view::View;
use crate::rows::partition::PartitionReader;

/// A page ends after this many changes, even if few of them are in the watched range.
const SCANNED_MAX: usize = 20_000;

/// A page also ends after this many bytes outside the range, so that it remains a short read.
const SKIPPED_BYTES_MAX: usize = 2 << 20;

/// After this many changes of one version outside the range, seeking is cheaper than reading on.
const SKIPS_PER_SEEK: usize = 16;

/// What a watcher asks for.
pub(crate) struct ChangeRequest<'r> {
    pub(crate) collection: CollectionId,
    pub(crate) range: &'r KeyRange,
    pub(crate) after: Option<&'r Positions>,
    pub(crate) previous: bool,
    /// Whether compacted changes are read too, until they are trimmed.
    pub(crate) retained: bool,
}

impl View {
    /// Reads the next page of changes of `shards`, which are served and come with their sequences.
    pub(crate) fn changes(
        &self,
        request: &ChangeRequest<'_>,
        shards: &[(ShardId, u64)],
    ) -> Result<Result<ReadOutput, QueryError>, Fault> {
        let mut logs = Vec::new();
        let mut newest = self.rows.summary.highest_sequence;
        for &(shard, sequence) in shards {
            let reader = self.reader(Partition { shard, collection: request.collection });
            let Some(metadata) = self.rows.summary.metadata(reader.partition) else {
                return Ok(Err(QueryError::NoHistory));
            };
            if metadata.ordered {
                newest = metadata.revision;
            }

            let Some(position) = request.after.and_then(|after| after.get(shard)) else { continue };
            let oldest =
                if request.retained { metadata.trimmed } else { metadata.oldest_position() };
            if position < oldest {
                return Ok(Err(QueryError::Compacted { oldest: metadata.oldest_revision() }));
            }
            if position < sequence && !request.range.is_empty() {
                logs.push((reader, reader.changes(&after_version(position), None)?.peekable()));
            }
        }

        // Holds each log under the version of its next change. All start at 0, to be read first.
        let mut heap: BinaryHeap<_> = (0..logs.len()).map(|log| Reverse((0, log))).collect();
        let mut events = Vec::new();
        let mut of_version = Vec::new();
        let mut bytes = 0;
        let mut scanned = 0;
        let mut position = 0;
        let mut skipped_bytes = 0;

        while let Some(Reverse((version, number))) = heap.pop() {
            let is_full = bytes >= or_tiny(RANGE_BYTES_MAX, 256)
                || scanned >= or_tiny(SCANNED_MAX, 16)
                || skipped_bytes >= SKIPPED_BYTES_MAX;
            // A page ends only between versions, because the next one starts after `position`.
            if version > position && is_full {
                return Ok(Ok(ReadOutput::Changes { events, position, more: true }));
            }

            position = version;
            let (reader, log) = logs.get_mut(number).expect("the heap holds indexes of logs");
            let is_next = |entry: &Result<Change<'_>, _>| {
                entry.as_ref().map_or(true, |change| change.version == version)
            };
            let mut skipped = 0;
            while let Some(change) = log.next_if(is_next).transpose()? {
                scanned += 1;
                if request.range.contains(change.key) {
                    let event = self.event(*reader, &change, request.previous)?;
                    if account::charge(event.bytes()).is_err() {
                        return Ok(Err(QueryError::TooLarge));
                    }
                    // The value may come from a lookup, which no iterator has counted.
                    if let Some(interrupt) = &self.interrupt {
                        interrupt.allows_row(event.row.value.len());
                    }
                    bytes += event.bytes();
                    of_version.push((change.operation, change.key, event));
                } else {
                    skipped += 1;
                    skipped_bytes += change.key.len() + change.value_bytes;
                    if skipped % or_tiny(SKIPS_PER_SEEK, 2) == 0 {
                        *log = reader
                            .changes(&next_candidate(&change, request.range), None)?
                            .peekable();
                    }
                }
            }

            // Chained changes are stored in the order of their keys.
            of_version.sort_by_key(|&(operation, key, _)| (operation, key));
            events.extend(of_version.drain(..).map(|(.., event)| event));

            if let Some(Ok(next)) = log.peek() {
                heap.push(Reverse((next.version, number)));
            }
        }

        Ok(Ok(ReadOutput::Changes { events, position: newest, more: false }))
    }

    fn event<'t>(
        &self,
        reader: PartitionReader<'t>,
        change: &Change<'t>,
        with_previous: bool,
    ) -> Result<Event, Fault> {
        let Change { version, key, time_ms, .. } = *change;
        let Effect { author, kind, copy } = reader.effect_of(change)?;
        let shard = reader.partition.shard;
        let owned = |row: Row<'_>| row.to_api(key, &|| self.shard_now_ms(shard));
        let row = match (kind, copy) {
            // The checksum of the change log row has covered the copy.
            (EventKind::Put, Some((attributes, value))) => {
                owned(Row { version, check: 0, attributes, value: &value })
            }
            (EventKind::Put, None) => {
                let written =
                    reader.row_at(key, end_of(version))?.filter(|row| row.version == version);
                owned(written.ok_or_else(|| reader.corrupt("HISTORY-1: a put has no value"))?)
            }
            (EventKind::Delete(_), _) => {
                row::Row { key: Bytes::copy_from_slice(key), version, ..row::Row::default() }
            }
        };

        let previous = if with_previous { reader.replaced_by(change)? } else { None };
        Ok(Event { shard, kind, row, previous: previous.map(owned), time_ms, author })
    }
}

/// The first key of the change log after `skipped` that can be in `range`. The changes of one
/// operation are in key order, so a watch need not read a large delete of other keys.
fn next_candidate(skipped: &Change<'_>, range: &KeyRange) -> Vec<u8> {
    let operation = skipped.stored_operation();
    if *skipped.key < *range.start {
        keyed_key(skipped.version, operation, &range.start)
    } else {
        keyed_key(skipped.version, operation + 1, b"")
    }
}
