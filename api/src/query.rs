//! Reads that one replica serves from a single view of its state, and their encoding between nodes.
//!
//! Plain gets and scans have an encoding of their own, in `peer.proto`.

use bytes::{Bytes, BytesMut};

use crate::codec::{Malformed, Reader};
use crate::encode::Encode;
use crate::listing::Delimiter;
use crate::row::{KeyRange, LeaseId, Row};
use crate::txn::{OpResult, RangeRead, Txn, TxnOutcome, TxnResults};
use crate::watch::{Event, Positions};
use crate::{CollectionId, ShardSet, encode_enum, encode_struct};

/// A read of one collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// The collection.
    pub collection: CollectionId,
    /// The shards to read. A replica reads those that it serves.
    pub shards: ShardSet,
    /// What to read.
    pub read: Read,
}

encode_struct!(Query { collection, shards, read });

/// What a [`Query`] reads. Its result is the [`ReadOutput`] variant of the same name, unless the
/// variant says otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read {
    /// The size of the collection and of its history.
    Stats,
    /// The number of rows in a range. Only an ordered collection has past revisions.
    Count {
        /// The keys.
        range: KeyRange,
        /// The revision to count at, or `None` for the current one.
        revision: Option<u64>,
    },
    /// A page of an ordered collection.
    Rows(RangeRead),
    /// The results of a transaction.
    Txn {
        /// The transaction.
        txn: Txn,
        /// How it ran. Without an outcome, it is read-only and is evaluated now.
        outcome: Option<TxnOutcome>,
    },
    /// A page of the leases, in the order of their ids.
    Leases {
        /// The last lease of the previous page.
        after: Option<LeaseId>,
    },
    /// One lease.
    Lease {
        /// The lease.
        id: LeaseId,
        /// Whether to list the keys that are bound to it.
        keys: bool,
    },
    /// The next changes, oldest first.
    Changes {
        /// The keys whose changes are wanted.
        range: KeyRange,
        /// Where to start. Without positions, the result has no events, only the current position.
        after: Option<Positions>,
        /// Whether events include the previous row.
        previous: bool,
    },
    /// A page of an ordered collection with one row for each common prefix, as
    /// [`ReadOutput::Rows`].
    Delimited {
        /// The page.
        read: RangeRead,
        /// What ends a common prefix.
        delimiter: Delimiter,
    },
    /// A page of the locks that are held, in the order of their names.
    Locks(LockFilter),
    /// Like [`Self::Changes`], but it also reads compacted changes that are still stored.
    RetainedChanges {
        /// The keys whose changes are wanted.
        range: KeyRange,
        /// Where to start.
        after: Option<Positions>,
        /// Whether events include the previous row.
        previous: bool,
    },
}

encode_enum!(Read {
    1 => Stats,
    2 => Count { range, revision },
    3 => Rows(read),
    4 => Txn { txn, outcome },
    5 => Leases { after },
    6 => Lease { id, keys },
    7 => Changes { range, after, previous },
    8 => Delimited { read, delimiter },
    9 => Locks(filter),
    14 => RetainedChanges { range, after, previous },
});

/// Selects a page of locks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockFilter {
    /// The names to list.
    pub names: KeyRange,
    /// A lock is listed only if all keys of its queue start with one of these prefixes.
    pub readable: Vec<Bytes>,
    /// The most locks. A page also ends at [`RANGE_BYTES_MAX`](crate::limits::RANGE_BYTES_MAX).
    pub limit: u32,
}

encode_struct!(LockFilter { names, readable, limit });

/// A page of locks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockPage {
    /// The locks, in the order of their names.
    pub locks: Vec<Lock>,
    /// Whether there are locks after these.
    pub more: bool,
}

encode_struct!(LockPage { locks, more });

impl LockPage {
    /// Roughly the memory that the page takes.
    pub fn memory_bytes(&self) -> usize {
        let rows = self.locks.iter().flat_map(|lock| lock.queue.iter().chain([&lock.holder]));
        rows.map(Row::memory_bytes).sum()
    }
}

/// A lock that is held.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lock {
    /// Its name.
    pub name: Bytes,
    /// The holder's row, without its value.
    pub holder: Row,
    /// The rows of the first [`LOCK_WAITERS_LISTED`](crate::limits::LOCK_WAITERS_LISTED) waiters in
    /// the order of the queue, without their values.
    pub queue: Vec<Row>,
    /// The number of all waiters.
    pub waiting: u64,
}

encode_struct!(Lock { name, holder, queue, waiting });

/// A replica's response to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The requested shards that the replica serves, which is never none.
    pub served: ShardSet,
    /// The last log entry that the replica had applied; 0 for a transaction, which needs none.
    pub applied: u64,
    /// The term of that entry; 0 for a transaction.
    pub term: u64,
    /// The current revision of an ordered collection, and 0 for a hashed one.
    pub revision: u64,
    /// The result.
    pub found: ReadOutput,
}

encode_struct!(Reply { served, applied, term, revision, found });

/// The result of a [`Read`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadOutput {
    /// The sizes.
    Stats(Stats),
    /// The number of rows.
    Count(u64),
    /// A page of rows.
    Rows {
        /// The rows, in key order.
        rows: Vec<Row>,
        /// Whether the range has rows after these.
        more: bool,
    },
    /// The results of the transaction.
    Txn(TxnResults),
    /// A page of leases.
    Leases {
        /// The leases, without their keys.
        leases: Vec<Lease>,
        /// Whether there are leases after these.
        more: bool,
    },
    /// The lease, if it exists.
    Lease(Option<Lease>),
    /// A page of changes. It never ends within a version.
    Changes {
        /// The changes, in the order of their versions.
        events: Vec<Event>,
        /// The served shards have no other changes up to this version.
        position: u64,
        /// Whether the replica has changes after the position.
        more: bool,
    },
    /// A page of locks.
    Locks(LockPage),
}

encode_enum!(ReadOutput {
    1 => Stats(stats),
    2 => Count(count),
    3 => Rows { rows, more },
    4 => Txn(results),
    5 => Leases { leases, more },
    6 => Lease(lease),
    7 => Changes { events, position, more },
    8 => Locks(page),
});

impl ReadOutput {
    /// Roughly the memory that the result takes.
    pub fn memory_bytes(&self) -> usize {
        match self {
            Self::Stats(_) | Self::Count(_) => 0,
            Self::Rows { rows, .. } => rows.iter().map(Row::memory_bytes).sum(),
            Self::Txn(done) => done.results.iter().map(OpResult::size).sum(),
            Self::Leases { leases, .. } => leases.iter().map(Lease::memory_bytes).sum(),
            Self::Lease(lease) => lease.as_ref().map_or(0, Lease::memory_bytes),
            Self::Changes { events, .. } => events.iter().map(Event::bytes).sum(),
            Self::Locks(page) => page.memory_bytes(),
        }
    }
}

/// The size of a collection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// The number of rows.
    pub rows: u64,
    /// The length of their keys and values.
    pub bytes: u64,
    /// The size of the history.
    pub history_bytes: u64,
    /// The number of leases.
    pub leases: u64,
    /// The oldest revision of an ordered collection that can be read, and 0 for a hashed one.
    pub oldest_revision: u64,
}

encode_struct!(Stats { rows, bytes, history_bytes, leases, oldest_revision });

impl Stats {
    /// Adds up the replies of a collection's groups to [`Read::Stats`].
    pub fn sum(replies: &[Reply]) -> Self {
        let mut sum = Self::default();
        for reply in replies {
            let ReadOutput::Stats(part) = reply.found else { continue };
            sum.rows += part.rows;
            sum.bytes += part.bytes;
            sum.history_bytes += part.history_bytes;
            sum.leases += part.leases;
            sum.oldest_revision = part.oldest_revision;
        }
        sum
    }
}

/// A lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Its id.
    pub id: LeaseId,
    /// How long it lasts after each renewal.
    pub ttl_ms: u64,
    /// An estimate of the time left. A lease may last longer, for example after a restart.
    pub remaining_ms: u64,
    /// The role that granted it. Empty if auth was disabled.
    pub owner: String,
    /// The number of rows that are bound to it.
    pub rows: u64,
    /// The keys of those rows, if they were asked for.
    pub keys: Vec<Bytes>,
    /// Orders the leases that were renewed in the same millisecond. It is not sent between nodes.
    pub renewal: u64,
}

impl Encode for Lease {
    fn put(&self, to: &mut BytesMut) {
        self.id.put(to);
        self.ttl_ms.put(to);
        self.remaining_ms.put(to);
        self.owner.put(to);
        self.rows.put(to);
        self.keys.put(to);
    }

    fn take(reader: &mut Reader) -> Result<Self, Malformed> {
        Ok(Self {
            id: Encode::take(reader)?,
            ttl_ms: Encode::take(reader)?,
            remaining_ms: Encode::take(reader)?,
            owner: Encode::take(reader)?,
            rows: Encode::take(reader)?,
            keys: Encode::take(reader)?,
            renewal: 0,
        })
    }
}

impl Lease {
    /// Roughly the memory that the lease and its keys take.
    pub fn memory_bytes(&self) -> usize {
        let keys: usize = self.keys.iter().map(|key| size_of::<Bytes>() + key.len()).sum();
        size_of::<Self>() + self.owner.len() + keys
    }
}

/// Why a replica has no result for a [`Query`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryError {
    /// It serves none of the shards.
    NotOwner,
    /// The collection is being dropped, or was dropped.
    Dropping,
    /// One of the shards does not record the collection's history, or not yet.
    NoHistory,
    /// The requested history is gone.
    Compacted {
        /// The oldest revision of an ordered collection that can be read.
        oldest: u64,
    },
    /// The requested revision does not exist yet.
    FutureRevision {
        /// The current revision.
        current: u64,
    },
    /// The transaction compares or returns too much.
    TooLarge,
    /// The transaction names a row that is due to expire, so it must run through the log.
    Due,
    /// The collection has an unfinished bulk load.
    Loading,
}

encode_enum!(QueryError {
    1 => NotOwner,
    2 => Dropping,
    3 => NoHistory,
    4 => Compacted { oldest },
    5 => FutureRevision { current },
    6 => TooLarge,
    7 => Due,
    8 => Loading,
});
