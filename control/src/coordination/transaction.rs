//! Runs a transaction, and reads its results.
//!
//! A transaction that may write goes through the log, which yields only its revision and branches.
//! Its results are then read from history. A read-only one is evaluated on a single view instead.

use api::action::Action;
use api::collection::Layout;
use api::query::{QueryError, Read, ReadOutput, Reply};
use api::service::{Call, Consistency, RequestError, Transacted, Transaction};
use api::txn::{TxnOutcome, TxnResults};
use api::{GroupId, Unavailable};
use node::Router;
use raft::Target;
use runtime::account::Account;
use runtime::detached;

use super::Steps;

pub(crate) async fn run(
    router: &Router,
    call: Call,
    transaction: &Transaction,
) -> Result<Transacted, RequestError> {
    let name = transaction.collection();
    let txn = transaction.txn();
    let steps = Steps::new(call);
    if txn.is_read_only()
        && let Some(transacted) = evaluate(router, &steps, transaction).await?
    {
        return Ok(transacted);
    }

    let (executed, target) = router.submit(steps.write(), name, Action::Txn(txn.clone())).await?;
    let outcome = TxnOutcome::decode(&executed.outcome);
    let outcome = outcome.map_err(|_| RequestError::from_outcome(&executed.outcome))?;
    let succeeded = outcome.succeeded();
    let revision = outcome.revision;

    // The transaction has committed, so a failed read only omits the results.
    let results = match TxnResults::without_reading(txn, &outcome) {
        Some(results) => Some(results),
        None => {
            let replies = query(router, steps.read(), target, transaction, Some(outcome));
            let replies = detached::while_awaited(Box::pin(replies)).await;
            replies
                .and_then(|replies| replies.ok()?.ok())
                .and_then(results_of)
                .map(|(results, _)| results)
        }
    };

    let results = results.map(|found| found.results);
    let replay = executed.replay;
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
        let outcome = transaction.continued_revision().map(|revision| TxnOutcome {
            revision,
            changed: false,
            branches: vec![true],
        });
        let replies = query(router, steps.read(), target, transaction, outcome);
        match replies.await? {
            Ok(replies) => {
                let (results, revision) = results_of(replies).ok_or(RequestError::NoGroups)?;
                let succeeded = results.succeeded;
                let results = Some(results.results);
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

/// Reads the results of a transaction into the memory of its request.
async fn query(
    router: &Router,
    call: Call,
    target: Target<'_>,
    transaction: &Transaction,
    outcome: Option<TxnOutcome>,
) -> Result<Result<Vec<Reply>, QueryError>, RequestError> {
    // Every replica that has the outcome's revision has the same results.
    let consistency =
        if outcome.is_some() { Consistency::Stale } else { transaction.consistency() };
    let attempt = |timeout| {
        let read = Read::Txn { txn: transaction.txn().clone(), outcome: outcome.clone() };
        router.query(Call { timeout, ..call.clone() }, target, target.shards(), read, consistency)
    };
    let size = |result: &Result<Result<Vec<Reply>, _>, _>| {
        result.iter().flatten().flatten().map(|reply| reply.found.memory_bytes()).sum()
    };

    let account = Account::current()
        .unwrap_or_else(|| Account::new(&router.node.options.memory.responses, 1));
    let Ok(result) = account.read(call.timeout, attempt, size).await else {
        let owner = router.node.cluster()?.meta()?.owner(target.shard(b""));
        return Err(Unavailable::Busy { group: owner.unwrap_or(GroupId::META) }.into());
    };
    result
}

fn results_of(mut replies: Vec<Reply>) -> Option<(TxnResults, u64)> {
    let Reply { found: ReadOutput::Txn(results), revision, .. } = replies.pop()? else {
        return None;
    };
    Some((results, revision))
}
