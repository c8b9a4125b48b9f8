//! The calls of a [`Guard`] for etcd's elections and locks.
//!
//! A waiting candidate counts as a watch, and outlives its guard as a watch does.

use std::sync::Arc;
use std::time::Duration;

use api::auth::Permission::Read;
use api::row::{KeyRange, Row};
use api::service::{Call, Candidate, Leader, LockName, RequestError, Ticket};
use futures::{StreamExt, stream};
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::kv::write_error;
use super::watch::{Cost, Subscription};
use super::{Guard, Guarded};
use crate::activity::Keys;
use crate::call::WatchPermit;
use crate::http::error::HttpError;
use crate::state::ServerState;

/// The pause between attempts to leave a queue.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// A candidate in a queue. It leaves the queue if it is dropped before its turn.
pub(crate) struct Waiter {
    subscription: Subscription,
    /// The call for each read of the queue.
    read: Call,
    withdrawal: Withdrawal,
}

/// Withdraws a ticket when it is dropped.
struct Withdrawal {
    state: Arc<ServerState>,
    ticket: Ticket,
    /// Held until the row is deleted, which bounds the withdrawals that wait for a majority. `None`
    /// once it is the candidate's turn.
    permit: Option<WatchPermit>,
}

impl Guard {
    /// Joins a queue, which requires the same permissions as taking a lock.
    pub(crate) async fn enqueue(
        &self,
        call: Call,
        candidate: Candidate,
    ) -> Result<Waiter, HttpError> {
        let Candidate { lock, key, lease, value } = &candidate;
        let _timer = self.trace.call("lock", &lock.collection, Keys::one(&lock.name));
        let call = self.contend(call, lock, [*lease].into()).await?;
        let permit = self.state.admit_watch(self.pool)?;
        let subscription = self.subscribe(&lock.collection, KeyRange::prefix(lock.prefix()))?;
        let bytes = key.len() + value.as_deref().map_or(0, <[u8]>::len);
        let _queued = self.allowance.take(|quota| &quota.writes, bytes)?;
        self.spend_on_request(bytes);
        let ticket = self.state.service.enqueue(call, candidate).await.map_err(write_error)?;
        let permit = (!ticket.is_first).then_some(permit);
        let withdrawal = Withdrawal { state: Arc::clone(&self.state), ticket, permit };
        let read = self.charged(Call::within(self.state.options.request_timeout));
        Ok(Waiter { subscription, read, withdrawal })
    }

    /// Reads an election's leader, which requires `read` on its prefix.
    pub(crate) async fn election_leader(
        &self,
        call: Call,
        lock: LockName,
    ) -> Result<Leader, HttpError> {
        let _timer = self.trace.call("lock", &lock.collection, Keys::one(&lock.name));
        let queue = KeyRange::prefix(lock.prefix());
        let call =
            self.checked(call, |principal| principal.may_range(Read, &lock.collection, &queue))?;
        let read = |call| self.state.service.election_leader(call, lock.clone());
        let leader = self.metered(call, read, |leader| cost(leader).bytes).await?;
        self.spend_on_response(cost(&leader).bytes);
        Ok(leader)
    }

    /// Streams an election's leader, which requires `read` on its prefix.
    pub(crate) async fn observe_election(
        &self,
        call: Call,
        lock: LockName,
    ) -> Result<Guarded<Leader>, HttpError> {
        let _timer = self.trace.call("lock", &lock.collection, Keys::one(&lock.name));
        let subscription = self.subscribe(&lock.collection, KeyRange::prefix(lock.prefix()))?;
        let open = |call| self.state.service.observe_election(call, lock.clone());
        let leaders = self.metered(self.charged(call), open, |_| 0).await?;
        Ok(subscription.guard(leaders, cost))
    }
}

fn cost(leader: &Leader) -> Cost {
    Cost { bytes: leader.row.as_ref().map_or(0, Row::bytes), events: 0 }
}

impl Waiter {
    /// Waits until the candidate is first, and returns its ticket as of then. Returns `None` if its
    /// row was deleted.
    pub(crate) async fn turn(self) -> Result<Option<Ticket>, HttpError> {
        let Self { subscription, read, mut withdrawal } = self;
        let ticket = withdrawal.ticket.clone();
        if ticket.is_first {
            return Ok(Some(ticket));
        }
        let service = Arc::clone(&withdrawal.state.service);
        let turn = stream::once(async move {
            let revision = service.await_turn(read, ticket.clone()).await?;
            Ok(revision.map(|revision| Ticket { revision, is_first: true, ..ticket }))
        });
        let mut turn = subscription.guard(turn.boxed(), |_| Cost { bytes: 0, events: 0 });
        let ticket = turn.next().await.expect("a guarded stream ends only after an error")?;
        withdrawal.permit = None;
        Ok(ticket)
    }
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        let Some(permit) = self.permit.take() else { return };
        // Without a runtime, the process is ending.
        let Ok(runtime) = Handle::try_current() else { return };

        let state = Arc::clone(&self.state);
        let ticket = self.ticket.clone();
        // This needs no permission, because the waiter may have ended with its credentials.
        let withdraw = async move {
            while let Err(RequestError::Unavailable(_)) =
                state.service.withdraw(ticket.clone()).await
                && !state.draining.is_cancelled()
            {
                sleep(RETRY_PAUSE).await;
            }
            drop(permit);
        };
        self.state.calls.spawn_on(withdraw, &runtime);
    }
}
