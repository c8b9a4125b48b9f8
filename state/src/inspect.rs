//! Reports the contents of a group's directory without changing it.
//!
//! `rdb inspect` uses this on a running or stopped node. It must run in a separate process, because
//! a process can open an environment only once.
//!
//! For `rdb recover`, [`salvage()`] turns a copy of a damaged state into one that opens.

mod damage;
mod salvage;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::reshard::Size;
use api::{ClusterId, CollectionId, GroupId, ShardSet};
use disk::environment::DATA_FILE;
use disk::fault::OrFault;
use disk::{Environment, Fault, Options, Sync};

use crate::data::verify;
use crate::files::folder::Folder;
use crate::format::counts;
use crate::format::membership::{LogId, StoredMembership};
use crate::format::system;
use crate::format::tables::{TABLES_MAX, Table, Tables};
use crate::machine::Machine;
use crate::meta::MetaView;
use crate::overlay::RoTxn;
use crate::read::view::View;
use crate::snapshot::{BadSnapshot, SnapshotFile, store};
use crate::store::recovery::{self, Marker, OpenError};

pub use damage::{Damage, LostRows};
pub use salvage::salvage;

/// How much to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Reads only statistics and headers.
    Summary,
    /// Reads every byte: verifies rows and unpacks snapshots.
    Verify,
}

/// The contents of a group's directory.
#[derive(Debug)]
pub struct Report {
    /// The path of the directory.
    pub directory: PathBuf,
    /// The recovery marker, if there is one.
    pub marker: Option<Marker>,
    /// The LMDB environment, if there is one.
    pub environment: Option<EnvironmentReport>,
    /// The snapshots, ordered by name.
    pub snapshots: Vec<SnapshotReport>,
}

/// The contents of an LMDB environment.
#[derive(Debug)]
pub struct EnvironmentReport {
    /// The cluster that the environment belongs to, if recorded.
    pub cluster: Option<ClusterId>,
    /// The group that the environment belongs to, if recorded.
    pub group: Option<GroupId>,
    /// The last applied entry.
    pub applied: Option<LogId>,
    /// The last applied membership.
    pub membership: StoredMembership,
    /// The group's time, in milliseconds.
    pub group_time_ms: u64,
    /// The bytes of the pages that hold data.
    pub used_bytes: u64,
    /// The size of the data file.
    pub file_bytes: u64,
    /// The statistics of each table.
    pub tables: Vec<TableReport>,
    /// The size of each collection's rows of each kind. `None` if the stored counts are damaged,
    /// which [`Depth::Verify`] reports.
    pub sizes: Option<Vec<(CollectionId, Size)>>,
    /// The result of checking every data row, with [`Depth::Verify`].
    pub scrub: Option<verify::VerifyReport>,
    /// The meta state, if this is the meta group.
    pub meta: Option<MetaView>,
}

/// The statistics of one table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableReport {
    /// The table's name.
    pub name: &'static str,
    /// The number of rows.
    pub entries: u64,
    /// The depth of the table's B+ tree.
    pub depth: u32,
    /// The bytes of the table's pages.
    pub bytes: u64,
}

/// One snapshot file.
#[derive(Debug)]
pub struct SnapshotReport {
    /// The path of the file.
    pub path: PathBuf,
    /// The file's name and header, or why they are invalid.
    pub file: Result<SnapshotFile, BadSnapshot>,
    /// The result of verifying the file's content, with [`Depth::Verify`].
    pub content: Option<Result<(), BadSnapshot>>,
}

/// Inspects a group's directory.
pub fn inspect_directory(directory: &Path, depth: Depth) -> Result<Report, OpenError> {
    let folder = Folder::new(directory);
    let marker = recovery::read_marker(&folder)?;
    let environment =
        if folder.data().exists() { inspect_environment(directory, depth)? } else { None };
    let paths = store::list(directory)?;
    let snapshots = paths.iter().map(|path| inspect_snapshot(path, depth)).collect();
    Ok(Report { directory: directory.to_owned(), marker, environment, snapshots })
}

/// Returns the marker in a group's directory, if it can be read.
pub fn marker(directory: &Path) -> Option<Marker> {
    recovery::read_marker(&Folder::new(directory)).ok().flatten()
}

/// Inspects one snapshot file, which may be in any directory.
pub fn inspect_snapshot(path: &Path, depth: Depth) -> SnapshotReport {
    let file = SnapshotFile::open(path);
    let content = match (&file, depth) {
        (Ok(file), Depth::Verify) => Some(file.verify_content()),
        (Ok(_), Depth::Summary) | (Err(_), _) => None,
    };
    SnapshotReport { path: path.to_owned(), file, content }
}

fn inspect_environment(directory: &Path, depth: Depth) -> Result<Option<EnvironmentReport>, Fault> {
    let file = directory.join(DATA_FILE);
    let file_bytes = file.metadata().or_fault("measure data file", &file)?.len();
    // With a map size of 0, LMDB uses the size that the writer recorded.
    let options =
        Options { map_bytes: 0, databases: TABLES_MAX, readers: 126, sync: Sync::ReadOnly };
    let environment = Environment::open(directory, &options)?;
    let report = View::load(&environment)?.map(|view| describe(&view, depth, file_bytes));
    // The view has been dropped, so this only unmaps the file.
    let _closed = environment.close(Duration::from_secs(1));
    report.transpose()
}

fn describe(view: &View, depth: Depth, file_bytes: u64) -> Result<EnvironmentReport, Fault> {
    let View { txn, tables, .. } = view;
    let origin = system::read_origin(tables, txn)?;
    let position = system::read_position(tables, txn)?;
    let group = origin.as_ref().map(|origin| origin.group);
    let stats = table_reports(tables, txn)?;

    let meta = match group {
        Some(GroupId::META) => Machine::load(GroupId::META, tables, txn)?.meta,
        Some(_) | None => None,
    };
    let scrub = match depth {
        Depth::Verify => Some(view.verify()?),
        Depth::Summary => None,
    };
    let counts = counts::by_collection(tables, txn, ShardSet::ALL).ok();

    Ok(EnvironmentReport {
        cluster: origin.map(|origin| origin.cluster),
        group,
        applied: position.last,
        membership: position.membership,
        group_time_ms: view.group_time_ms()?,
        used_bytes: stats.iter().map(|table| table.bytes).sum(),
        file_bytes,
        tables: stats,
        sizes: counts.map(|all| all.into_iter().map(|(id, size, _)| (id, size)).collect()),
        scrub,
        meta: meta.map(|meta| Arc::new(meta.state)),
    })
}

fn table_reports(tables: &Tables, txn: &RoTxn<'_>) -> Result<Vec<TableReport>, Fault> {
    let report = |(name, table): (&'static str, Table)| -> Result<TableReport, Fault> {
        let stat = table.stat(txn).or_fault("measure table", tables.path())?;
        let pages = stat.branch_pages + stat.leaf_pages + stat.overflow_pages;
        Ok(TableReport {
            name,
            entries: stat.entries as u64,
            depth: stat.depth,
            bytes: pages as u64 * u64::from(stat.page_size),
        })
    };
    tables.named().into_iter().map(report).collect()
}
