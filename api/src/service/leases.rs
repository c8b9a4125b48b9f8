//! The roles of a node that grant leases and locks, in ordered collections.

use bytes::Bytes;
use futures::stream::BoxStream;

use super::{Ack, Call, RequestError, Response, Revised};
use crate::action::Scope;
use crate::query::{Lease, LockFilter, LockPage};
use crate::row::LeaseId;

/// Grants leases. Rows that are bound to a lease are deleted together when it ends.
///
/// A lease never ends before its TTL has passed since its last acknowledged renewal was sent.
pub trait Leases {
    /// Grants a lease, and creates the collection as ordered if it does not exist. A retry renews
    /// the lease.
    fn grant_lease(&self, call: Call, collection: String, grant: Grant) -> impl Response<Granted>;

    /// Resets a lease's time left to its TTL. A retry renews it again.
    fn renew_lease(&self, call: Call, collection: String, id: LeaseId) -> impl Response<Granted>;

    /// Ends a lease, and deletes its rows in one revision.
    fn revoke_lease(&self, call: Call, collection: String, id: LeaseId) -> impl Response<Revised>;

    /// Like [`Self::revoke_lease`], but fails with [`RequestError::LeaseOutOfScope`] if that would
    /// delete a row outside `scope`.
    fn revoke_lease_within(
        &self,
        call: Call,
        collection: String,
        id: LeaseId,
        scope: Scope,
    ) -> impl Response<Revised>;

    /// Reads a lease and, if `keys` is set, the keys of its rows.
    fn lease(
        &self,
        call: Call,
        collection: String,
        id: LeaseId,
        keys: bool,
    ) -> impl Response<Lease>;

    /// Lists a collection's leases in the order of their ids, without their keys.
    fn list_leases(&self, call: Call, collection: String) -> impl Response<Vec<Lease>>;
}

/// A request for a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The id that the client chose, if it chose one.
    pub id: Option<LeaseId>,
    /// The TTL, within [`LEASE_TTL_MS`](crate::limits::LEASE_TTL_MS).
    pub ttl_ms: u64,
    /// The role that asks. Empty while auth is disabled.
    pub owner: String,
}

/// A lease that was granted or renewed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Granted {
    /// Its id.
    pub id: LeaseId,
    /// Its TTL.
    pub ttl_ms: u64,
    /// The collection's revision.
    pub revision: u64,
    /// Whether the request had run before, so that this is the result of that run.
    pub replay: bool,
}

/// Grants fair locks with fencing tokens. An election is a lock whose holder publishes a value.
///
/// Each contender has the row `name/<lease>`, bound to its lease. The row that was created first
/// holds the lock, and the revision that created it is the token.
pub trait Locks {
    /// Joins the lock's queue, and reports whether the caller holds the lock.
    fn lock(&self, call: Call, request: LockRequest) -> impl Response<LockState>;

    /// Releases the lock or leaves its queue. It succeeds if the lease has done neither.
    fn unlock(&self, call: Call, lock: LockName, lease: LeaseId) -> impl Response<Ack>;

    /// Returns the lock's holder.
    fn lock_holder(&self, call: Call, lock: LockName) -> impl Response<Option<Holder>>;

    /// Lists a page of the locks that are held. A collection that does not exist counts as empty.
    fn list_locks(
        &self,
        call: Call,
        collection: String,
        filter: LockFilter,
    ) -> impl Response<LockPage>;

    /// Streams the lock's holder: the current one first, and then each change. `None` means that
    /// the lock is free. The last item repeats every few seconds while nothing changes.
    fn observe_lock(&self, call: Call, lock: LockName) -> impl Response<Holders>;
}

/// The holders of a lock over time. The stream ends after an error.
pub type Holders = BoxStream<'static, Result<Option<Holder>, RequestError>>;

/// Names a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockName {
    /// The ordered collection that holds the queue.
    pub collection: String,
    /// The name, of 1 to [`LOCK_NAME_BYTES_MAX`](crate::limits::LOCK_NAME_BYTES_MAX) bytes.
    pub name: Bytes,
}

impl LockName {
    /// What the keys of all contenders start with.
    pub fn prefix(&self) -> Bytes {
        [&self.name[..], b"/"].concat().into()
    }

    /// The key of the contender with this lease.
    pub fn key(&self, lease: LeaseId) -> Bytes {
        [&self.prefix()[..], lease.to_string().as_bytes()].concat().into()
    }
}

/// A request for a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockRequest {
    /// The lock.
    pub lock: LockName,
    /// The lease that holds the caller's place.
    pub lease: LockLease,
    /// The value that observers see while the caller holds the lock. It must be within the node's
    /// limit. A contender that is queued already keeps its first value.
    pub value: Bytes,
    /// Whether to wait in the queue. Otherwise a held lock is [`RequestError::Locked`].
    pub wait: bool,
}

/// The lease of a [`LockRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockLease {
    /// Grants a new lease.
    New(Grant),
    /// Renews this lease. Callers that share a lease share the lock.
    Existing(LeaseId),
}

/// Where a contender stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockState {
    /// Its lease.
    pub lease: LeaseId,
    /// The lease's TTL.
    pub ttl_ms: u64,
    /// Its row.
    pub key: Bytes,
    /// The fencing token, if it holds the lock. Otherwise it is still queued, and must repeat the
    /// request with its lease to stay there.
    pub token: Option<u64>,
    /// Whether an earlier attempt of the request has joined the queue.
    pub replay: bool,
}

/// The holder of a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// Its row.
    pub key: Bytes,
    /// Its lease. A row that was written into the queue by hand may have none.
    pub lease: Option<LeaseId>,
    /// The value that it published.
    pub value: Bytes,
    /// The fencing token, which is higher than that of every earlier holder.
    pub token: u64,
}
