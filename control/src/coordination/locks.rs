//! Fair locks, built from a lease, a transaction and a watch.
//!
//! A contender writes the row `name/<lease>` under its lease. The row with the lowest creation
//! revision holds the lock, and that revision is its fencing token. Each waiter watches only its
//! predecessor, so a release wakes one of them.
//!
//! # Invariants
//!
//! * LOCK-1: a contender is told that it holds the lock only by a read that shows its own row first
//!   in the queue. Its lease may have expired while it waited.
//! * LOCK-2: a request that does not wait is decided by the queue at the revision at which it
//!   joined. Otherwise a retry could get the lock while a slow first attempt leaves the queue.
//! * LOCK-4: a request whose client has left withdraws only if no retry has reported its place.
//!   Both first write under the same request id, so the log lets only one of them run.
//! * LOCK-5: a request that finds its row in the queue needs no space, but uses up the id of its
//!   put. Otherwise a delayed attempt could join again after the unlock.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use failpoints::InjectedBug;
use futures::{StreamExt, TryStreamExt};
use tokio::time::{sleep, timeout_at};

use api::action::{Action, LeaseOp, Scope};
use api::query::{LockFilter, LockPage, Read, ReadOutput};
use api::row::{KeyRange, LeaseId, Lifetime, Row};
use api::service::{
    Ack, Applied, Call, Granted, Holder, Holders, Leader, Leases, LockLease, LockName, LockRequest,
    LockState, Locks, RequestError, Transaction, Watch, WatchRequest,
};
use api::txn::{Compare, Keep, OpResult, Operand, RangeRead, Relation, Txn, TxnOp, TxnOutcome};
use api::watch::EventKind;
use api::{Condition, Operation, limits};
use runtime::detached;

use super::{Steps, observe, transaction};
use crate::Control;

/// The pause before the queue is read again after a watch has failed.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The version of a row that does not exist.
const NO_ROW: u64 = 0;

/// The contenders for a lock at one revision, in order: each one's token and key.
pub(super) struct Queue {
    pub(super) contenders: BTreeSet<(u64, Bytes)>,
    pub(super) revision: u64,
}

/// What [`Control::join`] has found.
struct Joined {
    /// Whether the contender had no row.
    was_absent: bool,
    /// Whether it has written one.
    wrote_row: bool,
    revision: u64,
    replay: bool,
}

/// Which rows under a lock's prefix are its contenders.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    /// A key with a further `/` belongs to another lock, so lock `a/b` does not block lock `a`.
    Children,
    /// All rows, as in etcd.
    Descendants,
}

impl Locks for Control {
    async fn lock(&self, call: Call, request: LockRequest) -> Result<LockState, RequestError> {
        let collection = request.lock.collection.clone();
        let steps = Steps::new(call);
        let is_new = matches!(request.lease, LockLease::New(_));
        let (lease, is_queued) = match request.lease.clone() {
            LockLease::New(grant) => {
                (self.grant_lease(steps.write_step("grant"), collection, grant).await?, false)
            }
            // This renewal does not wait for others, because the lock would wait with it.
            LockLease::Existing(id) => {
                let renewal = self.change_lease(steps.read(), &collection, LeaseOp::Renew(id));
                let lookup = Box::pin(self.is_queued(&steps, &request.lock, id));
                let (renewed, is_queued) = futures::join!(renewal, lookup);
                (renewed?, is_queued?)
            }
        };
        // After the first write, only a failure that leaves nothing behind is "not applied".
        let unknown = |error: RequestError| match error {
            RequestError::Locked | RequestError::NoSuchLease { .. } => error,
            _ if error.applied() == Applied::Unknown => error,
            _ => steps.unknown(),
        };
        let joined = self.join(steps.write_step("join"), &request, lease.id, is_queued).await;
        let mut joined = joined.map_err(|error| if is_new { unknown(error) } else { error })?;
        // The row was deleted after the lookup.
        if joined.was_absent && !joined.wrote_row {
            let rejoin = self.join(steps.write_step("rejoin"), &request, lease.id, false);
            joined = Box::pin(rejoin).await?;
        }

        // A client that leaves never learns of a new lease, so it could not release the lock.
        let may_be_retried = steps.call.request_id.is_some();
        let may_withdraw = is_new && (request.wait || !may_be_retried);
        let key = request.lock.key(lease.id);
        let acquire = Box::pin(self.acquire(&steps, &request, lease, &joined));
        if !may_withdraw {
            return acquire.await.map_err(unknown);
        }
        if may_be_retried && joined.replay {
            let kept = self.delete_version(&steps, &request.lock, key, NO_ROW).await;
            if !kept.map_err(unknown)? {
                let rejoin = self.join(steps.write_step("rejoin"), &request, lease.id, false);
                Box::pin(rejoin).await.map_err(unknown)?;
            }
            return acquire.await.map_err(unknown);
        }
        if let Some(state) = detached::while_awaited(acquire).await {
            return state.map_err(unknown);
        }

        self.delete_version(&steps, &request.lock, key, joined.revision).await.map_err(unknown)?;
        Err(steps.unknown())
    }

    async fn unlock(
        &self,
        call: Call,
        lock: LockName,
        lease: LeaseId,
    ) -> Result<Ack, RequestError> {
        let steps = Steps::new(call);
        if self.router.resolve(steps.read(), &lock.collection).await?.is_none() {
            return Ok(Ack { replay: false });
        }
        let delete = TxnOp::Delete { range: KeyRange::key(lock.key(lease)), previous: false };
        let txn = valid(&lock, Txn { then: vec![delete], ..Txn::default() });
        let deleted = transaction::run(&self.router, steps.write(), &txn).await?;
        Ok(Ack { replay: deleted.replay })
    }

    async fn lock_holder(
        &self,
        call: Call,
        lock: LockName,
    ) -> Result<Option<Holder>, RequestError> {
        let steps = Steps::new(call);
        let Some(queue) = self.read_queue(&steps, &lock, Depth::Children, None).await? else {
            return Ok(None);
        };
        self.read_leader(steps.read(), &lock, &queue).await.map(holder)
    }

    async fn list_locks(
        &self,
        call: Call,
        collection: String,
        filter: LockFilter,
    ) -> Result<LockPage, RequestError> {
        match self.read_ordered(call, &collection, Read::Locks(filter)).await? {
            Some((ReadOutput::Locks(page), _)) => Ok(page),
            _ => Ok(LockPage::default()),
        }
    }

    async fn observe_lock(&self, call: Call, lock: LockName) -> Result<Holders, RequestError> {
        let leaders = observe::open(self.shared(), call, lock, Depth::Children).await?;
        Ok(leaders.map_ok(holder).boxed())
    }
}

impl Control {
    async fn is_queued(
        &self,
        steps: &Steps,
        lock: &LockName,
        lease: LeaseId,
    ) -> Result<bool, RequestError> {
        let read = Read::Rows(RangeRead { keys_only: true, ..RangeRead::key(lock.key(lease)) });
        let found = self.read_ordered(steps.read(), &lock.collection, read).await?;
        Ok(matches!(found, Some((ReadOutput::Rows { rows, .. }, _)) if !rows.is_empty()))
    }

    /// Writes the contender's row unless it exists. If it `is_queued`, this only checks that.
    async fn join(
        &self,
        call: Call,
        request: &LockRequest,
        lease: LeaseId,
        is_queued: bool,
    ) -> Result<Joined, RequestError> {
        let key = request.lock.key(lease);
        let value = request.value.clone();
        let range = KeyRange::key(key.clone());
        let relation = Relation::Equal;
        let operation = Operation::Put { key, value, condition: Condition::Always };
        let mut txn = Txn {
            compare: vec![Compare { range, relation, operand: Operand::Created(0) }],
            then: vec![TxnOp::Write {
                keep: Keep::NOTHING,
                operation,
                lifetime: Lifetime::Lease(lease),
                previous: false,
            }],
            otherwise: Vec::new(),
        };

        // Without its put, the transaction is admitted on a full disk and beyond a quota (LOCK-5).
        let name = &request.lock.collection;
        let fingerprint = Action::Txn(txn.clone()).fingerprint(name);
        if is_queued {
            txn.then.clear();
        }

        let (executed, _) =
            self.router.submit_as(call, name, fingerprint, Action::Txn(txn)).await?;
        let outcome = TxnOutcome::decode(&executed.outcome);
        let outcome = outcome.map_err(|_| RequestError::from_outcome(&executed.outcome))?;
        Ok(Joined {
            was_absent: outcome.succeeded(),
            wrote_row: outcome.changed,
            revision: outcome.revision,
            replay: executed.replay,
        })
    }

    /// Deletes the contender's row if it has this version. Only the first such call of all attempts
    /// of a request runs, so one with [`NO_ROW`] keeps the row (LOCK-4). Returns whether it ran.
    async fn delete_version(
        &self,
        steps: &Steps,
        lock: &LockName,
        key: Bytes,
        version: u64,
    ) -> Result<bool, RequestError> {
        let txn = valid(lock, delete_if_version(key, version));
        match Box::pin(transaction::run(&self.router, steps.write_step("withdraw"), &txn)).await {
            Ok(_) => Ok(true),
            Err(RequestError::IdReused) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Waits for the contender's turn, or leaves the queue if it is not to wait.
    async fn acquire(
        &self,
        steps: &Steps,
        request: &LockRequest,
        lease: Granted,
        joined: &Joined,
    ) -> Result<LockState, RequestError> {
        let lock = &request.lock;
        let key = request.lock.key(lease.id);
        let state = |token| LockState {
            lease: lease.id,
            ttl_ms: lease.ttl_ms,
            key: key.clone(),
            token,
            replay: joined.replay,
        };

        // The caller needs time to receive the response, and to renew its lease with the next call.
        let deadline = steps.started
            + (steps.call.timeout * 3 / 4).min(Duration::from_millis(lease.ttl_ms / 3));
        let mut token = None;
        let mut revision = (!request.wait).then_some(joined.revision);
        loop {
            let queue = self
                .read_queue(steps, lock, Depth::Children, revision)
                .await?
                .ok_or(RequestError::NoSuchLease { id: lease.id })?;
            let own =
                queue.contenders.iter().find(|(_, other)| *other == key).map(|(token, _)| *token);
            token = own.or(token.filter(|_| InjectedBug::LockWithoutOwnRow.is_active()));
            let ahead = token
                .map(|token| queue.contenders.range(..(token, key.clone())).next_back().cloned());
            // Otherwise the memory of a queue's waiters would be quadratic in their number.
            drop(queue.contenders);

            match ahead {
                // Since the first attempt, the contender may have lost the lock again.
                Some(None) if joined.replay && revision.is_some() => revision = None,
                Some(None) => return Ok(state(token)),
                Some(Some((_, predecessor))) if request.wait => {
                    let deleted = self.wait_for_delete(steps, lock, &predecessor, queue.revision);
                    if timeout_at(deadline, deleted).await.is_err() {
                        return Ok(state(None));
                    }
                }
                // The lease has ended, or the row was deleted. The caller's next request finds out.
                None if request.wait => return Ok(state(None)),
                _ => break,
            }
        }

        let left = match request.lease {
            LockLease::New(_) => self.leave_with_lease(steps, lock, lease.id).await,
            LockLease::Existing(_) if joined.wrote_row => {
                self.unlock(steps.write_step("leave"), lock.clone(), lease.id).await
            }
            LockLease::Existing(_) => return Err(RequestError::Locked),
        };
        match left {
            Ok(_) | Err(RequestError::NoSuchLease { .. }) => Err(RequestError::Locked),
            Err(error) => Err(error),
        }
    }

    /// Leaves the queue, and revokes the lease that the request has granted. If the request is a
    /// retry, other rows may have been bound to that lease, which then stays.
    async fn leave_with_lease(
        &self,
        steps: &Steps,
        lock: &LockName,
        lease: LeaseId,
    ) -> Result<Ack, RequestError> {
        let scope = Scope { prefixes: vec![lock.key(lease)] };
        let call = steps.write_step("leave");
        match self.revoke_lease_within(call, lock.collection.clone(), lease, scope).await {
            Err(RequestError::LeaseOutOfScope) => {
                self.unlock(steps.write_step("unlock"), lock.clone(), lease).await
            }
            revoked => revoked.map(Ack::from),
        }
    }

    /// Returns once `key` was deleted after `revision`, or the watch has failed.
    pub(super) async fn wait_for_delete(
        &self,
        steps: &Steps,
        lock: &LockName,
        key: &Bytes,
        revision: u64,
    ) {
        let request = WatchRequest::after(&lock.collection, KeyRange::key(key.clone()), revision);
        if let Ok(mut messages) = self.watch(steps.read(), request).await {
            while let Some(Ok(message)) = messages.next().await {
                if message.events.iter().any(|event| event.kind != EventKind::Put) {
                    return;
                }
            }
        }
        sleep(RETRY_PAUSE).await;
    }

    /// Reads a lock's queue, now or at `revision`. Returns `None` if the collection does not exist.
    pub(super) async fn read_queue(
        &self,
        steps: &Steps,
        lock: &LockName,
        depth: Depth,
        mut revision: Option<u64>,
    ) -> Result<Option<Queue>, RequestError> {
        let mut range = KeyRange::prefix(lock.prefix());
        let mut contenders = BTreeSet::new();
        let limit = limits::RANGE_ROWS_MAX.try_into().unwrap_or(u32::MAX);
        loop {
            let read =
                Read::Rows(RangeRead { range: range.clone(), revision, limit, keys_only: true });
            let page = self.read_ordered(steps.read(), &lock.collection, read).await?;
            let Some((ReadOutput::Rows { rows, more }, current)) = page else { return Ok(None) };

            let revision = *revision.get_or_insert(current);
            contenders.extend(rows.iter().filter_map(|row| contender(lock, depth, row)));
            match rows.last().filter(|_| more) {
                Some(last) => range = range.after(&last.key),
                None => return Ok(Some(Queue { contenders, revision })),
            }
        }
    }

    /// Reads the row of the first contender, at the queue's revision.
    pub(super) async fn read_leader(
        &self,
        call: Call,
        lock: &LockName,
        queue: &Queue,
    ) -> Result<Leader, RequestError> {
        let revision = queue.revision;
        let Some((_, key)) = queue.contenders.first().cloned() else {
            return Ok(Leader { row: None, revision });
        };
        Ok(Leader { row: self.read_contender(call, lock, key, revision).await?, revision })
    }

    /// Reads one contender's row at `revision`.
    pub(super) async fn read_contender(
        &self,
        call: Call,
        lock: &LockName,
        key: Bytes,
        revision: u64,
    ) -> Result<Option<Row>, RequestError> {
        let (mut rows, _) = self.read_retained(call, lock, RangeRead::key(key), revision).await?;
        Ok(rows.pop())
    }

    /// Reads rows at `revision`, and returns whether more follow.
    pub(super) async fn read_retained(
        &self,
        call: Call,
        lock: &LockName,
        read: RangeRead,
        revision: u64,
    ) -> Result<(Vec<Row>, bool), RequestError> {
        let txn = Txn { then: vec![TxnOp::Read(read)], ..Txn::default() };
        // Unlike a plain read, the results of a transaction ignore a compaction since `revision`.
        let outcome = Some(TxnOutcome { revision, changed: false, branches: vec![true] });
        let found = self.read_ordered(call, &lock.collection, Read::Txn { txn, outcome }).await?;
        let Some((ReadOutput::Txn(mut read), _)) = found else { return Ok(Default::default()) };
        match read.results.pop() {
            Some(OpResult::Read { rows, more }) => Ok((rows, more)),
            _ => Ok(Default::default()),
        }
    }
}

fn holder(leader: Leader) -> Option<Holder> {
    let row = leader.row?;
    Some(Holder { lease: row.lease(), token: row.lineage?.created, key: row.key, value: row.value })
}

/// The token and key of a row below the lock's prefix, if it is a contender.
pub(super) fn contender(lock: &LockName, depth: Depth, row: &Row) -> Option<(u64, Bytes)> {
    let is_child = !row.key.get(lock.name.len() + 1..)?.contains(&b'/');
    let token = row.lineage?.created;
    // The row's own key would keep its whole page in memory.
    (is_child || depth == Depth::Descendants).then(|| (token, Bytes::copy_from_slice(&row.key)))
}

pub(super) fn has_version(key: &Bytes, version: u64) -> Compare {
    let range = KeyRange::key(key.clone());
    Compare { range, relation: Relation::Equal, operand: Operand::Version(version) }
}

pub(super) fn delete_if_version(key: Bytes, version: u64) -> Txn {
    Txn {
        compare: vec![has_version(&key, version)],
        then: vec![TxnOp::Delete { range: KeyRange::key(key), previous: false }],
        otherwise: Vec::new(),
    }
}

pub(super) fn valid(lock: &LockName, txn: Txn) -> Transaction {
    Transaction::new(lock.collection.clone(), txn, limits::VALUE_BYTES_HARD_MAX)
        .expect("the server has checked the lock's name and value")
}
