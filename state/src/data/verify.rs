//! Checks that a group's tables are consistent with each other.
//!
//! A full check reads and verifies every byte of every data table, recomputes counts and digests,
//! and matches rows and index entries in both directions. Problems are reported, not repaired: a
//! group's source of truth is its snapshot and its log, and an inconsistent state is rebuilt from
//! them.

pub(crate) mod parallel;

use std::ops::Bound;
use std::path::Path;

use api::limits::SHARDS;
use api::row::Attributes;
use api::{CollectionId, RowKind, ShardId};
use disk::Fault;
use disk::fault::OrFault;

use super::moves;
use super::verify_system::{self, HistoryCheck};
use crate::dedup::{self, RowReader};
use crate::format::blob;
use crate::format::counts::Counts;
use crate::format::index;
use crate::format::indexed::Indexed;
use crate::format::key::{self, KeyBounds, Partition};
use crate::format::row::Row;
use crate::format::seal::{self, Record};
use crate::format::shards::{Ownership, Shard};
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
        let all = (Bound::Unbounded, Bound::Unbounded);
        let found = verify_rows(self, &all, &mut report)?;
        verify_totals(self, &found, &mut report)?;
        verify_other_tables(self, &mut report)?;
        Ok(report)
    }

    /// Runs [`Self::verify`], and returns a fault if it finds a problem.
    pub(crate) fn expect_sound(&self) -> Result<(), Fault> {
        self.verify()?.into_fault("check state", self.path()).map(drop)
    }

    /// Checks the rows, index entries and counts of one shard.
    pub(crate) fn verify_shard(
        &self,
        shard: ShardId,
        report: &mut VerifyReport,
    ) -> Result<(), Fault> {
        let first = shard.0.to_be_bytes();
        let next = shard.0.checked_add(1).map(u16::to_be_bytes);
        let past = next.as_ref().map_or(Bound::Unbounded, |next| Bound::Excluded(&next[..]));
        let keys = (Bound::Included(&first[..]), past);
        verify_rows(self, &keys, report)?;
        verify_index(self, &keys, report)?;
        verify_counts(self, &keys, report)
    }

    /// Returns the first shard at or after `shard` that has rows, index entries or counts.
    pub(crate) fn shard_from(&self, shard: ShardId) -> Result<Option<ShardId>, Fault> {
        let from = shard.0.to_be_bytes();
        let keys = &(Bound::Included(&from[..]), Bound::Unbounded);
        let first_of = |key: &[u8]| key.first_chunk().copied().map(u16::from_be_bytes);
        let row = self.range(keys)?.next().transpose().or_fault("verify", self.path())?;
        let mut first = row.and_then(|(key, _)| first_of(key));
        for table in [self.tables.values, self.tables.counts] {
            let mut rows = table.range(&self.txn, keys).or_fault("verify", self.path())?;
            let row = rows.next().transpose().or_fault("verify", self.path())?;
            first = first.into_iter().chain(row.and_then(|(key, _)| first_of(key))).min();
        }
        Ok(first.map(ShardId))
    }

    /// Returns the number of rows in the dedup table.
    pub(crate) fn request_rows(&self) -> Result<u64, Fault> {
        self.tables.dedup.len(&self.txn).or_fault("count requests", self.path())
    }
}

/// The numbers of rows that have a counterpart in another table.
#[derive(Default)]
struct RowTotals {
    indexed: u64,
    blobs: u64,
}

/// Checks that every blob and every index entry belongs to one of the rows that were `found`.
fn verify_totals(view: &View, found: &RowTotals, report: &mut VerifyReport) -> Result<(), Fault> {
    let blobs = blob::count(&view.tables, &view.txn).or_fault("count blobs", view.path())?;
    if blobs != found.blobs {
        report.problem(|| format!("K9: {} rows point to {blobs} blobs", found.blobs));
    }

    // Each indexed row has an entry, and no two rows share one. So if there are as many entries as
    // indexed rows, every entry has a row.
    let entries = view.tables.values.len(&view.txn).or_fault("verify index", view.path())?;
    if !report.is_sound() || entries != found.indexed {
        verify_index(view, &(Bound::Unbounded, Bound::Unbounded), report)?;
    }
    Ok(())
}

/// Checks the tables that need no result of the scan of the rows.
fn verify_other_tables(view: &View, report: &mut VerifyReport) -> Result<(), Fault> {
    verify_counts(view, &(Bound::Unbounded, Bound::Unbounded), report)?;
    verify_sealed(view, report)?;
    verify_dedup(view, None, u64::MAX, report).map(drop)
}

/// Checks that every row has a valid checksum (K1), is in a shard that is present and whose
/// sequence covers its version (K2), is counted (K3), and has an index entry if it is indexed (K4).
fn verify_rows(
    view: &View,
    keys: &KeyBounds<'_>,
    report: &mut VerifyReport,
) -> Result<RowTotals, Fault> {
    let before = report.clone();
    let mut history = HistoryCheck::Digest(0);
    let totals = scan_rows(view, keys, &mut history, report)?;
    if history == HistoryCheck::Digest(0) {
        return Ok(totals);
    }
    *report = before;
    scan_rows(view, keys, &mut HistoryCheck::Lookups, report)
}

fn scan_rows(
    view: &View,
    keys: &KeyBounds<'_>,
    history: &mut HistoryCheck,
    report: &mut VerifyReport,
) -> Result<RowTotals, Fault> {
    let mut indexed = Coverage::new(view);
    let mut totals = RowTotals::default();
    let mut current: Option<(Partition, Counts)> = None;
    let mut known = None;
    let mut is_fenced = false;

    for found in view.range(keys)?.with_blobs() {
        let FoundRow { row_key, stored, blob } = found.or_fault("verify rows", view.path())?;
        totals.blobs += u64::from(blob.is_some());
        report.rows_read += 1;
        let Some((shard, collection, user_key)) = key::split(row_key) else {
            report.problem(|| format!("row {}: key is too short", hex::encode(row_key)));
            continue;
        };

        let partition = Partition { shard, collection };
        if current.is_none_or(|(last, _)| last != partition) {
            close_partition(view, current.take(), report)?;
            current = Some((partition, Counts::default()));
            is_fenced = readable(view.fence(collection.base()))? != Some(None);
        }

        let row = match Row::open(collection, user_key, stored) {
            Ok(row) => row,
            Err(what) => {
                report.problem(|| format!("row {}: {what}", hex::encode(row_key)));
                continue;
            }
        };
        if let Some((_, counts)) = &mut current {
            counts.add(user_key, &row);
        }

        if indexed.has(collection, row_key)? {
            totals.indexed += 1;
            let entry = index::entry(shard, collection, user_key, row.value);
            let found = view.tables.values.get(&view.txn, &entry.key);
            if found.or_fault("verify rows", view.path())? != Some(entry.value) {
                report.problem(|| format!("K4: row {} has no index entry", hex::encode(row_key)));
            }
        }

        let shard_record = match known {
            Some((last, shard_record)) if last == shard => shard_record,
            _ => readable(Shard::read(&view.tables, &view.txn, shard))?,
        };
        known = Some((shard, shard_record));
        if let Some(record) = shard_record {
            let record = record.unwrap_or_default();
            verify_version(record, &row, row_key, report);
            // A sweep deletes the kinds one after another.
            if record.is_served() && !is_fenced {
                verify_system(view, partition, (user_key, &row), history, report)?;
            }
        }
    }

    close_partition(view, current, report)?;
    Ok(totals)
}

/// Looks up which rows are indexed, and caches that for one collection at a time.
struct Coverage<'v> {
    view: &'v View,
    /// The cached collection and its index state. The state is `None` if its record is corrupt,
    /// which is reported once, separately.
    last: Option<(CollectionId, Option<Indexed>)>,
}

impl<'v> Coverage<'v> {
    fn new(view: &'v View) -> Self {
        Self { view, last: None }
    }

    /// Whether this row should have an index entry.
    fn has(&mut self, collection: CollectionId, row_key: &[u8]) -> Result<bool, Fault> {
        if self.last.as_ref().is_none_or(|(last, _)| *last != collection) {
            self.last = Some((collection, readable(self.view.indexed(collection))?));
        }
        let indexed = self.last.as_ref().and_then(|(_, indexed)| indexed.as_ref());
        Ok(indexed.is_some_and(|indexed| indexed.covers(row_key)))
    }
}

/// Maps a corrupt record to `None`. The check of the record's own table reports it, once.
fn readable<T>(read: Result<T, Fault>) -> Result<Option<T>, Fault> {
    match read {
        Err(fault) if fault.is_corruption() => Ok(None),
        read => read.map(Some),
    }
}

/// Checks a system row, or a user row that has some, against the rows that it depends on.
fn verify_system(
    view: &View,
    Partition { shard, collection: id }: Partition,
    (user_key, row): (&[u8], &Row<'_>),
    history: &mut HistoryCheck,
    report: &mut VerifyReport,
) -> Result<(), Fault> {
    let is_plain = id.kind() == Some(RowKind::User) && row.attributes == Attributes::default();
    if is_plain {
        return Ok(());
    }
    let reader = view.reader(Partition { shard, collection: id.base() });
    let found = verify_system::problem(reader, id.kind(), user_key, row, history);
    if let Some(what) = readable(found)?.unwrap_or(Some("it, or a row that it names, is corrupt")) {
        report.problem(|| format!("row {}: {what}", hex::encode(key::row(shard, id, user_key))));
    }
    Ok(())
}

fn verify_version(shard: Shard, row: &Row<'_>, row_key: &[u8], report: &mut VerifyReport) {
    let version = row.version;
    let sequence = shard.sequence;
    if shard.state == Ownership::Absent {
        report.problem(|| format!("row {} is in an absent shard", hex::encode(row_key)));
    } else if version == 0 || version > sequence {
        report.problem(|| {
            format!("K2: row {} has version {version}, not in 1..={sequence}", hex::encode(row_key))
        });
    }
}

/// Compares the recomputed counts of a collection in a shard with the stored ones (K3).
fn close_partition(
    view: &View,
    counted: Option<(Partition, Counts)>,
    report: &mut VerifyReport,
) -> Result<(), Fault> {
    let Some((Partition { shard, collection }, counted)) = counted else { return Ok(()) };
    report.total = report.total.plus(counted);
    let stored = readable(view.shard_counts(shard, collection))?;
    if let Some(stored) = stored.filter(|stored| *stored != counted) {
        let partition = format!("collection {collection} in shard {shard}");
        report.problem(|| format!("K3: {partition}: stored {stored:?}, actual {counted:?}"));
    }
    Ok(())
}

/// Checks that every index entry has its row (K4). Together with `verify_rows`, this shows that
/// entries and indexed rows match one to one.
fn verify_index(view: &View, keys: &KeyBounds<'_>, report: &mut VerifyReport) -> Result<(), Fault> {
    let mut indexed = Coverage::new(view);
    let entries = view.tables.values.range(&view.txn, keys);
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

        // `verify_rows` has already reported a corrupt row.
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
fn verify_counts(
    view: &View,
    keys: &KeyBounds<'_>,
    report: &mut VerifyReport,
) -> Result<(), Fault> {
    let counted = view.tables.counts.range(&view.txn, keys);
    for found in counted.or_fault("verify counts", view.path())? {
        let (key, value) = found.or_fault("verify counts", view.path())?;
        report.rows_read += 1;
        let counts = seal::open(key, value).and_then(|body| Counts::decode(body).ok());
        if counts.is_none_or(|counts| counts.rows == 0) {
            report.problem(|| format!("counts {} cannot be read", hex::encode(key)));
        }

        let first = readable(view.rows.keys_after(&view.txn, key, &[], 1))?;
        if first.is_some_and(|keys| keys.is_empty()) {
            report.problem(|| format!("K3: counts {} have no rows", hex::encode(key)));
        }
    }
    Ok(())
}

/// Checks the seals of the small tables, and decodes the records that are rarely read.
pub(crate) fn verify_sealed(view: &View, report: &mut VerifyReport) -> Result<(), Fault> {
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

/// Checks that dedup rows have valid seals, decode, and are not ahead of the group's time. Reads up
/// to `rows_max` rows that follow `after`, and returns the last key read if more may remain.
pub(crate) fn verify_dedup(
    view: &View,
    after: Option<&[u8]>,
    rows_max: u64,
    report: &mut VerifyReport,
) -> Result<Option<Vec<u8>>, Fault> {
    let now_ms = view.group_time_ms().unwrap_or(u64::MAX);
    let from = after.map_or(Bound::Unbounded, Bound::Excluded);
    let rows = view.tables.dedup.range(&view.txn, &(from, Bound::Unbounded));
    let mut left = rows_max;

    for found in rows.or_fault("verify dedup rows", view.path())? {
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

        left -= 1;
        if left == 0 {
            return Ok(Some(key.to_vec()));
        }
    }
    Ok(None)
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
