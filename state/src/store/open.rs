//! Opens, recovers and verifies the environment in a group's directory.

use std::sync::Arc;

use disk::fault::OrFault;
use disk::{Environment, Fault, Options, Replacement, Sync};
use failpoints::CrashPoint;

use super::recovery::{self, OpenError};
use super::{Driver, OpenOptions};
use crate::data::verify::one_pass;
use crate::files::folder::Folder;
use crate::files::step::Steps;
use crate::format::system::{self, AppliedPosition, FORMAT};
use crate::format::tables::{TABLES_MAX, Tables};
use crate::overlay::{Memtable, RwTxn};
use crate::read::view::View;
use crate::rows::table::RowTable;
use crate::snapshot::BadSnapshot;
use crate::snapshot::install::{self, InstallContext, Prepared};
use crate::snapshot::store::SnapshotStore;

/// The most views that can be open at once. A slot costs 64 bytes, and callers limit how many they
/// take.
const READERS_MAX: u32 = 4096;

/// The result of opening a group's directory.
pub(super) struct Opened {
    pub snapshots: SnapshotStore,
    pub environment: Environment,
    pub memtable: Arc<Memtable>,
    pub rows: RowTable,
    pub position: AppliedPosition,
}

/// Opens a group's directory. Discards an environment that may be torn, installs the newest
/// snapshot that is ahead of what remains, and verifies all data unless the caller vouches for it.
pub(super) fn open(
    folder: &Folder,
    options: &OpenOptions,
    steps: &Steps,
) -> Result<Opened, OpenError> {
    folder.prepare()?;
    let was_durable = recovery::enter(folder, &options.marker(), steps)?;
    let snapshots = SnapshotStore::scan(folder, options.cluster, options.group)?;
    let context = InstallContext {
        folder,
        snapshots: &snapshots,
        map_bytes: options.map_bytes,
        reserve_bytes: options.reserve_bytes(),
        steps,
    };
    let (mut environment, mut is_sound) = open_environment(folder, options)?;
    let (mut tables, mut position) = take_ownership(folder, options, &environment)?;
    steps.reach(CrashPoint::StateSynced)?;
    if !was_durable {
        recovery::mark_durable(folder, &options.marker())?;
        steps.reach(CrashPoint::StateMarkedClean)?;
    }

    if let Some(prepared) = prepare_newer(&context, &position)? {
        (environment, tables) = replace(folder, options, &prepared)?;
        is_sound = true;
        position = prepared.position;
        let snapshot = prepared.snapshot.map(|file| file.name());
        tracing::info!(snapshot, index = ?position.last, "state rebuilt");
    }
    // No usable snapshot is ahead of the state any more.
    let applied = position.last.map(|last| last.index);
    recovery::check(options.group, applied, options.log.purged(), applied)?;

    let txn = tables.load(&environment)?;
    let memtable = Arc::clone(txn.memtable());
    let rows = RowTable::load(&tables, &txn)?;
    if !is_sound {
        View::new(txn, rows.frozen()).expect_sound()?;
    }
    Ok(Opened { snapshots, environment, memtable, rows, position })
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
        sync: match options.driver {
            Driver::Thread => Sync::Checkpoints,
            // A simulated power loss does not involve the real disk.
            Driver::Inline => Sync::OnRequest,
        },
    }
}

/// Durably makes a prepared data file the group's environment. Nothing may write to the old one.
pub(super) fn replace(
    folder: &Folder,
    options: &OpenOptions,
    prepared: &Prepared,
) -> Result<(Environment, Arc<Tables>), Fault> {
    // The file was verified when it was prepared.
    let staged = Environment::open_checked(prepared.workdir.path(), &environment_options(options))?;
    let environment = Replacement::new(staged, folder.path()).install()?;
    let tables = Tables::create(&environment)?;
    Ok((environment, tables))
}

/// Opens the environment, and checks its pages. Returns whether its rows are known to be sound.
/// Otherwise a snapshot may still replace them.
fn open_environment(folder: &Folder, options: &OpenOptions) -> Result<(Environment, bool), Fault> {
    let settings = environment_options(options);
    if options.is_verified {
        return Ok((Environment::open_checked(folder.path(), &settings)?, true));
    }

    let environment = Environment::open_unchecked(folder.path(), &settings)?;
    let is_sound = match Tables::open(&environment)? {
        Some(tables) => {
            one_pass::check(&environment, &tables, None, options.reserve_bytes())?.is_some()
        }
        None => environment.check_cached_pages().map(|_| true)?,
    };
    Ok((environment, is_sound))
}

/// Records the owner in a new environment, and checks it in any other. Then syncs the environment.
fn take_ownership(
    folder: &Folder,
    options: &OpenOptions,
    environment: &Environment,
) -> Result<(Arc<Tables>, AppliedPosition), OpenError> {
    let path = folder.path();
    let tables = Tables::create(environment)?;

    let mut txn = RwTxn::direct(environment)?;
    let own = options.origin();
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
    txn.commit().or_fault("record state owner", path)?;

    // A killed process may have left its last commit in the page cache.
    options.flush.sync(environment)?;
    folder.sync()?;
    environment.trim()?;
    Ok((tables, position))
}
