//! Transactions over a base and its layers.

use std::mem;
use std::ops::Deref;
use std::sync::Arc;

use disk::fault::OrFault;
use disk::{Environment, Fault};
use heed::WithoutTls;

use super::layer::Changes;
use super::range::Levels;
use super::{Layer, Layers, Table};

/// Reads the tables as of one instant.
pub(crate) struct RoTxn<'e> {
    base: Base<'e>,
    layers: Layers,
}

enum Base<'e> {
    Read(heed::RoTxn<'static, WithoutTls>),
    Write(heed::RwTxn<'e>),
}

/// Changes the tables: in its active layer, or directly.
pub(crate) struct RwTxn<'e> {
    read: RoTxn<'e>,
    spill: Option<Spill<'e>>,
}

/// Makes a transaction direct once its layer outgrows memory. LMDB can move the pages of an open
/// transaction to its file.
pub(crate) struct Spill<'e> {
    pub(crate) layer_bytes_max: usize,
    /// Waits until LMDB has the frozen layer, and begins a transaction.
    pub(crate) begin: Box<dyn FnOnce() -> heed::Result<heed::RwTxn<'e>> + 'e>,
    /// Called for each change that moves from the layer to LMDB.
    pub(crate) on_change: &'e dyn Fn(),
}

/// Where a table's next change goes.
pub(super) enum Target<'t, 'e> {
    Layer(&'t mut Changes),
    Direct(&'t mut heed::RwTxn<'e>),
}

/// The changes of a transaction that has ended.
pub(crate) enum Finished<'e> {
    Layer(Arc<Layer>),
    /// They are lost unless this is committed.
    Direct(heed::RwTxn<'e>),
}

impl RoTxn<'static> {
    /// Reads the last commit, and keeps the environment open meanwhile.
    pub(crate) fn begin(environment: &Environment) -> Result<Self, Fault> {
        let base = environment.heed().clone().static_read_txn();
        let base = base.or_fault("begin read", environment.path())?;
        Ok(Self { base: Base::Read(base), layers: Layers::default() })
    }

    /// Adds layers. The base must be the one that they were made on, or that with the frozen layer.
    pub(crate) fn under(self, layers: Layers) -> Self {
        Self { layers, ..self }
    }
}

impl RoTxn<'_> {
    /// LMDB's transaction, which lacks the layers.
    pub(crate) fn base(&self) -> &heed::RoTxn<'_> {
        match &self.base {
            Base::Read(txn) => txn,
            Base::Write(txn) => txn,
        }
    }

    /// The memory of the active layer.
    pub(crate) fn layer_bytes(&self) -> usize {
        self.layers.active.bytes()
    }

    pub(super) fn levels(&self, table: Table) -> Levels<'_> {
        Levels {
            base: self.base(),
            database: table.database,
            frozen: self.layers.frozen.as_ref().and_then(|frozen| frozen.changes(table)),
            active: self.layers.active.changes(table),
        }
    }
}

impl<'e> RwTxn<'e> {
    /// Continues the active layer of `read`.
    pub(crate) fn layered(read: RoTxn<'static>, spill: Spill<'e>) -> Self {
        Self { read, spill: Some(spill) }
    }

    /// Begins a transaction on an environment that has no layers.
    pub(crate) fn direct(environment: &'e Environment) -> Result<Self, Fault> {
        let base = environment.heed().write_txn().or_fault("begin write", environment.path())?;
        Ok(Self { read: RoTxn { base: Base::Write(base), layers: Layers::default() }, spill: None })
    }

    pub(crate) fn is_direct(&self) -> bool {
        matches!(self.read.base, Base::Write(_))
    }

    pub(crate) fn finish(self) -> Finished<'e> {
        match self.read.base {
            Base::Read(_) => Finished::Layer(self.read.layers.active),
            Base::Write(txn) => Finished::Direct(txn),
        }
    }

    /// Commits a transaction that began as a direct one.
    pub(crate) fn commit(self) -> heed::Result<()> {
        match self.finish() {
            Finished::Direct(txn) => txn.commit(),
            Finished::Layer(_) => unreachable!("only a checkpoint commits a layer"),
        }
    }

    pub(super) fn target(&mut self, table: Table) -> heed::Result<Target<'_, 'e>> {
        let RoTxn { base, layers } = &mut self.read;
        let spill = self.spill.take_if(|spill| layers.active.bytes() > spill.layer_bytes_max);
        if let Some(spill) = spill {
            *base = Base::Write((spill.begin)()?);
            if let Base::Write(txn) = base {
                mem::take(layers).active.write_to(txn, spill.on_change)?;
            }
        }
        Ok(match base {
            Base::Read(_) => Target::Layer(Arc::make_mut(&mut layers.active).changes_mut(table)),
            Base::Write(txn) => Target::Direct(txn),
        })
    }

    pub(super) fn changes(&mut self, table: Table) -> &mut Changes {
        Arc::make_mut(&mut self.read.layers.active).changes_mut(table)
    }
}

impl<'e> Deref for RwTxn<'e> {
    type Target = RoTxn<'e>;

    fn deref(&self) -> &RoTxn<'e> {
        &self.read
    }
}
