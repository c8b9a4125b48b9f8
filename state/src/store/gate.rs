//! Holds what the state thread has published, and creates views of it. No call waits for another.
//!
//! A view pairs an LMDB transaction with the layers above it, and with their row table. The
//! transaction begins first, and changes are published before they are committed. So it can only be
//! too old for the layers, which its id shows.

use std::mem;
use std::path::Path;
use std::sync::Arc;

use disk::{Environment, Fault};
use parking_lot::Mutex;

use crate::format::tables::Tables;
use crate::overlay::{Layer, Layers, RoTxn};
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
    layers: Layers,
    rows: Arc<RowTable>,
    /// The id and the row table of a direct transaction that is being committed.
    announced: Option<(usize, Arc<RowTable>)>,
}

impl Published {
    fn new(environment: Environment, rows: Arc<RowTable>) -> Self {
        let base_id = environment.heed().info().last_txn_id;
        Self { environment, base_id, layers: Layers::default(), rows, announced: None }
    }

    /// Returns what a view of the transaction `id` needs, unless that is outdated.
    fn above(&self, environment: &Environment, id: usize) -> Option<(Layers, Arc<RowTable>)> {
        if !self.environment.is_same(environment) || id < self.base_id {
            return None;
        }
        Some(match &self.announced {
            Some((direct_id, rows)) if id >= *direct_id => (Layers::default(), Arc::clone(rows)),
            _ => (self.layers.clone(), Arc::clone(&self.rows)),
        })
    }
}

impl Gate {
    pub(crate) fn open(path: &Path, environment: Environment, rows: Arc<RowTable>) -> Self {
        Self { path: path.into(), published: Mutex::new(Some(Published::new(environment, rows))) }
    }

    /// Opens a consistent view of the published state.
    pub(crate) fn view(&self) -> Result<View, Fault> {
        loop {
            let environment = self.environment()?;
            let txn = RoTxn::begin(&environment)?;
            let id = txn.base().id();
            if let Some((layers, rows)) =
                self.with(|published| published.above(&environment, id))?
            {
                return Ok(View::new(txn.under(layers), rows));
            }
        }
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

    /// Drops the frozen layer, which the transaction `id` has committed.
    pub(super) fn release_frozen(&self, id: usize) -> Result<(), Fault> {
        let old = self.with(|published| {
            published.base_id = id;
            published.layers.frozen.take()
        });
        old.map(drop)
    }

    /// Registers the row table for views of the direct transaction `id`, which is about to commit.
    pub(super) fn announce(&self, id: usize, rows: Arc<RowTable>) -> Result<(), Fault> {
        self.with(|published| published.announced = Some((id, rows)))
    }

    /// Shows the last commit of `environment`, without layers. Open views keep what they have.
    pub(super) fn reset(&self, environment: Environment, rows: Arc<RowTable>) -> Result<(), Fault> {
        let new = Published::new(environment, rows);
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
