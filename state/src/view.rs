//! View: one consistent look at a group's state.
//!
//! A view is one LMDB read transaction, with the row table that belongs to it. Rows,
//! shard ownership, fences and the applied index all come from it, so what it answers
//! was true at one instant. An open view keeps freed pages from being reused and a
//! snapshot install waiting: take one, read, drop it.

use std::path::Path;
use std::sync::Arc;

use disk::fault::OrFault;
use disk::{Environment, Fault};
use heed::{RoTxn, WithoutTls};

use crate::key::KeyBounds;
use crate::row_table::{RowTable, Rows};
use crate::tables::Tables;

/// A read transaction that keeps its environment open.
type ReadTxn = RoTxn<'static, WithoutTls>;

/// One read transaction on one group's state.
pub struct View {
    pub(crate) txn: ReadTxn,
    pub(crate) tables: Arc<Tables>,
    /// As of the same transaction.
    pub(crate) rows: Arc<RowTable>,
}

impl View {
    pub(crate) fn new(txn: ReadTxn, rows: Arc<RowTable>) -> Self {
        Self { txn, tables: rows.tables.clone(), rows }
    }

    /// A view of an environment that no store has open; `None` if it has no tables.
    pub(crate) fn load(environment: &Environment) -> Result<Option<Self>, Fault> {
        let txn = begin_read(environment)?;
        let Some(tables) = Tables::open(environment, &txn)? else { return Ok(None) };
        let rows = RowTable::load(&tables, &txn)?;
        Ok(Some(Self::new(txn, rows.frozen())))
    }

    /// The stored rows with keys in `bounds`, in order.
    pub(crate) fn range(&self, bounds: &KeyBounds<'_>) -> Result<Rows<'_>, Fault> {
        self.rows.range(&self.txn, bounds).or_fault("read rows", self.path())
    }

    pub(crate) fn path(&self) -> &Path {
        self.tables.path()
    }
}

pub(crate) fn begin_read(environment: &Environment) -> Result<ReadTxn, Fault> {
    environment.heed().clone().static_read_txn().or_fault("begin read", environment.path())
}
