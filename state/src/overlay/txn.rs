//! Transactions over a base and its layers.

use std::ops::Deref;
use std::sync::Arc;
use std::{io, mem};

use disk::fault::OrFault;
use disk::{Environment, Fault};
use heed::{PutFlags, WithoutTls};

use super::layer::Changes;
use super::range::Levels;
use super::{Key, Layer, Layers, Memtable, Table};

const NEEDS_MEMTABLE: &str = "a transaction that uses rows has a memtable";

/// Reads the tables as of one instant.
pub(crate) struct RoTxn<'e> {
    base: Base<'e>,
    /// The memtable that matches `base`. Only the table `rows` needs it.
    memtable: Option<Arc<Memtable>>,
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
    /// Waits until LMDB has the frozen layer, and begins a direct transaction.
    pub(crate) begin: Box<dyn FnOnce() -> Result<RwTxn<'e>, Fault> + 'e>,
    /// Called for each change that moves from the layer to LMDB.
    pub(crate) on_change: &'e dyn Fn(),
}

/// Where a table's next change goes.
pub(super) enum Target<'t, 'e> {
    Layer(&'t mut Changes),
    /// With the memtable, if the table has one.
    Direct(&'t mut heed::RwTxn<'e>, Option<&'t mut Memtable>),
}

/// The changes of a transaction that has ended.
pub(crate) enum Finished<'e> {
    Layer(Arc<Layer>),
    /// They are lost unless this is committed. The memtable is that of the commit.
    Direct(heed::RwTxn<'e>, Arc<Memtable>),
}

impl RoTxn<'static> {
    /// Reads the last commit, and keeps the environment open meanwhile.
    pub(crate) fn begin(environment: &Environment) -> Result<Self, Fault> {
        let base = environment.heed().clone().static_read_txn();
        let base = base.or_fault("begin read", environment.path())?;
        Ok(Self { base: Base::Read(base), memtable: None, layers: Layers::default() })
    }

    /// Adds the memtable, which must be that of the base.
    pub(crate) fn with_memtable(self, memtable: Arc<Memtable>) -> Self {
        Self { memtable: Some(memtable), ..self }
    }

    /// Adds layers. The base must be the one that they were made on, or that with the frozen layer.
    pub(crate) fn under(self, layers: Layers) -> Self {
        Self { layers, ..self }
    }

    /// Replaces the active layer by a later version of it.
    pub(crate) fn with_active(mut self, active: Arc<Layer>) -> Self {
        self.layers.active = active;
        self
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

    /// Like [`RoTxn::with_memtable`], for a transaction that is in use already.
    pub(crate) fn set_memtable(&mut self, memtable: Arc<Memtable>) {
        self.memtable = Some(memtable);
    }

    /// The memtable that matches the base.
    pub(crate) fn memtable(&self) -> &Arc<Memtable> {
        self.memtable.as_ref().expect(NEEDS_MEMTABLE)
    }

    /// The memory of the active layer.
    pub(crate) fn layer_bytes(&self) -> usize {
        self.layers.active.bytes()
    }

    pub(super) fn levels(&self, table: Table) -> Levels<'_> {
        Levels {
            base: self.base(),
            database: table.database,
            memtable: table.is_buffered.then(|| &**self.memtable()),
            skips_values: false,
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
        let read = RoTxn { base: Base::Write(base), memtable: None, layers: Layers::default() };
        Ok(Self { read, spill: None })
    }

    /// Begins a transaction with a layer, on an environment that has no other writer and no layers.
    /// It must [spill](Self::spill) before it commits.
    pub(crate) fn alone(
        environment: &'e Environment,
        memtable: Arc<Memtable>,
        layer_bytes_max: usize,
    ) -> Result<Self, Fault> {
        let read = RoTxn::begin(environment)?.with_memtable(Arc::clone(&memtable));
        let begin = Box::new(|| Ok(Self::direct(environment)?.with_memtable(memtable)));
        Ok(Self::layered(read, Spill { layer_bytes_max, begin, on_change: &|| () }))
    }

    /// Adds the memtable of the last commit.
    pub(crate) fn with_memtable(mut self, memtable: Arc<Memtable>) -> Self {
        self.read.memtable = Some(memtable);
        self
    }

    pub(crate) fn is_direct(&self) -> bool {
        matches!(self.read.base, Base::Write(_))
    }

    pub(crate) fn finish(self) -> Finished<'e> {
        match self.read.base {
            Base::Read(_) => Finished::Layer(self.read.layers.active),
            Base::Write(txn) => Finished::Direct(txn, self.read.memtable.expect(NEEDS_MEMTABLE)),
        }
    }

    /// Commits a direct transaction.
    pub(crate) fn commit(self) -> heed::Result<()> {
        match self.read.base {
            Base::Write(txn) => txn.commit(),
            Base::Read(_) => unreachable!("only a checkpoint commits a layer"),
        }
    }

    /// Makes the transaction direct, if it is not.
    pub(crate) fn spill(&mut self) -> heed::Result<()> {
        let Some(spill) = self.spill.take() else { return Ok(()) };
        let direct = (spill.begin)().map_err(io::Error::from)?;
        let layer = mem::replace(self, direct).read.layers.active;
        self.write_layer(&layer, spill.on_change)
    }

    /// Writes a layer to a direct transaction in key order. Calls `on_change` after each change.
    pub(crate) fn write_layer(&mut self, layer: &Layer, on_change: &dyn Fn()) -> heed::Result<()> {
        for changes in layer.tables() {
            let table = changes.table;
            for tombstone in changes.tombstones() {
                table.delete_range(self, &tombstone.bounds())?;
                on_change();
            }

            let puts = changes.puts.ordered().iter().map(|(key, value)| (&key[..], &value[..]));
            let Target::Direct(txn, memtable) = self.target(table)? else {
                unreachable!("a layer is written only to LMDB")
            };
            if let Some(memtable) = memtable {
                memtable.put_all(txn, &Vec::from_iter(puts), on_change)?;
                continue;
            }

            // An append leaves full pages behind, whereas a split moves a pair to the next page.
            let last = table.database.last(txn)?.map(|(key, _)| Key::from(key));
            for (key, value) in puts {
                let is_append = last.as_deref() < Some(key);
                let flags = if is_append { PutFlags::APPEND } else { PutFlags::empty() };
                table.database.put_with_flags(txn, flags, key, value)?;
                on_change();
            }
        }
        Ok(())
    }

    /// Returns LMDB's transaction and its memtable, if the transaction is direct.
    pub(crate) fn direct_parts(&mut self) -> Option<(&mut heed::RwTxn<'e>, &mut Memtable)> {
        let Base::Write(txn) = &mut self.read.base else { return None };
        Some((txn, Arc::make_mut(self.read.memtable.as_mut().expect(NEEDS_MEMTABLE))))
    }

    /// Lets the memtable merge rows, as each direct transaction must before it commits.
    pub(crate) fn merge(&mut self, map_bytes_max: usize, on_change: &dyn Fn()) -> heed::Result<()> {
        let Some((txn, memtable)) = self.direct_parts() else { return Ok(()) };
        memtable.merge_due(txn, map_bytes_max, on_change)
    }

    pub(super) fn target(&mut self, table: Table) -> heed::Result<Target<'_, 'e>> {
        if self.spill.as_ref().is_some_and(|spill| self.layer_bytes() > spill.layer_bytes_max) {
            self.spill()?;
        }

        let RoTxn { base, memtable, layers } = &mut self.read;
        Ok(match base {
            Base::Read(_) => Target::Layer(Arc::make_mut(&mut layers.active).changes_mut(table)),
            Base::Write(txn) => {
                let memtable = table.is_buffered.then(|| memtable.as_mut().expect(NEEDS_MEMTABLE));
                Target::Direct(txn, memtable.map(Arc::make_mut))
            }
        })
    }

    /// Like [`Self::target`], but no record hides what a direct put of `key` then writes.
    pub(super) fn target_of_put(
        &mut self,
        table: Table,
        key: &[u8],
    ) -> heed::Result<Target<'_, 'e>> {
        let mut target = self.target(table)?;
        if let Target::Direct(txn, Some(memtable)) = &mut target {
            memtable.cancel(txn, key)?;
        }
        Ok(target)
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
