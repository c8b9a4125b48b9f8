//! Runs transactions in ordered collections.
//!
//! Many log entries share one layer of changes, so there is no rollback. A transaction is therefore
//! planned first, which reads rows and may reject it, and then written, which cannot fail. Its
//! reads are not evaluated here: [`results`] gets them from history later, on one replica.
//!
//! # Invariants
//!
//! * TXN-1: a transaction makes all of its changes under one revision, or none.

mod push;
pub(crate) mod results;

use std::collections::{BTreeMap, BTreeSet};

use api::limits::{TXN_CHANGED_BYTES_MAX, TXN_ROWS_MAX};
use api::row::{KeyRange, LeaseId, Lifetime, Lineage};
use api::txn::{Compare, Keep, Operand, RangeRead, Txn, TxnOp, TxnOutcome};
use api::watch::Cause;
use api::{Operation, Outcome, Verdict};
use bytes::Bytes;
use disk::Fault;

use super::decision::number_in;
use super::lease::Bindings;
use super::mutation::{Edit, Mutation};
use super::slot::{Lookup, Slot};
use super::{SLICE_ROWS, write};
use crate::format::row::Row;
use crate::format::system_rows::Metadata;
use crate::rows::partition::PartitionReader;

/// Why planning stopped.
pub(crate) enum Stop {
    /// The transaction has no effect. The number is the outcome's.
    Rejected(Verdict, u64),
    Fault(Fault),
}

impl From<Fault> for Stop {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

/// A change that a transaction will make.
enum Change {
    /// No earlier operation changes this key, so its slot stays valid.
    Edit(Slot, Edit),
    /// A delete of a key that has no row by then.
    Skip(Bytes),
    /// No write of the transaction is in this range, so its keys can be listed as they are deleted.
    Delete(KeyRange),
}

/// Works out what a transaction does, without changing anything.
pub(crate) struct Planner<'t> {
    reader: PartitionReader<'t>,
    metadata: Metadata,
    now_ms: u64,
    /// Whether the compares held, for each transaction that runs.
    pub(crate) branches: Vec<bool>,
    /// The changes, each with the number of its operation.
    edits: Vec<(Change, u16)>,
    next_operation: u16,
    /// The keys that pushes create, with their numbers.
    pushed: BTreeMap<Bytes, u64>,
    /// The rows that single deletes remove.
    deleted_keys: BTreeSet<Bytes>,
    /// Whether a range is deleted, after which a lookup no longer shows which rows remain.
    deletes_range: bool,
    bindings: Bindings,
    /// The last lookup of a compare. Most transactions write what they compare.
    last_lookup: Option<Lookup<'t>>,
    /// The rows that were compared or will change, and their size.
    rows: u64,
    bytes: u64,
}

impl Mutation<'_, '_> {
    pub(super) fn transact(&mut self, txn: &Txn) -> Result<Outcome, Fault> {
        if !self.expire_keys(txn.single_keys().map(|key| &key[..]))?
            || !self.expire_pushed_keys(txn)?
        {
            return Ok(Outcome::bare(Verdict::TooLarge, 0));
        }

        // There is no rollback, so every check precedes the first of its changes (TXN-1).
        let mut planner = Planner::new(self.reader(), self.now_ms);
        let planned = planner.plan(txn).and_then(|()| planner.check_pushed_keys());
        let Planner { branches, edits, rows, bytes, .. } = planner;
        self.add_work(super::work::work(rows, bytes));
        match planned {
            Ok(()) => {}
            Err(Stop::Rejected(verdict, number)) => return Ok(Outcome::bare(verdict, number)),
            Err(Stop::Fault(fault)) => return Err(fault),
        }

        for (change, operation) in edits {
            match change {
                Change::Edit(slot, edit) => self.edit(&slot, &edit, operation).map(drop)?,
                Change::Skip(_) => {}
                Change::Delete(range) => self.delete_all(Cause::Client, operation, |reader| {
                    let slice = reader.user_rows(&range)?.take(SLICE_ROWS);
                    slice.map(|found| Ok(found?.0.to_vec())).collect()
                })?,
            }
        }
        let changed = self.finish()?;
        Ok(TxnOutcome { revision: self.revision(), changed, branches }.into())
    }
}

impl<'t> Planner<'t> {
    pub(crate) fn new(reader: PartitionReader<'t>, now_ms: u64) -> Self {
        Self {
            reader,
            metadata: reader.rows.summary.metadata(reader.partition).unwrap_or_default(),
            now_ms,
            branches: Vec::new(),
            edits: Vec::new(),
            next_operation: 0,
            pushed: BTreeMap::new(),
            deleted_keys: BTreeSet::new(),
            deletes_range: false,
            bindings: Bindings::default(),
            last_lookup: None,
            rows: 0,
            bytes: 0,
        }
    }

    pub(crate) fn plan(&mut self, txn: &Txn) -> Result<(), Stop> {
        let mut succeeded = true;
        for compare in &txn.compare {
            succeeded = succeeded && self.holds(compare)?;
        }
        self.branches.push(succeeded);

        for op in txn.branch(succeeded) {
            match op {
                TxnOp::Txn(nested) => {
                    self.plan(nested)?;
                    continue;
                }
                TxnOp::Read(read) | TxnOp::Select(read) => self.check_revision(read)?,
                TxnOp::Write { operation, lifetime, keep, .. } => {
                    self.write(operation, *lifetime, *keep)?
                }
                TxnOp::Push(push) => self.push(push)?,
                TxnOp::Delete { range, .. } => self.delete(range)?,
            }
            self.next_operation += 1;
        }
        Ok(())
    }

    fn holds(&mut self, compare: &Compare) -> Result<bool, Stop> {
        // A lookup is cheaper than a range, but only a range can be interrupted.
        if let Some(key) = compare.range.as_key().filter(|_| self.reader.interrupt.is_none()) {
            let row = self.look_up(key)?;
            if let Some(row) = &row {
                self.charge(row.counted_bytes(key))?;
            }
            return Ok(holds_for(compare, row.as_ref()));
        }

        let mut is_empty = true;
        for found in self.reader.user_rows(&compare.range)? {
            let (key, row) = found?;
            self.charge(row.counted_bytes(key))?;
            if !holds_for(compare, Some(&row)) {
                return Ok(false);
            }
            is_empty = false;
        }
        Ok(!is_empty || holds_for(compare, None))
    }

    /// Returns a key's row, and remembers it for a write that follows.
    fn look_up(&mut self, key: &[u8]) -> Result<Option<Row<'t>>, Fault> {
        let lookup = self.take_lookup(key)?;
        Ok(self.last_lookup.insert(lookup).row())
    }

    fn take_lookup(&mut self, key: &[u8]) -> Result<Lookup<'t>, Fault> {
        let last = self.last_lookup.take_if(|last| last.key() == key);
        last.map_or_else(|| self.reader.look_up(key), Ok)
    }

    fn check_revision(&self, read: &RangeRead) -> Result<(), Stop> {
        let oldest = self.metadata.oldest_revision();
        let current = self.metadata.revision;
        match read.revision {
            Some(revision) if revision > current => {
                Err(Stop::Rejected(Verdict::FutureRevision, current))
            }
            Some(revision) if revision < oldest => Err(Stop::Rejected(Verdict::Compacted, oldest)),
            _ => Ok(()),
        }
    }

    fn write(&mut self, operation: &Operation, lifetime: Lifetime, keep: Keep) -> Result<(), Stop> {
        let key = operation.key();
        let lookup = self.take_lookup(key)?;
        let present = lookup.row();
        let mut new =
            match (write::plan(operation, lifetime, present.as_ref(), self.now_ms), operation) {
                ((Some(Edit::Put(new)), ..), _) => new,
                ((_, Verdict::Conflict, _), _) => {
                    return Err(Stop::Rejected(Verdict::NotANumber, 0));
                }
                (_, Operation::Increment { .. }) => {
                    return Err(Stop::Rejected(Verdict::Overflow, 0));
                }
                (_, Operation::Append { bytes_max, .. }) => {
                    return Err(Stop::Rejected(Verdict::TooLarge, u64::from(*bytes_max)));
                }
                _ => return Err(Stop::Rejected(Verdict::TooLarge, 0)),
            };

        if keep != Keep::NOTHING {
            let row = present.ok_or(Stop::Rejected(Verdict::NoSuchKey, 0))?;
            if keep.value {
                new.value = Bytes::copy_from_slice(row.value);
            }
            if keep.lifetime {
                new.expiry_ms = row.attributes.expiry_ms;
                new.lease = row.attributes.lease();
            }
        }

        let old_bytes = present.map_or(0, |row| row.value.len());
        self.charge((key.len() + new.value.len().max(old_bytes)) as u64)?;
        let before =
            present.and_then(|row| Some((row.attributes.lease()?, row.counted_bytes(key))));
        let bound = self.bindings.add(self.reader, key, before, &new)?;
        bound.map_err(|verdict| Stop::Rejected(verdict, new.lease.map_or(0, LeaseId::get)))?;

        let change = Change::Edit(self.reader.slot(lookup)?, Edit::Put(new));
        self.edits.push((change, self.next_operation));
        Ok(())
    }

    fn delete(&mut self, range: &KeyRange) -> Result<(), Stop> {
        let change = match range.as_key() {
            Some(key) if !self.deletes_range => self.delete_key(key)?,
            _ => self.delete_range(range)?,
        };
        self.edits.push((change, self.next_operation));
        Ok(())
    }

    fn delete_key(&mut self, key: &Bytes) -> Result<Change, Stop> {
        let lookup = self.take_lookup(key)?;
        let Some(row) = lookup.row() else { return Ok(Change::Skip(key.clone())) };
        self.charge(row.counted_bytes(key))?;

        if !self.deleted_keys.insert(key.clone()) {
            return Ok(Change::Skip(key.clone()));
        }
        Ok(Change::Edit(self.reader.slot(lookup)?, Edit::Delete(Cause::Client)))
    }

    fn delete_range(&mut self, range: &KeyRange) -> Result<Change, Stop> {
        for found in self.reader.user_rows(range)? {
            let (key, row) = found?;
            self.charge(row.counted_bytes(key))?;
        }
        self.deletes_range = true;
        Ok(Change::Delete(range.clone()))
    }

    /// Counts one row towards the limits of a transaction.
    fn charge(&mut self, bytes: u64) -> Result<(), Stop> {
        self.rows += 1;
        self.bytes += bytes;
        let fits = self.rows <= TXN_ROWS_MAX && self.bytes <= TXN_CHANGED_BYTES_MAX;
        fits.then_some(()).ok_or(Stop::Rejected(Verdict::TooLarge, 0))
    }
}

/// Whether a compare holds for one row, or for a missing one.
fn holds_for(Compare { relation, operand, .. }: &Compare, row: Option<&Row<'_>>) -> bool {
    let Lineage { created, writes, lease } =
        row.and_then(|row| row.attributes.lineage).unwrap_or_default();
    match operand {
        Operand::Value(value) => row.is_some_and(|row| relation.holds(row.value, value)),
        Operand::Number(number) => number_in(row).is_some_and(|own| relation.holds(&own, number)),
        Operand::Version(version) => relation.holds(&row.map_or(0, |row| row.version), version),
        Operand::Created(revision) => relation.holds(&created, revision),
        Operand::Writes(count) => relation.holds(&writes, count),
        // The order is etcd's, whose lease ids are signed.
        Operand::Lease(id) => {
            let own = lease.map_or(0, LeaseId::get).cast_signed();
            let other = id.map_or(0, LeaseId::get).cast_signed();
            relation.holds(&own, &other)
        }
    }
}
