//! Failure: why a request has no answer, and whether it took effect.

use crate::id::ShardId;
use crate::limits::{PROXY_CLOCK_LEAD_MAX, PROXY_REQUEST_AGE_MAX};
use crate::service::{Applied, Unavailable};

/// Why a request has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The node or group will not serve it now.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// An increment found a value that is not a 64-bit integer.
    #[error(
        "the row does not hold a whole number of 64 bits: digits and a sign, without spaces or a \
         line end"
    )]
    NotANumber,
    /// The result of an increment does not fit a 64-bit integer.
    #[error("the sum would not fit a signed number of 64 bits")]
    Overflow,
    /// A write by value found a different value under the key that is derived from it.
    #[error(
        "other bytes are stored under the key of this value: somebody put them there by key; \
         delete that key first"
    )]
    ValueKeyConflict,
    /// The value after the write would exceed the limit.
    #[error("the value would be too large: at most {limit} bytes")]
    ValueTooLarge {
        /// The limit in bytes.
        limit: usize,
    },
    /// The request id was used for another request; the client chooses a fresh key.
    #[error("this idempotency key was used for another request; use a new key")]
    IdReused,
    /// The request id is too old to tell whether it ran before; the client reads
    /// what is there and decides.
    #[error("this request is older than its id is remembered; read the data and decide")]
    IdExpired,
    /// The request is too old, or its sender's clock is off: whether it ran before
    /// could no longer be told. The operator synchronises the clocks.
    #[error(
        "by its sender's clock this request is {age_ms} ms old; between -{lead} and {most} are \
         taken: synchronise the clocks of proxy and nodes",
        lead = PROXY_CLOCK_LEAD_MAX.as_millis(),
        most = PROXY_REQUEST_AGE_MAX.as_millis()
    )]
    Untimely {
        /// How long ago it left the proxy.
        age_ms: i64,
    },
    /// The catalogue is full; the operator drops collections.
    #[error("too many collections: the limit is {limit}; drop some")]
    TooManyCollections {
        /// The limit.
        limit: usize,
    },
    /// The cursor is not one this cluster made for this scan, or a row has changed without
    /// which nobody can tell where the next page begins; the client starts over.
    #[error(
        "the cursor does not belong to this scan, or the row where it stands has changed; \
         start without one"
    )]
    BadCursor,
    /// The collection is searched by value for the first time, and has so many rows that
    /// its index takes longer than the client waits; the client tries again later.
    #[error("the collection's value index is still being built; try again later")]
    Indexing,
    /// The cluster never had a node of this name.
    #[error("there is no node {name:?}; the nodes are {}", nodes.join(", "))]
    NoSuchNode {
        /// What was asked for.
        name: String,
        /// The names that there are.
        nodes: Vec<String>,
    },
    /// The cluster has no data group of this id.
    #[error("there is no data group {gid}; the data groups are {groups:?}")]
    NoSuchGroup {
        /// What was asked for.
        gid: u32,
        /// The ids that there are.
        groups: Vec<u32>,
    },
    /// The configuration is forgotten.
    #[error("configuration {number} is older than those that are kept: {oldest} to {latest}")]
    NoSuchMap {
        /// What was asked for.
        number: u64,
        /// The first that is kept.
        oldest: u64,
        /// The last.
        latest: u64,
    },
    /// The rights have no such thing.
    #[error("there is no {what} {name:?}")]
    NoSuch {
        /// `role`, `token` or `certificate`.
        what: &'static str,
        /// What was asked for.
        name: String,
    },
    /// There are no rights to show or change; the operator switches them on.
    #[error("rights are off; the operator switches them on with `rdbctl auth enable`")]
    AuthDisabled,
    /// The last group was removed; the operator adds one.
    #[error("the cluster has no data group; add one with `rdbctl group add`")]
    NoGroups,
    /// No group served the shard in time; the client tries again.
    #[error("shard {shard} is between two groups; try again, and see `rdbctl moves`")]
    ShardMoving {
        /// The shard.
        shard: ShardId,
    },
    /// The cluster cannot change so; the text says what the operator does first.
    #[error("{0}")]
    ChangeRefused(String),
    /// The cluster goes on, and the backup does not.
    #[error("no backup: {why}")]
    BackupFailed {
        /// The cause.
        why: String,
        /// Whether the same call may do better later. If not, the operator begins a new backup.
        retryable: bool,
    },
    /// Nodes that may run an older release could not read the change.
    #[error(
        "the cluster cannot do that while {} may run an older release: upgrade and start them; \
         a lost one can be started empty under its name, or removed if it is the last",
        nodes.join(", ")
    )]
    UpgradePending {
        /// Their names.
        nodes: Vec<String>,
    },
}

impl RequestError {
    /// Whether the failed write may have taken effect.
    #[must_use]
    pub fn applied(&self) -> Applied {
        match self {
            Self::Unavailable(refusal) => refusal.applied(),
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

    /// The failure's stable name in answers, logs and metrics.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::Unavailable(refusal) => refusal.code(),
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
