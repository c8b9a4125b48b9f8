//! The LMDB environment behind the journal, with its three tables. Every commit is synced.

use std::fs::{self, File};
use std::ops::Bound;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::{Buf, BufMut};
use disk::environment::{DATA_FILE, SCRATCH_FOLDER};
use disk::fault::OrFault;
use disk::pages::VisitRow;
use disk::{Environment, Fault, FileUsage, Replacement};
use failpoints::CrashPoint;
use heed::types::{Bytes as Raw, DecodeIgnore};
use heed::{Database, RoTxn, WithoutTls};
use parking_lot::RwLock;

use super::recent::Rows;
use crate::key::Key;
use crate::record;
use crate::store::{Change, Table, Visit};

/// The maximum number of concurrent read transactions, of this process and of inspectors.
const READERS_MAX: u32 = 512;

/// The row of table `system` that holds the last checkpoint.
const JOURNAL_ROW: &str = "journal";

/// How much of the journal the environment contains: `salt:8 | last:8 | state:1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    /// The seed of the checksums of the journal's sectors.
    pub salt: u64,
    /// The last batch that is in the environment.
    pub last: u64,
    /// Whether the journal may hold later batches, and how to read it.
    pub journal: JournalState,
}

/// What a [`Checkpoint`] says about the journal.
///
/// Releases up to 0.5.0 read any value but 0 as `Unformatted`, and write that back at their start.
/// So `Formatted` never describes a file that one of them has created since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JournalState {
    /// It has no later batches, so the file does not matter.
    Idle = 0,
    /// It may have later batches, and a sector of zeros was never written.
    Unformatted = 1,
    /// It may have later batches, and every sector was sealed (J4).
    Formatted = 2,
}

/// The size of an encoded [`Checkpoint`].
const CHECKPOINT_BYTES: usize = 8 + 8 + 1;

/// The LMDB environment that holds all checkpointed data.
#[derive(Debug)]
pub(super) struct Base {
    path: PathBuf,
    /// `None` once closed.
    open: RwLock<Option<Open>>,
}

#[derive(Clone, Debug)]
struct Open {
    environment: Environment,
    tables: Tables,
}

type RawTable = Database<Raw, Raw>;

#[derive(Clone, Copy, Debug)]
struct Tables {
    system: RawTable,
    groups: RawTable,
    log: RawTable,
}

/// A read transaction on the environment.
pub(super) struct View {
    txn: RoTxn<'static, WithoutTls>,
    tables: Tables,
    path: PathBuf,
}

impl Base {
    /// Opens the environment, which is created if missing. The check of its pages passes the
    /// records of the table `log` to `visit`.
    pub(super) fn open(
        path: &Path,
        map_bytes: usize,
        visit: &mut VisitRow<'_>,
    ) -> Result<Self, Fault> {
        let options = options(map_bytes, disk::Sync::EveryCommit);
        let environment = Environment::open_unchecked(path, &options)?;
        let begin = || environment.begin_read();
        environment
            .check_tables(None, begin, |_, tables| tables.check(Table::Log.name(), visit))?;

        clear_dead_readers(&environment, path)?;
        let tables = Tables::create(&environment)?;
        disk::file::remove_folder(&path.join(SCRATCH_FOLDER))?;
        // LMDB syncs the file but not its directory entry. If a power loss removed the whole
        // file, this node would mistake its log for an empty one.
        disk::file::sync_directory(path)?;
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        disk::file::sync_directory(parent.unwrap_or(Path::new(".")))?;
        Ok(Self { path: path.to_owned(), open: RwLock::new(Some(Open { environment, tables })) })
    }

    /// Opens an existing environment read-only. Another process may be using it.
    pub(super) fn open_read_only(path: &Path) -> Result<Self, Fault> {
        // With a map size of 0, LMDB uses the size that the writer recorded.
        let environment = Environment::open(path, &options(0, disk::Sync::ReadOnly))?;
        let txn = environment.heed().read_txn().or_fault("begin reading log", path)?;
        let tables = Tables::open(|table| {
            let found = environment
                .heed()
                .open_database::<Raw, Raw>(&txn, Some(table.name()))
                .or_fault("open log table", path)?;
            let missing = || format!("table {} is missing", table.name());
            found.ok_or_else(|| Fault::corrupt("open log table", path, missing()))
        })?;
        // LMDB keeps a table's handle only if the transaction commits.
        txn.commit().or_fault("open log tables", path)?;
        Ok(Self { path: path.to_owned(), open: RwLock::new(Some(Open { environment, tables })) })
    }

    fn opened(&self) -> Result<Open, Fault> {
        let open = self.open.read().clone();
        open.ok_or_else(|| Fault::internal("use log", &self.path, "the store is closed"))
    }

    /// Returns the environment's directory.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Writes the journal's `rows`, then `changes`, then the checkpoint, in one synced
    /// transaction.
    pub(super) fn checkpoint(
        &self,
        rows: &Rows,
        changes: &[Change],
        to: Checkpoint,
    ) -> Result<(), Fault> {
        let Open { environment, tables } = self.opened()?;
        let mut txn = environment.heed().write_txn().or_fault("begin log batch", &self.path)?;
        let put = |txn: &mut _, table: Table, key: &Key, record: &[u8]| {
            tables
                .raw(table)
                .put(txn, key.as_slice(), record)
                .or_fault("write log record", &self.path)
        };

        for ((table, key), record) in rows {
            put(&mut txn, *table, key, record)?;
        }
        for change in changes {
            match change {
                Change::Put { table, key, record } => put(&mut txn, *table, key, record)?,
                Change::Delete { table, from, to } => {
                    let _deleted = tables
                        .raw(*table)
                        .delete_range(&mut txn, &range(from, to))
                        .or_fault("delete log records", &self.path)?;
                }
            }
        }

        // The number of the last batch commits with its rows, so the two always agree (J3).
        let key = Key::system(JOURNAL_ROW);
        let record = record::seal(&key, CHECKPOINT_BYTES, |body| {
            body.put_u64(to.salt);
            body.put_u64(to.last);
            body.put_u8(to.journal as u8);
        });
        put(&mut txn, Table::System, &key, &record)?;

        CrashPoint::JournalLanding.reached();
        txn.commit().or_fault("commit log batch", &self.path)?;
        CrashPoint::JournalLanded.reached();

        if changes.iter().any(|change| matches!(change, Change::Delete { .. })) {
            clear_dead_readers(&environment, &self.path)?;
        }
        Ok(())
    }

    /// Opens a read transaction on the latest commit.
    pub(super) fn view(&self) -> Result<View, Fault> {
        let Open { environment, tables } = self.opened()?;
        let txn = environment.heed().clone().static_read_txn();
        let txn = txn.or_fault("begin reading log", &self.path)?;
        Ok(View { txn, tables, path: self.path.clone() })
    }

    pub(super) fn check_pages(&self) -> Result<(), Fault> {
        self.opened()?.environment.check_pages().map(drop)
    }

    pub(super) fn usage(&self) -> Result<FileUsage, Fault> {
        self.opened()?.environment.usage()
    }

    /// Replaces the environment with a compacted copy, and returns the old one. No checkpoint may
    /// run meanwhile. A copy that fails changes nothing, and so is not a fault.
    pub(super) fn shrink(&self) -> Result<Environment, Fault> {
        let old = self.opened()?.environment;
        let scratch = self.path.join(SCRATCH_FOLDER);
        match copy(&old, &scratch) {
            Ok((replacement, tables)) => {
                let environment = replacement.install()?;
                *self.open.write() = Some(Open { environment, tables });
            }
            Err(error) => tracing::warn!(%error, "cannot shrink the log's file"),
        }
        let _removed_now_or_at_the_next_open = fs::remove_dir_all(scratch);
        Ok(old)
    }

    pub(super) fn close(&self, timeout: Duration) -> bool {
        let Some(open) = self.open.write().take() else { return true };
        open.environment.close(timeout)
    }
}

impl View {
    /// Returns the last checkpoint, or `None` if the environment was never written to.
    pub(super) fn checkpointed(&self) -> Result<Option<Checkpoint>, Fault> {
        let key = Key::system(JOURNAL_ROW);
        let Some(record) = self.get(Table::System, &key)? else { return Ok(None) };
        let bad = |what: String| {
            Fault::corrupt("read log", &self.path, format!("row {JOURNAL_ROW}: {what}"))
        };
        let mut body =
            record::unseal(key.as_slice(), record).map_err(|error| bad(error.to_string()))?;
        if body.len() != CHECKPOINT_BYTES {
            return Err(bad(format!("invalid length {}", body.len())));
        }
        let salt = body.get_u64();
        let last = body.get_u64();
        let journal = match body.get_u8() {
            0 => JournalState::Idle,
            2 => JournalState::Formatted,
            _ => JournalState::Unformatted,
        };
        Ok(Some(Checkpoint { salt, last, journal }))
    }

    pub(super) fn get(&self, table: Table, key: &Key) -> Result<Option<&[u8]>, Fault> {
        let found = self.tables.raw(table).get(&self.txn, key.as_slice());
        found.or_fault("read log record", &self.path)
    }

    /// Visits the records in an inclusive range of keys in order, merged with the newer `rows`.
    pub(super) fn scan(
        &self,
        table: Table,
        (from, to): (&Key, &Key),
        rows: &Rows,
        visit: &mut Visit<'_>,
    ) -> Result<(), Fault> {
        let records = self.tables.raw(table).range(&self.txn, &range(from, to));
        let records = records.or_fault("read log records", &self.path)?;
        let mut rows = rows.iter().map(|((_, key), record)| (key, record)).peekable();

        for found in records {
            let (key, record) = found.or_fault("read log records", &self.path)?;
            let mut newer = None;
            while let Some((row, record)) = rows.next_if(|(row, _)| row.as_slice() <= key) {
                if row.as_slice() == key {
                    newer = Some(record);
                } else if visit(row.as_slice(), record)?.is_break() {
                    return Ok(());
                }
            }
            if visit(key, newer.map_or(record, |newer| &newer[..]))?.is_break() {
                return Ok(());
            }
        }

        for (row, record) in rows {
            if visit(row.as_slice(), record)?.is_break() {
                break;
            }
        }
        Ok(())
    }
}

impl Tables {
    /// Opens the tables for writing, or creates them in a new environment.
    fn create(environment: &Environment) -> Result<Self, Fault> {
        let path = environment.path();
        let mut txn = environment.heed().write_txn().or_fault("begin opening log", path)?;
        expect_tables(environment, &txn, path)?;
        let tables = Self::open(|table| {
            let made = environment.heed().create_database::<Raw, Raw>(&mut txn, Some(table.name()));
            made.or_fault("create log table", path)
        })?;
        txn.commit().or_fault("create log tables", path)?;
        Ok(tables)
    }

    fn open(mut open: impl FnMut(Table) -> Result<RawTable, Fault>) -> Result<Self, Fault> {
        Ok(Self {
            system: open(Table::System)?,
            groups: open(Table::Groups)?,
            log: open(Table::Log)?,
        })
    }

    fn raw(&self, table: Table) -> RawTable {
        match table {
            Table::System => self.system,
            Table::Groups => self.groups,
            Table::Log => self.log,
        }
    }
}

fn options(map_bytes: usize, sync: disk::Sync) -> disk::Options {
    // Leave capacity for tables that later releases add.
    let databases = 8;
    disk::Options { map_bytes, databases, readers: READERS_MAX, sync }
}

/// Writes a compacted copy of `environment` below `scratch`, syncs it, and opens it.
fn copy(environment: &Environment, scratch: &Path) -> Result<(Replacement, Tables), Fault> {
    let staging = scratch.join(format!("shrink-{:016x}", rand::random::<u64>()));
    fs::create_dir_all(&staging).or_fault("create directory", &staging)?;
    let data = staging.join(DATA_FILE);
    let file = File::options().write(true).create_new(true).mode(0o600).open(&data);
    let mut file = file.or_fault("create data file", &data)?;
    environment.copy_to(&mut file, &mut |_| {})?;
    file.sync_all().or_fault("sync data file", &data)?;
    CrashPoint::ShrinkCopied.reached();
    let options = options(environment.heed().info().map_size, disk::Sync::EveryCommit);
    let replacement = Replacement::open(&staging, environment.path(), &options)?;
    let tables = Tables::create(replacement.environment())?;
    Ok((replacement, tables))
}

/// Checks that the environment has either no tables (it is new) or exactly the expected ones.
/// Otherwise a table with a corrupt name would be silently recreated empty.
fn expect_tables(environment: &Environment, txn: &RoTxn<'_>, path: &Path) -> Result<(), Fault> {
    let heed = environment.heed();
    let names = heed.open_database::<Raw, DecodeIgnore>(txn, None).or_fault("find tables", path)?;
    let Some(names) = names else { return Ok(()) };
    let found = names.len(txn).or_fault("find tables", path)?;
    for table in Table::ALL {
        let known = names.get(txn, table.name().as_bytes()).or_fault("find tables", path)?;
        if found > 0 && known.is_none() {
            return Err(Fault::corrupt("find tables", path, format!("table {table:?} is missing")));
        }
    }
    if found != 0 && found != Table::ALL.len() as u64 {
        return Err(Fault::corrupt("find tables", path, format!("unexpected table count {found}")));
    }
    Ok(())
}

/// Clears the reader slots of dead processes. A killed inspector leaves its slot behind, which
/// would keep all pages freed since from being reused. Called whenever pages are freed.
fn clear_dead_readers(environment: &Environment, path: &Path) -> Result<(), Fault> {
    let forgotten = environment.heed().clear_stale_readers().or_fault("check readers", path)?;
    if forgotten > 0 {
        tracing::info!(forgotten, path = %path.display(), "cleared stale LMDB readers");
    }
    Ok(())
}

fn range<'k>(from: &'k Key, to: &'k Key) -> (Bound<&'k [u8]>, Bound<&'k [u8]>) {
    (Bound::Included(from.as_slice()), Bound::Included(to.as_slice()))
}
