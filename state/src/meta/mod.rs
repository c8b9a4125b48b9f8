//! The state machine of the meta group, which holds the cluster's metadata.
//!
//! The meta group's log determines the cluster id, the nodes and groups, the owner of each shard,
//! the catalogue of collections, and the roles and tokens. [`MetaState`] holds all of this in
//! memory. `MetaMachine` applies commands to it, and writes every change through to the `meta`
//! table. Readers get the state as of the last commit from a watch channel.
//!
//! A meta command passes the same checks as a data command before it runs: it has not run before,
//! its collection is not being dropped, and its issue time is within bounds.
//!
//! # Invariants
//!
//! * M1: a collection id is never reused.
//! * M2: the config number grows by one with every change that a router sees.
//! * M3: a shard's owner is one of the groups. A shard has no owner only after the last groups were
//!   removed.
//! * M4: the name of a collection that is being dropped stays taken until every group has fenced
//!   it, so no client sees a partial drop.

mod apply;
mod audit;
mod canonical;
pub mod drops;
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
use api::{CommandResult, MetaCommand, MetaOperation};
use disk::Fault;
use tokio::sync::watch;

pub(crate) use canonical::visit_canonical;
pub(crate) use rows::clear_shard_map;
pub use state::{Bootstrap, Collection, Drop, MetaState, ShardOwner};

use crate::dedup::Dedup;
use crate::format::tables::Tables;
use crate::overlay::{RoTxn, RwTxn};
use apply::{MetaChange, Step};

/// The meta state as of one commit.
pub type MetaView = Arc<MetaState>;

/// The part of the state machine that only the meta group has.
pub(crate) struct MetaMachine {
    /// The state after the last applied command, whether or not it is committed.
    pub(crate) state: MetaState,
    /// Publishes the state as of the last commit.
    pub(crate) views: watch::Sender<MetaView>,
    /// How many changes the map history keeps. This is a constant of the format; tests lower it.
    pub(crate) changes_kept: u64,
    /// How many records the audit log keeps. This is a constant of the format; tests lower it.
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

    /// Checks that a command may run, and executes it if so.
    pub(crate) fn run(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        dedup: &mut Dedup,
        command: &MetaCommand,
    ) -> Result<CommandResult, Fault> {
        let MetaCommand { header, operation, actor, .. } = command;
        let blocked = apply::is_blocked(&self.state, operation);
        if let Some(result) = dedup.check(tables, txn, header, blocked)? {
            return Ok(result);
        }

        let Step { outcome, changes } = apply::run(&mut self.state, operation, command.time_ms());
        // Recording history changes `state.sharding`, so it precedes writing the rows.
        for change in &changes {
            if let MetaChange::Map(difference) = change {
                history::record(tables, txn, &mut self.state, difference, self.changes_kept)?;
            }
        }
        rows::write(tables, txn, &self.state, &changes)?;

        let is_audited = match operation {
            MetaOperation::Report { act, .. } => !audit::is_repeated(tables, txn, command, act)?,
            _ => !changes.is_empty(),
        };
        if actor.is_some() && is_audited {
            audit::record(tables, txn, command, &self.state, self.records_kept)?;
        }
        Ok(dedup.record(header, outcome))
    }

    /// Publishes the state to subscribers. Call this only after its transaction is committed.
    pub(crate) fn publish(&self) {
        if **self.views.borrow() != self.state {
            self.views.send_replace(Arc::new(self.state.clone()));
        }
    }
}
