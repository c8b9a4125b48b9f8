//! Completes a commit that has failed at its last step, the write of the meta page.
//!
//! LMDB then writes that page again, with the new trees but with the old transaction id and last
//! page. This breaks B4, and can be identical to a file whose newest transaction id has a flipped
//! bit. Going back would lose an acknowledged commit in the second case. Going forward is right in
//! both, because LMDB syncs the trees before the meta page, and the outcome of a failed commit is
//! unknown to its caller.

use std::fs::File;
use std::path::Path;

use super::census::Census;
use super::damage::Damage;
use super::free::FreeList;
use super::meta::{Meta, Metas, NO_PAGE};
use super::source::Source;
use super::tree::{self, Leaves};
use super::{OPERATION, check_trees, open_if_written};
use crate::environment::{DATA_FILE, LOCK_FILE};
use crate::fault::{Fault, OrFault};
use crate::file::remove_if_present;

/// Completes the last commit of the environment in `directory`, if it is unfinished and passes the
/// page check. The environment must have no writer. Any other file is left to that check.
pub fn complete_commit(directory: &Path) -> Result<(), Fault> {
    let path = directory.join(DATA_FILE);
    let Some(file) = open_if_written(&path)? else { return Ok(()) };
    let found = Metas::read(&file).and_then(|metas| find(&file, &metas));
    let meta = match found {
        Ok(Some(meta)) => meta,
        Err(Damage::Io(error)) => return Err(Fault::io(OPERATION, path, error)),
        Ok(None) | Err(_) => return Ok(()),
    };

    // While an inspector has the lock file open, LMDB takes the newest transaction id from there.
    remove_if_present(&directory.join(LOCK_FILE))?;
    let writable = File::options().write(true).open(&path);
    writable.and_then(|file| meta.write_position(&file)).or_fault("complete commit", &path)?;

    tracing::warn!(
        path = %path.display(),
        transaction = meta.transaction,
        "completed the last commit, whose meta page had a failed write or a flipped bit"
    );
    Ok(())
}

/// Replaces the `damage` of a file that breaks B4, if [`complete_commit`] would fix it.
pub(super) fn explain(file: &File, metas: &Metas, damage: Damage) -> Damage {
    match find(file, metas) {
        Ok(Some(meta)) => Damage::Unfinished { transaction: meta.transaction },
        Err(failed_read @ Damage::Io(_)) => failed_read,
        Ok(None) | Err(_) => damage,
    }
}

/// Returns the meta page that the unfinished commit would have written, if there is one.
fn find(file: &File, metas: &Metas) -> Result<Option<Meta>, Damage> {
    let (newest, other) = metas.in_order()?;
    // A file never shrinks, so a failed commit cannot leave a higher last page behind.
    if other.last_page > newest.last_page || has_freed_root(file, newest, other)? {
        return Ok(None);
    }

    let transaction = newest.transaction + 1;
    let mut next = Meta { transaction, last_page: NO_PAGE, ..other.clone() };
    let source = Source::new(file, next.page_bytes, None)?;
    let checked = check_trees(&source, &next, &mut FreeList::new(&next, newest))?;
    checked.succession?;

    next.last_page = checked.summary.used + checked.summary.free - 1;
    next.expect_usable()?;
    Ok(Some(next))
}

/// Checks B4. This reads only the free list, so every start can afford it.
fn has_freed_root(file: &File, newest: &Meta, older: &Meta) -> Result<bool, Damage> {
    let source = Source::new(file, newest.page_bytes, None)?;
    let mut census = Census::new(source.pages(), newest.last_page)?;
    let mut free = FreeList::new(newest, older);
    tree::walk(&source, &mut census, &newest.free, Leaves::Free(&mut free))?;
    Ok(free.finish().is_ok())
}
