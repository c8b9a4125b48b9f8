//! Packs the writes of an undo into transactions that fit the cluster's limits.

use std::io;
use std::iter::Peekable;

use api::limits::TXN_OPS_MAX;
use bytes::Bytes;
use client::Keys;
use client::txn::{Compare, Op, Relation, Txn};

use super::plan::UndoPlan;
use super::spool::OldRow;

/// Each key takes two operations: a nested transaction, and its write.
const KEYS_MAX: usize = TXN_OPS_MAX / 2;

/// The size of a transaction, unless it has a single key. The group's other writes wait for it.
const BYTES_MAX: usize = 1 << 20;

/// What the JSON around one key counts as. A request body may have six bytes for each byte of the
/// value limit, so a transaction within that limit fits even if all its bytes are escaped.
const OVERHEAD_BYTES: usize = 40;

/// A request that reverts some keys, each only if its version has not changed (Y8).
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reverts {
    /// A transaction, and the key of each of its operations.
    Txn { txn: Txn, keys: Vec<Bytes> },
    /// A value that only etcd's API accepts.
    Large { key: Bytes, value: Bytes, version: u64 },
}

impl Reverts {
    /// Takes as many rows as fit, and drops those that the plan no longer writes. Returns `None`
    /// if no rows are left.
    pub(super) fn take(
        rows: &mut Peekable<impl Iterator<Item = io::Result<OldRow>>>,
        plan: &mut UndoPlan,
    ) -> io::Result<Option<Self>> {
        let mut txn = Txn::new();
        let mut keys = Vec::<Bytes>::new();
        let mut free_bytes = BYTES_MAX.min(plan.value_bytes_max);
        while keys.len() < KEYS_MAX {
            let fits = |row: &OldRow| keys.is_empty() || size(row) <= free_bytes;
            let next = rows.next_if(|row| row.as_ref().map_or(true, fits));
            let Some(mut row) = next.transpose()? else { break };
            if let Some(version) = plan.version_to_replace(&row) {
                // Such a row never fits behind another, so the transaction is still empty.
                if let Some(value) = row.value.take_if(|value| value.len() > plan.value_bytes_max) {
                    return Ok(Some(Self::Large { key: row.key, value, version }));
                }
                free_bytes = free_bytes.saturating_sub(size(&row));
                txn = txn.then(revert(&row, version));
                keys.push(row.key);
            }
        }
        Ok((!keys.is_empty()).then_some(Self::Txn { txn, keys }))
    }
}

fn size(row: &OldRow) -> usize {
    OVERHEAD_BYTES + 2 * row.key.len() + row.value.as_ref().map_or(0, Bytes::len)
}

fn revert(row: &OldRow, version: u64) -> Op {
    let write = match (&row.value, row.ttl) {
        (None, _) => Op::delete(Keys::key(&row.key)),
        (Some(value), None) => Op::put(&row.key, value),
        (Some(value), Some(ttl)) => Op::put(&row.key, value).ttl(ttl),
    };
    let is_untouched = Compare::version(Keys::key(&row.key), Relation::Equal, version);
    Op::txn(&Txn::new().when(is_untouched).then(write))
}
