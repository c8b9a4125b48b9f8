//! Runs a transaction, and reads its results.
//!
//! A transaction that may write goes through the log, which yields only its revision and branches.
//! Its results are then read from history. A read-only one is evaluated on a single view instead.

use api::action::Action;
use api::collection::Layout;
use api::detached;
use api::query::{QueryError, Read, ReadOutput, Reply};
use api::service::{Call, Consistency, RequestError, Transacted, Transaction};
use api::txn::{TxnOutcome, TxnResults};
use raft::{Router, Target};

use super::Steps;

pub(crate) async fn run(
    router: &Router,
    call: Call,
    transaction: &Transaction,
) -> Result<Transacted, RequestError> {
    let (name, txn, steps) = (transaction.collection(), transaction.txn(), Steps::new(call));
    if txn.is_read_only()
        && let Some(transacted) = evaluate(router, &steps, transaction).await?
    {
        return Ok(transacted);
    }
    let (executed, target) = router.submit(steps.write(), name, Action::Txn(txn.clone())).await?;
    let outcome = TxnOutcome::decode(&executed.outcome);
    let outcome = outcome.map_err(|_| RequestError::from_outcome(&executed.outcome))?;
    let (succeeded, revision) = (outcome.succeeded(), outcome.revision);
    let results = match TxnResults::without_reading(txn, &outcome.branches) {
        Some(results) => Some(results),
        None => {
            // Every replica that has the revision has the same results.
            let read = Read::Txn { txn: txn.clone(), outcome: Some(outcome) };
            let replies =
                router.query(steps.read(), target, target.shards(), read, Consistency::Stale);
            let replies = detached::while_awaited(Box::pin(replies)).await;
            replies
                .and_then(|replies| replies.ok()?.ok())
                .and_then(results_of)
                .map(|(results, _)| results)
        }
    };
    let (results, replay) = (results.map(|it| it.results), executed.replay);
    Ok(Transacted { succeeded, revision, results, replay, route: Some(executed.route) })
}

/// Evaluates a read-only transaction. `None` means that it names an expired row, which only the log
/// can delete.
async fn evaluate(
    router: &Router,
    steps: &Steps,
    transaction: &Transaction,
) -> Result<Option<Transacted>, RequestError> {
    let name = transaction.collection();
    loop {
        let found = router.resolve(steps.read(), name).await?;
        let target = found.map_or(Ok(Target::missing(name, Layout::Ordered)), Target::ordered)?;
        let read = Read::Txn { txn: transaction.txn().clone(), outcome: None };
        let replies =
            router.query(steps.read(), target, target.shards(), read, transaction.consistency());
        match replies.await? {
            Ok(replies) => {
                let (results, revision) = results_of(replies).ok_or(RequestError::NoGroups)?;
                let (succeeded, results) = (results.succeeded, Some(results.results));
                return Ok(Some(Transacted {
                    succeeded,
                    revision,
                    results,
                    replay: false,
                    route: None,
                }));
            }
            Err(QueryError::Due) => return Ok(None),
            Err(QueryError::Dropping) => {
                Box::pin(router.catch_up_with_meta(&*router.node.cluster()?, steps.read())).await?;
            }
            Err(error) => return Err(error.into()),
        }
    }
}

fn results_of(mut replies: Vec<Reply>) -> Option<(TxnResults, u64)> {
    let Reply { found: ReadOutput::Txn(results), revision, .. } = replies.pop()? else {
        return None;
    };
    Some((results, revision))
}
