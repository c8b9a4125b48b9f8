//! The codes of the errors that nodes and the gateway send to clients.

/// Declares [`ErrorCode`] from its variants and their wire names.
macro_rules! error_codes {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// The kind of an error. `docs/reference/errors.md` says how a client should react.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ErrorCode {
            $($(#[$doc])* $variant,)*
        }

        impl ErrorCode {
            /// Returns the name in responses, logs and metrics, which is stable across releases.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

error_codes! {
    // Invalid requests.

    /// The request is invalid.
    BadRequest = "bad_request",
    /// The cursor belongs to another scan or watch, or its row has changed.
    BadCursor = "bad_cursor",
    /// `/command` has no such action.
    UnknownAction = "unknown_action",
    /// The operation takes no precondition.
    NotSupported = "not_supported",
    /// A branch of a transaction changes a key twice.
    DuplicateKey = "duplicate_key",
    /// The collection has not reached this revision.
    FutureRevision = "future_revision",
    /// The row, role, token or certificate does not exist, or the lock is free.
    NotFound = "not_found",
    /// The route does not support the method.
    MethodNotAllowed = "method_not_allowed",
    /// The request body did not arrive in time.
    BodyTimeout = "body_timeout",
    /// A value, body, transaction or lease exceeds its limit.
    TooLarge = "too_large",
    /// The idempotency key was used for a different request.
    IdempotencyKeyReused = "idempotency_key_reused",

    // Conflicts with stored data.

    /// A precondition does not hold.
    Mismatch = "mismatch",
    /// The value's hash is the key of a row with a different value.
    ValueKeyConflict = "value_key_conflict",
    /// The row's value is not an integer.
    NotANumber = "not_a_number",
    /// The result of an increment or a push is out of range.
    Overflow = "overflow",
    /// A push would create a key that exists, or that its transaction changes.
    KeyTaken = "key_taken",
    /// The row is not UTF-8, so JSON cannot represent it.
    NotText = "not_text",
    /// Ravel's API found a value that is not JSON.
    NotJson = "not_json",
    /// The catalogue is full.
    TooManyCollections = "too_many_collections",

    // Collections, history, leases and locks.

    /// The collection does not exist.
    NoSuchCollection = "no_such_collection",
    /// The lease never existed, has expired, or was revoked.
    NoSuchLease = "no_such_lease",
    /// The row to update does not exist.
    NoSuchKey = "no_such_key",
    /// The request needs an ordered collection.
    NeedsOrdered = "needs_ordered",
    /// The request does not fit the collection's layout.
    LayoutMismatch = "layout_mismatch",
    /// The collection keeps no history, so it cannot be watched.
    HistoryDisabled = "history_disabled",
    /// Another lease holds the lock.
    Locked = "locked",
    /// A lease with the chosen id exists.
    LeaseExists = "lease_exists",
    /// The collection has the maximum number of leases.
    TooManyLeases = "too_many_leases",
    /// The collection has an unfinished bulk load.
    Loading = "loading",
    /// A bulk load needs a collection that has not been written.
    NotEmpty = "not_empty",
    /// The requested history is gone.
    Compacted = "compacted",
    /// The collection was dropped during a watch or a list.
    Dropped = "dropped",

    // Access control.

    /// The request needs credentials.
    Unauthenticated = "unauthenticated",
    /// The token is unknown, or was revoked.
    UnknownToken = "unknown_token",
    /// The token has expired.
    TokenExpired = "token_expired",
    /// The one-time admin code is not valid.
    WrongCode = "wrong_code",
    /// The principal lacks a permission.
    Forbidden = "forbidden",
    /// The request comes from a web page on another host.
    ForeignOrigin = "foreign_origin",
    /// The request needs access control, which is disabled.
    AuthDisabled = "rights_off",
    /// The principal exceeds its rate limit.
    RateLimited = "rate_limited",
    /// The principal exceeds its share of the node's queues.
    OverShare = "over_share",
    /// The client has sent too many invalid secrets.
    TooManyGuesses = "too_many_guesses",
    /// The node's roles and tokens may be outdated, so it serves no stale reads.
    AuthOutdated = "rights_old",

    // Availability and space.

    /// A queue or a memory budget is full.
    Busy = "busy",
    /// The group is holding an election, or has no majority.
    NoLeader = "no_leader",
    /// Another node leads the group.
    NotLeader = "not_leader",
    /// The deadline passed before the request was proposed.
    Timeout = "timeout",
    /// The shard was moving between groups until the deadline.
    ShardMoving = "shard_moving",
    /// The collection's value index is still being built.
    Indexing = "indexing",
    /// The node cannot serve requests now.
    NotReady = "not_ready",
    /// The client has used a cluster that a later restore has created.
    Replaced = "replaced",
    /// The node is shutting down.
    Stopping = "stopping",
    /// The proxy or the gateway cannot reach any node.
    NoNode = "no_node",
    /// The request is too old, or is dated in the future.
    ProxyClock = "proxy_clock",
    /// The cluster has no data group.
    NoGroups = "no_groups",
    /// No majority of the group's voters has enough free disk space.
    DiskFull = "disk_full",
    /// The collection has used up its quota.
    QuotaExceeded = "quota_exceeded",
    /// The log or a state has almost filled its LMDB map.
    MapFull = "map_full",

    // Administration.

    /// The cluster has no node with this name.
    NoSuchNode = "no_such_node",
    /// The cluster has no data group with this id.
    NoSuchGroup = "no_such_group",
    /// The shard map is no longer kept.
    NoSuchMap = "no_such_map",
    /// The change is unsafe or out of range.
    ChangeRefused = "change_refused",
    /// Some nodes may run a release that lacks the feature.
    UpgradePending = "upgrade_pending",
    /// A backup could not be taken or read.
    BackupFailed = "backup_failed",

    // Requests that may have taken effect.

    /// The result did not arrive in time.
    OutcomeUnknown = "outcome_unknown",
    /// A write through etcd's API committed, but its results cannot be returned.
    ResultsOmitted = "results_omitted",
    /// The request's handler panicked.
    InternalError = "internal_error",
    /// The request id is too old to tell whether the request ran.
    RequestExpired = "request_expired",
    /// The request retries the creation of a token whose secret the node generated.
    SecretLost = "secret_lost",
}
