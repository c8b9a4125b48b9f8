//! Checks the page structure of an LMDB data file.
//!
//! LMDB pages have no checksums. A corrupt page number, separator or length can make LMDB read out
//! of bounds, hide rows or overwrite live pages, and it detects little of this. So every page is
//! checked before LMDB uses the file: everything that LMDB relies on must hold, and a lookup must
//! find every row that a scan finds. The contents of rows are covered by their own checksums.
//!
//! * [`check`] checks a file that has no writer.
//! * `check_pinned` checks a file that may have a writer, as a read transaction sees it.
//! * With a [`Sweep`], a check also compares the page cache with the device.
//! * With a [`TableCheck`], the caller verifies the rows in the same pass.
//! * `copy_pinned` writes a compacted copy.
//! * A [`LeafLoader`] has the disk load the leaves of many lookups at once.
//! * [`complete_commit`] fixes a file after a failed write of its meta page.
//! * [`salvage()`] saves the readable pairs of a file that fails the check.
//!
//! Bytes that LMDB never reads are not checked: unused space within a page, free pages, and the
//! field that LMDB leaves unset in page headers. All other bytes are read, so that a bad sector is
//! found here and not under the map.
//!
//! # Invariants
//!
//! * B1: each page up to the last page of the newest transaction appears exactly once, either in
//!   a tree or in the free list.
//! * B2: the keys in a page ascend, and lie between the separators in its parent.
//! * B3: the recorded counts and depths match the trees.
//! * B4: the two meta pages belong to consecutive transactions.
//!
//! # Limits
//!
//! A check needs one bit of memory per page of the file, the children of one branch for each
//! level of a tree, and the longest value.

mod census;
mod comparison;
mod copy;
mod damage;
mod field;
mod free;
mod leaves;
mod lookahead;
mod meta;
mod page;
mod salvage;
mod source;
mod sweep;
mod tables;
mod tree;
mod unfinished;

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::Duration;

use crate::fault::{Fault, OrFault};
use comparison::Comparison;
use damage::Damage;
use free::FreeList;
pub use leaves::LeafLoader;
use meta::{Meta, Metas};
pub use salvage::{Gap, salvage};
use source::Source;
pub use sweep::Sweep;
pub use tables::{DamagedTable, TableCheck};
pub use tree::VisitRow;
pub use unfinished::complete_commit;

const OPERATION: &str = "check data file";

/// How often to try reading meta pages that a writer may be changing.
const META_TRIES: u32 = 100;

/// The pause between two attempts to read the meta pages.
const META_PAUSE: Duration = Duration::from_millis(1);

/// The page and row counts of a data file that passed the check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Pages that hold data, including the two meta pages.
    pub used: u64,
    /// Pages on the free list.
    pub free: u64,
    /// Rows of all named tables.
    pub rows: u64,
}

/// Checks the file at `path`, which must have no writer. Returns `None` if the file is missing,
/// or is empty, which is how LMDB first creates it.
pub fn check(path: &Path) -> Result<Option<Summary>, Fault> {
    check_without_writer(path, None)
}

/// Checks what LMDB needs to open the tables of a file without a writer, but none of their pages.
pub(crate) fn check_list_of_tables(path: &Path) -> Result<(), Fault> {
    let Some(file) = open_if_written(path)? else { return Ok(()) };
    let checked = Metas::read(&file).and_then(|metas| {
        let (newest, older) = metas.in_order()?;
        let source = Source::new(&file, newest.page_bytes, None)?;
        TableCheck::begin(&source, newest, &mut FreeList::new(newest, older)).map(drop)
    });
    checked.map_err(|damage| damage.into_fault(OPERATION, path))
}

/// Checks the file at `path`, which must have no writer, and compares it with the device.
pub fn check_with_device(path: &Path) -> Result<(), Fault> {
    check_without_writer(path, Some(&Sweep::whole(path)?)).map(drop)
}

fn open_if_written(path: &Path) -> Result<Option<File>, Fault> {
    let file = match File::open(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        opened => opened.or_fault("open data file", path)?,
    };
    let is_empty = file.metadata().or_fault("stat data file", path)?.len() == 0;
    Ok((!is_empty).then_some(file))
}

fn check_without_writer(path: &Path, sweep: Option<&Sweep>) -> Result<Option<Summary>, Fault> {
    let Some(file) = open_if_written(path)? else { return Ok(None) };
    let checked = compared(&file, path, sweep, |comparison| {
        let metas = Metas::read(&file)?;
        let (newest, older) = metas.in_order()?;
        let source = Source::new(&file, newest.page_bytes, comparison)?;
        let checked = check_trees(&source, newest, &mut FreeList::new(newest, older))?;
        checked.succession.map_err(|damage| unfinished::explain(&file, &metas, damage))?;
        Ok(checked.summary)
    });
    checked.map(Some)
}

/// Runs `check`, and compares what it reads with the device if there is a `sweep`.
fn compared(
    file: &File,
    path: &Path,
    sweep: Option<&Sweep>,
    check: impl FnOnce(Option<&Comparison<'_>>) -> Result<Summary, Damage>,
) -> Result<Summary, Fault> {
    let comparison = match sweep {
        Some(sweep) => Comparison::begin(file, path, sweep).or_fault("open data file", path)?,
        None => None,
    };

    let into_fault = |damage: Damage| damage.into_fault(OPERATION, path);
    let summary = check(comparison.as_ref()).map_err(into_fault)?;
    if let Some(comparison) = comparison {
        comparison.finish(file).map_err(into_fault)?;
    }
    Ok(summary)
}

/// Returns where the free pages of a file without a writer start. A power loss may garble them.
pub fn free_offsets(path: &Path) -> Result<Vec<u64>, Fault> {
    let file = File::open(path).or_fault("open data file", path)?;
    let listed = Metas::read(&file).and_then(|metas| {
        let (newest, older) = metas.in_order()?;
        let mut free = FreeList::new(newest, older);
        free.pages = Some(Vec::new());
        check_trees(&Source::new(&file, newest.page_bytes, None)?, newest, &mut free)?;
        Ok(free.pages.into_iter().flatten().map(|page| page * newest.page_bytes as u64).collect())
    });
    listed.map_err(|damage| damage.into_fault(OPERATION, path))
}

/// Checks only the meta pages, which LMDB relies on to map the file. The file may have a writer.
pub fn check_start(path: &Path) -> Result<(), Fault> {
    let file = File::open(path).or_fault("open data file", path)?;
    let mut tries = 1;
    loop {
        match Metas::read(&file).and_then(|metas| metas.newest().expect_usable()) {
            // A writer may have been changing the page during the read.
            Err(Damage::Page { .. }) if tries < META_TRIES => {
                tries += 1;
                thread::sleep(META_PAUSE);
            }
            result => return result.map_err(|damage| damage.into_fault(OPERATION, path)),
        }
    }
}

/// Checks `file`, named `path`, as a read transaction sees it. `begin` opens one and returns its
/// number. `read` may check some tables itself, before the check covers the others.
pub(crate) fn check_pinned<T>(
    file: &File,
    path: &Path,
    sweep: Option<&Sweep>,
    is_interrupted: &AtomicBool,
    begin: impl Fn() -> Result<(T, u64), Fault>,
    read: impl FnOnce(&mut T, &mut TableCheck<'_>) -> Result<(), DamagedTable>,
) -> Result<(T, Summary), Fault> {
    let Pinned { mut txn, transaction, metas } = pin(file, path, begin)?;
    let summary = compared(file, path, sweep, |comparison| {
        let (own, other) = metas.for_transaction(transaction)?;
        let source = Source::new(file, own.page_bytes, comparison)?.until(is_interrupted);
        let mut free = FreeList::new(own, other);
        let mut tables = TableCheck::begin(&source, own, &mut free)?;
        read(&mut txn, &mut tables).map_err(|DamagedTable(damage)| damage)?;
        let summary = tables.finish()?;

        // B4 can only be checked if no writer has changed the other meta page in the meantime.
        if Metas::read(file).is_ok_and(|again| again == metas) {
            free.finish().map_err(|damage| unfinished::explain(file, &metas, damage))?;
        }
        Ok(summary)
    })?;
    Ok((txn, summary))
}

/// Writes a compacted copy of `file`, as the read transaction that `begin` opens sees it. Calls
/// `on_start` with the length of the copy once that transaction is open.
pub(crate) fn copy_pinned<T>(
    file: &File,
    path: &Path,
    begin: impl Fn() -> Result<(T, u64), Fault>,
    on_start: &mut dyn FnMut(u64),
    to: &mut dyn Write,
) -> Result<(), Fault> {
    let pinned = pin(file, path, begin)?;
    let copied = pinned.metas.for_transaction(pinned.transaction).and_then(|(meta, _)| {
        copy::write(&Source::new(file, meta.page_bytes, None)?, meta, on_start, to)
    });
    copied.map_err(|damage| damage.into_fault("copy environment", path))
}

/// An open read transaction, with the meta pages of its time.
struct Pinned<T> {
    txn: T,
    transaction: u64,
    metas: Metas,
}

/// A transaction protects its pages but not its meta page, which the second commit after it
/// overwrites, so several attempts may be needed.
fn pin<T>(
    file: &File,
    path: &Path,
    begin: impl Fn() -> Result<(T, u64), Fault>,
) -> Result<Pinned<T>, Fault> {
    let mut tries = 1;
    loop {
        let (txn, transaction) = begin()?;
        match read_stable_metas(file, transaction) {
            Ok(metas) => return Ok(Pinned { txn, transaction, metas }),
            // A writer may have been changing the pages.
            Err(Damage::Page { .. } | Damage::File(_)) if tries < META_TRIES => tries += 1,
            Err(damage) => return Err(damage.into_fault(OPERATION, path)),
        }
        thread::sleep(META_PAUSE);
    }
}

/// Reads the meta pages, and fails unless they are stable and one belongs to `transaction`.
fn read_stable_metas(file: &File, transaction: u64) -> Result<Metas, Damage> {
    let metas = Metas::read(file)?;
    metas.for_transaction(transaction)?;
    if Metas::read(file)? != metas {
        return Err(Damage::File("the meta pages keep changing".to_owned()));
    }
    Ok(metas)
}

/// The result for a file whose trees are consistent.
struct Checked {
    summary: Summary,
    /// Whether the other meta page belongs to the previous transaction (B4).
    succession: Result<(), Damage>,
}

fn check_trees(source: &Source<'_>, newest: &Meta, free: &mut FreeList) -> Result<Checked, Damage> {
    let summary = TableCheck::begin(source, newest, free)?.finish()?;
    Ok(Checked { summary, succession: free.finish() })
}

#[cfg(test)]
mod tests;
