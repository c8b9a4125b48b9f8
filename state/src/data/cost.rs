//! Estimates the disk space that a command takes, before it is proposed.
//!
//! A delete frees nothing at first. It adds each row to the history, and LMDB copies every page
//! that it touches. A write does the same to the row that it replaces, however short it is itself.
//! The estimates are upper bounds for usual layouts, and never affect a result.

mod unapplied;

use std::collections::BTreeSet;

use api::action::{Action, LeaseOp, Maintenance};
use api::limits::{KEY_BYTES_MAX, REPLAY_RESULT_BYTES_MAX, TXN_CHANGED_BYTES_MAX, TXN_ROWS_MAX};
use api::row::{KeyRange, LeaseId, Lifetime};
use api::txn::{Push, TxnOp};
use api::{Command, Operation, RowKind};
use disk::Fault;
use disk::fault::OrFault;
use space::{DeleteCost, WriteCost};

use super::work::WORK_MAX;
use crate::format::key::Partition;
use crate::format::row::Row;
use crate::read::view::View;
use crate::rows::partition::PartitionReader;
use crate::rows::summary::LeaseSize;
use crate::rows::table::is_long;
use crate::rows::table::limits::{branch_pages, dirty_bytes};

pub use unapplied::UnappliedValues;

/// The space of one copy of a key, as a multiple of its length. Two long keys fill a leaf, which
/// splits leave half empty, and the branches above it hold copies too.
const KEY_COST: u64 = 6;

/// The same for a value.
const VALUE_COST: u64 = 2;

/// The space of a change in the history, besides its key and value.
const CHANGE_BYTES: u64 = 500;

/// What a command deletes.
enum Deletion {
    Ranges(Vec<KeyRange>),
    Lease(LeaseId),
    /// The rows that are due, of which one entry deletes only a few.
    Expired,
}

/// The sums that make up a cost.
#[derive(Default)]
struct Tally {
    rows: u64,
    row_bytes: u64,
    /// What is added to the history or to the request's id.
    added_bytes: u64,
    /// The changes that each touch a page of their own, among the rows and among the blobs.
    scattered_rows: u64,
    scattered_blobs: u64,
}

/// Whether [`View::delete_cost`] or [`View::write_cost`] may find a cost for the action.
pub fn needs_estimate(action: &Action) -> bool {
    deletion(action).is_some() || !costly_writes(action).is_empty()
}

/// Returns the space that one entry takes, from the `costs` of its commands. Its work is bounded,
/// so only the first of many large commands run. All but the largest count for at most `rest_max`.
pub fn entry_cost(costs: &[u64], rest_max: u64) -> u64 {
    let largest = costs.iter().copied().max().unwrap_or(0);
    costs.iter().sum::<u64>().min(largest + rest_max.min(VALUE_COST * WORK_MAX))
}

/// Returns the space that the action's keys take in the system rows, and that the end of their
/// leases will take.
pub fn keys_cost(action: &Action) -> u64 {
    match action {
        Action::Write { operation, lifetime, ordered } if operation.grows_state() => {
            key_cost(operation.key().len(), operation.size(), *lifetime, *ordered)
        }
        Action::Txn(txn) => {
            let cost = |op: &TxnOp| match op {
                TxnOp::Write { operation, lifetime, .. } => {
                    key_cost(operation.key().len(), operation.size(), *lifetime, true)
                }
                TxnOp::Push(push) => pushed_keys_cost(push),
                _ => 0,
            };
            txn.all_ops().map(cost).sum()
        }
        _ => 0,
    }
}

/// The command does not contain the entries' keys, so this includes their copies in the rows.
fn pushed_keys_cost(push: &Push) -> u64 {
    let key_bytes = push.entry_key_bytes();
    let entries = push.values.iter().map(|value| {
        let in_row = KEY_COST * key_bytes as u64;
        in_row + key_cost(key_bytes, key_bytes + value.len(), push.lifetime, true)
    });
    key_cost(push.key.len(), push.key.len(), Lifetime::Forever, true) + entries.sum::<u64>()
}

fn key_cost(key_bytes: usize, row_bytes: usize, lifetime: Lifetime, has_history: bool) -> u64 {
    let copy_bytes = KEY_COST * key_bytes as u64;
    let history_bytes = if has_history { 2 * copy_bytes } else { 0 };
    let lifetime_bytes = match lifetime {
        Lifetime::Forever => 0,
        Lifetime::Ttl(_) => copy_bytes,
        Lifetime::Lease(_) => {
            let size = LeaseSize { rows: 1, bytes: row_bytes as u64 };
            copy_bytes + Tally::for_lease(size).added_bytes
        }
    };
    history_bytes + lifetime_bytes
}

impl View {
    /// Estimates the cost of the command's deletes, if it has any. It counts both branches of a
    /// transaction. Blocks on the disk, and may stop reading once the cost exceeds `bytes_max`.
    pub fn delete_cost(
        &self,
        command: &Command,
        bytes_max: u64,
    ) -> Result<Option<DeleteCost>, Fault> {
        let reader = self.reader(Partition::from_header(&command.header));
        let (tally, is_divisible) = match deletion(&command.action) {
            None => return Ok(None),
            Some(Deletion::Expired) => (Tally::default(), false),
            Some(Deletion::Ranges(ranges)) => {
                let tally = Tally::for_ranges(reader, &ranges, bytes_max)?;
                let is_divisible = tally.rows > 1;
                (tally, is_divisible)
            }
            Some(Deletion::Lease(id)) => {
                let ends = |remaining_ms, renewal| match command.action {
                    Action::Maintain(Maintenance::Elapse { renewal: timed, ms, .. }) => {
                        timed == renewal && ms >= remaining_ms
                    }
                    _ => true,
                };
                let lease =
                    reader.lease(id)?.filter(|lease| ends(lease.remaining_ms, lease.renewal));
                let Some(lease) = lease else { return Ok(None) };
                (Tally::for_lease(LeaseSize { rows: lease.rows, bytes: lease.bytes }), false)
            }
        };

        let author_bytes = tally.rows * VALUE_COST * command.author_bytes() as u64;
        Ok(Some(DeleteCost { bytes: self.bytes_of(&tally)? + author_bytes, is_divisible }))
    }

    /// Estimates the cost of the command's writes, in both branches of a transaction. Blocks on the
    /// disk.
    pub fn write_cost(&self, command: &Command) -> Result<WriteCost, Fault> {
        let reader = self.reader(Partition::from_header(&command.header));
        let has_history = reader.rows.summary.metadata(reader.partition).is_some();

        let mut tally = Tally::default();
        for key in costly_writes(&command.action) {
            match reader.get(RowKind::User, key)? {
                Some(old) => tally.add(key, &old, has_history),
                None => tally.added_bytes += new_row_bytes(key.len()),
            }
            // The row and its undo row each have a leaf, and the branches above it.
            tally.scattered_rows += 2 * (1 + branch_pages(key) as u64);
        }
        if let Action::Txn(txn) = &command.action {
            for push in txn.all_pushes() {
                tally.added_bytes +=
                    push.values.len() as u64 * new_row_bytes(push.entry_key_bytes());
                // The entries are adjacent, so they copy as many pages as one row.
                tally.scattered_rows += 2 * (1 + branch_pages(&push.entry_key(0)) as u64);
            }
        }
        Ok(WriteCost { added_bytes: tally.added_bytes, copied_bytes: self.copied_bytes(&tally)? })
    }

    /// Estimates the space that the end of the group's largest lease takes. Small ones count as 0.
    pub fn lease_end_bytes(&self) -> Result<u64, Fault> {
        let mut costs =
            self.summary().large_leases().map(|size| self.bytes_of(&Tally::for_lease(size)));
        costs.try_fold(0, |largest, cost| Ok(cost?.max(largest)))
    }

    fn bytes_of(&self, tally: &Tally) -> Result<u64, Fault> {
        Ok(tally.added_bytes + self.copied_bytes(tally)?)
    }

    fn copied_bytes(&self, tally: &Tally) -> Result<u64, Fault> {
        let copied = |table, changes: u64| {
            let bytes = dirty_bytes(table, &self.txn, changes.try_into().unwrap_or(usize::MAX));
            bytes.or_fault("measure table", self.path()).map(|bytes| bytes as u64)
        };
        let rows = copied(self.tables.rows, tally.scattered_rows)?;
        let blobs = copied(self.tables.meta, tally.scattered_blobs)?;
        Ok(rows + blobs)
    }
}

fn deletion(action: &Action) -> Option<Deletion> {
    match action {
        Action::Write { operation, .. } if !operation.grows_state() => {
            Some(Deletion::Ranges(vec![KeyRange::key(operation.key().clone())]))
        }
        Action::Txn(txn) => {
            let ranges: Vec<_> = txn
                .all_ops()
                .filter_map(|op| match op {
                    TxnOp::Delete { range, .. } => Some(range.clone()),
                    _ => None,
                })
                .collect();
            (!ranges.is_empty()).then_some(Deletion::Ranges(ranges))
        }
        Action::Lease(LeaseOp::Revoke(id) | LeaseOp::RevokeWithin { id, .. })
        | Action::Maintain(Maintenance::Elapse { lease: id, .. }) => Some(Deletion::Lease(*id)),
        Action::Maintain(Maintenance::Expire) => Some(Deletion::Expired),
        // A read waits for `ExpireKey`, so that is never held back.
        _ => None,
    }
}

/// Returns the keys that the action writes, unless it only replaces one value. That frees as much
/// as it adds to the history, whereas an append keeps the old value in both places.
fn costly_writes(action: &Action) -> BTreeSet<&[u8]> {
    let mut keys = BTreeSet::new();
    let mut only_adds = false;
    match action {
        Action::Write { operation: Operation::Append { key, .. }, .. } => return [&key[..]].into(),
        Action::Txn(txn) => {
            for op in txn.all_ops() {
                let TxnOp::Write { operation, keep, .. } = op else { continue };
                keys.insert(&operation.key()[..]);
                only_adds |= keep.value || matches!(operation, Operation::Append { .. });
            }
            for push in txn.all_pushes() {
                keys.insert(&push.key[..]);
                only_adds = true;
            }
        }
        _ => {}
    }
    if only_adds || keys.len() > 1 { keys } else { BTreeSet::new() }
}

impl Tally {
    fn for_ranges(
        reader: PartitionReader<'_>,
        ranges: &[KeyRange],
        bytes_max: u64,
    ) -> Result<Self, Fault> {
        let has_history = reader.rows.summary.metadata(reader.partition).is_some();
        let mut tally = Self::default();
        for range in ranges {
            if let Some(key) = range.as_key() {
                if let Some(row) = reader.get(RowKind::User, key)? {
                    tally.add(key, &row, has_history);
                    tally.scattered_rows += u64::from(ranges.len() > 1);
                }
                continue;
            }

            for found in reader.user_rows(range)? {
                let (key, row) = found?;
                tally.add(key, &row, has_history);
                let is_largest =
                    tally.rows > TXN_ROWS_MAX || tally.row_bytes > TXN_CHANGED_BYTES_MAX;
                if is_largest || (tally.rows > 1 && tally.added_bytes > bytes_max) {
                    return Ok(tally);
                }
            }
        }
        Ok(tally)
    }

    /// A lease does not record how its bytes divide into keys and values. This assumes long keys.
    fn for_lease(size: LeaseSize) -> Self {
        let LeaseSize { rows, bytes } = size;
        let key_bytes = bytes.min(rows * KEY_BYTES_MAX as u64);
        Self {
            rows,
            row_bytes: bytes,
            added_bytes: history_bytes(rows, key_bytes, bytes - key_bytes),
            scattered_rows: 2 * rows,
            scattered_blobs: rows,
        }
    }

    fn add(&mut self, key: &[u8], row: &Row<'_>, has_history: bool) {
        let value_bytes = row.value.len();
        self.rows += 1;
        self.row_bytes += row.counted_bytes(key);
        self.added_bytes += if has_history {
            history_bytes(1, key.len() as u64, value_bytes as u64)
        } else {
            CHANGE_BYTES + value_bytes.min(REPLAY_RESULT_BYTES_MAX) as u64
        };

        let attributes = row.attributes;
        self.scattered_rows += u64::from(attributes.lease().is_some());
        self.scattered_rows += u64::from(attributes.expiry_ms.is_some());
        self.scattered_blobs += u64::from(is_long(row));
    }
}

/// The space that a new row's key takes, with its change in the history.
fn new_row_bytes(key_bytes: usize) -> u64 {
    KEY_COST * key_bytes as u64 + history_bytes(1, key_bytes as u64, 0)
}

/// The history has each key twice: in the change log, and in the undo row.
fn history_bytes(rows: u64, key_bytes: u64, value_bytes: u64) -> u64 {
    rows * CHANGE_BYTES + 2 * KEY_COST * key_bytes + VALUE_COST * value_bytes
}
