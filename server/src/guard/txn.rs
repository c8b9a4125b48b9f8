//! Authorizes transactions.
//!
//! A transaction needs the permissions of both branches, whichever one runs. Its ranges must be
//! wholly permitted, because narrowing them as scans do would falsify its compares.

use api::auth::Permission::{Read, Write};
use api::auth::Role;
use api::service::{Call, RequestError, Row, Transacted, Transaction};
use api::txn::{OpResult, Txn, TxnOp};

use super::{Guard, describe};
use crate::auth::principal::Principal;
use crate::auth::range;
use crate::http::error::HttpError;

impl Guard {
    /// Authorizes and runs a transaction. The result of an append, an increment or a push has no
    /// value if the principal may not read the row (Z3).
    pub(crate) async fn txn(
        &self,
        call: Call,
        transaction: Transaction,
    ) -> Result<Transacted, HttpError> {
        let collection = transaction.collection();
        let txn = transaction.txn();
        let (op, keys) = describe::txn(txn);
        let _timer = self.trace.call(op, collection, keys);

        let _decoded = self.reserve_decoded(txn)?;
        let check = |principal: &Principal| may_run(principal, collection, txn);
        let leases = transaction.leases().collect();
        let call = self.checked_with_leases(call, collection, leases, check).await?;
        let principal = self.principal(transaction.consistency())?;
        let partial = principal.filter(|principal| !principal.role.allows(Read, collection, b""));
        let partial = partial.map(|principal| (principal, transaction.clone()));

        let bytes = txn.bytes();
        let writes = !txn.is_read_only();
        let _permit = self.allowance.take(|quota| &quota.writes, bytes)?;
        self.spend_on_request(bytes);
        let failed = |failure: RequestError| HttpError::from_service(&failure, writes);
        let running = self.account().scope(self.state.service.txn(call, transaction));
        let mut done = running.await.map_err(failed)?;
        self.trace.add_rows(done.results.as_deref().map_or(0, describe::rows));

        done.results.take_if(|results| {
            results.iter().map(OpResult::size).sum::<usize>() > self.result_bytes_max
        });
        if let Some(results) = &mut done.results {
            if let Some((principal, transaction)) = partial {
                let ops = transaction.txn().branch(done.succeeded);
                withhold(&principal.role, transaction.collection(), ops, results);
            }
            self.spend_on_response(size(results));
        }
        Ok(done)
    }
}

fn may_run(principal: &Principal, collection: &str, txn: &Txn) -> Result<(), HttpError> {
    // Even an empty transaction returns the revision.
    principal.may_see(collection)?;
    txn.all_compares()
        .try_for_each(|compare| principal.may_range(Read, collection, &compare.range))?;

    for op in txn.all_ops() {
        match op {
            TxnOp::Read(read) | TxnOp::Select(read) => {
                principal.may_range(Read, collection, &read.range)?
            }
            TxnOp::Write { operation, previous, .. } => {
                principal.may(Write, collection, Some(operation.key()))?;
                if *previous {
                    principal.may(Read, collection, Some(operation.key()))?;
                }
            }
            // Permissions are on prefixes, so one for the counter also covers its entries.
            TxnOp::Push(push) => principal.may(Write, collection, Some(&push.key))?,
            TxnOp::Delete { range, previous } => {
                principal.may_range(Write, collection, range)?;
                if *previous {
                    principal.may_range(Read, collection, range)?;
                }
            }
            TxnOp::Txn(_) => {}
        }
    }
    Ok(())
}

/// Removes the new values of the rows that the role may not read.
fn withhold(role: &Role, collection: &str, ops: &[TxnOp], results: &mut [OpResult]) {
    for pair in ops.iter().zip(results) {
        match pair {
            (TxnOp::Write { operation, .. }, OpResult::Written { value, .. }) => {
                value.take_if(|_| !role.allows(Read, collection, operation.key()));
            }
            (TxnOp::Push(push), OpResult::Written { value, .. }) => {
                value.take_if(|_| !role.allows(Read, collection, &push.key));
            }
            (TxnOp::Txn(txn), OpResult::Txn(nested)) => {
                withhold(role, collection, txn.branch(nested.succeeded), &mut nested.results);
            }
            _ => {}
        }
    }
}

/// Returns the total size of the keys and values in the results.
fn size(results: &[OpResult]) -> usize {
    let sizes = results.iter().map(|result| match result {
        OpResult::Read { rows, .. }
        | OpResult::Selected { rows, .. }
        | OpResult::Deleted { previous: rows, .. } => range::bytes(rows),
        OpResult::Written { value, previous } => {
            value.as_deref().map_or(0, <[u8]>::len) + previous.as_ref().map_or(0, Row::bytes)
        }
        OpResult::Txn(nested) => size(&nested.results),
    });
    sizes.sum()
}
