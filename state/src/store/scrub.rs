//! Verifies the stored data of a running group in the background.
//!
//! A pass first compares the page cache with the device, because everything else is read through
//! that cache. It then checks the pages and the rows of the last checkpoint, and the snapshots. Any
//! corruption is a fault, and stops the store (G4). Only a snapshot can be deleted instead.
//!
//! # Limits
//!
//! A step covers a part of that [`Sweep`], one snapshot, or the whole environment. That check
//! blocks the reuse of freed pages for as long as a snapshot's copy does.

use std::path::{Path, PathBuf};

use disk::Fault;
use disk::pages::Sweep;

use super::recovery;
use super::{Shared, Store};
use crate::data::verify::one_pass;
use crate::snapshot::{BadSnapshot, SnapshotFile, file, store};

const OPERATION: &str = "scrub state";

/// The progress of a scrub pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pass {
    at: At,
    sweep: Sweep,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum At {
    #[default]
    State,
    /// The snapshots, except these files, which were already read.
    Snapshots(Vec<PathBuf>),
    End,
}

impl Pass {
    /// Whether the pass has finished.
    pub fn is_over(&self) -> bool {
        self.at == At::End
    }
}

impl Store {
    /// Estimates the number of steps in a pass.
    pub fn scrub_steps(&self) -> Result<u64, Fault> {
        Ok(Sweep::steps(self.usage()?.file_bytes) + 2)
    }

    /// Runs the next step of a pass. Returns the number of rows read. A transport error does not
    /// stop the store, and the next call repeats the step.
    ///
    /// Blocks on the disk.
    pub fn scrub(&self, pass: &mut Pass) -> Result<u64, Fault> {
        let shared = &self.shared;
        shared.health.check()?;
        let of_snapshot = matches!(pass.at, At::Snapshots(_));
        step(shared, pass).map_err(|fault| {
            let fault = if of_snapshot { fault } else { recovery::advised(fault, self.group()) };
            if !fault.is_transport_error() {
                shared.health.fail_unless_closing(&fault);
            }
            fault
        })
    }

    /// Stops the store if a reader's fault shows damage, so that its owner can repair it.
    pub fn report_damage(&self, fault: &Fault) {
        if fault.is_corruption() {
            self.shared.health.fail_unless_closing(fault);
        }
    }

    /// Looks for damage after a peer has rejected a copy of the state, or its `snapshot`. The peer
    /// would otherwise get the same data until a pass reaches it. Blocks on the disk.
    pub fn verify_rejected(&self, snapshot: Option<&SnapshotFile>) -> Result<(), Fault> {
        self.verify_now().inspect_err(|fault| self.report_damage(fault))?;

        // A file with the right hash may have been built from a damaged state, so it goes too.
        let Some(snapshot) = snapshot else { return Ok(()) };
        verify_snapshot(&self.shared, snapshot.path())
            .inspect_err(|fault| self.report_damage(fault))?;
        self.remove_snapshots(|file| file == snapshot)
    }

    /// Verifies all pages and rows in one step.
    pub(super) fn verify_now(&self) -> Result<(), Fault> {
        let verified = verify_state(&self.shared, None);
        verified.map(drop).map_err(|fault| recovery::advised(fault, self.group()))
    }
}

fn step(shared: &Shared, pass: &mut Pass) -> Result<u64, Fault> {
    let mut rows = 0;
    match pass.at.clone() {
        At::State => {
            pass.sweep.step(&shared.folder.data())?;
            if pass.sweep.is_over() {
                rows = verify_state(shared, Some(&pass.sweep))?;
                pass.at = At::Snapshots(Vec::new());
            }
        }
        At::Snapshots(read) => pass.at = check_snapshot(shared, read)?,
        At::End => {}
    }
    Ok(rows)
}

/// Verifies all pages and rows. Returns the number of rows read.
fn verify_state(shared: &Shared, sweep: Option<&Sweep>) -> Result<u64, Fault> {
    let (environment, tables) = shared.gate.tables()?;
    let reserve_bytes = shared.options.reserve_bytes();
    let report = match one_pass::check(&environment, &tables, sweep, reserve_bytes)? {
        Some(report) => report,
        None => shared.gate.view()?.verify()?.into_fault(OPERATION, shared.folder.path())?,
    };
    Ok(report.rows_read)
}

/// Verifies one snapshot file that is not in `read`, even if the store no longer uses it.
fn check_snapshot(shared: &Shared, mut read: Vec<PathBuf>) -> Result<At, Fault> {
    let paths = store::list(shared.folder.path())?;
    let Some(path) = paths.into_iter().find(|path| !read.contains(path)) else {
        return Ok(At::End);
    };
    verify_snapshot(shared, &path)?;
    read.push(path);
    Ok(At::Snapshots(read))
}

fn verify_snapshot(shared: &Shared, path: &Path) -> Result<(), Fault> {
    match file::verify_hash(path) {
        Ok(()) => Ok(()),
        // The file was replaced by a newer snapshot in the meantime.
        Err(_) if !path.exists() => Ok(()),
        Err(BadSnapshot::Fault(fault)) => Err(fault),
        Err(bad) => remove_damaged(shared, path, &bad),
    }
}

/// Deletes a damaged snapshot, if the owner allows that. The caller has just verified the state.
fn remove_damaged(shared: &Shared, path: &Path, bad: &BadSnapshot) -> Result<(), Fault> {
    let fault = Fault::corrupt("scrub snapshot", path, bad.to_string()).advise("remove the file");
    let in_use = shared.snapshots.files().into_iter().find(|file| file.path() == path);
    let Some(on_damage) = &shared.options.on_damaged_snapshot else {
        return if in_use.is_some() { Err(fault) } else { Ok(()) };
    };

    on_damage(&fault);
    disk::file::remove_if_present(path)?;
    if let Some(file) = in_use {
        shared.snapshots.forget(&file);
    }
    Ok(())
}
