//! The limits that clients can observe, or that several crates must agree on.
//!
//! Limits that concern a single module, such as most timeouts, are defined in that module. A limit
//! that an operator can change says so; the others are fixed by the format or the design. Zero
//! never means unlimited.

use std::ops::RangeInclusive;
use std::time::Duration;

/// The number of shards in a cluster. It is part of the format, because it decides where keys live.
pub const SHARDS: u16 = 1024;

/// The maximum number of data groups. Each costs two threads on every node that holds it.
pub const GROUPS_MAX: u32 = 64;

/// The number of past shard map changes that can be looked up. Each is stored as a small row.
pub const MAP_CHANGES_KEPT: u64 = 100_000;

/// The maximum number of rows, and of dedup items, in one entry of a move. Clients wait while the
/// entry is applied.
pub const PART_ITEMS_MAX: usize = 4_096;

/// How long a group may pause its writes for the cut of a backup, on a local network. Including
/// timer delay and the entry that follows, this adds at most 100 ms to a write.
pub const BACKUP_HOLD_MAX: Duration = Duration::from_millis(75);

/// A backup that is not read for this long is discarded, because its spools use disk space.
pub const BACKUP_IDLE_MAX: Duration = Duration::from_secs(60);

/// The maximum number of concurrent backups.
pub const BACKUPS_MAX: usize = 2;

/// The maximum number of etcd snapshots that a node takes from its replicas at a time.
pub const ETCD_SNAPSHOTS_MAX: usize = 4;

/// How many of those may be of one store.
pub const ETCD_SNAPSHOTS_PER_STORE_MAX: usize = 2;

/// The maximum number of nodes in a cluster, not counting controllers.
pub const NODES_MAX: usize = 32;

/// The maximum number of replicas of a data group. It also bounds a cluster's initial members,
/// because they all vote in every group.
pub const REPLICAS_MAX: usize = 9;

/// The maximum number of controllers, which are nodes that hold no data. A controller joins as an
/// ordinary node, so the cluster must be below [`NODES_MAX`] at that time.
pub const CONTROLLERS_MAX: usize = 3;

/// The minimum of `cluster.replace_after`. Nodes exchange hellos only once a second.
pub const REPLACE_AFTER_MIN_MS: u64 = 1000;

/// The maximum length of a user key. The key of an undo row, which is derived from it, must fit
/// LMDB's limit of 1,982 bytes.
pub const KEY_BYTES_MAX: usize = 1_536;

/// The maximum length of a user key in a backup of format 1, and of the prefix in a role's rule.
pub const KEY_BYTES_MAX_V3: usize = 480;

/// The maximum length of a collection name, in bytes of UTF-8.
pub const COLLECTION_NAME_BYTES_MAX: usize = 255;

/// The default limit on the length of a value. It can be raised to [`VALUE_BYTES_HARD_MAX`].
pub const VALUE_BYTES_DEFAULT: usize = 1 << 20;

/// The highest value limit that an operator can set. Larger values belong in an object store.
pub const VALUE_BYTES_HARD_MAX: usize = 8 << 20;

/// The maximum length of an `Idempotency-Key`.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;

/// The maximum number of live collections. Every node keeps the catalogue in memory.
pub const COLLECTIONS_MAX: usize = 65_535;

/// The nesting depth of a `/command` request: the command and its payload.
pub const JSON_DEPTH_MAX: usize = 2;

/// How many bytes a request body may use for each byte of the value, so that a value fits even if
/// every byte is escaped.
pub const BODY_BYTES_PER_VALUE_BYTE: usize = 6;

/// How many bytes a request body may use in addition to the value.
pub const BODY_BYTES_FRAME: usize = 64 << 10;

/// The maximum number of commands in one log entry.
pub const BATCH_COMMANDS_MAX: usize = 1024;

/// The maximum size of a batch of commands. A larger command gets a log entry to itself.
pub const BATCH_BYTES_MAX: usize = 1 << 20;

/// The maximum size of a log entry. It fits a `cas` whose expected and new values both have the
/// hard maximum length, plus framing. A node accepts no larger entry from a client or a peer.
pub const ENTRY_BYTES_MAX: usize = 2 * VALUE_BYTES_HARD_MAX + (64 << 10);

/// How many commands may wait for a batch, per group and node. Further ones fail with `busy`.
pub const QUEUE_COMMANDS_MAX: usize = 16_384;

/// How many bytes may wait for a batch, per group and node. Further commands fail with `busy`.
pub const QUEUE_BYTES_MAX: usize = 32 << 20;

/// How many reads may wait for one read round, per group and node. Further ones fail with `busy`.
pub const READERS_MAX: usize = 16_384;

/// The maximum number of entries in one append message.
pub const APPEND_ENTRIES_MAX: u64 = 1024;

/// The maximum size of the entries in one append message. A larger entry is sent alone.
pub const APPEND_BYTES_MAX: usize = 1 << 20;

/// The number of rows in a `range` or `find` response if the client gives no limit.
pub const RANGE_ROWS_DEFAULT: usize = 1_000;

/// The maximum number of rows in a `range` or `find` response.
pub const RANGE_ROWS_MAX: usize = 10_000;

/// The limit on the bytes of keys and values in a `range` or `find` response.
pub const RANGE_BYTES_MAX: usize = 1 << 20;

/// The maximum number of rows that one entry sweeps from a dropped collection, or adds to a value
/// index. It bounds how long the entry occupies the apply thread.
pub const ROWS_PER_STEP: u32 = 1_000;

/// The maximum length of a value that a dedup item stores. A replay omits a longer value.
pub const REPLAY_RESULT_BYTES_MAX: usize = 1 << 10;

/// The limit on the bytes of values in the results of one log entry. Further values are omitted,
/// so that small commands that return large rows cannot exhaust the memory of every replica. At
/// least one value of the hard maximum length always fits.
pub const RESULT_VALUES_BYTES_MAX: usize = 2 * VALUE_BYTES_HARD_MAX;

/// How long a group remembers a request id that a node generated, in group time.
pub const INTERNAL_ID_TTL: Duration = Duration::from_secs(60);

/// How long a group remembers a client's request id, in group time.
pub const CLIENT_ID_TTL: Duration = Duration::from_secs(600);

/// How long after the proxy first sent a request a node still accepts it. The proxy retries on
/// other nodes within its own timeouts, which are shorter.
pub const PROXY_REQUEST_AGE_MAX: Duration = Duration::from_secs(30);

/// How far the proxy's clock may be ahead of a node's.
pub const PROXY_CLOCK_LEAD_MAX: Duration = Duration::from_secs(5);

/// How far an internal id's issue time may be ahead of group time.
pub const INTERNAL_ID_SKEW: Duration = Duration::from_secs(5);

/// How far a client id's issue time may be ahead of group time.
pub const CLIENT_ID_SKEW: Duration = Duration::from_secs(60);

/// The maximum number of dedup items per request class and group, up to cluster version 5. On
/// overflow, the oldest items are evicted.
pub const DEDUP_ITEMS_MAX: u64 = 500_000;

/// How many dedup rows one entry may expire. It bounds the work of the first apply after a long
/// idle period.
pub const DEDUP_ROWS_EXPIRED_PER_ENTRY: usize = 64;

/// The earliest timestamp that a leader assigns, in milliseconds since 1970, even if its clock
/// starts at 0. A request with issue time 0 is therefore too old in every group.
pub const GROUP_TIME_MIN_MS: u64 = 3_600_000;

/// How far a leader's clock may advance group time beyond the time that a majority of the voters'
/// clocks has reached.
pub const CLOCK_LEAD_MAX: Duration = Duration::from_secs(5);

/// Group times and wall clocks that differ by no more than this count as the same clock.
pub const CLOCK_TOLERANCE_MS: u64 = 1_000;

/// The default time that a node spends on a client's request before the request times out.
pub const REQUEST_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// The maximum request timeout. A router's retries must end well before the group forgets the
/// request id.
pub const REQUEST_TIMEOUT_MAX: Duration = Duration::from_secs(10);

/// The maximum number of concurrent scans on one node. Each holds a thread and a page of rows.
/// Further ones fail with `busy`.
pub const SCANS_MAX: usize = 16;

/// The maximum number of row versions in one condition.
pub const CONDITION_VERSIONS_MAX: usize = 64;

/// The maximum number of roles. Every node keeps the whole auth store in memory.
pub const ROLES_MAX: usize = 1_000;

/// The maximum number of rules in a role. Every request is checked against them.
pub const RULES_MAX: usize = 100;

/// The maximum number of tokens.
pub const TOKENS_MAX: usize = 10_000;

/// The maximum number of certificates that are bound to a role.
pub const CERTIFICATES_MAX: usize = 10_000;

/// The maximum number of users.
pub const USERS_MAX: usize = 10_000;

/// The maximum length of a password.
pub const PASSWORD_BYTES_MAX: usize = 1_024;

/// The maximum length of the name of a role, a token or a certificate.
pub const PRINCIPAL_NAME_BYTES_MAX: usize = 128;

/// The maximum lifetime of a token that expires: a hundred years.
pub const TOKEN_TTL_MAX_MS: u64 = 36_525 * 86_400_000;

/// How often the use of a token is recorded. Each update costs an entry in the meta group's log.
pub const TOKEN_USE_INTERVAL: Duration = Duration::from_secs(60);

/// The share of each of a node's queues that one principal may use, unless its role sets another.
pub const QUEUE_PERCENT_DEFAULT: u64 = 50;

/// A node considers its auth store possibly stale after this long without contact with a majority
/// of the meta group.
pub const AUTH_STALE_AFTER: Duration = Duration::from_secs(30);

/// The number of audit records that are kept. It is part of the format.
pub const AUDIT_RECORDS_KEPT: u64 = 100_000;

/// The maximum TTL of a row: a hundred years.
pub const TTL_MS_MAX: u64 = 36_525 * 86_400_000;

/// The maximum number of operations in a transaction, and of compares, including nested ones.
pub const TXN_OPS_MAX: usize = 1_000;

/// The same limit in the log format, which only a setting of etcd's API lets a client reach.
/// Operations are numbered in 16 bits.
pub const TXN_OPS_HARD_MAX: usize = 1 << 15;

/// The maximum nesting depth of transactions, counting the outermost.
pub const TXN_DEPTH_MAX: usize = 8;

/// The maximum length of the keys and values that a transaction contains.
pub const TXN_BYTES_MAX: usize = 12 << 20;

/// The maximum number of rows that one transaction compares or changes, and that one lease binds.
pub const TXN_ROWS_MAX: u64 = 100_000;

/// The maximum size of the rows that one transaction compares or changes, and that one lease binds.
pub const TXN_CHANGED_BYTES_MAX: u64 = 64 << 20;

/// The maximum size of the rows that a transaction returns. Larger results are omitted.
pub const TXN_RESULT_BYTES_MAX: usize = 32 << 20;

/// Like [`TXN_RESULT_BYTES_MAX`], for a write through etcd's API, which cannot omit results. It
/// fits the previous state of all rows that a transaction may change.
pub const ETCD_WRITE_RESULT_BYTES_MAX: usize = 80 << 20;

/// The maximum number of leases in a collection. Every replica keeps a timer for each.
pub const LEASES_MAX: u64 = 100_000;

/// The valid TTLs of a lease. A shorter one would not survive an election. The longest is etcd's.
pub const LEASE_TTL_MS: RangeInclusive<u64> = 2_000..=9_000_000_000_000;

/// The maximum number of rows or leases in one step of a bulk load.
pub const LOAD_ITEMS_MAX: usize = 1_000;

/// The size of a request that etcd accepts by default. The etcd API and bulk loads accept this much
/// even if the node's limit on values is lower.
pub const ETCD_REQUEST_BYTES_MAX: usize = 3 << 19;

/// The maximum length of a lock's name. A contender's key adds a slash and a lease id.
pub const LOCK_NAME_BYTES_MAX: usize = KEY_BYTES_MAX - 17;

/// The most waiters that a list of locks shows for each lock, so that a page holds many locks.
pub const LOCK_WAITERS_LISTED: usize = 100;

/// The default limit on the size of a collection's history.
pub const HISTORY_BYTES_DEFAULT: u64 = 1 << 30;

/// The default limit on the age of a hashed collection's history.
pub const HISTORY_AGE_DEFAULT_MS: u64 = 3_600_000;

/// A history that its size limit cuts shorter than this is reported to the operator.
pub const HISTORY_SHORT: Duration = Duration::from_secs(600);

/// A watch without events gets a progress message this often.
pub const WATCH_PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// A watch counts as stalled after its group has had no confirmed leader for this long.
pub const WATCH_STALL_TIMEOUT: Duration = Duration::from_secs(5);

const _: () = assert!(ENTRY_BYTES_MAX > TXN_BYTES_MAX + 128 * TXN_OPS_HARD_MAX);
const _: () = assert!(
    ETCD_WRITE_RESULT_BYTES_MAX as u64
        >= TXN_CHANGED_BYTES_MAX + TXN_ROWS_MAX * size_of::<crate::row::Row>() as u64
);
const _: () = assert!(VALUE_BYTES_DEFAULT <= VALUE_BYTES_HARD_MAX);
const _: () = assert!(ENTRY_BYTES_MAX > 2 * VALUE_BYTES_HARD_MAX + KEY_BYTES_MAX);
const _: () = assert!(RANGE_ROWS_DEFAULT <= RANGE_ROWS_MAX);
const _: () = assert!(
    GROUP_TIME_MIN_MS / 1_000 > CLIENT_ID_TTL.as_secs() + INTERNAL_ID_TTL.as_secs(),
    "a request issued at time 0 must be too old in both request classes"
);
const _: () = assert!(
    REQUEST_TIMEOUT_MAX.as_secs() * 6 <= INTERNAL_ID_TTL.as_secs(),
    "an internal id must outlive every retry of its request"
);
const _: () = assert!(
    PROXY_REQUEST_AGE_MAX.as_secs()
        + PROXY_CLOCK_LEAD_MAX.as_secs()
        + REQUEST_TIMEOUT_MAX.as_secs()
        < INTERNAL_ID_TTL.as_secs(),
    "the id of a proxied request must outlive every attempt"
);
