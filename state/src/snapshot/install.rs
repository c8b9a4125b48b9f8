//! Install: a snapshot to a group's state.
//!
//! First a data file is unpacked and checked beside the environment, then the
//! snapshot is kept as the newest, then the data file takes the environment's
//! place by one rename. A crash before the snapshot is kept leaves the old
//! state, after it the new one: opening finds a snapshot ahead of the
//! environment and installs it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::GroupId;
use disk::environment::DATA_FILE;
use disk::fault::OrFault;
use disk::{Environment, Fault, Options, Sync};
use failpoints::{CrashPoint, InjectedBug};

use super::store::SnapshotStore;
use super::{BadSnapshot, SnapshotFile, pack};
use crate::folder::Folder;
use crate::machine::Machine;
use crate::step::Steps;
use crate::system::{self, Origin, Position};
use crate::tables::{TABLES_MAX, Tables};
use crate::view::View;

/// A data file has two meta pages, of 4 KiB or more. LMDB takes a shorter one
/// for a new file, which it cannot make where it only reads.
const RAW_BYTES_MIN: u64 = 2 << 12;

/// A checked, synced data file that waits to become the environment. Dropped,
/// it goes away.
#[derive(Debug)]
pub(crate) struct Prepared {
    workdir: Workdir,
    /// Where it is applied to.
    pub position: Position,
    /// The snapshot it comes from.
    pub snapshot: SnapshotFile,
}

/// A directory that is removed with its owner, or at the next open.
#[derive(Debug)]
struct Workdir(PathBuf);

impl Workdir {
    fn data(&self) -> PathBuf {
        self.0.join(DATA_FILE)
    }
}

impl Drop for Workdir {
    fn drop(&mut self) {
        let _gone_or_at_the_next_open = fs::remove_dir_all(&self.0);
    }
}

/// Where and how snapshots are installed.
pub(crate) struct Site<'a> {
    /// The group's folder.
    pub folder: &'a Folder,
    /// Its snapshots.
    pub shelf: &'a SnapshotStore,
    /// The environment's map.
    pub map_bytes: usize,
    /// Where a test looks in.
    pub steps: &'a Steps,
}

/// Unpacks and checks `snapshot` beside the environment, which is not touched.
pub(crate) fn prepare(site: &Site<'_>, snapshot: &SnapshotFile) -> Result<Prepared, BadSnapshot> {
    site.shelf.check_owner(snapshot)?;
    let differs = |what: &str| BadSnapshot::Content { what: what.to_owned() };
    if snapshot.header().raw_bytes < RAW_BYTES_MIN {
        return Err(differs("too short for a data file"));
    }
    let workdir = Workdir(site.folder.workdir(&site.shelf.next_workdir())?);
    pack::unpack(snapshot, &workdir.data())?;
    if InjectedBug::SnapshotWithoutDedup.is_active() {
        forget_requests(&workdir.0, site.map_bytes)?;
    }
    let content = read_content(&workdir.0, site.map_bytes, snapshot.header().group);
    let content = content.map_err(damaged)?;
    let header = snapshot.header();
    let (origin, position) = content.ok_or_else(|| differs("no system rows"))?;
    if (origin.cluster, origin.group) != (header.cluster, header.group) {
        return Err(differs("another cluster or group"));
    }
    if position.last != header.last {
        return Err(differs("another log position"));
    }
    if position.membership != header.membership {
        return Err(differs("another membership"));
    }
    site.steps.reach(CrashPoint::SnapshotUnpacked)?;
    Ok(Prepared { workdir, position, snapshot: snapshot.clone() })
}

/// Keeps the prepared snapshot among the group's own, durably. From here on a
/// crash ends with the new state.
pub(crate) fn keep(site: &Site<'_>, prepared: &Prepared) -> Result<(), Fault> {
    let snapshot = &prepared.snapshot;
    let received = site.folder.incoming().join(snapshot.name());
    site.shelf.adopt(snapshot).map_err(|bad| bad.into_fault(&received))?;
    site.steps.reach(CrashPoint::SnapshotKept)
}

/// Puts the prepared data file in the environment's place, which is closed.
pub(crate) fn replace(site: &Site<'_>, prepared: &Prepared) -> Result<(), Fault> {
    site.folder.replace_environment(&prepared.workdir.data())?;
    site.steps.reach(CrashPoint::StateReplaced)?;
    site.folder.remove_lock()?;
    site.folder.sync()?;
    site.steps.reach(CrashPoint::StateUnlocked)
}

/// Checks the whole environment in `directory`, and reads its owner and position; `None` if it has
/// no system rows.
fn read_content(
    directory: &Path,
    map_bytes: usize,
    group: GroupId,
) -> Result<Option<(Origin, Position)>, Fault> {
    let options = Options { map_bytes, databases: TABLES_MAX, readers: 4, sync: Sync::ReadOnly };
    let environment = Environment::open(directory, &options)?;
    let content = View::load(&environment).and_then(|view| {
        let Some(view) = view else { return Ok(None) };
        let Some(origin) = system::read_origin(&view.tables, &view.txn)? else { return Ok(None) };
        let position = system::read_position(&view.tables, &view.txn)?;
        // It will be served without another check.
        Machine::load(group, &view.tables, &view.txn)?;
        view.expect_sound()?;
        Ok(Some((origin, position)))
    });
    // Its only transaction has ended, so nothing keeps it open.
    let closed = environment.close(Duration::from_secs(1));
    assert!(closed, "a checked copy closes at once");
    content
}

/// An injected bug: empties the dedup table of the data file in `workdir`.
fn forget_requests(workdir: &Path, map_bytes: usize) -> Result<(), Fault> {
    let options = Options { map_bytes, databases: TABLES_MAX, readers: 4, sync: Sync::EveryCommit };
    let environment = Environment::open(workdir, &options)?;
    let mut txn = environment.heed().write_txn().or_fault("begin write", workdir)?;
    let tables = Tables::create(&environment, &mut txn)?;
    tables.dedup.clear(&mut txn).or_fault("forget requests", workdir)?;
    txn.commit().or_fault("forget requests", workdir)?;
    let closed = environment.close(Duration::from_secs(1));
    assert!(closed, "nobody looks at an unpacked file");
    Ok(())
}

/// A snapshot whose content LMDB or the machine cannot read is a bad snapshot,
/// not a broken disk of ours.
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
