//! Finds the keys of a range that may have been deleted since a point, in order.
//!
//! Both logs have these keys, and either can be slow. The undo log also has every key of the range
//! that changed earlier, such as all former contenders of a lock. The change log also has every
//! later change outside the range, and must be read to its end before the first key is known.
//!
//! So keys come from the undo log while the change log is read alongside, and from the change log
//! once that has ended. The cost is proportional to that of the cheaper one.
//!
//! The key index's journal replaces the change log if it reaches back far enough. Overwrites and
//! creations then cost nothing.

use std::collections::BTreeSet;

use api::row::KeyRange;
use disk::Fault;
use failpoints::bounds::or_tiny;

use crate::format::change::keyed_key;
use crate::rows::key_index::PartitionIndex;
use crate::rows::partition::PartitionReader;

/// The change log rows that are read for each key. They cost less than its lookups in the undo log.
pub(super) const CHANGES_PER_KEY: usize = 4;

/// The same for the entries of the journal, which is in memory.
const DELETIONS_PER_KEY: usize = 32;

/// The change log is not read further once this many of its keys are in memory, about 3 MiB.
const LOGGED_KEYS_MAX: usize = 100_000;

/// The keys of changes, in any order.
type Log<'t> = Box<dyn Iterator<Item = Result<&'t [u8], Fault>> + 't>;

/// A cursor over the keys that were deleted, and possibly others.
pub(super) struct ChangedKeys<'t> {
    reader: PartitionReader<'t>,
    range: &'t KeyRange,
    /// The rest of the log, or `None` once `logged` is complete.
    log: Option<Log<'t>>,
    changes_per_key: usize,
    logged: BTreeSet<&'t [u8]>,
}

impl<'t> ChangedKeys<'t> {
    pub(super) fn since(
        reader: PartitionReader<'t>,
        range: &'t KeyRange,
        point: (u64, u16),
        index: Option<&'t PartitionIndex>,
    ) -> Result<Self, Fault> {
        let log: Log<'t> = match index {
            Some(index) => Box::new(index.deleted_since(point).map(Ok)),
            None => {
                let changes = reader.changes(&keyed_key(point.0, point.1, b""), None)?;
                Box::new(changes.map(|change| Ok(change?.key)))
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
