//! Cluster versions, which make rolling upgrades safe.
//!
//! A replica stops at a log entry that it cannot decode, so no node may write a new format until
//! all nodes can read it. The meta group stores the cluster version, and raises it only if every
//! node has reported a build that supports the next one. From then on, older builds cannot join.
//!
//! Each feature names the version that it requires, and waits for that version only. Release 0.1.0
//! supports version 0, and releases 0.2.0 to 0.5.0 support versions 3 to 6.
//!
//! # Invariants
//!
//! * UPGRADE-1: While the cluster version is [`RISES_AT_ONCE_MAX`], the [`PREVIOUS_RELEASE`] can
//!   read every file, backup and peer message that this build writes. New data stays correct if
//!   that release runs in between, and does not update it.

/// Adding, draining and removing nodes, and moving replicas.
pub const NODE_CHANGES: u32 = 1;

/// Adding and removing groups, and moving shards.
pub const RESHARDING: u32 = 2;

/// Roles, tokens and the audit log.
pub const AUTH: u32 = 3;

/// Backup and restore.
pub const BACKUPS: u32 = 3;

/// Controller nodes, shrinking below three voters, and balancing leaders automatically.
pub const NODE_ROLES: u32 = 3;

/// Increments, and conditions on several row versions.
pub const INCREMENT: u32 = 3;

/// TTLs, ordered collections, history, transactions, watches, leases and locks.
pub const COORDINATION: u32 = 4;

/// Keys longer than [`KEY_BYTES_MAX_V3`](crate::limits::KEY_BYTES_MAX_V3).
pub const LONG_KEYS: u32 = 4;

/// Transactions above [`TXN_OPS_MAX`](crate::limits::TXN_OPS_MAX) operations or compares.
pub const WIDE_TXNS: u32 = 5;

/// Taking an etcd snapshot at a node that has no replica of the store.
pub const ETCD_SNAPSHOTS: u32 = 5;

/// Trimming the newest revision of an ordered collection.
pub const TRIM_NEWEST: u32 = 5;

/// Log entries whose cost is bounded in all collections: see [`crate::Payload::is_metered`].
pub const METERED_ENTRIES: u32 = 5;

/// Quotas of collections.
pub const QUOTAS: u32 = 5;

/// Users with a password.
pub const USERS: u32 = 5;

/// Watches that continue across a compaction.
pub const RETAINED_CHANGES: u32 = 5;

/// Revoking a lease only if all its rows are within a role's prefixes.
pub const SCOPED_REVOKE: u32 = 5;

/// Keeping TTLs and the lifetimes of tokens correct in groups whose time is ahead of the clocks.
pub const TIME_OFFSETS: u32 = 5;

/// Zones of nodes, and the settings `leader_zone` and `auto_groups`.
pub const ZONES: u32 = 5;

/// Groups that are reserved for one collection.
pub const DEDICATED_GROUPS: u32 = 5;

/// More than [`NODES_MAX_V4`](crate::limits::NODES_MAX_V4) nodes.
pub const LARGE_CLUSTERS: u32 = 5;

/// Keeping every request id for its whole lifetime: see [`crate::Payload::keeps_ids`].
pub const KEPT_IDS: u32 = 6;

/// Withdrawing a waiter for a lock although another node may get its retry.
pub const WITHDRAWALS: u32 = 6;

/// Reporting etcd 3.6, whose fields and probes all nodes then have.
pub const ETCD_3_6: u32 = 6;

/// Sending a state without a snapshot file, so that a log can be purged without one.
pub const STATE_COPIES: u32 = 6;

/// Telling another node that a delete does not fit the disks.
pub const DELETE_ADMISSION: u32 = 6;

/// Pruning backups, which needs the retention that every node publishes in the destination.
pub const BACKUP_POLICIES: u32 = 6;

/// Numeric comparisons and pushes in transactions.
pub const NUMBER_AND_PUSH: u32 = 6;

/// The highest version that this build supports.
pub const LATEST: u32 = 6;

/// The release to which a cluster can go back until its upgrade is finished.
pub const PREVIOUS_RELEASE: &str = "0.5.0";

/// The highest version that the [`PREVIOUS_RELEASE`] supports. Up to here, the version rises as
/// soon as all nodes support it. Above, it waits until the upgrade is finished.
pub const RISES_AT_ONCE_MAX: u32 = 6;
