//! Finds the keys of a range that may have changed since a point, in order.
//!
//! Both logs have these keys, and either can be slow. The undo log also has every key of the range
//! that changed earlier, such as all former contenders of a lock. The change log also has every
//! later change outside the range, and must be read to its end before the first key is known.
//!
//! So keys come from the undo log while the change log is read alongside, and from the change log
//! once that has ended. The cost is proportional to that of the cheaper one.
//!
//! A reader that needs only the deleted keys can use the key index's journal instead of the change
//! log. Overwrites and creations then cost it nothing.

use std::collections::BTreeSet;

use api::RowKind;
use api::row::KeyRange;
use disk::Fault;
use failpoints::bounds::or_tiny;

use super::change_key;
use crate::rows::key_index::PartitionIndex;
use crate::rows::partition::PartitionReader;

/// The change log rows that are read for each key. They cost less than its lookups in the undo log.
const CHANGES_PER_KEY: usize = 4;

/// The same for the entries of the journal, which is in memory.
const DELETIONS_PER_KEY: usize = 32;

/// The change log is not read further once this many of its keys are in memory, about 3 MiB.
const LOGGED_KEYS_MAX: usize = 100_000;

/// Keys in the order of their changes.
type Log<'t> = Box<dyn Iterator<Item = Result<&'t [u8], Fault>> + 't>;

/// A cursor over the keys that have changed, and possibly others.
pub(super) struct ChangedKeys<'t> {
    reader: PartitionReader<'t>,
    range: &'t KeyRange,
    /// The rest of the log, or `None` once `logged` is complete.
    log: Option<Log<'t>>,
    changes_per_key: usize,
    logged: BTreeSet<&'t [u8]>,
}

impl<'t> ChangedKeys<'t> {
    /// Finds all keys that have changed, or with an `index` at least those that were deleted.
    pub(super) fn since(
        reader: PartitionReader<'t>,
        range: &'t KeyRange,
        point: (u64, u16),
        index: Option<&'t PartitionIndex>,
    ) -> Result<Self, Fault> {
        let log: Log<'t> = match index {
            Some(index) => Box::new(index.deleted_since(point).map(Ok)),
            None => {
                let rows =
                    reader.range(RowKind::Change, &change_key(point.0, point.1, b""), None)?;
                Box::new(rows.map(move |change| Ok(reader.split_change_key(change?.0)?.key)))
            }
        };
        let changes_per_key = if index.is_some() { DELETIONS_PER_KEY } else { CHANGES_PER_KEY };
        Ok(Self { reader, range, log: Some(log), changes_per_key, logged: BTreeSet::new() })
    }

    /// Returns the first key at or after `start`, which must not decrease from call to call.
    pub(super) fn seek(&mut self, start: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        if self.logged.len() < or_tiny(LOGGED_KEYS_MAX, 2) {
            self.read_changes()?;
        }
        while self.logged.first().is_some_and(|key| *key < start) {
            self.logged.pop_first();
        }
        Ok(match self.log {
            Some(_) => self.reader.next_undone_key(start)?.filter(|key| self.range.contains(key)),
            None => self.logged.first().map(|key| key.to_vec()),
        })
    }

    fn read_changes(&mut self) -> Result<(), Fault> {
        for _ in 0..self.changes_per_key {
            let Some(key) = self.log.as_mut().and_then(Iterator::next).transpose()? else {
                self.log = None;
                break;
            };
            if self.range.contains(key) {
                self.logged.insert(key);
            }
        }
        Ok(())
    }
}
