//! Meta: what does the cluster know of itself?
//!
//! The meta group's log adds up to the cluster's id, its nodes and groups, who
//! owns which shard, the catalogue of collections, and the rights. [`MetaState`] holds all
//! of it in memory; `MetaMachine` applies commands to it and writes every
//! change through to the `meta` table. Readers get the state of the last commit
//! from a watch.
//!
//! A command is judged like a data command: did it run before, is the
//! collection being dropped, is its issue time within bounds? Then it runs.
//!
//! # Invariants
//!
//! * M1: a collection id is given once, for ever.
//! * M2: the config number grows by one with every change that a router sees.
//! * M3: a shard's owner is one of the groups. It has none only after the last ones were removed.
//! * M4: a name whose collection is being dropped stays taken until every group
//!   has fenced it, so nobody sees the drop half done.

mod apply;
mod audit;
mod history;
mod reshard;
mod restore;
mod rows;
pub mod sharding;
mod state;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;

use api::limits::{AUDIT_RECORDS_KEPT, MAP_CHANGES_KEPT};
use api::{CommandResult, MetaCommand};
use disk::Fault;
use heed::{RoTxn, RwTxn};
use tokio::sync::watch;

pub use state::{Collection, Drop, Founding, MetaState, ShardOwner};

use crate::dedup::Dedup;
use crate::tables::Tables;
use apply::{Change, Step};

/// The meta state as of one commit.
pub type MetaView = Arc<MetaState>;

/// The part of the state machine that only the meta group has.
pub(crate) struct MetaMachine {
    /// After the last applied command, committed or not.
    pub(crate) state: MetaState,
    /// After the last commit.
    pub(crate) views: watch::Sender<MetaView>,
    /// The length of the history: a constant of the format, smaller in tests.
    pub(crate) changes_kept: u64,
    /// The same for the audit log.
    pub(crate) records_kept: u64,
}

impl MetaMachine {
    pub(crate) fn load(tables: &Tables, txn: &RoTxn<'_>) -> Result<Self, Fault> {
        let state = rows::load(tables, txn)?;
        Ok(Self {
            views: watch::Sender::new(Arc::new(state.clone())),
            state,
            changes_kept: MAP_CHANGES_KEPT,
            records_kept: AUDIT_RECORDS_KEPT,
        })
    }

    /// Judges a command and, if it may run, runs it.
    pub(crate) fn run(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        dedup: &mut Dedup,
        command: &MetaCommand,
    ) -> Result<CommandResult, Fault> {
        let MetaCommand { header, operation, actor } = command;
        let blocked = apply::is_blocked(&self.state, operation);
        if let Some(answer) = dedup.judge(tables, txn, header, blocked)? {
            return Ok(answer);
        }
        let Step { outcome, changes } = apply::run(&mut self.state, operation, header.issued_at_ms);
        for change in &changes {
            if let Change::Map(difference) = change {
                history::record(tables, txn, &mut self.state, difference, self.changes_kept)?;
            }
        }
        rows::write(tables, txn, &self.state, &changes)?;
        if actor.is_some() && !changes.is_empty() {
            audit::record(tables, txn, command, &self.state, self.records_kept)?;
        }
        Ok(dedup.record(header, outcome))
    }

    /// Shows the state to subscribers, once its transaction is committed.
    pub(crate) fn publish(&self) {
        if **self.views.borrow() != self.state {
            self.views.send_replace(Arc::new(self.state.clone()));
        }
    }
}
