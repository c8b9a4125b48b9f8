//! Reads the results of a transaction from history, as of each of its operations.
//!
//! A first response and a replay take this same path, so they are equal. It ignores compactions,
//! because the transaction was valid when it ran.

use api::query::QueryError;
use api::row::Row;
use api::txn::{OpResult, RangeRead, Txn, TxnOp, TxnOutcome, TxnResults};
use api::{Operation, RowKind, Verdict};
use disk::Fault;
use runtime::account::{self, OutOfMemory};

use super::{Planner, Stop};
use crate::data::history::past::{Point, end_of};
use crate::format::change::keyed_key;
use crate::rows::partition::PartitionReader;

/// Why there are no results.
pub(crate) enum Failed {
    Query(QueryError),
    Fault(Fault),
}

impl From<Fault> for Failed {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl From<OutOfMemory> for Failed {
    fn from(OutOfMemory: OutOfMemory) -> Self {
        Self::Query(QueryError::TooLarge)
    }
}

/// Reads results from one view.
pub(crate) struct ResultReader<'t> {
    pub(crate) reader: PartitionReader<'t>,
    pub(crate) now_ms: &'t dyn Fn() -> u64,
    /// The limit on the size of all results.
    pub(crate) bytes_max: usize,
}

impl ResultReader<'_> {
    /// Evaluates a read-only transaction on the current state.
    pub(crate) fn evaluate(&self, txn: &Txn) -> Result<TxnResults, Failed> {
        for key in txn.single_keys() {
            let row = self.reader.get(RowKind::User, key)?;
            if row.is_some_and(|row| {
                row.attributes.expiry_ms.is_some() && row.is_due((self.now_ms)())
            }) {
                return Err(Failed::Query(QueryError::Due));
            }
        }

        let mut planner = Planner::new(self.reader, 0);
        planner.plan(txn).map_err(|stop| match stop {
            Stop::Rejected(Verdict::Compacted, oldest) => {
                Failed::Query(QueryError::Compacted { oldest })
            }
            Stop::Rejected(Verdict::FutureRevision, current) => {
                Failed::Query(QueryError::FutureRevision { current })
            }
            Stop::Rejected(..) => Failed::Query(QueryError::TooLarge),
            Stop::Fault(fault) => Failed::Fault(fault),
        })?;

        let revision = planner.metadata.revision;
        self.read(txn, &TxnOutcome { revision, changed: false, branches: planner.branches })
    }

    /// Reads the results of a transaction that ran with this outcome.
    pub(crate) fn read(&self, txn: &Txn, outcome: &TxnOutcome) -> Result<TxnResults, Failed> {
        let metadata = self.reader.rows.summary.metadata(self.reader.partition).unwrap_or_default();
        if outcome.revision > metadata.revision {
            return Err(Failed::Query(QueryError::FutureRevision { current: metadata.revision }));
        }

        let before = |operation| {
            if outcome.changed {
                Some((outcome.revision, operation))
            } else {
                end_of(outcome.revision)
            }
        };
        let mut bytes = 0;
        TxnResults::collect(txn, &outcome.branches, |number, op| {
            let point = match op {
                TxnOp::Read(read) | TxnOp::Select(read) => {
                    read.revision.map_or(before(number), end_of)
                }
                _ => before(number),
            };
            if point.is_some_and(|(version, _)| version <= metadata.trimmed) {
                return Err(Failed::Query(QueryError::Compacted { oldest: metadata.trimmed }));
            }

            let result = self.result(op, point, outcome.changed)?;
            bytes += result.size();
            (bytes <= self.bytes_max).then_some(result).ok_or(Failed::Query(QueryError::TooLarge))
        })
    }

    /// The result of one operation, which ran at `point`.
    fn result(&self, op: &TxnOp, point: Point, changed: bool) -> Result<OpResult, Failed> {
        let row_at = |key: &[u8], point| -> Result<_, Failed> {
            let row = self.reader.row_at(key, point)?.map(|row| row.to_api(key, self.now_ms));
            account::charge(row.as_ref().map_or(0, Row::memory_bytes))?;
            Ok(row)
        };
        let (revision, number) = point.unwrap_or_default();

        Ok(match op {
            TxnOp::Read(read) => {
                let (rows, more) = self.reader.page_at(read, point, self.now_ms)?;
                account::charge(rows.iter().map(Row::memory_bytes).sum())?;
                OpResult::Read { rows, more }
            }
            TxnOp::Select(read) => self.select(read, point)?,
            TxnOp::Write { operation, previous, .. } => {
                let key = operation.key();
                let is_put = matches!(operation, Operation::Put { .. });
                let written = if is_put { None } else { row_at(key, end_of(revision))? };
                let previous = if *previous { row_at(key, point)? } else { None };
                OpResult::Written { value: written.map(|row| row.value), previous }
            }
            TxnOp::Push(push) => {
                let counter = row_at(&push.key, end_of(revision))?;
                OpResult::Written { value: counter.map(|row| row.value), previous: None }
            }
            TxnOp::Delete { previous: with_previous, .. } => {
                let mut count = 0;
                let mut previous = Vec::new();
                let first = keyed_key(revision, number, b"");
                let past = keyed_key(revision, number + 1, b"");
                // Without a change, the point is in a later revision, whose changes are not ours.
                let log = self.reader.changes(&first, Some(&past))?;
                for change in log.take_while(|_| changed) {
                    let key = change?.key;
                    count += 1;
                    previous.extend(if *with_previous { row_at(key, point)? } else { None });
                }
                OpResult::Deleted { count, previous }
            }
            TxnOp::Txn(_) => unreachable!("`TxnResults::collect` descends into transactions"),
        })
    }

    /// Counts a range and reads its first rows. It stops once they exceed the limit on results.
    fn select(&self, read: &RangeRead, point: Point) -> Result<OpResult, Failed> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        let mut more = false;
        let mut charged = Ok(());
        self.reader.visit_at(&read.range, point, |key, mut row| {
            more = rows.len() >= read.limit as usize;
            if !more {
                row.value = if read.keys_only { &[] } else { row.value };
                let row = row.to_api(key, self.now_ms);
                bytes += row.memory_bytes();
                charged = account::charge(row.memory_bytes());
                rows.push(row);
            }
            !more && charged.is_ok() && bytes <= self.bytes_max
        })?;
        charged?;

        let count =
            if more { self.reader.count_at(&read.range, point)? } else { rows.len() as u64 };
        Ok(OpResult::Selected { rows, count })
    }
}
