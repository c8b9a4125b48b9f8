//! Checks the rows of a state, one at a time.

use api::row::Attributes;
use api::{CollectionId, RowKind};
use disk::Fault;
use disk::fault::OrFault;

use super::ledger::{Ledger, Side};
use super::{VerifyReport, readable, system};
use crate::format::counts::Counts;
use crate::format::index;
use crate::format::indexed::Indexed;
use crate::format::key::{self, Partition};
use crate::format::row::Row;
use crate::format::seal::Record;
use crate::format::shards::{Ownership, Shard};
use crate::read::view::View;

/// Checks that every row has a valid checksum (K1), is in a shard that is present and whose
/// sequence covers its version (K2), is counted (K3), and has an index entry if it is indexed (K4).
///
/// With a ledger, it takes the rows in any order, and reads only the records of shards, fences and
/// indexes. Without one, it takes them in key order, and looks their counterparts up.
pub(super) struct RowCheck<'v> {
    view: &'v View,
    ledger: Option<&'v mut Ledger>,
    report: &'v mut VerifyReport,
    coverage: Coverage<'v>,
    indexed_rows: u64,
    run: Option<Run>,
}

/// The latest rows, as far as they are in one partition.
struct Run {
    partition: Partition,
    counts: Counts,
    /// The shard's record, unless it is corrupt.
    shard: Option<Shard>,
    /// Whether the partition has all its system rows. A sweep deletes the kinds one after another.
    is_complete: bool,
}

impl<'v> RowCheck<'v> {
    pub(super) fn new(
        view: &'v View,
        ledger: Option<&'v mut Ledger>,
        report: &'v mut VerifyReport,
    ) -> Self {
        Self { view, ledger, report, coverage: Coverage::new(view), indexed_rows: 0, run: None }
    }

    /// Checks the encoded row under `row_key`.
    pub(super) fn add(&mut self, row_key: &[u8], stored: &[u8]) -> Result<(), Fault> {
        self.report.rows_read += 1;
        let Some((shard, collection, user_key)) = key::split(row_key) else {
            self.problem(row_key, "key is too short");
            return Ok(());
        };

        let partition = Partition { shard, collection };
        let mut run = match self.run.take_if(|run| run.partition == partition) {
            Some(run) => run,
            None => self.begin_run(partition)?,
        };
        match Row::open(collection, user_key, stored) {
            Ok(row) => {
                run.counts.add(user_key, &row);
                self.check_index(partition, row_key, &row)?;
                if let Some(shard) = run.shard {
                    self.check_version(shard, row_key, &row);
                }
                if run.is_complete {
                    self.check_system(partition, row_key, &row)?;
                }
            }
            Err(what) => self.problem(row_key, what),
        }

        self.run = Some(run);
        Ok(())
    }

    /// Ends the check, and returns the number of rows that should have an index entry.
    pub(super) fn finish(mut self) -> Result<u64, Fault> {
        self.end_run()?;
        Ok(self.indexed_rows)
    }

    fn begin_run(&mut self, partition: Partition) -> Result<Run, Fault> {
        self.end_run()?;

        let view = self.view;
        let shard = readable(Shard::read(&view.tables, &view.txn, partition.shard))?;
        let shard = shard.map(Option::unwrap_or_default);
        let is_fenced = readable(view.fence(partition.collection.base()))? != Some(None);
        let is_complete = shard.is_some_and(|shard| shard.is_served()) && !is_fenced;
        Ok(Run { partition, counts: Counts::default(), shard, is_complete })
    }

    /// Compares the recomputed counts with the stored ones (K3).
    fn end_run(&mut self) -> Result<(), Fault> {
        let Some(Run { partition, counts, .. }) = self.run.take() else { return Ok(()) };
        self.report.total = self.report.total.plus(counts);
        if let Some(ledger) = &mut self.ledger {
            ledger.book_counts(Side::Debit, partition, counts);
            return Ok(());
        }

        let Partition { shard, collection } = partition;
        let stored = readable(self.view.shard_counts(shard, collection))?;
        if let Some(stored) = stored.filter(|stored| *stored != counts) {
            let partition = format!("collection {collection} in shard {shard}");
            self.report
                .problem(|| format!("K3: {partition}: stored {stored:?}, actual {counts:?}"));
        }
        Ok(())
    }

    fn check_index(
        &mut self,
        Partition { shard, collection }: Partition,
        row_key: &[u8],
        row: &Row<'_>,
    ) -> Result<(), Fault> {
        if !self.coverage.has(collection, row_key)? {
            return Ok(());
        }
        self.indexed_rows += 1;

        let entry = index::entry(shard, collection, key::without_prefix(row_key), row.value);
        if let Some(ledger) = &mut self.ledger {
            ledger.book_entry(Side::Debit, &entry.key, entry.value);
            return Ok(());
        }

        let found = self.view.tables.values.get(&self.view.txn, &entry.key);
        if found.or_fault("verify rows", self.view.path())? != Some(entry.value) {
            self.report.problem(|| format!("K4: row {} has no index entry", hex::encode(row_key)));
        }
        Ok(())
    }

    fn check_version(&mut self, shard: Shard, row_key: &[u8], row: &Row<'_>) {
        let version = row.version;
        let sequence = shard.sequence;
        if shard.state == Ownership::Absent {
            self.report.problem(|| format!("row {} is in an absent shard", hex::encode(row_key)));
        } else if version == 0 || version > sequence {
            self.report.problem(|| {
                let row = hex::encode(row_key);
                format!("K2: row {row} has version {version}, not in 1..={sequence}")
            });
        }
    }

    /// Checks a system row, or a user row that has some, against the rows that it depends on.
    fn check_system(
        &mut self,
        Partition { shard, collection: id }: Partition,
        row_key: &[u8],
        row: &Row<'_>,
    ) -> Result<(), Fault> {
        if id.kind() == Some(RowKind::User) && row.attributes == Attributes::default() {
            return Ok(());
        }

        let reader = self.view.reader(Partition { shard, collection: id.base() });
        let keyed = (key::without_prefix(row_key), row);
        let found = system::problem(reader, id.kind(), keyed, self.ledger.as_deref_mut());
        if let Some(what) =
            readable(found)?.unwrap_or(Some("it, or a row that it names, is corrupt"))
        {
            self.problem(row_key, what);
        }
        Ok(())
    }

    fn problem(&mut self, row_key: &[u8], what: &str) {
        self.report.problem(|| format!("row {}: {what}", hex::encode(row_key)));
    }
}

/// Looks up which rows are indexed, and caches that for one collection at a time.
pub(super) struct Coverage<'v> {
    view: &'v View,
    /// The cached collection and its index state. The state is `None` if its record is corrupt,
    /// which is reported once, separately.
    last: Option<(CollectionId, Option<Indexed>)>,
}

impl<'v> Coverage<'v> {
    pub(super) fn new(view: &'v View) -> Self {
        Self { view, last: None }
    }

    /// Whether this row should have an index entry.
    pub(super) fn has(&mut self, collection: CollectionId, row_key: &[u8]) -> Result<bool, Fault> {
        if self.last.as_ref().is_none_or(|(last, _)| *last != collection) {
            self.last = Some((collection, readable(self.view.indexed(collection))?));
        }
        let indexed = self.last.as_ref().and_then(|(_, indexed)| indexed.as_ref());
        Ok(indexed.is_some_and(|indexed| indexed.covers(row_key)))
    }
}
