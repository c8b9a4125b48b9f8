//! Remembers the values that are in a follower's log, but not yet in its state.
//!
//! An append copies the whole old value to the history. A follower that catches up gets a row and
//! its appends together, so its state cannot tell their cost.

use std::collections::BTreeMap;

use api::action::Action;
use api::txn::TxnOp;
use api::{Command, Operation};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::VALUE_COST;
use crate::read::view::View;

/// Copies of a shorter value cost about as much as the commands that cause them.
const VALUE_BYTES_MIN: u64 = 256;

/// The lengths of such values, by a hash of their collection and key.
#[derive(Clone, Debug, Default)]
pub struct UnappliedValues(BTreeMap<u64, Value>);

#[derive(Clone, Copy, Debug)]
struct Value {
    /// The last entry that writes it.
    index: u64,
    bytes: u64,
}

impl UnappliedValues {
    /// Forgets the values that a state shows once it has applied this index.
    pub fn forget_up_to(&mut self, applied: u64) {
        self.0.retain(|_, value| value.index > applied);
    }

    /// Records a command of the entry at `index`. Returns the space that its copies of unapplied
    /// values take in the history.
    pub fn record(&mut self, state: &View, index: u64, command: &Command) -> u64 {
        let partition = (command.header.shard, command.header.collection);
        let has_history = state.summary().metadata(partition).is_some();
        let mut record = |operation: &Operation, keeps_value| {
            let row = xxh3_64_with_seed(operation.key(), command.header.collection.0.into());
            VALUE_COST * self.record_write(index, row, operation, keeps_value)
        };

        match &command.action {
            Action::Write { operation, ordered, .. } if *ordered || has_history => {
                record(operation, false)
            }
            Action::Txn(txn) => {
                let cost = |op: &TxnOp| match op {
                    TxnOp::Write { operation, keep, .. } => record(operation, keep.value),
                    _ => 0,
                };
                txn.all_ops().map(cost).sum()
            }
            _ => 0,
        }
    }

    /// Returns the length of the unapplied value that the write keeps.
    fn record_write(
        &mut self,
        index: u64,
        row: u64,
        operation: &Operation,
        keeps_value: bool,
    ) -> u64 {
        let old_bytes = self.0.get(&row).map_or(0, |value| value.bytes);
        let bytes = operation.value().map_or(0, |value| value.len() as u64);

        match operation {
            _ if keeps_value => old_bytes,
            Operation::Append { bytes_max, .. } => {
                let bytes = u64::from(*bytes_max).min(old_bytes + bytes);
                self.0.insert(row, Value { index, bytes });
                old_bytes
            }
            _ if bytes >= VALUE_BYTES_MIN => {
                self.0.insert(row, Value { index, bytes });
                0
            }
            _ => {
                self.0.remove(&row);
                0
            }
        }
    }
}
