//! Watches, leases and locks of the in-memory node. It records requests, and follows a [`Script`].

use std::collections::{BTreeMap, VecDeque};

use api::ShardSet;
use api::action::Scope;
use api::load::Load;
use api::query::{Lease, LockFilter, LockPage};
use api::row::LeaseId;
use api::service::{
    Ack, Call, Candidate, Elections, Grant, Granted, Holder, Holders, Leader, Leaders, Leases,
    LockLease, LockName, LockRequest, LockState, Locks, RequestError, Revised, Ticket, Transacted,
    Transaction, Watch, WatchMessage, WatchRequest, WatchStream,
};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use tokio::sync::mpsc::{self, UnboundedSender};

use crate::Fake;

/// A request that the node received. A `String` is the collection's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Received {
    /// A candidate that joins an election.
    Enqueue(Candidate),
    /// A candidate that gives up.
    Withdraw(Ticket),
    /// A transaction.
    Txn(Transaction),
    /// A compaction up to this revision.
    Compact(String, u64),
    /// A step of a bulk load.
    Load(String, Load),
    /// A watch.
    Watch(WatchRequest),
    /// The grant of a lease.
    Grant(String, Grant),
    /// The renewal of a lease.
    Renew(String, LeaseId),
    /// The revocation of a lease.
    Revoke(String, LeaseId),
    /// A request for a lock.
    Lock(LockRequest),
    /// The release of a lock.
    Unlock(LockName, LeaseId),
    /// A watch of a lock's holder.
    Observe(LockName),
    /// A list of locks.
    ListLocks(String, LockFilter),
}

/// What the node responds with. To fail a call, use [`Fake::plan`].
#[derive(Default)]
pub struct Script {
    /// The results of the next transactions.
    pub txns: VecDeque<Transacted>,
    /// The streams of the next watches. Without one, a watch gets progress at cursor `1`, and then
    /// stays quiet.
    pub watches: VecDeque<WatchStream>,
    /// The leases of all collections. Grants and revocations change them, and none expires.
    pub leases: BTreeMap<LeaseId, Lease>,
    /// The tokens of the next lock requests, where `None` stays queued. The default token is 1.
    pub tokens: VecDeque<Option<u64>>,
    /// The holder of every lock.
    pub holder: Option<Holder>,
    /// The response to every list of locks.
    pub locks: LockPage,
    /// The number of leases granted so far. Their ids count from 1.
    granted: u64,
}

impl Script {
    fn grant(&mut self, Grant { id, ttl_ms, owner }: Grant) -> Result<Granted, RequestError> {
        self.granted += 1;
        let id = id.or(LeaseId::new(self.granted)).unwrap();
        if self.leases.contains_key(&id) {
            return Err(RequestError::LeaseExists { id });
        }
        let lease = Lease {
            id,
            ttl_ms,
            remaining_ms: ttl_ms,
            owner,
            rows: 0,
            keys: Vec::new(),
            renewal: 0,
        };
        self.leases.insert(id, lease);
        self.renew(id)
    }

    fn renew(&self, id: LeaseId) -> Result<Granted, RequestError> {
        let lease = self.leases.get(&id).ok_or(RequestError::NoSuchLease { id })?;
        Ok(Granted { id, ttl_ms: lease.ttl_ms, revision: 1, replay: false })
    }
}

impl Fake {
    /// Queues a stream for the next watch, and returns its sender. The stream stays open if the
    /// sender is dropped, and the sender is closed once the watch has ended.
    pub fn next_watch(&self) -> UnboundedSender<Result<WatchMessage, RequestError>> {
        let (sender, stream) = channel();
        self.script.lock().watches.push_back(stream);
        sender
    }

    /// Records a request, even if it then fails, and runs the next planned fault.
    pub(crate) async fn receive(
        &self,
        call: Call,
        request: Received,
    ) -> Result<Option<RequestError>, RequestError> {
        self.received.lock().push(request);
        self.fault(call).await
    }
}

#[expect(clippy::disallowed_methods, reason = "a test sends only what it has scripted")]
fn channel<T: Send + 'static>() -> (UnboundedSender<T>, BoxStream<'static, T>) {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    (sender, stream::poll_fn(move |cx| receiver.poll_recv(cx)).chain(stream::pending()).boxed())
}

fn only<T: Send + 'static>(item: T) -> BoxStream<'static, Result<T, RequestError>> {
    stream::iter([Ok(item)]).chain(stream::pending()).boxed()
}

impl Watch for Fake {
    async fn watch(&self, call: Call, request: WatchRequest) -> Result<WatchStream, RequestError> {
        self.receive(call, Received::Watch(request)).await?;
        let progress =
            WatchMessage { cursor: "1".into(), events: Vec::new(), stalled: ShardSet::default() };
        Ok(self.script.lock().watches.pop_front().unwrap_or_else(|| only(progress)))
    }
}

impl Leases for Fake {
    async fn grant_lease(
        &self,
        call: Call,
        collection: String,
        grant: Grant,
    ) -> Result<Granted, RequestError> {
        let after = self.receive(call, Received::Grant(collection, grant.clone())).await?;
        after.map_or(self.script.lock().grant(grant), Err)
    }

    async fn renew_lease(
        &self,
        call: Call,
        collection: String,
        id: LeaseId,
    ) -> Result<Granted, RequestError> {
        let after = self.receive(call, Received::Renew(collection, id)).await?;
        after.map_or(self.script.lock().renew(id), Err)
    }

    async fn revoke_lease(
        &self,
        call: Call,
        collection: String,
        id: LeaseId,
    ) -> Result<Revised, RequestError> {
        let after = self.receive(call, Received::Revoke(collection, id)).await?;
        self.script.lock().leases.remove(&id).ok_or(RequestError::NoSuchLease { id })?;
        after.map_or(Ok(Revised { revision: 1, replay: false }), Err)
    }

    async fn revoke_lease_within(
        &self,
        call: Call,
        collection: String,
        id: LeaseId,
        scope: Scope,
    ) -> Result<Revised, RequestError> {
        if self.script.lock().leases.get(&id).is_some_and(|lease| !scope.covers(&lease.keys)) {
            return Err(RequestError::LeaseOutOfScope);
        }
        self.revoke_lease(call, collection, id).await
    }

    async fn lease(
        &self,
        call: Call,
        _: String,
        id: LeaseId,
        keys: bool,
    ) -> Result<Lease, RequestError> {
        self.fault(call).await?;
        let found = self.script.lock().leases.get(&id).cloned();
        let lease = found.ok_or(RequestError::NoSuchLease { id })?;
        Ok(if keys { lease } else { Lease { keys: Vec::new(), ..lease } })
    }

    async fn list_leases(&self, call: Call, _: String) -> Result<Vec<Lease>, RequestError> {
        self.fault(call).await?;
        let without_keys = |lease: &Lease| Lease { keys: Vec::new(), ..lease.clone() };
        Ok(self.script.lock().leases.values().map(without_keys).collect())
    }
}

impl Locks for Fake {
    async fn lock(&self, call: Call, request: LockRequest) -> Result<LockState, RequestError> {
        let after = self.receive(call, Received::Lock(request.clone())).await?;
        let mut script = self.script.lock();
        let Granted { id, ttl_ms, .. } = match request.lease {
            LockLease::New(grant) => script.grant(grant)?,
            LockLease::Existing(id) => script.renew(id)?,
        };
        let token = script.tokens.pop_front().unwrap_or(Some(1));
        after.map_or(
            Ok(LockState { lease: id, ttl_ms, key: request.lock.key(id), token, replay: false }),
            Err,
        )
    }

    async fn unlock(
        &self,
        call: Call,
        lock: LockName,
        lease: LeaseId,
    ) -> Result<Ack, RequestError> {
        let after = self.receive(call, Received::Unlock(lock, lease)).await?;
        after.map_or(Ok(Ack { replay: false }), Err)
    }

    async fn lock_holder(&self, call: Call, _: LockName) -> Result<Option<Holder>, RequestError> {
        self.fault(call).await?;
        Ok(self.script.lock().holder.clone())
    }

    async fn list_locks(
        &self,
        call: Call,
        collection: String,
        filter: LockFilter,
    ) -> Result<LockPage, RequestError> {
        self.receive(call, Received::ListLocks(collection, filter)).await?;
        Ok(self.script.lock().locks.clone())
    }

    async fn observe_lock(&self, call: Call, lock: LockName) -> Result<Holders, RequestError> {
        self.receive(call, Received::Observe(lock)).await?;
        Ok(only(self.script.lock().holder.clone()))
    }
}

/// Every candidate waits forever.
impl Elections for Fake {
    async fn enqueue(&self, call: Call, candidate: Candidate) -> Result<Ticket, RequestError> {
        self.receive(call, Received::Enqueue(candidate.clone())).await?;
        let Candidate { lock, key, .. } = candidate;
        Ok(Ticket { lock, key, created: 1, revision: 1, is_first: false })
    }

    async fn await_turn(&self, _: Call, _: Ticket) -> Result<Option<u64>, RequestError> {
        std::future::pending().await
    }

    async fn withdraw(&self, ticket: Ticket) -> Result<(), RequestError> {
        self.received.lock().push(Received::Withdraw(ticket));
        Ok(())
    }

    async fn election_leader(&self, _: Call, _: LockName) -> Result<Leader, RequestError> {
        Ok(Leader::default())
    }

    async fn observe_election(&self, _: Call, _: LockName) -> Result<Leaders, RequestError> {
        Ok(only(Leader::default()))
    }
}
