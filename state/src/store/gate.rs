//! Holds what the state thread has published, and creates views of it. No call waits for another.
//!
//! A view pairs an LMDB transaction with the layers above it, and with their row table. The
//! transaction begins first, and changes are published before they are committed. So it can only be
//! too old for the layers, which its id shows. The id also selects the memtable, which must match
//! the transaction exactly.

use std::mem;
use std::path::Path;
use std::sync::Arc;

use disk::{Environment, Fault};
use parking_lot::Mutex;

use crate::format::tables::Tables;
use crate::overlay::{Layer, Layers, Memtable, RoTxn};
use crate::read::view::View;
use crate::rows::table::RowTable;

/// Controls access to the environment.
pub(crate) struct Gate {
    path: Arc<Path>,
    /// `None` once the store is closed. Held only to copy or exchange pointers.
    published: Mutex<Option<Published>>,
}

struct Published {
    environment: Environment,
    /// The id of the first transaction that has everything below the layers.
    base_id: usize,
    memtable: Arc<Memtable>,
    layers: Layers,
    rows: Arc<RowTable>,
    announced: Option<Commit>,
}

/// A transaction that is being committed, and what its views need.
pub(super) struct Commit {
    pub(super) id: usize,
    pub(super) memtable: Arc<Memtable>,
    /// The row table, if the transaction replaces the active layer too.
    pub(super) rows: Option<Arc<RowTable>>,
}

impl Published {
    fn new(environment: Environment, memtable: Arc<Memtable>, rows: Arc<RowTable>) -> Self {
        let base_id = environment.heed().info().last_txn_id;
        Self { environment, base_id, memtable, layers: Layers::default(), rows, announced: None }
    }

    /// Returns what a view of the transaction `id` needs, unless that is outdated.
    fn above(
        &self,
        environment: &Environment,
        id: usize,
    ) -> Option<(Arc<Memtable>, Layers, Arc<RowTable>)> {
        if !self.environment.is_same(environment) || id < self.base_id {
            return None;
        }

        let committed = self.announced.as_ref().filter(|commit| id >= commit.id);
        let memtable = Arc::clone(committed.map_or(&self.memtable, |commit| &commit.memtable));
        Some(match committed.and_then(|commit| commit.rows.clone()) {
            Some(rows) => (memtable, Layers::default(), rows),
            None => (memtable, self.layers.clone(), Arc::clone(&self.rows)),
        })
    }
}

impl Gate {
    pub(crate) fn open(
        path: &Path,
        environment: Environment,
        memtable: Arc<Memtable>,
        rows: Arc<RowTable>,
    ) -> Self {
        let published = Published::new(environment, memtable, rows);
        Self { path: path.into(), published: Mutex::new(Some(published)) }
    }

    /// Opens a consistent view of the published state.
    pub(crate) fn view(&self) -> Result<View, Fault> {
        loop {
            let environment = self.environment()?;
            let txn = RoTxn::begin(&environment)?;
            let id = txn.base().id();
            if let Some((memtable, layers, rows)) =
                self.with(|published| published.above(&environment, id))?
            {
                return Ok(View::new(txn.with_memtable(memtable).under(layers), rows));
            }
        }
    }

    /// Returns the memtable of the last commit. Only the writer of the next one may ask.
    pub(super) fn memtable(&self) -> Result<Arc<Memtable>, Fault> {
        self.with(|published| Arc::clone(&published.memtable))
    }

    /// Returns the environment. It cannot close while the caller holds it.
    pub(crate) fn environment(&self) -> Result<Environment, Fault> {
        self.with(|published| published.environment.clone())
    }

    /// Returns the environment with the handles of its tables.
    pub(crate) fn tables(&self) -> Result<(Environment, Arc<Tables>), Fault> {
        self.with(|published| (published.environment.clone(), Arc::clone(&published.rows.tables)))
    }

    /// Returns the layer that a checkpoint is writing.
    pub(super) fn frozen(&self) -> Result<Option<Arc<Layer>>, Fault> {
        self.with(|published| published.layers.frozen.clone())
    }

    /// Shows a later version of the active layer.
    pub(super) fn publish(&self, active: Arc<Layer>, rows: Arc<RowTable>) -> Result<(), Fault> {
        let old = self.with(|published| {
            let old_rows = mem::replace(&mut published.rows, rows);
            (old_rows, mem::replace(&mut published.layers.active, active))
        });
        old.map(drop)
    }

    /// Freezes the published active layer, and returns it.
    pub(super) fn freeze(&self) -> Result<Arc<Layer>, Fault> {
        self.with(|published| {
            let Layers { active, frozen } = &mut published.layers;
            assert!(frozen.is_none(), "the previous checkpoint has not ended");
            Arc::clone(frozen.insert(mem::take(active)))
        })
    }

    /// Prepares for views of a transaction that is about to commit.
    pub(super) fn announce(&self, commit: Commit) -> Result<(), Fault> {
        self.with(|published| published.announced = Some(commit))
    }

    /// Ends an attempt to commit the frozen layer. If it succeeded, views no longer need the layer.
    /// Otherwise the next transaction reuses its id, and must not get its memtable.
    pub(super) fn end_checkpoint(&self) -> Result<(), Fault> {
        let old = self.with(|published| {
            let last_id = published.environment.heed().info().last_txn_id;
            let commit = published.announced.take().filter(|commit| commit.id <= last_id)?;
            published.base_id = commit.id;
            Some((
                mem::replace(&mut published.memtable, commit.memtable),
                published.layers.frozen.take(),
            ))
        });
        old.map(drop)
    }

    /// Shows the last commit of `environment`, without layers. Open views keep what they have.
    pub(super) fn reset(
        &self,
        environment: Environment,
        memtable: Arc<Memtable>,
        rows: Arc<RowTable>,
    ) -> Result<(), Fault> {
        let new = Published::new(environment, memtable, rows);
        self.with(|published| mem::replace(published, new)).map(drop)
    }

    /// Closes the gate permanently. Returns the environment, if the gate holds it.
    pub(super) fn close(&self) -> Option<Environment> {
        let published = self.published.lock().take();
        published.map(|published| published.environment)
    }

    /// Freeing a layer is slow, so `access` returns what it replaces, to be dropped unlocked.
    fn with<T>(&self, access: impl FnOnce(&mut Published) -> T) -> Result<T, Fault> {
        let closed = || Fault::echo("use state", &*self.path, "the store is closed");
        self.published.lock().as_mut().map(access).ok_or_else(closed)
    }
}
