//! The named LMDB databases of one group's environment.
//!
//! Every group has all of them. The meta group leaves the data tables empty, and data groups keep
//! their moves and blobs in `meta`. See docs/internals/disk-format.md for the byte layouts.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::fault::OrFault;
use disk::pages::LeafLoader;
use disk::{Environment, Fault};
use heed::Database;
use heed::types::{Bytes, DecodeIgnore};

pub(crate) use crate::overlay::Table;
use crate::overlay::{Memtable, RoTxn};

/// The most named databases in an environment. This leaves capacity for future tables.
pub(crate) const TABLES_MAX: u32 = 16;

/// The number of tables in the current format.
const TABLES: u64 = 10;

/// Handles to the tables. Valid as long as the environment is open.
pub(crate) struct Tables {
    /// `shard:2 | cid:4 | user key` -> row, or the pointer to its blob.
    pub rows: Table,
    /// `band:2 | number:8` -> a changed row that may not be in `rows` yet: see `memtable`.
    pub recent: Table,
    /// `shard:2 | cid:4 | value part | mark:2 | key part` -> user key, if the key part is
    /// truncated.
    /// In the order of (value, key): see `data::index`.
    pub values: Table,
    /// `cid:4` -> which rows of the collection are in `values`.
    pub indexed: Table,
    /// `shard:2` -> state, epoch, last migration, sequence.
    pub shards: Table,
    /// `shard:2 | cid:4` -> rows, bytes, digest.
    pub counts: Table,
    /// `class:1 | group time:8 | log index:8` -> dedup items of one entry.
    pub dedup: Table,
    /// `cid:4` -> the config that fenced the collection, and whether it is swept.
    pub fences: Table,
    /// The meta group's records, or a data group's moves and blobs, by the key's first byte.
    pub meta: Table,
    /// Fixed keys: format, cluster, group, applied log id, membership, group time, floors.
    pub system: Table,
    /// Loads the leaves of these tables ahead of their lookups.
    pub leaves: LeafLoader,
    path: PathBuf,
}

impl Tables {
    /// Opens the tables for all later transactions, or creates them in a new environment.
    pub(crate) fn create(environment: &Environment) -> Result<Arc<Self>, Fault> {
        let heed = environment.heed();
        let path = environment.path();
        let mut txn = heed.write_txn().or_fault("begin write", path)?;
        let tables = match Self::open_in(environment, &txn)? {
            Some(tables) => tables,
            None => Self::open_each(path, LeafLoader::new(environment, &txn)?, |name| {
                heed.create_database(&mut txn, Some(name)).or_fault("create state table", path)
            })?,
        };
        txn.commit().or_fault("open state tables", path)?;
        Ok(tables)
    }

    /// Opens the existing tables. Returns `None` in a new environment. The handles are valid only
    /// within `txn`.
    ///
    /// An environment with missing or unexpected tables is corrupt: a table whose name was damaged
    /// must not be mistaken for an empty one.
    pub(crate) fn open(environment: &Environment) -> Result<Option<Arc<Self>>, Fault> {
        let txn = environment.heed().read_txn().or_fault("begin read", environment.path())?;
        let tables = Self::open_in(environment, &txn)?;
        // LMDB keeps a table's handle only if the transaction commits.
        txn.commit().or_fault("open state tables", environment.path())?;
        Ok(tables)
    }

    fn open_in(
        environment: &Environment,
        txn: &heed::RoTxn<'_>,
    ) -> Result<Option<Arc<Self>>, Fault> {
        let heed = environment.heed();
        let path = environment.path();
        let damaged = |what| Fault::corrupt("open state tables", path, what);
        let found = count(environment, txn)?;
        if found == 0 {
            return Ok(None);
        }

        let tables = Self::open_each(path, LeafLoader::new(environment, txn)?, |name| {
            let table = heed.open_database(txn, Some(name)).or_fault("open state table", path)?;
            table.ok_or_else(|| damaged(format!("table {name} is missing")))
        })?;
        if found != TABLES {
            return Err(damaged(format!("found {found} tables, expected {TABLES}")));
        }
        Ok(Some(tables))
    }

    /// Reads the last commit, with its memtable. Loading that reads all of `recent`.
    pub(crate) fn load(&self, environment: &Environment) -> Result<RoTxn<'static>, Fault> {
        let mut txn = RoTxn::begin(environment)?;
        self.load_memtable(&mut txn)?;
        Ok(txn)
    }

    /// Adds its memtable to a transaction that has no layers.
    pub(crate) fn load_memtable(&self, txn: &mut RoTxn<'_>) -> Result<(), Fault> {
        let memtable = Memtable::load(self.rows, self.recent, txn);
        txn.set_memtable(Arc::new(memtable.or_fault("read recent rows", self.path())?));
        Ok(())
    }

    /// The environment's directory, for use in fault messages.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// All tables with their names.
    pub(crate) fn named(&self) -> [(&'static str, Table); 10] {
        [
            ("rows", self.rows),
            ("recent", self.recent),
            ("values", self.values),
            ("indexed", self.indexed),
            ("shards", self.shards),
            ("counts", self.counts),
            ("dedup", self.dedup),
            ("fences", self.fences),
            ("meta", self.meta),
            ("system", self.system),
        ]
    }

    /// Builds the set of tables by calling `open` with each name.
    fn open_each(
        path: &Path,
        leaves: LeafLoader,
        mut open: impl FnMut(&'static str) -> Result<Database<Bytes, Bytes>, Fault>,
    ) -> Result<Arc<Self>, Fault> {
        let mut slots = 0;
        let mut table = |name| {
            slots += 1;
            open(name).map(|database| Table::new(database, slots - 1))
        };

        Ok(Arc::new(Self {
            rows: table("rows")?.buffered(),
            recent: table("recent")?,
            values: table("values")?,
            indexed: table("indexed")?,
            shards: table("shards")?,
            counts: table("counts")?,
            dedup: table("dedup")?,
            fences: table("fences")?,
            meta: table("meta")?,
            system: table("system")?,
            leaves,
            path: path.to_owned(),
        }))
    }
}

/// Counts the tables in an environment, whatever their names.
fn count(environment: &Environment, txn: &heed::RoTxn<'_>) -> Result<u64, Fault> {
    let heed = environment.heed();
    let names = heed
        .open_database::<Bytes, DecodeIgnore>(txn, None)
        .or_fault("count state tables", environment.path())?;
    let Some(names) = names else { return Ok(0) };
    names.len(txn).or_fault("count state tables", environment.path())
}
