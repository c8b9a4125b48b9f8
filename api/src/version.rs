//! Cluster versions, which make rolling upgrades safe.
//!
//! A replica stops at a log entry that it cannot decode, so no node may write a new format until
//! all nodes can read it. The meta group stores the cluster version, and raises it only if every
//! node has reported a build that supports the next one. From then on, older builds cannot join.
//!
//! A node serves requests only from [`MINIMUM`] on, so code checks only for the versions above it.
//! The versions below it matter only for the [replay](crate::replay) of stored logs.
//!
//! # Invariants
//!
//! * UPGRADE-1: While the cluster version is [`MINIMUM`], the [`PREVIOUS_RELEASE`] can read every
//!   file, backup and peer message that this build writes. New data stays correct if that release
//!   runs in between, and does not update it.

use std::cmp::Ordering;

/// The release to which a cluster can go back until its upgrade is finished.
pub const PREVIOUS_RELEASE: &str = "0.6.0";

/// The highest version of the [`PREVIOUS_RELEASE`], and the lowest that this build works with. A
/// peer that does not support it counts as absent.
pub const MINIMUM: u32 = 6;

/// From this version on, a drop raises the versions of all shards above those of its collection.
pub const VERSION_FLOOR: u32 = 7;

/// From this version on, most puts write no undo row.
pub const CHAINED_CHANGES: u32 = 7;

/// From this version on, a leader takes forwarded batches on streams.
pub const FORWARD_STREAMS: u32 = 7;

/// From this version on, commands and the history name their authors.
pub const AUTHORS: u32 = 7;

/// From this version on, a rule may have a pattern, and the permissions `backup` and `audit`.
pub const TENANT_RULES: u32 = 7;

/// From this version on, the audit log has the acts outside of the meta group.
pub const REPORTED_ACTS: u32 = 7;

/// From this version on, nodes archive the logs if `backup.continuous` is set.
pub const CONTINUOUS_BACKUP: u32 = 7;

/// From this version on, a bulk load can follow a source that is still written.
pub const LOAD_UPDATES: u32 = 7;

/// The highest version of this release. Use [`latest`], which tests can raise.
pub const LATEST: u32 = 7;

/// Returns the highest version that this build supports.
pub fn latest() -> u32 {
    if failpoints::next_release::is_active() { LATEST + 1 } else { LATEST }
}

/// Tells the operator what to do with a node that is too old for a cluster of this version.
pub fn upgrade_advice(cluster_version: u32) -> String {
    let release = env!("CARGO_PKG_VERSION");
    let upgrade_to = |release: &str| format!("upgrade to {release} or later, and keep the data");

    match cluster_version.cmp(&MINIMUM) {
        Ordering::Less => format!(
            "{}; to avoid an outage, first put {PREVIOUS_RELEASE} on the nodes that run {release}",
            upgrade_to(PREVIOUS_RELEASE)
        ),
        Ordering::Equal => upgrade_to(PREVIOUS_RELEASE),
        Ordering::Greater => {
            format!("{}; a finished upgrade cannot be undone", upgrade_to(release))
        }
    }
}
