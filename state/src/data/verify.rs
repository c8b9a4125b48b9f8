//! Checks that a group's tables are consistent with each other.
//!
//! A full check reads and verifies every byte of every data table, recomputes counts and digests,
//! and matches rows and index entries in both directions. Problems are reported, not repaired: a
//! group's source of truth is its snapshot and its log, and an inconsistent state is rebuilt from
//! them.
//!
//! `one_pass` only finds out whether there is a problem, and reads each page once.
//! [`View::verify`] makes the same checks with lookups, and so can describe it.

mod ledger;
pub(crate) mod one_pass;
mod rows;
pub(super) mod system;

use std::ops::Bound;
use std::path::Path;

use api::limits::SHARDS;
use disk::Fault;
use disk::fault::OrFault;

use self::rows::{Coverage, RowCheck};
use super::moves;
use crate::dedup::{self, RowReader};
use crate::format::blob;
use crate::format::counts::Counts;
use crate::format::index;
use crate::format::key;
use crate::format::row::Row;
use crate::format::seal::{self, Record};
use crate::read::view::View;
use crate::rows::table::FoundRow;

/// The most problems that a report describes. Further problems are only counted.
const DESCRIBED_MAX: usize = 100;

/// The result of a consistency check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifyReport {
    /// The counts of all rows together.
    pub total: Counts,
    /// The number of dedup items.
    pub dedup_items: u64,
    /// The number of rows read, across all tables.
    pub rows_read: u64,
    /// The number of problems found.
    pub problems: u64,
    /// Descriptions of the first problems.
    pub described: Vec<String>,
}

impl VerifyReport {
    /// Whether no problem was found.
    pub fn is_sound(&self) -> bool {
        self.problems == 0
    }

    /// Returns a fault if any problem was found. It describes the first problem and counts the
    /// others.
    pub(crate) fn into_fault(self, operation: &'static str, path: &Path) -> Result<Self, Fault> {
        let Some(first) = self.described.first() else { return Ok(self) };
        let more = self.problems - 1;
        let what = if more == 0 { first.clone() } else { format!("{first}; {more} more") };
        Err(Fault::corrupt(operation, path, what))
    }

    fn problem(&mut self, describe: impl FnOnce() -> String) {
        self.problems += 1;
        if self.described.len() < DESCRIBED_MAX {
            self.described.push(describe());
        }
    }
}

impl View {
    /// Checks each table, and the tables against each other. Reads all data, in constant memory.
    ///
    /// An `Err` is a fault of the disk or of a page. Corrupt rows are listed in the report instead.
    pub fn verify(&self) -> Result<VerifyReport, Fault> {
        let mut report = VerifyReport::default();
        let mut check = RowCheck::new(self, None, &mut report);
        let mut pointers = 0;
        for found in self.range(&(Bound::Unbounded, Bound::Unbounded))?.with_blobs() {
            let FoundRow { row_key, stored, blob } = found.or_fault("verify rows", self.path())?;
            pointers += u64::from(blob.is_some());
            check.add(row_key, stored)?;
        }
        let indexed = check.finish()?;

        verify_totals(self, pointers, indexed, &mut report)?;
        verify_counts(self, &mut report)?;
        verify_small_tables(self, &mut report)?;
        Ok(report)
    }

    /// Runs [`Self::verify`], and returns a fault if it finds a problem.
    pub(crate) fn expect_sound(&self) -> Result<(), Fault> {
        self.verify()?.into_fault("check state", self.path()).map(drop)
    }
}

/// Checks that every blob and every index entry belongs to one of the rows that have these.
fn verify_totals(
    view: &View,
    pointers: u64,
    indexed: u64,
    report: &mut VerifyReport,
) -> Result<(), Fault> {
    let blobs = blob::count(&view.tables, &view.txn).or_fault("count blobs", view.path())?;
    if blobs != pointers {
        report.problem(|| format!("K9: {pointers} rows point to {blobs} blobs"));
    }

    // Each indexed row has an entry, and no two rows share one. So if there are as many entries as
    // indexed rows, every entry has a row.
    let entries = view.tables.values.len(&view.txn).or_fault("verify index", view.path())?;
    if !report.is_sound() || entries != indexed {
        return verify_index(view, report);
    }
    report.rows_read += entries;
    Ok(())
}

/// Checks the tables that do not depend on the rows.
pub(crate) fn verify_small_tables(view: &View, report: &mut VerifyReport) -> Result<(), Fault> {
    verify_sealed(view, report)?;
    verify_dedup(view, report)
}

/// Maps a corrupt record to `None`. The check of the record's own table reports it, once.
fn readable<T>(read: Result<T, Fault>) -> Result<Option<T>, Fault> {
    match read {
        Err(fault) if fault.is_corruption() => Ok(None),
        read => read.map(Some),
    }
}

/// Checks that every index entry has its row (K4). Together with [`RowCheck`], this shows that
/// entries and indexed rows match one to one.
fn verify_index(view: &View, report: &mut VerifyReport) -> Result<(), Fault> {
    let mut indexed = Coverage::new(view);
    let entries = view.tables.values.iter(&view.txn);
    for found in entries.or_fault("verify index", view.path())? {
        let (stored_key, stored_value) = found.or_fault("verify index", view.path())?;
        report.rows_read += 1;
        let parsed = index::parse(stored_key, stored_value);
        let (Some((shard, collection, _)), Some(parsed)) = (key::split(stored_key), parsed) else {
            report.problem(|| format!("index entry {} is malformed", hex::encode(stored_key)));
            continue;
        };

        let row_key = key::row(shard, collection, parsed.user_key);
        let stored = view.rows.stored(&view.txn, &row_key);
        let Some(stored) = stored.or_fault("verify index", view.path())? else {
            report.problem(|| format!("K4: index entry {} has no row", hex::encode(stored_key)));
            continue;
        };
        if !indexed.has(collection, &row_key)? {
            report.problem(|| {
                format!("K4: index entry {} belongs to an unindexed row", hex::encode(stored_key))
            });
            continue;
        }

        // The check of the rows has already reported a corrupt row.
        let Ok(row) = Row::open(collection, parsed.user_key, stored) else { continue };
        let entry = index::entry(shard, collection, parsed.user_key, row.value);
        if (&entry.key[..], entry.value) != (stored_key, stored_value) {
            report.problem(|| {
                format!("K4: index entry {} does not match its row", hex::encode(stored_key))
            });
        }
    }
    Ok(())
}

/// Checks that every counts record is readable, and that its collection has rows in its shard.
fn verify_counts(view: &View, report: &mut VerifyReport) -> Result<(), Fault> {
    let counted = view.tables.counts.iter(&view.txn);
    for found in counted.or_fault("verify counts", view.path())? {
        let (key, value) = found.or_fault("verify counts", view.path())?;
        report.rows_read += 1;
        if open_counts(key, value).is_none() {
            report.problem(|| format!("counts {} cannot be read", hex::encode(key)));
        }

        let first = readable(view.rows.keys_after(&view.txn, key, &[], 1))?;
        if first.is_some_and(|keys| keys.is_empty()) {
            report.problem(|| format!("K3: counts {} have no rows", hex::encode(key)));
        }
    }
    Ok(())
}

/// Decodes a record of the table `counts`, unless it is invalid.
fn open_counts(key: &[u8], value: &[u8]) -> Option<Counts> {
    Counts::decode(seal::open(key, value)?).ok().filter(|counts| counts.rows > 0)
}

/// Checks the seals of the small tables, and decodes the records that are rarely read.
fn verify_sealed(view: &View, report: &mut VerifyReport) -> Result<(), Fault> {
    let all = (Bound::Unbounded, Bound::Unbounded);
    let sealed = [
        ("recent", view.tables.recent, all),
        ("indexed", view.tables.indexed, all),
        ("shard", view.tables.shards, all),
        ("fence", view.tables.fences, all),
        // Blobs are checked with their rows.
        ("meta", view.tables.meta, blob::OTHER_RECORDS),
        ("system", view.tables.system, all),
    ];
    for (name, table, keys) in sealed {
        for found in table.range(&view.txn, &keys).or_fault("verify sealed rows", view.path())? {
            let (key, value) = found.or_fault("verify sealed rows", view.path())?;
            report.rows_read += 1;
            if seal::open(key, value).is_none() {
                report.problem(|| format!("{name} row {}: checksum mismatch", hex::encode(key)));
            }
        }
    }

    let decoded = [
        moves::verify(view),
        view.fences().map(drop),
        view.group_time_ms().map(drop),
        view.applied_index().map(drop),
    ];
    for fault in decoded.into_iter().filter_map(Result::err) {
        if !fault.is_corruption() {
            return Err(fault);
        }
        report.problem(|| fault.to_string());
    }

    let fences = view.fences().unwrap_or_default();
    for (collection, _) in fences.into_iter().filter(|(_, fence)| fence.swept) {
        if view.counts(collection).is_ok_and(|counts| counts.rows > 0) {
            report.problem(|| format!("collection {collection} is swept, but has rows"));
        }
    }
    Ok(())
}

/// Checks that dedup rows have valid seals, decode, and are not ahead of the group's time.
fn verify_dedup(view: &View, report: &mut VerifyReport) -> Result<(), Fault> {
    let now_ms = view.group_time_ms().unwrap_or(u64::MAX);
    for found in view.tables.dedup.iter(&view.txn).or_fault("verify dedup rows", view.path())? {
        let (key, value) = found.or_fault("verify dedup rows", view.path())?;
        report.rows_read += 1;
        match seal::open(key, value).and_then(count_items) {
            Some(items) => report.dedup_items += items,
            None => report.problem(|| format!("dedup row {} is corrupt", hex::encode(key))),
        }
        match dedup::parse_key(key) {
            Ok((time_ms, _)) if time_ms > now_ms => {
                report.problem(|| format!("X1: dedup row {} is from the future", hex::encode(key)));
            }
            Ok(_) => {}
            Err(error) => report.problem(|| format!("dedup row {}: {error}", hex::encode(key))),
        }
    }
    Ok(())
}

fn count_items(body: &[u8]) -> Option<u64> {
    let mut row = RowReader::new(body).ok()?;
    let mut items = 0;
    while let Some((_, item)) = row.next().ok()? {
        (item.shard.0 < SHARDS).then_some(())?;
        items += 1;
    }
    Some(items)
}
