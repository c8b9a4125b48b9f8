//! Opens, recovers and verifies the environment in a group's directory.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use disk::fault::OrFault;
use disk::{Environment, Fault, Options, Sync};

use super::OpenOptions;
use super::recovery::{self, OpenError};
use crate::files::folder::Folder;
use crate::files::step::Steps;
use crate::format::system::{self, AppliedPosition, FORMAT, Origin};
use crate::format::tables::{TABLES_MAX, Tables};
use crate::read::view::{View, begin_read};
use crate::rows::table::RowTable;
use crate::snapshot::BadSnapshot;
use crate::snapshot::install::{self, InstallContext, Prepared};
use crate::snapshot::store::SnapshotStore;

/// The most views that can be open at once. A slot costs 64 bytes, and callers limit how many they
/// take.
const READERS_MAX: u32 = 4096;

/// How long closing an environment without views may take.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of opening a group's directory.
pub(super) struct Opened {
    pub snapshots: SnapshotStore,
    pub environment: Environment,
    pub rows: RowTable,
    pub position: AppliedPosition,
}

/// Opens a group's directory. Discards an environment that may be torn, installs the newest
/// snapshot that is ahead of what remains, and verifies all data before any of it is served.
pub(super) fn open(
    folder: &Folder,
    options: &OpenOptions,
    steps: &Steps,
) -> Result<Opened, OpenError> {
    folder.prepare()?;
    let forgotten = recovery::enter(folder, &options.marker(), steps)?;
    if forgotten {
        let path = folder.path().display();
        let why = "the machine crashed or a disk write failed";
        tracing::warn!(%path, "{why}; rebuilding the state from snapshot and log");
    }
    let snapshots = SnapshotStore::scan(folder, options.cluster, options.group)?;
    let context =
        InstallContext { folder, snapshots: &snapshots, map_bytes: options.map_bytes, steps };
    let (mut environment, mut tables, mut position) =
        open_environment(folder, options, Environment::open)?;
    if let Some(prepared) = prepare_newer(&context, &position)? {
        let closed = environment.close(CLOSE_TIMEOUT);
        assert!(closed, "an environment that is being opened has no readers");
        install::replace(&context, &prepared)?;
        (environment, tables, position) =
            open_environment(folder, options, Environment::open_checked)?;
        assert_eq!(position, prepared.position, "the opened file must be the prepared one");
        let snapshot = prepared.snapshot.name();
        tracing::info!(snapshot, index = ?position.last, "state rebuilt");
    }
    // No usable snapshot is ahead of the state any more.
    let applied = position.last.map(|last| last.index);
    recovery::check(options.group, applied, options.log.purged(), applied)?;
    let txn = begin_read(&environment)?;
    let rows = RowTable::load(&tables, &txn)?;
    View::new(txn, rows.frozen()).expect_sound()?;
    Ok(Opened { snapshots, environment, rows, position })
}

/// Unpacks the newest valid snapshot that is ahead of `position`. Invalid ones are not used again.
fn prepare_newer(
    context: &InstallContext<'_>,
    position: &AppliedPosition,
) -> Result<Option<Prepared>, Fault> {
    for snapshot in
        context.snapshots.files().iter().filter(|file| file.header().last > position.last)
    {
        match install::prepare(context, snapshot) {
            Ok(prepared) => return Ok(Some(prepared)),
            Err(BadSnapshot::Fault(fault)) => return Err(fault),
            Err(bad) => {
                tracing::error!(snapshot = snapshot.name(), %bad, "ignoring invalid snapshot");
                context.snapshots.forget(snapshot);
            }
        }
    }
    Ok(None)
}

/// The options of the environment that a store writes to.
pub(super) fn environment_options(options: &OpenOptions) -> Options {
    Options {
        map_bytes: options.map_bytes,
        databases: TABLES_MAX,
        readers: READERS_MAX,
        sync: Sync::OnRequest,
    }
}

/// [`Environment::open`], or [`Environment::open_checked`].
type OpenPages = fn(&Path, &Options) -> Result<Environment, Fault>;

/// Opens the environment for writing. Records the owner in a new environment, and checks it in an
/// existing one.
pub(super) fn open_environment(
    folder: &Folder,
    options: &OpenOptions,
    open_pages: OpenPages,
) -> Result<(Environment, Arc<Tables>, AppliedPosition), OpenError> {
    let path = folder.path();
    let environment = open_pages(path, &environment_options(options))?;
    let mut txn = environment.heed().write_txn().or_fault("begin write", path)?;
    let tables = Tables::create(&environment, &mut txn)?;
    let own = Origin { format: FORMAT, cluster: options.cluster, group: options.group };
    match system::read_origin(&tables, &txn)? {
        None => system::write_origin(&tables, &mut txn, &own)?,
        Some(found) if found.format != FORMAT => {
            return Err(OpenError::Format { path: path.to_owned(), found: found.format.into() });
        }
        Some(found) if found != own => {
            return Err(OpenError::Foreign {
                path: path.to_owned(),
                what: "cluster or group",
                found: format!("{}/{}", found.cluster, found.group),
                expected: format!("{}/{}", own.cluster, own.group),
            });
        }
        Some(_) => {}
    }
    let position = system::read_position(&tables, &txn)?;
    options.flush.commit(txn, path).inspect_err(|fault| recovery::write_failed(folder, fault))?;
    Ok((environment, tables, position))
}
