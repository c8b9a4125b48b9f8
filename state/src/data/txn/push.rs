//! Plans a push, whose keys depend on its counter and so cannot be validated in advance.
//!
//! # Invariants
//!
//! * TXN-2: a push numbers its entries without gaps, and never replaces a row.

use std::collections::BTreeSet;

use api::row::Lifetime;
use api::txn::{Keep, Push, Txn};
use api::{Condition, Operation, RowKind, Verdict};
use bytes::Bytes;
use disk::Fault;

use super::{Change, Planner, Stop};
use crate::data::decision::number_in;
use crate::data::mutation::Mutation;
use crate::format::row::Row;

impl Mutation<'_, '_> {
    /// Deletes the expired rows whose keys a push would take. Returns whether all are gone.
    pub(super) fn expire_pushed_keys(&mut self, txn: &Txn) -> Result<bool, Fault> {
        let mut keys = Vec::new();
        for push in txn.all_pushes() {
            let counter = self.reader().get(RowKind::User, &push.key)?;
            let Some(first) = next_number(counter.as_ref()) else { continue };
            keys.extend((first..).take(push.values.len()).map(|number| push.entry_key(number)));
        }
        Ok(keys.is_empty() || self.expire_keys(keys.iter().map(|key| &key[..]))?)
    }
}

impl Planner<'_> {
    pub(super) fn push(&mut self, push: &Push) -> Result<(), Stop> {
        let counter = self.look_up(&push.key)?;
        self.write(&push.increment(), Lifetime::Forever, Keep::NOTHING)?;
        let first = next_number(counter.as_ref()).ok_or(Stop::Rejected(Verdict::Overflow, 0))?;

        for (number, value) in (first..).zip(&push.values) {
            let key = push.entry_key(number);
            if self.look_up(&key)?.is_some() {
                return Err(Stop::Rejected(Verdict::KeyTaken, number));
            }
            self.pushed.insert(key.clone(), number);
            let put = Operation::Put { key, value: value.clone(), condition: Condition::Always };
            self.write(&put, push.lifetime, Keep::NOTHING)?;
        }
        Ok(())
    }

    /// Rejects a complete plan in which another operation writes or deletes a pushed key.
    pub(super) fn check_pushed_keys(&self) -> Result<(), Stop> {
        if self.pushed.is_empty() {
            return Ok(());
        }

        let mut created = BTreeSet::new();
        let conflicts = self.edits.iter().filter_map(|(change, _)| match change {
            Change::Skip(key) => self.pushed.get(key),
            Change::Edit(slot, _) => {
                self.pushed.get(slot.key()).filter(|_| !created.insert(slot.key()))
            }
            Change::Delete(range) => {
                let (key, number) = self.pushed.range::<Bytes, _>(&range.start..).next()?;
                range.contains(key).then_some(number)
            }
        });
        conflicts.min().map_or(Ok(()), |number| Err(Stop::Rejected(Verdict::KeyTaken, *number)))
    }
}

/// The number of a counter's next entry, unless the counter is negative or no number.
fn next_number(counter: Option<&Row<'_>>) -> Option<u64> {
    Some(u64::try_from(number_in(counter)?).ok()? + 1)
}
