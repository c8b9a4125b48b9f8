//! A transaction as a request to a node, and its response.

use super::{Consistency, Route};
use crate::limits::TXN_OPS_MAX;
use crate::row::{LeaseId, Lifetime};
use crate::txn::{InvalidTxn, OpResult, Push, Txn, TxnOp};

/// A transaction that is within all limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    collection: String,
    txn: Txn,
    consistency: Consistency,
    continued_revision: Option<u64>,
}

impl Transaction {
    /// Validates a transaction on a collection whose name is valid. `value_bytes_max` is the node's
    /// limit on values, which also bounds the result of an append.
    pub fn new(collection: String, txn: Txn, value_bytes_max: usize) -> Result<Self, InvalidTxn> {
        Self::with_ops_max(collection, txn, value_bytes_max, TXN_OPS_MAX)
    }

    /// Like [`Self::new`], with another limit on the number of operations and of compares.
    pub fn with_ops_max(
        collection: String,
        txn: Txn,
        value_bytes_max: usize,
        ops_max: usize,
    ) -> Result<Self, InvalidTxn> {
        let txn = txn.validated(value_bytes_max, ops_max)?;
        Ok(Self {
            collection,
            txn,
            consistency: Consistency::Linearizable,
            continued_revision: None,
        })
    }

    /// Sets how current the replica must be that evaluates it, if it is read-only.
    #[must_use]
    pub fn with_consistency(self, consistency: Consistency) -> Self {
        Self { consistency, ..self }
    }

    /// How current the replica must be that evaluates it, if it is read-only.
    pub fn consistency(&self) -> Consistency {
        self.consistency
    }

    /// Marks a transaction that has only reads as a later page of a response at `revision`. It then
    /// ignores compactions, because its first page was valid.
    #[must_use]
    pub fn continuing(self, revision: Option<u64>) -> Self {
        Self { continued_revision: revision, ..self }
    }

    /// The revision that was given to [`Self::continuing`].
    pub fn continued_revision(&self) -> Option<u64> {
        self.continued_revision
    }

    /// The collection's name.
    pub fn collection(&self) -> &str {
        &self.collection
    }

    /// The compares and operations.
    pub fn txn(&self) -> &Txn {
        &self.txn
    }

    /// The leases that either branch binds rows to.
    pub fn leases(&self) -> impl Iterator<Item = LeaseId> {
        self.txn.all_ops().filter_map(|op| match op {
            TxnOp::Write { lifetime: Lifetime::Lease(id), .. }
            | TxnOp::Push(Push { lifetime: Lifetime::Lease(id), .. }) => Some(*id),
            _ => None,
        })
    }
}

/// The response to a transaction that ran, whichever branch it took.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transacted {
    /// Whether the compares held.
    pub succeeded: bool,
    /// The collection's revision afterwards; 0 if the collection does not exist.
    pub revision: u64,
    /// One result for each operation of the branch that ran.
    ///
    /// `None` if the transaction committed, but its results could not be read: they were too large,
    /// time ran out, or their history was gone. This must never be shown as empty results.
    pub results: Option<Vec<OpResult>>,
    /// Whether the request had run before, so that this is the result of that run.
    pub replay: bool,
    /// Where the transaction ran, if it went through the log.
    pub route: Option<Route>,
}
