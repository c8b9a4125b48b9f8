//! What a transaction returns.
//!
//! The log yields only a small [`TxnOutcome`], which always fits the memory for retries. The
//! [`TxnResults`] are read from history afterwards, so a retry gets the same ones.

use bytes::Bytes;

use super::{Txn, TxnOp};
use crate::command::Operation;
use crate::encode::Encode;
use crate::outcome::{Outcome, Value, Verdict};
use crate::row::Row;
use crate::{encode_enum, encode_struct};

/// What the state machine reports of a transaction that ran.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnOutcome {
    /// The collection's revision afterwards.
    pub revision: u64,
    /// Whether the transaction created that revision.
    pub changed: bool,
    /// For the transaction and each nested one that ran, in order: whether its compares held.
    pub branches: Vec<bool>,
}

encode_struct!(TxnOutcome { revision, changed, branches });

impl TxnOutcome {
    /// Whether the outermost compares held.
    pub fn succeeded(&self) -> bool {
        self.branches.first() == Some(&true)
    }

    /// Reads it from a stored outcome. An error is the verdict of a transaction that did not run.
    pub fn decode(outcome: &Outcome) -> Result<Self, Verdict> {
        let (Verdict::Done | Verdict::Already, Value::Bytes(bytes)) =
            (outcome.verdict, &outcome.value)
        else {
            return Err(outcome.verdict);
        };
        let branches = Vec::from_bytes(bytes.clone()).map_err(|_| Verdict::Conflict)?;
        Ok(Self { revision: outcome.number, changed: outcome.verdict == Verdict::Done, branches })
    }
}

impl From<TxnOutcome> for Outcome {
    fn from(TxnOutcome { revision, changed, branches }: TxnOutcome) -> Self {
        let verdict = if changed { Verdict::Done } else { Verdict::Already };
        Self { verdict, number: revision, value: Value::Bytes(branches.to_bytes()) }
    }
}

/// The results of the branch that ran.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnResults {
    /// Whether the compares held.
    pub succeeded: bool,
    /// One result for each operation of the branch.
    pub results: Vec<OpResult>,
}

encode_struct!(TxnResults { succeeded, results });

/// The result of one [`TxnOp`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResult {
    /// The result of a read.
    Read {
        /// The rows, in key order.
        rows: Vec<Row>,
        /// Whether the range has rows after these.
        more: bool,
    },
    /// The result of a [`TxnOp::Select`].
    Selected {
        /// The first rows, in key order.
        rows: Vec<Row>,
        /// The number of rows in the range.
        count: u64,
    },
    /// The result of a write. The row's version is the transaction's revision.
    Written {
        /// The new value, after an append or an increment. After a push, it is the counter's.
        value: Option<Bytes>,
        /// The row as it was before, if there was one and the operation asked for it.
        previous: Option<Row>,
    },
    /// The result of a delete.
    Deleted {
        /// How many rows it deleted.
        count: u64,
        /// Those rows, if the operation asked for them.
        previous: Vec<Row>,
    },
    /// The result of a nested transaction.
    Txn(TxnResults),
}

encode_enum!(OpResult {
    1 => Read { rows, more },
    2 => Written { value, previous },
    3 => Deleted { count, previous },
    4 => Txn(results),
    5 => Selected { rows, count },
});

impl OpResult {
    /// The memory that its rows take, which counts towards the limit on results.
    pub fn size(&self) -> usize {
        let of_row = |row: &Row| size_of::<Row>() + row.bytes();
        match self {
            Self::Read { rows, .. }
            | Self::Selected { rows, .. }
            | Self::Deleted { previous: rows, .. } => rows.iter().map(of_row).sum(),
            Self::Written { value, previous } => {
                value.as_ref().map_or(0, Bytes::len) + previous.as_ref().map_or(0, of_row)
            }
            Self::Txn(nested) => nested.results.iter().map(Self::size).sum(),
        }
    }
}

impl TxnResults {
    /// Builds the results of the branches that ran. `result` is called for each operation that is
    /// not a transaction, with its number in the order of execution.
    pub fn collect<'t, E>(
        txn: &'t Txn,
        branches: &[bool],
        mut result: impl FnMut(u16, &'t TxnOp) -> Result<OpResult, E>,
    ) -> Result<Self, E> {
        Self::walk(txn, &mut branches.iter().copied(), &mut 0, &mut result)
    }

    /// Returns the results if they need no read, which is the case for plain puts, and for the
    /// delete of one key that is alone in its branch.
    pub fn without_reading(txn: &Txn, outcome: &TxnOutcome) -> Option<Self> {
        let succeeded = outcome.succeeded();
        if let [TxnOp::Delete { range, previous: false }] = txn.branch(succeeded)
            && range.as_key().is_some()
        {
            let deleted = OpResult::Deleted { count: outcome.changed.into(), previous: Vec::new() };
            return Some(Self { succeeded, results: vec![deleted] });
        }

        let result = |_, op: &TxnOp| match op {
            TxnOp::Write { operation: Operation::Put { .. }, previous: false, .. } => {
                Ok(OpResult::Written { value: None, previous: None })
            }
            _ => Err(()),
        };
        Self::collect(txn, &outcome.branches, result).ok()
    }

    fn walk<'t, E>(
        txn: &'t Txn,
        branches: &mut impl Iterator<Item = bool>,
        number: &mut u16,
        result: &mut impl FnMut(u16, &'t TxnOp) -> Result<OpResult, E>,
    ) -> Result<Self, E> {
        let succeeded = branches.next() == Some(true);
        let mut results = Vec::new();
        for op in txn.branch(succeeded) {
            results.push(match op {
                TxnOp::Txn(nested) => OpResult::Txn(Self::walk(nested, branches, number, result)?),
                op => result(std::mem::replace(number, *number + 1), op)?,
            });
        }
        Ok(Self { succeeded, results })
    }
}
