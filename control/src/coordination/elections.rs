//! Serves etcd's elections and locks, on the queues of [`locks`](super::locks).
//!
//! A waiter that gives up deletes its row. Its client may already have called again, at another
//! node, and both calls have the same key.
//!
//! # Invariants
//!
//! * LOCK-3: a withdrawal never deletes a row that a later call relies on. It deletes only the
//!   version that its own call wrote, and only a call that had to wait withdraws. A later call
//!   therefore writes the row again, unless the row was first when it was last written.

use tokio::time::sleep;

use api::row::{KeyRange, Lifetime, Row};
use api::service::{
    Call, Candidate, Elections, Leader, Leaders, LockName, RequestError, Response, Ticket,
    Transacted,
};
use api::txn::{Compare, Keep, OpResult, Operand, Relation, Txn, TxnOp};
use api::{Condition, Operation};
use raft::request::INTERNAL_CALL;

use super::locks::{Depth, RETRY_PAUSE, delete_if_version, has_version, valid};
use super::{Steps, observe, transaction};
use crate::Control;

impl Elections for Control {
    async fn enqueue(&self, call: Call, candidate: Candidate) -> Result<Ticket, RequestError> {
        // The key makes this call idempotent. A replayed outcome could grant a lock that was lost.
        let steps = Steps::new(Call { request_id: None, ..call });
        let Candidate { lock, key, value, .. } = &candidate;
        let ticket = |created, revision, is_first| Ticket {
            lock: lock.clone(),
            key: key.clone(),
            created,
            revision,
            is_first,
        };

        let mut existing = None;
        loop {
            let txn = valid(lock, claim(&candidate, existing.as_ref()));
            let done = transaction::run(&self.router, steps.write(), &txn).await?;
            if done.succeeded {
                let created = existing.as_ref().map_or(done.revision, created);
                return Ok(ticket(created, done.revision, claimed_first(&done)));
            }

            existing = self.read_contender(steps.read(), lock, key.clone(), done.revision).await?;
            if let Some(row) = &existing
                && value.as_ref().is_none_or(|value| *value == row.value)
                && self.was_first_when_written(&steps, lock, row).await
            {
                return Ok(ticket(created(row), done.revision, true));
            }
        }
    }

    async fn await_turn(&self, call: Call, ticket: Ticket) -> Result<Option<u64>, RequestError> {
        let Ticket { lock, key, created, .. } = ticket;
        let own = (created, key.clone());
        loop {
            let steps = Steps::new(call.clone());
            let queue = match self.read_queue(&steps, &lock, Depth::Descendants, None).await {
                Ok(Some(queue)) if queue.contenders.contains(&own) => queue,
                Ok(_) => return Ok(None),
                Err(RequestError::Unavailable(_) | RequestError::Compacted { .. }) => {
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
                Err(error) => return Err(error),
            };

            let Some((_, predecessor)) = queue.contenders.range(..&own).next_back().cloned() else {
                return Ok(Some(queue.revision));
            };
            let revision = queue.revision;
            // Otherwise the memory of a queue's waiters would be quadratic in their number.
            drop(queue);
            tokio::select! {
                () = self.wait_for_delete(&steps, &lock, &predecessor, revision) => {}
                () = self.wait_for_delete(&steps, &lock, &key, revision) => {}
            }
        }
    }

    async fn withdraw(&self, ticket: Ticket) -> Result<(), RequestError> {
        // A write would create a dropped collection again.
        if self.router.resolve(INTERNAL_CALL, &ticket.lock.collection).await?.is_none() {
            return Ok(());
        }
        let txn = delete_if_version(ticket.key, ticket.revision);
        transaction::run(&self.router, INTERNAL_CALL, &valid(&ticket.lock, txn)).await.map(drop)
    }

    async fn election_leader(&self, call: Call, lock: LockName) -> Result<Leader, RequestError> {
        let steps = Steps::new(call);
        match self.read_queue(&steps, &lock, Depth::Descendants, None).await? {
            Some(queue) => self.read_leader(steps.read(), &lock, &queue).await,
            None => Ok(Leader::default()),
        }
    }

    fn observe_election(&self, call: Call, lock: LockName) -> impl Response<Leaders> {
        observe::open(self.shared(), call, lock, Depth::Descendants)
    }
}

impl Control {
    /// Returns false, which is always safe, if the history of that revision cannot be read.
    async fn was_first_when_written(&self, steps: &Steps, lock: &LockName, row: &Row) -> bool {
        let read = self.read_queue(steps, lock, Depth::Descendants, Some(row.version)).await;
        let Ok(Some(queue)) = read else { return false };
        queue.contenders.first().is_some_and(|(_, key)| *key == row.key)
    }
}

/// Builds the transaction that writes the candidate's row, if that is still `existing`. Its first
/// operation tests whether no row is ahead.
fn claim(candidate: &Candidate, existing: Option<&Row>) -> Txn {
    let none_ahead = Compare {
        range: KeyRange::prefix(candidate.lock.prefix()),
        // An empty range compares as 0.
        relation: if existing.is_some() { Relation::GreaterOrEqual } else { Relation::Equal },
        operand: Operand::Created(existing.map_or(0, created)),
    };
    let value = candidate.value.as_ref().or(existing.map(|row| &row.value));
    let put = TxnOp::Write {
        operation: Operation::Put {
            key: candidate.key.clone(),
            value: value.cloned().unwrap_or_default(),
            condition: Condition::Always,
        },
        lifetime: Lifetime::Lease(candidate.lease),
        keep: Keep::NOTHING,
        previous: false,
    };

    Txn {
        compare: vec![has_version(&candidate.key, existing.map_or(0, |row| row.version))],
        then: vec![TxnOp::Txn(Txn { compare: vec![none_ahead], ..Txn::default() }), put],
        otherwise: Vec::new(),
    }
}

/// Whether a [`claim`] found no row ahead. Its results need no read, so they are never missing.
fn claimed_first(done: &Transacted) -> bool {
    matches!(done.results.as_deref(), Some([OpResult::Txn(test), ..]) if test.succeeded)
}

fn created(row: &Row) -> u64 {
    row.lineage.unwrap_or_default().created
}
