//! Packs the steps of an undo into requests that fit the cluster's limits.

use std::io;

use api::limits::TXN_OPS_MAX;
use bytes::Bytes;
use client::Keys;
use client::txn::{Compare, Op, Relation, Txn};

use super::keys::KeyId;
use super::plan::{Revert, UndoPlan};
use super::size;

/// The size of a request, unless it has a single step. The group's other writes wait for it.
const BYTES_MAX: usize = 1 << 20;

/// A transaction that writes its keys only if none of their versions has changed (Y8).
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) txn: Txn,
    pub(super) written: Vec<KeyId>,
}

/// One request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Batch {
    /// Steps that succeed or fail independently.
    Steps(Vec<Step>),
    /// A value that only etcd's API accepts.
    Large { id: KeyId, key: Bytes, value: Bytes, version: u64 },
}

impl Batch {
    /// Takes as many keys from `phase` as fit, and drops those that the plan no longer writes.
    /// Returns `None` if none are left.
    pub(super) fn take(phase: &mut &[KeyId], plan: &mut UndoPlan) -> io::Result<Option<Self>> {
        let value_bytes_max = plan.scope.value_bytes_max;
        let mut free_bytes = BYTES_MAX.min(size::request_bytes_max(value_bytes_max));
        let mut free_operations = TXN_OPS_MAX;
        let mut current_bytes = 0;
        let mut steps = Vec::new();

        while let Some(keys) = plan.first_step(phase) {
            // A nested transaction is an operation too.
            let operations = keys.len() + 1;
            let bytes = plan.request_bytes(keys);
            current_bytes += plan.current_bytes(keys);
            let fits = operations <= free_operations
                && bytes <= free_bytes
                && current_bytes <= size::CURRENT_BYTES_MAX;
            if !fits && !steps.is_empty() {
                break;
            }
            (_, *phase) = phase.split_at(keys.len());

            let Some(reverts) = plan.load(keys)? else { continue };
            // Such a row never fits behind another, so there are no steps yet.
            if let [Revert { id, ref row, version, .. }] = reverts[..]
                && let Some(value) = row.value.clone().filter(|value| value.len() > value_bytes_max)
            {
                return Ok(Some(Self::Large { id, key: row.key.clone(), value, version }));
            }

            steps.push(Step::new(reverts));
            free_operations = free_operations.saturating_sub(operations);
            free_bytes = free_bytes.saturating_sub(bytes);
        }
        Ok((!steps.is_empty()).then_some(Self::Steps(steps)))
    }
}

impl Step {
    fn new(reverts: Vec<Revert>) -> Self {
        let mut txn = Txn::new();
        let mut written = Vec::new();
        for Revert { id, row, version, is_write } in reverts {
            txn = txn.when(Compare::version(Keys::key(&row.key), Relation::Equal, version));
            if is_write {
                written.push(id);
                txn = txn.then(match (&row.value, row.ttl) {
                    (None, _) => Op::delete(Keys::key(&row.key)),
                    (Some(value), None) => Op::put(&row.key, value),
                    (Some(value), Some(ttl)) => Op::put(&row.key, value).ttl(ttl),
                });
            }
        }
        Self { txn, written }
    }
}
