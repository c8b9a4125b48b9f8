//! Executes the commands of one log entry of a data group, in order.
//!
//! # Invariants
//!
//! * K7: every command sees the rows and counts as all earlier commands left them.

use api::limits::RESULT_VALUES_BYTES_MAX;
use api::outcome::Value;
use api::{ApplyError, Command, CommandResult, MoveId, Outcome, Verdict};
use bytes::Bytes;
use disk::Fault;
use failpoints::InjectedBug;
use heed::RwTxn;

use super::decision::{Change, Decision, Reply, decide};
use super::moves;
use super::shards::Ownership;
use crate::dedup::Dedup;
use crate::key;
use crate::row_table::RowTable;

/// The state shared by the commands of one entry.
pub(crate) struct Batch {
    /// How many more bytes of values the entry's results may include.
    value_bytes_left: usize,
    /// The index of the entry, and the number of the current command within it.
    place: (u64, u16),
}

impl Batch {
    pub(crate) fn new(index: u64) -> Self {
        Self { value_bytes_left: RESULT_VALUES_BYTES_MAX, place: (index, 0) }
    }

    /// Checks that a command may run, and executes it on its row if so.
    pub(crate) fn run(
        &mut self,
        rows: &mut RowTable,
        txn: &mut RwTxn<'_>,
        dedup: &mut Dedup,
        Command { header, operation }: &Command,
    ) -> Result<CommandResult, Fault> {
        self.place.1 += 1;
        let shard = rows.shards.get(txn, header.shard)?.unwrap_or_default();
        if !shard.is_served() && !InjectedBug::OwnerUnchecked.is_active() {
            return Ok(CommandResult::Rejected(ApplyError::NotOwner { epoch: shard.epoch }));
        }
        let dropping = rows.fences.get(txn, header.collection)?.is_some();
        if let Some(result) = dedup.check(&rows.tables, txn, header, dropping)? {
            return Ok(result);
        }
        let row_key = key::row(header.shard, header.collection, operation.key());
        let (version, (verdict, value)) = rows.update(txn, &row_key, |present| {
            let Decision { change, verdict, reply } = decide(operation, present);
            let value = match (reply, present, &change) {
                (Reply::Present, Some(row), _) => {
                    self.carry(row.value.len(), || Bytes::copy_from_slice(row.value))
                }
                (Reply::Written, _, Change::Write(value)) => {
                    self.carry(value.len(), || value.clone())
                }
                (Reply::Nothing | Reply::Present | Reply::Written, ..) => Value::None,
            };
            (change, (verdict, value))
        })?;
        if shard.state == Ownership::Sending && verdict == Verdict::Done {
            let id = MoveId(shard.last_migration);
            moves::record_change(&rows.tables, txn, id, self.place, version, &row_key)?;
        }
        Ok(dedup.record(header, Outcome { verdict, number: version, value }))
    }

    /// Returns the value to include in a result, or `Omitted` if it exceeds the entry's remaining
    /// budget. Without the budget, many small commands whose conditions fail on large rows could
    /// exhaust the memory of every replica.
    fn carry(&mut self, bytes: usize, value: impl FnOnce() -> Bytes) -> Value {
        let Some(left) = self.value_bytes_left.checked_sub(bytes) else { return Value::Omitted };
        self.value_bytes_left = left;
        Value::Bytes(value())
    }
}
