//! Replaces a group's state with a snapshot.
//!
//! An install has three steps: unpack and verify the data file next to the environment, store the
//! snapshot as the newest, and replace the environment with one rename. A crash before the snapshot
//! is stored leaves the old state. A crash after that leads to the new state, because the next open
//! finds a snapshot that is ahead of the environment and installs it. A plain copy of a state has
//! no snapshot to store, so the rename alone decides.

use std::io;
use std::path::Path;
use std::time::Duration;

use api::GroupId;
use disk::fault::OrFault;
use disk::{Environment, Fault, Options, Sync};
use failpoints::{CrashPoint, InjectedBug};

use super::store::SnapshotStore;
use super::{BadSnapshot, SnapshotFile, pack};
use crate::data::verify::one_pass;
use crate::files::folder::{Folder, Workdir};
use crate::files::step::Steps;
use crate::format::system::{self, AppliedPosition, FORMAT, Origin};
use crate::format::tables::{TABLES_MAX, Tables};
use crate::machine::Machine;
use crate::overlay::RwTxn;
use crate::read::view::View;

/// A data file has two meta pages of at least 4 KiB each. LMDB treats a shorter file as new, and
/// cannot initialize it in read-only mode.
const RAW_BYTES_MIN: u64 = 2 << 12;

/// A verified and synced data file that is ready to become the environment. It is deleted on drop.
#[derive(Debug)]
pub(crate) struct Prepared {
    pub workdir: Workdir,
    /// The data file's applied position.
    pub position: AppliedPosition,
    /// The snapshot that the data file was unpacked from, unless it is a plain copy.
    pub snapshot: Option<SnapshotFile>,
}

/// The parts of a store that an install needs.
pub(crate) struct InstallContext<'a> {
    /// The group's directory.
    pub folder: &'a Folder,
    /// The group's snapshots.
    pub snapshots: &'a SnapshotStore,
    /// The size of the environment's memory map.
    pub map_bytes: usize,
    /// The free disk space that the check of a copy must leave.
    pub reserve_bytes: u64,
    /// The crash point hooks for tests.
    pub steps: &'a Steps,
}

/// Unpacks and verifies `snapshot` in a temporary directory. Does not touch the environment.
pub(crate) fn prepare(
    context: &InstallContext<'_>,
    snapshot: &SnapshotFile,
) -> Result<Prepared, BadSnapshot> {
    context.snapshots.check_owner(snapshot)?;
    let workdir = context.folder.workdir(&context.snapshots.next_workdir())?;
    pack::unpack(snapshot, &workdir.data())?;

    let header = snapshot.header();
    let owner = Origin { format: FORMAT, cluster: header.cluster, group: header.group };
    let prepared = verify(context, workdir, &owner)?;
    if prepared.position.last != header.last {
        return Err(differs("different log position"));
    }
    if prepared.position.membership != header.membership {
        return Err(differs("different membership"));
    }
    Ok(Prepared { snapshot: Some(snapshot.clone()), ..prepared })
}

/// Verifies the synced data file in `workdir`, which must belong to `owner`.
pub(crate) fn verify(
    context: &InstallContext<'_>,
    workdir: Workdir,
    owner: &Origin,
) -> Result<Prepared, BadSnapshot> {
    if workdir.data().metadata().or_fault("stat data file", workdir.path())?.len() < RAW_BYTES_MIN {
        return Err(differs("too short for a data file"));
    }
    if InjectedBug::SnapshotWithoutDedup.is_active() {
        clear_dedup(workdir.path(), context.map_bytes)?;
    }

    let content = read_content(context, workdir.path(), owner.group).map_err(damaged)?;
    let (origin, position) = content.ok_or_else(|| differs("no system rows"))?;
    if origin.format != owner.format {
        return Err(differs("different format"));
    }
    if origin != *owner {
        return Err(differs("different cluster or group"));
    }
    context.steps.reach(CrashPoint::SnapshotUnpacked)?;
    Ok(Prepared { workdir, position, snapshot: None })
}

fn differs(what: &str) -> BadSnapshot {
    BadSnapshot::Content { what: what.to_owned() }
}

/// Durably stores the prepared snapshot among the group's snapshots. From here on, recovery from a
/// crash leads to the new state.
pub(crate) fn keep(context: &InstallContext<'_>, snapshot: &SnapshotFile) -> Result<(), Fault> {
    let received = context.folder.incoming().join(snapshot.name());
    context.snapshots.adopt(snapshot).map_err(|bad| bad.into_fault(&received))?;
    context.steps.reach(CrashPoint::SnapshotKept)
}

/// Verifies the whole environment in `directory`, and reads its owner and position. Returns `None`
/// if it has no system rows.
fn read_content(
    context: &InstallContext<'_>,
    directory: &Path,
    group: GroupId,
) -> Result<Option<(Origin, AppliedPosition)>, Fault> {
    let map_bytes = context.map_bytes;
    let options = Options { map_bytes, databases: TABLES_MAX, readers: 4, sync: Sync::ReadOnly };
    let environment = Environment::open_unchecked(directory, &options)?;

    let content = Tables::open(&environment).and_then(|tables| {
        let Some(tables) = tables else { return Ok(None) };
        // Verify everything now, because the state will be served without another check.
        if one_pass::check(&environment, &tables, None, context.reserve_bytes)?.is_none() {
            View::load(&environment)?.iter().try_for_each(View::expect_sound)?;
        }

        let txn = tables.load(&environment)?;
        let Some(origin) = system::read_origin(&tables, &txn)? else { return Ok(None) };
        Machine::load(group, &tables, &txn)?;
        Ok(Some((origin, system::read_position(&tables, &txn)?)))
    });

    // All transactions have ended, so nothing keeps the environment open.
    let closed = environment.close(Duration::from_secs(1));
    assert!(closed, "a verified copy has no open transactions");
    content
}

/// An injected bug: empties the dedup table of the data file in `workdir`.
fn clear_dedup(workdir: &Path, map_bytes: usize) -> Result<(), Fault> {
    let options = Options { map_bytes, databases: TABLES_MAX, readers: 4, sync: Sync::EveryCommit };
    let environment = Environment::open(workdir, &options)?;
    let tables = Tables::create(&environment)?;
    let mut txn = RwTxn::direct(&environment)?;
    tables.dedup.delete_range(&mut txn, &..).or_fault("clear dedup table", workdir)?;
    txn.commit().or_fault("clear dedup table", workdir)?;
    let closed = environment.close(Duration::from_secs(1));
    assert!(closed, "an unpacked file has no readers");
    Ok(())
}

/// Classifies a fault from reading an unpacked snapshot. If LMDB or the state machine cannot read
/// the content, the snapshot is bad, not the local disk.
fn damaged(fault: Fault) -> BadSnapshot {
    match &fault.cause {
        disk::fault::Cause::Corrupt(_) | disk::fault::Cause::Lmdb(_) => {
            BadSnapshot::Content { what: fault.to_string() }
        }
        disk::fault::Cause::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
            BadSnapshot::Content { what: fault.to_string() }
        }
        disk::fault::Cause::Io(_) => BadSnapshot::Fault(fault),
    }
}
