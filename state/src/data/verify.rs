//! Verify: do a group's tables agree with each other?
//!
//! A full scrub: every byte of every data table is read and checked, counts and
//! digests are computed again, and rows and index entries are matched both ways.
//! What is wrong is reported, not repaired: the durable truth of a group is its
//! snapshot and its log, and a state that does not agree is rebuilt from them.

use std::ops::Bound;
use std::path::Path;

use api::limits::SHARDS;
use api::{CollectionId, ShardId};
use disk::Fault;
use disk::fault::OrFault;

use super::counts::Counts;
use super::index;
use super::indexed::Indexed;
use super::moves;
use super::shards::{Ownership, Shard};
use crate::dedup::{self, RowReader};
use crate::key::{self, KeyBounds, Partition};
use crate::row::Row;
use crate::seal::{self, Record};
use crate::tables::Table;
use crate::view::View;

/// Problems that are described; more are only counted.
const DESCRIBED_MAX: usize = 100;

/// What a scrub found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// All rows together.
    pub total: Counts,
    /// Remembered requests.
    pub dedup_items: u64,
    /// Rows of every table that were looked at.
    pub rows_read: u64,
    /// How many things are wrong.
    pub problems: u64,
    /// The first of them, described.
    pub described: Vec<String>,
}

impl Report {
    /// Whether nothing is wrong.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        self.problems == 0
    }

    /// A fault if anything is wrong: the first thing, and how many there are.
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
    /// Checks all tables against themselves and each other. Reads everything;
    /// memory does not grow with the tables. An `Err` is a fault of the storage
    /// below, what is wrong with the bytes is in the report.
    pub fn verify(&self) -> Result<Report, Fault> {
        let mut report = Report::default();
        let all = (Bound::Unbounded, Bound::Unbounded);
        let indexed = verify_rows(self, &all, &mut report)?;
        let entries = self.tables.values.len(&self.txn).or_fault("verify index", self.path())?;
        // Each indexed row has an entry, and no two rows have the same: with as many
        // entries as such rows, no entry is without one.
        if !report.is_sound() || entries != indexed {
            verify_index(self, &all, &mut report)?;
        }
        verify_counts(self, &all, &mut report)?;
        verify_sealed(self, &mut report)?;
        verify_dedup(self, None, u64::MAX, &mut report)?;
        Ok(report)
    }

    /// A fault unless everything is sound.
    pub(crate) fn expect_sound(&self) -> Result<(), Fault> {
        self.verify()?.into_fault("check state", self.path()).map(drop)
    }

    /// Checks the rows, index entries and counts of one shard.
    pub(crate) fn verify_shard(&self, shard: ShardId, report: &mut Report) -> Result<(), Fault> {
        let first = shard.0.to_be_bytes();
        let next = shard.0.checked_add(1).map(u16::to_be_bytes);
        let past = next.as_ref().map_or(Bound::Unbounded, |next| Bound::Excluded(&next[..]));
        let keys = (Bound::Included(&first[..]), past);
        let _indexed = verify_rows(self, &keys, report)?;
        verify_index(self, &keys, report)?;
        verify_counts(self, &keys, report)
    }

    /// The first shard from `shard` on that has anything in these tables.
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

    /// Rows of remembered requests.
    pub(crate) fn request_rows(&self) -> Result<u64, Fault> {
        self.tables.dedup.len(&self.txn).or_fault("count requests", self.path())
    }
}

/// Every row passes its check (K1), is in a shard that is here and whose
/// sequence covers it (K2), is counted (K3), and has its entry if it is indexed (K4).
/// Returns how many are.
fn verify_rows(view: &View, keys: &KeyBounds<'_>, report: &mut Report) -> Result<u64, Fault> {
    let mut indexed = Coverage::new(view);
    let mut indexed_rows = 0;
    let mut current: Option<(Partition, Counts)> = None;
    let mut known = None;
    for found in view.range(keys)? {
        let (row_key, stored) = found.or_fault("verify rows", view.path())?;
        report.rows_read += 1;
        let Some((shard, collection, user_key)) = key::split(row_key) else {
            report.problem(|| format!("row {}: key is short", hex::encode(row_key)));
            continue;
        };
        let partition = (shard, collection);
        if current.is_none_or(|(last, _)| last != partition) {
            close_partition(view, current.take(), report)?;
            current = Some((partition, Counts::default()));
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
            indexed_rows += 1;
            let entry = index::entry(shard, collection, user_key, row.value);
            let found = view.tables.values.get(&view.txn, &entry.key);
            if found.or_fault("verify rows", view.path())? != Some(entry.value) {
                report.problem(|| format!("K4: row {} has no entry", hex::encode(row_key)));
            }
        }
        let its = match known {
            Some((last, its)) if last == shard => its,
            _ => readable(Shard::read(&view.tables, &view.txn, shard))?,
        };
        known = Some((shard, its));
        if let Some(record) = its {
            verify_version(record.unwrap_or_default(), &row, row_key, report);
        }
    }
    close_partition(view, current, report)?;
    Ok(indexed_rows)
}

/// Which rows are indexed, collection by collection.
struct Coverage<'v> {
    view: &'v View,
    /// `None`: what is indexed cannot be read; that is reported once, by itself.
    last: Option<(CollectionId, Option<Indexed>)>,
}

impl<'v> Coverage<'v> {
    fn new(view: &'v View) -> Self {
        Self { view, last: None }
    }

    /// Whether this row has an entry.
    fn has(&mut self, collection: CollectionId, row_key: &[u8]) -> Result<bool, Fault> {
        if self.last.as_ref().is_none_or(|(last, _)| *last != collection) {
            self.last = Some((collection, readable(self.view.indexed(collection))?));
        }
        let indexed = self.last.as_ref().and_then(|(_, indexed)| indexed.as_ref());
        Ok(indexed.is_some_and(|indexed| indexed.covers(row_key)))
    }
}

/// `None` for a damaged record: the check of its own table reports it, once.
fn readable<T>(read: Result<T, Fault>) -> Result<Option<T>, Fault> {
    match read {
        Err(fault) if fault.is_corruption() => Ok(None),
        read => read.map(Some),
    }
}

fn verify_version(shard: Shard, row: &Row<'_>, row_key: &[u8], report: &mut Report) {
    let (version, sequence) = (row.version, shard.sequence);
    if shard.state == Ownership::Absent {
        report.problem(|| format!("row {} is in no served shard", hex::encode(row_key)));
    } else if version == 0 || version > sequence {
        report.problem(|| format!("K2: row {} has {version} of {sequence}", hex::encode(row_key)));
    }
}

/// Compares what was counted of a collection in a shard with what is stored (K3).
fn close_partition(
    view: &View,
    counted: Option<(Partition, Counts)>,
    report: &mut Report,
) -> Result<(), Fault> {
    let Some((partition, counted)) = counted else { return Ok(()) };
    report.total = report.total.plus(counted);
    let stored = readable(view.shard_counts(partition.0, partition.1))?;
    if let Some(stored) = stored.filter(|stored| *stored != counted) {
        let partition = format!("collection {} in shard {}", partition.1, partition.0);
        report.problem(|| format!("K3: {partition} counts {stored:?}, holds {counted:?}"));
    }
    Ok(())
}

/// Every index entry has its row (K4). Together with the rows' own check, entries
/// and indexed rows match one to one.
fn verify_index(view: &View, keys: &KeyBounds<'_>, report: &mut Report) -> Result<(), Fault> {
    let mut indexed = Coverage::new(view);
    let entries = view.tables.values.range(&view.txn, keys);
    for found in entries.or_fault("verify index", view.path())? {
        let (stored_key, stored_value) = found.or_fault("verify index", view.path())?;
        report.rows_read += 1;
        let parsed = index::parse(stored_key, stored_value);
        let (Some((shard, collection, _)), Some(parsed)) = (key::split(stored_key), parsed) else {
            report.problem(|| format!("index entry {} is none", hex::encode(stored_key)));
            continue;
        };
        let row_key = key::row(shard, collection, parsed.user_key);
        let stored = view.rows.stored(&view.txn, &row_key);
        let Some(stored) = stored.or_fault("verify index", view.path())? else {
            report.problem(|| format!("K4: entry {} has no row", hex::encode(stored_key)));
            continue;
        };
        if !indexed.has(collection, &row_key)? {
            report.problem(|| {
                format!("K4: entry {} is of a row that has none", hex::encode(stored_key))
            });
            continue;
        }
        // A row that does not open was reported with the rows.
        let Ok(row) = Row::open(collection, parsed.user_key, stored) else { continue };
        let entry = index::entry(shard, collection, parsed.user_key, row.value);
        if (&entry.key[..], entry.value) != (stored_key, stored_value) {
            report.problem(|| format!("K4: entry {} is not its row's", hex::encode(stored_key)));
        }
    }
    Ok(())
}

/// Counts are of rows that exist: nothing is counted where there is no row.
fn verify_counts(view: &View, keys: &KeyBounds<'_>, report: &mut Report) -> Result<(), Fault> {
    let counted = view.tables.counts.range(&view.txn, keys);
    for found in counted.or_fault("verify counts", view.path())? {
        let (key, value) = found.or_fault("verify counts", view.path())?;
        report.rows_read += 1;
        let counts = seal::open(key, value).and_then(|body| Counts::decode(body).ok());
        if counts.is_none_or(|counts| counts.rows == 0) {
            report.problem(|| format!("counts {} cannot be read", hex::encode(key)));
        }
        let past = key::past_prefix(key);
        let past = past.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut rows = view.range(&(Bound::Included(key), past))?;
        if rows.next().transpose().or_fault("verify counts", view.path())?.is_none() {
            report.problem(|| format!("K3: counts {}, but there is no row", hex::encode(key)));
        }
    }
    Ok(())
}

/// Checks the seals of the small tables, and decodes the records that are seldom read.
pub(crate) fn verify_sealed(view: &View, report: &mut Report) -> Result<(), Fault> {
    let sealed: [(&str, Table); 6] = [
        ("recent", view.tables.recent),
        ("indexed", view.tables.indexed),
        ("shard", view.tables.shards),
        ("fence", view.tables.fences),
        ("meta", view.tables.meta),
        ("system", view.tables.system),
    ];
    for (name, table) in sealed {
        for found in table.iter(&view.txn).or_fault("verify sealed rows", view.path())? {
            let (key, value) = found.or_fault("verify sealed rows", view.path())?;
            report.rows_read += 1;
            if seal::open(key, value).is_none() {
                report.problem(|| format!("{name} row {}: broken seal", hex::encode(key)));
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

/// Dedup rows pass their seals, decode, and are not from the future. Looks at
/// `rows_max` rows behind `after`; returns the last one if there may be more.
pub(crate) fn verify_dedup(
    view: &View,
    after: Option<&[u8]>,
    rows_max: u64,
    report: &mut Report,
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
            None => report.problem(|| format!("dedup row {} is broken", hex::encode(key))),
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
