//! The deterministic state machine that applies log entries.
//!
//! The store owns the environment, the transaction and the thread. For each entry the machine
//! advances the group's time, expires old request ids, and passes the content to `data` or `meta`.
//! It reads only the entry, the tables and constants of the format: no clock, no randomness, no
//! setting of a node.

use api::codec::Malformed;
use api::{
    Command, CommandResult, CommandResults, Content, GroupId, MetaCommand, Outcome, Payload,
};
use disk::Fault;
use openraft::EntryPayload;

use crate::data::batch::Batch;
use crate::data::{indexing, lifecycle, moves, shard_time, sweep};
use crate::dedup::Dedup;
use crate::format::fences;
use crate::format::membership::{LeaderId, Membership, StoredMembership};
use crate::format::system::AppliedPosition;
use crate::format::tables::Tables;
use crate::format::time::GroupTime;
use crate::meta::MetaMachine;
use crate::overlay::{RoTxn, RwTxn};
use crate::rows::table::RowTable;

/// One entry of a group's log.
pub type Entry = openraft::Entry<LeaderId, EntryPayload<Payload, Membership>>;

/// The state that a group keeps in memory besides its rows. It is invalid after an aborted
/// transaction.
pub(crate) struct Machine {
    pub(crate) time: GroupTime,
    pub(crate) dedup: Dedup,
    /// `None` in a data group.
    pub(crate) meta: Option<MetaMachine>,
}

impl Machine {
    /// Loads the machine from the tables.
    pub(crate) fn load(group: GroupId, tables: &Tables, txn: &RoTxn<'_>) -> Result<Self, Fault> {
        let meta = (group == GroupId::META).then(|| MetaMachine::load(tables, txn)).transpose()?;
        Ok(Self { meta, time: GroupTime::load(tables, txn)?, dedup: Dedup::load(tables, txn)? })
    }

    /// Reloads the machine after the tables were replaced. The meta state keeps its subscribers.
    pub(crate) fn reload(&mut self, tables: &Tables, txn: &RoTxn<'_>) -> Result<(), Fault> {
        if let Some(meta) = &mut self.meta {
            meta.state = MetaMachine::load(tables, txn)?.state;
        }
        self.time = GroupTime::load(tables, txn)?;
        self.dedup = Dedup::load(tables, txn)?;
        Ok(())
    }

    /// Estimates the pages that the next checkpoint writes, in bytes.
    pub(crate) fn dirty_bytes(&self, rows: &RowTable, txn: &RoTxn<'_>) -> Result<usize, Fault> {
        Ok(rows.dirty_bytes(txn)? + self.dedup.written_bytes)
    }

    /// Whether the changes since the last checkpoint have reached their memory limit.
    pub(crate) fn is_full(&self, rows: &RowTable, txn: &RoTxn<'_>) -> Result<bool, Fault> {
        Ok(self.dirty_bytes(rows, txn)? + 3 * txn.layer_bytes() >= rows.limits.dirty_bytes)
    }

    /// Applies a log entry of any kind, and advances `position` to it.
    pub(crate) fn apply_entry(
        &mut self,
        rows: &mut RowTable,
        txn: &mut RwTxn<'_>,
        entry: &Entry,
        position: &mut AppliedPosition,
    ) -> Result<CommandResults, Fault> {
        let id = entry.log_id;
        assert!(Some(id) > position.last, "entry {id} is not after {:?}", position.last);
        position.last = Some(id);
        match &entry.payload {
            EntryPayload::Blank => Ok(CommandResults::default()),
            EntryPayload::Membership(membership) => {
                position.membership = StoredMembership::new(Some(id), membership.clone());
                Ok(CommandResults::default())
            }
            EntryPayload::Normal(payload) => self.apply(rows, txn, id.index, payload),
        }
    }

    /// Applies the entry at `index`, and returns one result per command or move step. Every valid
    /// entry succeeds, so an error is a [`Fault`] and stops the process.
    pub(crate) fn apply(
        &mut self,
        rows: &mut RowTable,
        txn: &mut RwTxn<'_>,
        index: u64,
        payload: &Payload,
    ) -> Result<CommandResults, Fault> {
        let tables = rows.tables.clone();
        let malformed = |error: Malformed| {
            Fault::internal("apply log entry", tables.path(), format!("entry {index}: {error}"))
        };
        let (stamp_ms, content) = payload.decode().map_err(malformed)?;

        let now_ms = self.time.advance(&tables, txn, stamp_ms.max(content.earliest_ms()))?;
        self.dedup.begin(&tables, txn, now_ms, index)?;
        if payload.keeps_ids() {
            self.dedup.stop_evicting(&tables, txn, index)?;
        }
        rows.is_metered = payload.is_metered();
        rows.chains_changes = payload.chains_changes();

        let mut results = Vec::new();
        match content {
            Content::Commands(commands) => {
                results.reserve_exact(commands.len());
                let mut batch = Batch::new(rows, index, now_ms);
                for encoded in commands {
                    results.push(if let Some(meta) = &mut self.meta {
                        let command = MetaCommand::decode(encoded).map_err(malformed)?;
                        meta.run(&tables, txn, &mut self.dedup, &command)?
                    } else {
                        let command = Command::decode(encoded).map_err(malformed)?;
                        batch.run(rows, txn, &mut self.dedup, &command)?
                    });
                }
                rows.write_revisions(txn)?;
            }
            // Every replica of the meta group ignores steps that are meant for data groups.
            _ if self.meta.is_some() => {}
            Content::Assign { .. } | Content::Move(..) if lifecycle::is_closed(&tables, txn)? => {}
            Content::Move(id, step) => {
                let verdict = moves::step(rows, txn, &mut self.dedup, id, &step, now_ms)?;
                results.push(CommandResult::Executed {
                    outcome: Outcome::bare(verdict, 0),
                    replay: false,
                });
            }
            Content::Prepare(prepare) => lifecycle::prepare(rows, txn, &mut self.dedup, &prepare)?,
            Content::Close => lifecycle::close(rows, txn)?,
            Content::SkipTime { to_ms } if to_ms > now_ms => {
                self.time.advance(&tables, txn, to_ms)?;
                self.dedup.skip_time(&tables, txn, to_ms)?;
                shard_time::hold(rows, txn, to_ms - now_ms)?;
            }
            Content::SkipTime { .. } => {}
            Content::RaiseFloor { shard, version } => {
                crate::data::floor::raise(rows, txn, shard, version)?
            }
            Content::Assign { epoch, shards } => lifecycle::assign(rows, txn, epoch, &shards)?,
            Content::Fence { collection, config } => {
                // The first fence wins, so repeating the step changes nothing.
                let fence = fences::Fence { config, swept: false };
                rows.fences.get(txn, collection)?.get_or_insert(fence);
            }
            Content::Sweep { collection, rows_max } => {
                sweep::step(rows, txn, collection, rows_max)?;
            }
            Content::Index { collection, rows_max } => {
                indexing::step(rows, txn, collection, rows_max)?;
            }
        }

        self.dedup.finish(&tables, txn, rows.limits.dedup_bytes)?;
        Ok(CommandResults(results))
    }
}
