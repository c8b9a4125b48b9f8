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
use crate::format::key::Partition;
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

/// What a write does to the value of its row.
#[derive(Clone, Copy, Default)]
struct Effect {
    /// The length of the unapplied value that it keeps.
    copied_bytes: u64,
    /// The length afterwards, or 0 if that is not worth remembering.
    new_bytes: u64,
}

impl UnappliedValues {
    /// Forgets the values that a state shows once it has applied this index.
    pub fn forget_up_to(&mut self, applied: u64) {
        self.0.retain(|_, value| value.index > applied);
    }

    /// Records a command of the entry at `index`. Returns the space that its copies of unapplied
    /// values take in the history.
    pub fn record(&mut self, state: &View, index: u64, command: &Command) -> u64 {
        let partition = Partition::from_header(&command.header);
        let has_history = state.summary().metadata(partition).is_some();
        let row = |operation: &Operation| {
            xxh3_64_with_seed(operation.key(), command.header.collection.0.into())
        };

        match &command.action {
            Action::Write { operation, ordered, .. } if *ordered || has_history => {
                let row = row(operation);
                self.insert(index, row, self.effect(row, operation, false))
            }
            Action::Txn(txn) => {
                // Several branches may write a key, but only one of them runs.
                let mut effects = BTreeMap::<_, Effect>::new();
                for op in txn.all_ops() {
                    let TxnOp::Write { operation, keep, .. } = op else { continue };
                    let row = row(operation);
                    let branch = self.effect(row, operation, keep.value);
                    let worst = effects.entry(row).or_default();
                    worst.copied_bytes = worst.copied_bytes.max(branch.copied_bytes);
                    worst.new_bytes = worst.new_bytes.max(branch.new_bytes);
                }
                effects.into_iter().map(|(row, effect)| self.insert(index, row, effect)).sum()
            }
            _ => 0,
        }
    }

    fn effect(&self, row: u64, operation: &Operation, keeps_value: bool) -> Effect {
        let old_bytes = self.0.get(&row).map_or(0, |value| value.bytes);
        let bytes = operation.value().map_or(0, |value| value.len() as u64);

        match operation {
            _ if keeps_value => Effect { copied_bytes: old_bytes, new_bytes: old_bytes },
            Operation::Append { bytes_max, .. } => {
                let new_bytes = u64::from(*bytes_max).min(old_bytes + bytes);
                Effect { copied_bytes: old_bytes, new_bytes }
            }
            _ if bytes >= VALUE_BYTES_MIN => Effect { copied_bytes: 0, new_bytes: bytes },
            _ => Effect::default(),
        }
    }

    /// Remembers the new value, and returns the cost of the copy.
    fn insert(&mut self, index: u64, row: u64, effect: Effect) -> u64 {
        match effect.new_bytes {
            0 => self.0.remove(&row),
            bytes => self.0.insert(row, Value { index, bytes }),
        };
        VALUE_COST * effect.copied_bytes
    }
}
