//! Verifies the pages and the rows of a state together, so that each page is read once.
//!
//! The page check hands over the rows of one table after another. Nothing is looked up in a large
//! table: a [`Ledger`] matches rows with their counterparts. A blob lacks its key, which its
//! checksum covers, so the keys of the pointers are sorted into the order of the blobs.

use std::sync::Arc;

use disk::pages::{DamagedTable, Sweep, TableCheck};
use disk::{Environment, Fault};

use super::ledger::{Ledger, Side};
use super::rows::RowCheck;
use super::{VerifyReport, open_counts, verify_small_tables};
use crate::data::sort::Sorter;
use crate::format::blob::{self, Pointer};
use crate::format::key::Partition;
use crate::format::seal::Key;
use crate::format::tables::Tables;
use crate::overlay::RoTxn;
use crate::read::view::View;
use crate::rows::summary::Summary;
use crate::rows::table::RowTable;

/// The tables that the check of a row reads through LMDB.
const NEEDED_FIRST: [&str; 4] = ["shards", "fences", "indexed", "recent"];

/// Why the pass cannot vouch for the rows.
enum Stop {
    Damaged(DamagedTable),
    /// A row is wrong, or the keys of the blobs could not be sorted.
    Unproven,
}

/// Checks the last commit. With a `sweep`, it also compares the pages with the device.
///
/// Fails if a page is damaged. Returns `None` unless all rows are proven sound; [`View::verify`]
/// must then decide. Many blobs need a scratch file, which leaves `reserve_bytes` of the disk free.
pub(crate) fn check(
    environment: &Environment,
    tables: &Arc<Tables>,
    sweep: Option<&Sweep>,
    reserve_bytes: u64,
) -> Result<Option<VerifyReport>, Fault> {
    let begin = || {
        let txn = RoTxn::begin(environment)?;
        let id = txn.base().id() as u64;
        Ok((View::new(txn, Arc::new(RowTable::new(tables, Summary::default()))), id))
    };

    let mut proven = None;
    let read = |view: &mut View, pages: &mut TableCheck<'_>| {
        match check_large_tables(view, pages, reserve_bytes) {
            Ok(report) => proven = Some(report),
            Err(Stop::Damaged(damage)) => return Err(damage),
            Err(Stop::Unproven) => {}
        }
        Ok(())
    };
    let (view, _) = environment.check_tables(sweep, begin, read)?;

    let Some(mut report) = proven else { return Ok(None) };
    verify_small_tables(&view, &mut report)?;
    Ok(report.is_sound().then_some(report))
}

fn check_large_tables(
    view: &mut View,
    pages: &mut TableCheck<'_>,
    reserve_bytes: u64,
) -> Result<VerifyReport, Stop> {
    for name in NEEDED_FIRST {
        visit(pages, name, |_, _| Some(()))?;
    }
    view.tables.load_memtable(&mut view.txn).map_err(|_| Stop::Unproven)?;

    let mut ledger = Ledger::default();
    let mut report = VerifyReport::default();
    let rows = RowCheck::new(view, Some(&mut ledger), &mut report);
    check_rows(view, pages, rows, Sorter::new(view.path(), reserve_bytes))?;

    visit(pages, "values", |key, value| {
        report.rows_read += 1;
        ledger.book_entry(Side::Credit, key, value);
        Some(())
    })?;
    visit(pages, "counts", |key, value| {
        report.rows_read += 1;
        ledger.book_counts(Side::Credit, Partition::decode(key)?, open_counts(key, value)?);
        Some(())
    })?;
    if ledger.is_balanced() { Ok(report) } else { Err(Stop::Unproven) }
}

/// Passes every current row to `rows`: first those stored under their keys, then the blobs.
fn check_rows(
    view: &View,
    pages: &mut TableCheck<'_>,
    mut rows: RowCheck<'_>,
    mut pointers: Sorter,
) -> Result<(), Stop> {
    let mut add = |row_key: &[u8], stored: &[u8]| match Pointer::parse(stored) {
        Some(pointer) => pointers.push(pointer.number(), row_key).ok(),
        None => rows.add(row_key, stored).ok(),
    };

    let memtable = view.txn.memtable();
    visit(pages, "rows", |row_key, stored| {
        if memtable.is_buffered(row_key) { Some(()) } else { add(row_key, stored) }
    })?;
    for buffered in memtable.buffered_rows(view.txn.base()) {
        buffered.ok().and_then(|(row_key, stored)| add(row_key, stored)).ok_or(Stop::Unproven)?;
    }

    // K9: the sorted pointers are exactly the keys of the blobs.
    let mut pointers = pointers.finish().map_err(|_| Stop::Unproven)?;
    visit(pages, "meta", |key, stored| {
        if blob::is_other_record(key) {
            return Some(());
        }
        let blob = Pointer::parse(key)?;
        let pointer = pointers.pop().ok()?.filter(|pointer| pointer.number == blob.number())?;
        rows.add(&pointer.key, stored).ok()
    })?;
    let is_complete = matches!(pointers.pop(), Ok(None)) && rows.finish().is_ok();
    if is_complete { Ok(()) } else { Err(Stop::Unproven) }
}

/// Checks the pages of a table, and passes its rows to `accept` until that rejects one.
fn visit(
    pages: &mut TableCheck<'_>,
    name: &str,
    mut accept: impl FnMut(&[u8], &[u8]) -> Option<()>,
) -> Result<(), Stop> {
    let mut accepted = Some(());
    let mut each = |key: &[u8], value: &[u8]| accepted = accepted.and_then(|()| accept(key, value));
    pages.check(name, &mut each).map_err(Stop::Damaged)?;
    accepted.ok_or(Stop::Unproven)
}
