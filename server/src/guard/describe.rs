//! Describes calls for their request's trace: the operation, the keys, and the number of rows.

use api::Operation;
use api::service::Range;
use api::txn::{OpResult, Txn, TxnOp};

use crate::activity::Keys;
use crate::metrics::requests::NO_OP;

pub(super) fn write(operation: &Operation) -> (&'static str, Keys) {
    match operation {
        // These keys are hashes of values (DIAG-2).
        Operation::PutValue { .. } => ("put", Keys::Unknown),
        Operation::DeleteValue { .. } => ("delete", Keys::Unknown),
        Operation::Put { key, .. }
        | Operation::Delete { key, .. }
        | Operation::Append { key, .. }
        | Operation::Increment { key, .. } => (operation.name(), Keys::one(key)),
    }
}

pub(super) fn scan(range: &Range) -> (&'static str, Keys) {
    match range {
        Range::Keys(bounds) => ("range", Keys::range(&bounds.into())),
        Range::Values(_) => ("range", Keys::Unknown),
        Range::Value(_) => ("find", Keys::Unknown),
    }
}

/// All calls of etcd's API are transactions, so one without a compare counts as its only operation.
pub(super) fn txn(txn: &Txn) -> (&'static str, Keys) {
    if let Some(compare) = txn.compare.first() {
        return ("txn", Keys::range(&compare.range));
    }

    match &txn.then[..] {
        // It reads the revision, for the response to some other request.
        [] => (NO_OP, Keys::Unknown),
        [only] => txn_op(only),
        // This is how etcd's API reads a range with its count.
        [first @ TxnOp::Read(page), TxnOp::Select(count)] if page.range == count.range => {
            txn_op(first)
        }
        [first, ..] => {
            let (_, keys) = txn_op(first);
            ("txn", keys)
        }
    }
}

fn txn_op(op: &TxnOp) -> (&'static str, Keys) {
    match op {
        TxnOp::Read(read) | TxnOp::Select(read) => match read.range.as_key() {
            Some(key) => ("get", Keys::one(key)),
            None => ("range", Keys::range(&read.range)),
        },
        TxnOp::Write { operation, .. } => write(operation),
        TxnOp::Push(push) => ("push", Keys::one(&push.key)),
        TxnOp::Delete { range, .. } => ("delete", Keys::range(range)),
        TxnOp::Txn(nested) => txn(nested),
    }
}

/// Returns the number of rows that a transaction returned, counted or changed.
pub(super) fn rows(results: &[OpResult]) -> u64 {
    let counts = results.iter().map(|result| match result {
        OpResult::Read { rows, .. } => rows.len() as u64,
        OpResult::Selected { count, .. } | OpResult::Deleted { count, .. } => *count,
        OpResult::Written { .. } => 1,
        OpResult::Txn(nested) => rows(&nested.results),
    });
    counts.sum()
}
