//! Finds the keys of a range that may have changed since a point, in order.
//!
//! Both logs have these keys, and either can be slow. The undo log also has every key of the range
//! that changed earlier, such as all former contenders of a lock. The change log also has every
//! later change outside the range, and must be read to its end before the first key is known.
//!
//! So keys come from the undo log while the change log is read alongside, and from the change log
//! once that has ended. The cost is proportional to that of the cheaper one.

use std::collections::BTreeSet;

use api::RowKind;
use api::row::KeyRange;
use disk::Fault;

use super::change_key;
use crate::rows::partition::{Keyed, PartitionReader};

/// The change log rows that are read for each key. They cost less than its lookups in the undo log.
const CHANGES_PER_KEY: usize = 4;

/// The change log is not read further once this many of its keys are in memory, about 3 MiB.
const LOGGED_KEYS_MAX: usize = 100_000;

/// A cursor over all keys that have changed, and possibly others.
pub(super) struct ChangedKeys<'r, 't> {
    reader: PartitionReader<'t>,
    range: &'r KeyRange,
    /// The rest of the change log, or `None` once `logged` is complete.
    log: Option<Box<dyn Iterator<Item = Result<Keyed<'t>, Fault>> + 't>>,
    logged: BTreeSet<&'t [u8]>,
}

impl<'r, 't> ChangedKeys<'r, 't> {
    pub(super) fn since(
        reader: PartitionReader<'t>,
        range: &'r KeyRange,
        (version, operation): (u64, u16),
    ) -> Result<Self, Fault> {
        let log = reader.range(RowKind::Change, &change_key(version, operation, b""), None)?;
        Ok(Self { reader, range, log: Some(Box::new(log)), logged: BTreeSet::new() })
    }

    /// Returns the first key at or after `start`, which must not decrease from call to call.
    pub(super) fn seek(&mut self, start: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        if self.logged.len() < LOGGED_KEYS_MAX {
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
        for _ in 0..CHANGES_PER_KEY {
            let Some(change) = self.log.as_mut().and_then(Iterator::next) else {
                self.log = None;
                break;
            };
            let key = self.reader.split_change_key(change?.0)?.key;
            if self.range.contains(key) {
                self.logged.insert(key);
            }
        }
        Ok(())
    }
}
