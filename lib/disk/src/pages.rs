//! Pages: is the structure of an LMDB data file intact?
//!
//! LMDB puts no checksum on a page. A flipped page number, separator or length
//! makes it read what it must not, hide rows, or write over pages in use, and it
//! notices few of these. So every page of a file is looked at before LMDB uses
//! the file: what LMDB relies on is checked, and that lookups find every row
//! which a walk finds. What stands in the rows is for their own checksums.
//!
//! * [`check`] looks at a file that nobody writes.
//! * [`Start`] tells how long a compacted copy is before it is there.
//! * [`check_pinned`] looks at one that may be written, as a read transaction
//!   sees it.
//!
//! # Invariants
//!
//! * B1: each page up to the last one of the newest transaction is in exactly one
//!   tree, or in the list of free pages, and nowhere twice.
//! * B2: keys ascend in a page, and lie between the separators above it.
//! * B3: counts and depths are what the trees show.
//! * B4: the two meta pages belong to transactions that followed each other.
//!
//! # Limits
//!
//! Memory: a bit for each page of the file, and a page for each level of a tree.
//!
//! # Not here
//!
//! Space in a page that no node takes, pages that are free, the number LMDB
//! leaves unset in page headers: nothing there is ever read.

mod census;
mod damage;
mod field;
mod free;
mod meta;
mod page;
mod source;
mod tree;

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::fault::{Fault, OrFault};
use census::Census;
use damage::Damage;
use free::FreeList;
use meta::{Meta, Metas};
use source::Source;
use tree::Leaves;

const OPERATION: &str = "check data file";

/// Attempts to read meta pages that a writer may be changing at that moment.
const META_TRIES: u32 = 100;

/// Between two of them.
const META_PAUSE: Duration = Duration::from_millis(1);

/// What a file was found to hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Pages that hold data, the two meta pages among them.
    pub used: u64,
    /// Pages that wait to be used again.
    pub free: u64,
    /// Rows of all named tables.
    pub rows: u64,
}

/// How a compacted copy of an environment begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    /// Its two meta pages.
    pub bytes: Vec<u8>,
    /// How long it will be, these included.
    pub file_bytes: u64,
}

impl Start {
    /// Reads it from `copy`, whose source is at `path`.
    pub fn read(copy: &mut impl Read, path: &Path) -> Result<Self, Fault> {
        meta::read_start(copy).map_err(|damage| damage.into_fault("copy environment", path))
    }
}

/// Checks the file at `path`, which nobody writes. `None` if there is none, or
/// an empty one, as LMDB makes it first.
pub fn check(path: &Path) -> Result<Option<Summary>, Fault> {
    let file = match File::open(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        opened => opened.or_fault("open data file", path)?,
    };
    if file.metadata().or_fault("measure data file", path)?.len() == 0 {
        return Ok(None);
    }
    let judged = Metas::read(&file).and_then(|metas| {
        let (newest, older) = metas.in_order()?;
        let judged = judge(&file, newest, older)?;
        judged.succession.map(|()| judged.summary)
    });
    judged.map(Some).map_err(|damage| damage.into_fault(OPERATION, path))
}

/// Checks the meta pages of the file at `path`, which may be written: what LMDB
/// goes by when it maps the file.
pub fn check_start(path: &Path) -> Result<(), Fault> {
    let file = File::open(path).or_fault("open data file", path)?;
    let mut tries = 1;
    loop {
        match Metas::read(&file).and_then(|metas| metas.newest().expect_usable()) {
            // A writer may be at the page that was just read.
            Err(Damage::Page { .. }) if tries < META_TRIES => {
                tries += 1;
                thread::sleep(META_PAUSE);
            }
            looked => return looked.map_err(|damage| damage.into_fault(OPERATION, path)),
        }
    }
}

/// Checks the file at `path` as a read transaction sees it. `begin` opens one and returns its
/// number. The transaction protects its pages but not its meta page, which the second commit
/// after it overwrites, so several attempts may be needed.
pub fn check_pinned<T>(
    path: &Path,
    begin: impl Fn() -> Result<(T, u64), Fault>,
) -> Result<Summary, Fault> {
    let file = File::open(path).or_fault("open data file", path)?;
    let mut tries = 1;
    loop {
        let (_pinned, transaction) = begin()?;
        match steady(&file, transaction) {
            Ok(metas) => {
                let judged = judge_pinned(&file, &metas, transaction);
                return judged.map_err(|damage| damage.into_fault(OPERATION, path));
            }
            Err(_moved) if tries < META_TRIES => tries += 1,
            Err(damage) => return Err(damage.into_fault(OPERATION, path)),
        }
        thread::sleep(META_PAUSE);
    }
}

/// Meta pages that nobody was writing to, one of them of `transaction`.
fn steady(file: &File, transaction: u64) -> Result<Metas, Damage> {
    let metas = Metas::read(file)?;
    metas.of(transaction)?;
    if Metas::read(file)? != metas {
        return Err(Damage::File("its meta pages do not stand still".to_owned()));
    }
    Ok(metas)
}

fn judge_pinned(file: &File, metas: &Metas, transaction: u64) -> Result<Summary, Damage> {
    let (own, other) = metas.of(transaction)?;
    let judged = judge(file, own, other)?;
    // If a writer was at the other page meanwhile, it says nothing.
    if Metas::read(file).is_ok_and(|again| again == *metas) {
        judged.succession?;
    }
    Ok(judged.summary)
}

/// The result for a file whose trees are consistent.
struct Judged {
    summary: Summary,
    /// B4: the other meta page is of the transaction before.
    succession: Result<(), Damage>,
}

fn judge(file: &File, newest: &Meta, older: &Meta) -> Result<Judged, Damage> {
    let source = Source::new(file, newest.page_bytes)?;
    let mut census = Census::new(source.pages(), newest.last_page)?;
    let mut free = FreeList::new(newest, older);
    tree::walk(&source, &mut census, &newest.free, Leaves::Free(&mut free))?;
    let mut tables = Vec::new();
    tree::walk(&source, &mut census, &newest.main, Leaves::Tables(&mut tables))?;
    let mut rows = 0;
    for table in &tables {
        tree::walk(&source, &mut census, table, Leaves::Rows)?;
        rows += table.entries;
    }
    let succession = free.finish();
    let (used, free) = census.finish()?;
    let summary = Summary { used, free, rows };
    Ok(Judged { summary, succession })
}

#[cfg(test)]
mod tests;
