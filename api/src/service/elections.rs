//! The role of a node that serves etcd's elections and locks.

use bytes::Bytes;
use futures::stream::BoxStream;

use super::{Call, LockName, RequestError, Response};
use crate::row::{LeaseId, Row};

/// Uses the queues of [`Locks`](super::Locks) by etcd's rules: the caller chooses its key, every
/// key under the lock's prefix is a contender, and no call renews a lease.
pub trait Elections {
    /// Puts a candidate into the queue. One that is there already keeps its position.
    fn enqueue(&self, call: Call, candidate: Candidate) -> impl Response<Ticket>;

    /// Waits for a revision at which the ticket's row is first in the queue, and returns it.
    /// Returns `None` once the row is gone. It waits out failures of nodes, and the call's timeout
    /// applies only to each read.
    fn await_turn(&self, call: Call, ticket: Ticket) -> impl Response<Option<u64>>;

    /// Deletes the ticket's row, unless a later call has taken it over.
    fn withdraw(&self, ticket: Ticket) -> impl Response<()>;

    /// Reads the first row of the queue.
    fn election_leader(&self, call: Call, lock: LockName) -> impl Response<Leader>;

    /// Streams that row, like [`Locks::observe_lock`](super::Locks::observe_lock).
    fn observe_election(&self, call: Call, lock: LockName) -> impl Response<Leaders>;
}

/// A request to join a queue. Its key and value must be within the limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The queue. Its name may be empty.
    pub lock: LockName,
    /// The candidate's key, which starts with the lock's prefix.
    pub key: Bytes,
    /// The lease that its row is bound to.
    pub lease: LeaseId,
    /// The value to publish. Without one, an existing row keeps its value.
    pub value: Option<Bytes>,
}

/// A candidate's position in a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The queue.
    pub lock: LockName,
    /// The key of the candidate's row.
    pub key: Bytes,
    /// The revision that created the row.
    pub created: u64,
    /// The revision at which the ticket was issued.
    pub revision: u64,
    /// Whether the row was first at that revision. Such a ticket must not be withdrawn.
    pub is_first: bool,
}

/// The first row of a queue at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leader {
    /// The row, or `None` if the queue is empty.
    pub row: Option<Row>,
    /// The revision.
    pub revision: u64,
}

/// The leaders of an election over time. The stream ends after an error.
pub type Leaders = BoxStream<'static, Result<Leader, RequestError>>;
