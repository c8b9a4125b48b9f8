//! The errors of client requests. Each has a stable code, and says whether the request took effect.

use crate::collection::Layout;
use crate::id::ShardId;
use crate::limits::{
    COLLECTIONS_MAX, LEASES_MAX, PROXY_CLOCK_LEAD_MAX, PROXY_REQUEST_AGE_MAX,
    TXN_CHANGED_BYTES_MAX, TXN_ROWS_MAX,
};
use crate::outcome::{Outcome, Verdict};
use crate::query::QueryError;
use crate::quota::QuotaUsage;
use crate::row::LeaseId;
use crate::service::{Applied, ErrorCode, Unavailable};

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The node or the group cannot serve the request now.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// An increment found a value that is not a 64-bit integer.
    #[error(
        "the row's value is not a 64-bit integer: expected digits with an optional sign, and no \
         spaces or newline"
    )]
    NotANumber,
    /// The result of an increment does not fit a 64-bit integer.
    #[error("the sum would overflow a signed 64-bit integer, or a push's counter is negative")]
    Overflow,
    /// A write by value found a different value under the key that is derived from it.
    #[error(
        "other bytes are stored under the key derived from this value, because a client wrote to \
         that key directly; delete that key first"
    )]
    ValueKeyConflict,
    /// The value after the write would exceed the limit.
    #[error("the value would be too large: at most {limit} bytes")]
    ValueTooLarge {
        /// The limit in bytes.
        limit: usize,
    },
    /// The request id was already used for a different request. The client must use a new key.
    #[error("this idempotency key was used for another request; use a new key")]
    IdReused,
    /// The request id is too old for the group to know whether the request ran before. The client
    /// must read the data to find out.
    #[error(
        "this request is too old to tell whether it ran before; read the data before you retry"
    )]
    IdExpired,
    /// The request is too old to be deduplicated, or its sender's clock is wrong. The operator
    /// must synchronize the clocks.
    #[error(
        "this request is {age_ms} ms old by its sender's clock, but the accepted range is -{lead} \
         to {most} ms; synchronize the clocks of the proxy and the nodes",
        lead = PROXY_CLOCK_LEAD_MAX.as_millis(),
        most = PROXY_REQUEST_AGE_MAX.as_millis()
    )]
    Untimely {
        /// How long ago the request was first sent. It is negative if the sender's clock is ahead.
        age_ms: i64,
    },
    /// The tenant's request ids take too much of the free space. The client should back off.
    #[error(
        "the request ids of this role or collection take {} MiB, and only {} MiB are free for \
         writes; ids expire within 11 minutes, so write more slowly, or add disk space or \
         storage.map_size",
        held_bytes >> 20,
        spare_bytes >> 20
    )]
    TooManyIds {
        /// The size of the ids that the tenant has added through this node.
        held_bytes: u64,
        /// The space that is left for the group's writes.
        spare_bytes: u64,
    },
    /// The catalogue is full. The operator must drop collections.
    #[error("too many collections: the limit is {limit}; drop some")]
    TooManyCollections {
        /// The maximum number of collections.
        limit: usize,
    },
    /// This cluster did not issue the cursor for this scan, or the row that it points to has
    /// changed so that the start of the next page is unknown. The client must restart the scan.
    #[error(
        "the cursor does not belong to this scan, or the row that it points to has changed; \
         start without one"
    )]
    BadCursor,
    /// The collection is searched by value for the first time, and building its index takes longer
    /// than the request's timeout. The client should retry later.
    #[error("the collection's value index is still being built; try again later")]
    Indexing,
    /// The cluster never had a node of this name.
    #[error("there is no node {name:?}; the nodes are {}", nodes.join(", "))]
    NoSuchNode {
        /// The requested name.
        name: String,
        /// The names of the cluster's nodes.
        nodes: Vec<String>,
    },
    /// The cluster has no data group of this id.
    #[error("there is no data group {gid}; the data groups are {groups:?}")]
    NoSuchGroup {
        /// The requested id.
        gid: u32,
        /// The ids of the cluster's data groups.
        groups: Vec<u32>,
    },
    /// The requested shard map is no longer kept.
    #[error("configuration {number} is no longer kept; {oldest} to {latest} are available")]
    NoSuchMap {
        /// The requested configuration number.
        number: u64,
        /// The oldest number that is kept.
        oldest: u64,
        /// The latest number.
        latest: u64,
    },
    /// The auth store has no role, token or certificate of this name.
    #[error("there is no {what} {name:?}")]
    NoSuch {
        /// `role`, `token` or `certificate`.
        what: &'static str,
        /// The requested name.
        name: String,
    },
    /// The request reads or changes the auth store, but auth is disabled.
    #[error("auth is disabled; an operator can enable it with `rdbctl auth enable`")]
    AuthDisabled,
    /// The cluster has no data group, so it cannot store rows. The operator must add one.
    #[error("the cluster has no data group; add one with `rdbctl group add`")]
    NoGroups,
    /// The shard is moving, and no group served it before the deadline. The client should retry.
    #[error("shard {shard} is moving between two groups; try again, and see `rdbctl moves`")]
    ShardMoving {
        /// The shard that is moving.
        shard: ShardId,
    },
    /// An admin operation or an auth change was rejected. The message says what to do first.
    #[error("{0}")]
    ChangeRefused(String),
    /// A backup failed. The cluster itself is not affected.
    #[error("backup failed: {why}")]
    BackupFailed {
        /// The cause of the failure.
        why: String,
        /// Whether a retry of the call may succeed. If not, the operator must start a new backup.
        retryable: bool,
    },
    /// The request needs a higher cluster version than the cluster has.
    #[error("{}", upgrade_pending_text(nodes))]
    UpgradePending {
        /// The names of the nodes that may run an older release. If there are none, the upgrade
        /// only has to be finished.
        nodes: Vec<String>,
    },
    /// The request needs a collection that exists.
    #[error("there is no collection {name:?}")]
    NoSuchCollection {
        /// The requested name.
        name: String,
    },
    /// The request needs an ordered collection, but this one is hashed.
    #[error(
        "{collection:?} is a hashed collection, but transactions, leases, locks and revisions need \
         an ordered one. Create one with `rdbctl collections create NAME --ordered`, and \
         copy the rows with `rdbctl export` and `rdbctl import`"
    )]
    NeedsOrdered {
        /// The collection's name.
        collection: String,
    },
    /// The collection exists, and has another layout than the one requested.
    #[error(
        "{collection:?} exists with the {} layout, and a layout cannot be changed",
        layout.name()
    )]
    LayoutMismatch {
        /// The collection's name.
        collection: String,
        /// Its layout.
        layout: Layout,
    },
    /// A watch needs history, which this hashed collection does not keep.
    #[error(
        "{collection:?} keeps no history, so it cannot be watched; its administrator can enable \
         that with `rdbctl collections set NAME --history on`"
    )]
    HistoryDisabled {
        /// The collection's name.
        collection: String,
    },
    /// The write would add data to a collection that has used up its quota.
    #[error("{}", usage.describe(collection))]
    QuotaExceeded {
        /// The collection's name.
        collection: Box<str>,
        /// Its quota and size.
        usage: Box<QuotaUsage>,
    },
    /// The history of an ordered collection cannot be disabled.
    #[error("{collection:?} is ordered, so it always keeps history; lower its limits instead")]
    HistoryRequired {
        /// The collection's name.
        collection: String,
    },
    /// The history that the request needs is gone. The client must start from the current state.
    #[error(
        "the requested history is gone{}; read the current rows, and continue from there",
        oldest.map(|oldest| format!(", and the oldest revision is {oldest}")).unwrap_or_default()
    )]
    Compacted {
        /// The oldest revision that can be read, if the collection is ordered.
        oldest: Option<u64>,
    },
    /// The collection that a watch followed was dropped.
    #[error("the collection was dropped")]
    Dropped,
    /// The requested revision does not exist yet.
    #[error("the requested revision is in the future; the current revision is {current}")]
    FutureRevision {
        /// The collection's revision.
        current: u64,
    },
    /// The transaction would read or change too much.
    #[error(
        "a transaction compares, changes or returns at most {TXN_ROWS_MAX} rows or \
         {TXN_CHANGED_BYTES_MAX} bytes; split it, or delete a large prefix in steps with \
         `rdbctl del --prefix COLLECTION PREFIX`"
    )]
    TxnTooLarge,
    /// The lease never existed, has expired, or was revoked.
    #[error("there is no lease {id}; it may have expired")]
    NoSuchLease {
        /// The requested lease.
        id: LeaseId,
    },
    /// A lease with the chosen id exists.
    #[error("lease {id} exists already")]
    LeaseExists {
        /// The chosen id.
        id: LeaseId,
    },
    /// The lease could no longer be revoked in one transaction.
    #[error(
        "a lease binds at most {TXN_ROWS_MAX} rows or {TXN_CHANGED_BYTES_MAX} bytes; use another"
    )]
    LeaseFull,
    /// The lease binds a row that the caller may not delete.
    #[error("the lease binds a row that the caller may not delete")]
    LeaseOutOfScope,
    /// The collection has the maximum number of leases.
    #[error("a collection has at most {LEASES_MAX} leases; revoke some, or let rows share one")]
    TooManyLeases,
    /// Another lease holds the lock, and the request was not to wait.
    #[error("the lock is held by another lease")]
    Locked,
    /// A put was to keep the value or the lease of a row that does not exist.
    #[error("the key does not exist, so it has no value, TTL or lease to keep")]
    NoSuchKey,
    /// A push would create a key that exists, or that another operation changes.
    #[error(
        "entry {number} of a push exists, or another operation changes its key; keep the counter \
         at or above its last entry"
    )]
    KeyTaken {
        /// The entry's number.
        number: u64,
    },
    /// The collection has an unfinished bulk load.
    #[error(
        "the collection is being imported; if that import has ended, drop the collection with \
         `rdbctl collections drop NAME`, and import it again"
    )]
    Loading,
    /// A bulk load was to start in a collection that has been written.
    #[error(
        "the collection has been written, but an import that keeps revisions needs a new one; \
         choose another name, or drop it with `rdbctl collections drop NAME`"
    )]
    NotEmpty,
}

impl From<QueryError> for RequestError {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::Dropping => Self::Dropped,
            QueryError::NoHistory => Self::Compacted { oldest: None },
            QueryError::Compacted { oldest } => {
                Self::Compacted { oldest: (oldest > 0).then_some(oldest) }
            }
            QueryError::FutureRevision { current } => Self::FutureRevision { current },
            QueryError::TooLarge => Self::TxnTooLarge,
            QueryError::Loading => Self::Loading,
            // The router handles both by itself. If one gets here, a retry resolves it.
            QueryError::NotOwner | QueryError::Due => {
                Unavailable::Busy { group: crate::GroupId::META }.into()
            }
        }
    }
}

impl RequestError {
    /// The error of a full catalogue.
    pub const TOO_MANY_COLLECTIONS: Self = Self::TooManyCollections { limit: COLLECTIONS_MAX };

    /// Converts the outcome of a transaction, lease operation or compaction that has no result.
    pub fn from_outcome(outcome: &Outcome) -> Self {
        let number = outcome.number;
        match (outcome.verdict, LeaseId::new(number)) {
            (Verdict::NoSuchLease, Some(id)) => Self::NoSuchLease { id },
            (Verdict::LeaseFull, _) => Self::LeaseFull,
            (Verdict::Compacted, _) => Self::Compacted { oldest: Some(number) },
            (Verdict::FutureRevision, _) => Self::FutureRevision { current: number },
            (Verdict::NotANumber, _) => Self::NotANumber,
            (Verdict::Overflow, _) => Self::Overflow,
            (Verdict::NoSuchKey, _) => Self::NoSuchKey,
            (Verdict::KeyTaken, _) => Self::KeyTaken { number },
            (Verdict::Loading, _) => Self::Loading,
            (Verdict::TooLarge, None) => Self::TxnTooLarge,
            (Verdict::TooLarge, _) => {
                Self::ValueTooLarge { limit: usize::try_from(number).unwrap_or(usize::MAX) }
            }
            (Verdict::NotFound, _) => Self::Dropped,
            // The command may have taken effect, but its result is not known.
            _ => Self::IdExpired,
        }
    }

    /// Returns whether the failed write may have taken effect.
    pub fn applied(&self) -> Applied {
        match self {
            Self::Unavailable(cause) => cause.applied(),
            Self::NotANumber
            | Self::Overflow
            | Self::ValueKeyConflict
            | Self::ValueTooLarge { .. }
            | Self::IdReused
            | Self::Untimely { .. }
            | Self::TooManyCollections { .. }
            | Self::TooManyIds { .. }
            | Self::BadCursor
            | Self::Indexing
            | Self::NoSuchNode { .. }
            | Self::NoSuchGroup { .. }
            | Self::NoSuchMap { .. }
            | Self::NoSuch { .. }
            | Self::AuthDisabled
            | Self::NoGroups
            | Self::ShardMoving { .. }
            | Self::ChangeRefused(_)
            | Self::BackupFailed { .. }
            | Self::UpgradePending { .. }
            | Self::NoSuchCollection { .. }
            | Self::NeedsOrdered { .. }
            | Self::LayoutMismatch { .. }
            | Self::HistoryDisabled { .. }
            | Self::HistoryRequired { .. }
            | Self::QuotaExceeded { .. }
            | Self::Compacted { .. }
            | Self::Dropped
            | Self::FutureRevision { .. }
            | Self::TxnTooLarge
            | Self::NoSuchLease { .. }
            | Self::LeaseExists { .. }
            | Self::LeaseFull
            | Self::LeaseOutOfScope
            | Self::TooManyLeases
            | Self::Locked
            | Self::NoSuchKey
            | Self::KeyTaken { .. }
            | Self::Loading
            | Self::NotEmpty => Applied::No,
            // An earlier attempt under this id may have run.
            Self::IdExpired => Applied::Unknown,
        }
    }

    /// Returns the error's stable code, as used in responses, logs and metrics.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unavailable(cause) => cause.code(),
            Self::NotANumber => ErrorCode::NotANumber,
            Self::Overflow => ErrorCode::Overflow,
            Self::ValueKeyConflict => ErrorCode::ValueKeyConflict,
            Self::ValueTooLarge { .. } | Self::TxnTooLarge | Self::LeaseFull => ErrorCode::TooLarge,
            Self::IdReused => ErrorCode::IdempotencyKeyReused,
            Self::IdExpired => ErrorCode::RequestExpired,
            Self::Untimely { .. } => ErrorCode::ProxyClock,
            Self::TooManyCollections { .. } => ErrorCode::TooManyCollections,
            Self::TooManyIds { .. } => ErrorCode::Busy,
            Self::BadCursor => ErrorCode::BadCursor,
            Self::Indexing => ErrorCode::Indexing,
            Self::NoSuchNode { .. } => ErrorCode::NoSuchNode,
            Self::NoSuchGroup { .. } => ErrorCode::NoSuchGroup,
            Self::NoSuchMap { .. } => ErrorCode::NoSuchMap,
            Self::NoSuch { .. } => ErrorCode::NotFound,
            Self::AuthDisabled => ErrorCode::AuthDisabled,
            Self::NoGroups => ErrorCode::NoGroups,
            Self::ShardMoving { .. } => ErrorCode::ShardMoving,
            Self::ChangeRefused(_) => ErrorCode::ChangeRefused,
            Self::BackupFailed { .. } => ErrorCode::BackupFailed,
            Self::UpgradePending { .. } => ErrorCode::UpgradePending,
            Self::NoSuchCollection { .. } => ErrorCode::NoSuchCollection,
            Self::NeedsOrdered { .. } => ErrorCode::NeedsOrdered,
            Self::LayoutMismatch { .. } | Self::HistoryRequired { .. } => ErrorCode::LayoutMismatch,
            Self::HistoryDisabled { .. } => ErrorCode::HistoryDisabled,
            Self::QuotaExceeded { .. } => ErrorCode::QuotaExceeded,
            Self::Compacted { .. } => ErrorCode::Compacted,
            Self::Dropped => ErrorCode::Dropped,
            Self::FutureRevision { .. } => ErrorCode::FutureRevision,
            Self::NoSuchLease { .. } => ErrorCode::NoSuchLease,
            Self::LeaseExists { .. } => ErrorCode::LeaseExists,
            Self::LeaseOutOfScope => ErrorCode::Forbidden,
            Self::TooManyLeases => ErrorCode::TooManyLeases,
            Self::Locked => ErrorCode::Locked,
            Self::NoSuchKey => ErrorCode::NoSuchKey,
            Self::KeyTaken { .. } => ErrorCode::KeyTaken,
            Self::Loading => ErrorCode::Loading,
            Self::NotEmpty => ErrorCode::NotEmpty,
        }
    }
}

fn upgrade_pending_text(old_nodes: &[String]) -> String {
    if old_nodes.is_empty() {
        return "the cluster cannot do that while its upgrade can still be undone; finish the \
                upgrade with `rdbctl cluster finish-upgrade`"
            .to_owned();
    }
    format!(
        "the cluster cannot do that while {} may run an older release; upgrade and start them, or \
         remove those that are lost",
        old_nodes.join(", ")
    )
}
