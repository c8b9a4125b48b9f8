//! The errors of client requests. Each has a stable code, and says whether the request took effect.

use crate::id::ShardId;
use crate::limits::{PROXY_CLOCK_LEAD_MAX, PROXY_REQUEST_AGE_MAX};
use crate::service::{Applied, Unavailable};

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
    #[error("the sum would overflow a signed 64-bit integer")]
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
    /// The request needs a cluster version that some nodes may not support.
    #[error(
        "the cluster cannot do that while {} may run an older release; upgrade and start them. \
         A lost node can be started empty under its old name, or removed if it is the last of them",
        nodes.join(", ")
    )]
    UpgradePending {
        /// The names of the nodes that may run an older release.
        nodes: Vec<String>,
    },
}

impl RequestError {
    /// Returns whether the failed write may have taken effect.
    #[must_use]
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
            | Self::UpgradePending { .. } => Applied::No,
            // An earlier attempt under this id may have run.
            Self::IdExpired => Applied::Unknown,
        }
    }

    /// Returns the error's stable code, as used in responses, logs and metrics.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::Unavailable(cause) => cause.code(),
            Self::NotANumber => "not_a_number",
            Self::Overflow => "overflow",
            Self::ValueKeyConflict => "value_key_conflict",
            Self::ValueTooLarge { .. } => "too_large",
            Self::IdReused => "idempotency_key_reused",
            Self::IdExpired => "request_expired",
            Self::Untimely { .. } => "proxy_clock",
            Self::TooManyCollections { .. } => "too_many_collections",
            Self::BadCursor => "bad_cursor",
            Self::Indexing => "indexing",
            Self::NoSuchNode { .. } => "no_such_node",
            Self::NoSuchGroup { .. } => "no_such_group",
            Self::NoSuchMap { .. } => "no_such_map",
            Self::NoSuch { .. } => "not_found",
            Self::AuthDisabled => "rights_off",
            Self::NoGroups => "no_groups",
            Self::ShardMoving { .. } => "shard_moving",
            Self::ChangeRefused(_) => "change_refused",
            Self::BackupFailed { .. } => "backup_failed",
            Self::UpgradePending { .. } => "upgrade_pending",
        }
    }
}
