//! Deletes rows whose TTL has passed.
//!
//! The expiry index has a row `expiry:8 | user key` for each row with a TTL. Only a log entry
//! deletes a row, and no reader filters by a clock. So reads, counts, watches and replicas agree,
//! and an expired row never reappears.
//!
//! # Invariants
//!
//! * TTL-2: a row never expires before its TTL has passed in shard time, and no command that names
//!   its key sees it after that.

use std::collections::BTreeSet;

use api::RowKind;
use api::limits::TXN_CHANGED_BYTES_MAX;
use api::watch::Cause;
use disk::Fault;
use failpoints::InjectedBug;

use super::batch::StepBudget;
use super::mutation::{Edit, Mutation};
use super::work::work;
use crate::rows::partition::numbered;

impl Mutation<'_, '_> {
    /// Deletes the rows that are due, earliest first, as far as the budget allows.
    pub(super) fn expire(&mut self, budget: &mut StepBudget) -> Result<(), Fault> {
        let early_ms = if InjectedBug::ExpiresEarly.is_active() { 1_000 } else { 0 };
        let reader = self.reader();
        let past = self.now_ms.checked_add(early_ms + 1);
        let past = past.map(|past_ms| numbered(past_ms, b""));
        let due = reader.range(RowKind::Expiry, b"", past.as_deref())?.take(budget.rows());
        let due = due.map(|found| Ok(reader.split_number(found?.0)?.1.to_vec()));

        for key in due.collect::<Result<Vec<_>, Fault>>()? {
            if budget.rows() == 0 {
                break;
            }
            let (slot, ()) = self.find(&key, |_| ())?;
            if slot.attributes().expiry_ms.is_none() {
                return Err(self.reader().corrupt("TTL-1: an expiry entry has no row"));
            }
            budget.spend(slot.bytes());
            self.edit(&slot, &Edit::Delete(Cause::Ttl), 0)?;
        }
        self.finish().map(drop)
    }

    /// Deletes those of these rows that are due, under one version. Returns false if some remain,
    /// because they are larger than one transaction may change.
    pub(super) fn expire_keys<'k>(
        &mut self,
        keys: impl IntoIterator<Item = &'k [u8]>,
    ) -> Result<bool, Fault> {
        let reader = self.reader();
        let now_ms = self.now_ms;
        if !reader.rows.summary.may_have_expiries(reader.partition) {
            return Ok(true);
        }
        let Some((earliest, _)) = reader.first(RowKind::Expiry, b"")? else { return Ok(true) };
        if reader.split_number(earliest)?.0 > now_ms {
            return Ok(true);
        }

        let keys: BTreeSet<_> = keys.into_iter().collect();
        let mut bytes = 0;
        for key in keys {
            let (slot, is_due) = self.find(key, |row| row.is_some_and(|row| row.is_due(now_ms)))?;
            if !is_due {
                self.add_work(work(1, slot.bytes()));
                continue;
            }
            bytes += slot.bytes();
            if bytes > TXN_CHANGED_BYTES_MAX {
                break;
            }
            self.edit(&slot, &Edit::Delete(Cause::Ttl), 0)?;
        }
        self.finish().map(|_| bytes <= TXN_CHANGED_BYTES_MAX)
    }
}
