//! How the entries from below the [minimum cluster version](crate::version::MINIMUM) are applied.
//!
//! Every cluster starts at version 0, and a stored log may hold entries of any version. Each of
//! them must give the result that it gave when it was written. So a state machine asks this module
//! which rules were in force. Code that serves requests never needs to.

use super::topology::Topology;
use crate::limits::NODES_MAX;
use crate::{auth, version};

/// [`NODES_MAX`] without [`Feature::LargeClusters`].
const SMALL_CLUSTER_NODES_MAX: usize = 9;

/// Something that the meta group's state machine rejects below a certain cluster version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Adding, draining and removing nodes, and moving replicas.
    NodeChanges,
    /// Adding and removing groups, and moving shards.
    Resharding,
    /// Roles, tokens and the audit log.
    Auth,
    /// Restoring a backup.
    Backups,
    /// Users with a password.
    Users,
    /// Zones of nodes, and the settings `leader_zone` and `auto_groups`.
    Zones,
    /// Groups that are reserved for one collection.
    DedicatedGroups,
    /// More than nine nodes.
    LargeClusters,
}

impl Feature {
    /// Returns the first cluster version that has the feature.
    pub fn since(self) -> u32 {
        match self {
            Self::NodeChanges => 1,
            Self::Resharding => 2,
            Self::Auth | Self::Backups => 3,
            Self::Users | Self::Zones | Self::DedicatedGroups | Self::LargeClusters => 5,
        }
    }

    /// Returns the feature that a change of the auth store belongs to.
    pub fn of_auth_change(change: &auth::Change) -> Self {
        match change {
            auth::Change::PutUser { .. } | auth::Change::DeleteUser(_) => Self::Users,
            _ => Self::Auth,
        }
    }
}

impl Topology {
    /// Whether the cluster had the feature at this point of the meta group's log.
    pub fn has(&self, feature: Feature) -> bool {
        self.cluster_version >= feature.since()
    }

    /// Returns the most nodes that the cluster could have at this point, not counting controllers.
    pub(super) fn nodes_max(&self) -> usize {
        if self.has(Feature::LargeClusters) { NODES_MAX } else { SMALL_CLUSTER_NODES_MAX }
    }
}

/// The first byte of a [payload](crate::Payload). It selects the rules for the entry, because a
/// data group's state does not know the cluster version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PayloadFormat {
    /// Written below cluster version 5.
    Unmetered = 1,
    /// Written at cluster version 5.
    Metered = 2,
    /// Written at cluster version 6.
    KeepingIds = 3,
    /// Written from cluster version 7 on.
    Chaining = 4,
}

impl PayloadFormat {
    /// All formats, oldest first.
    pub const ALL: [Self; 4] = [Self::Unmetered, Self::Metered, Self::KeepingIds, Self::Chaining];

    /// Returns the format that a leader writes at this cluster version.
    pub fn at(cluster_version: u32) -> Self {
        if cluster_version >= version::CHAINED_CHANGES { Self::Chaining } else { Self::KeepingIds }
    }
}

impl crate::Payload {
    /// Whether all stored rows that the entry touches count towards its bounds, by their size.
    pub fn is_metered(&self) -> bool {
        self.0.first() >= Some(&(PayloadFormat::Metered as u8))
    }

    /// Whether the group evicts no request ids from this entry on.
    pub fn keeps_ids(&self) -> bool {
        self.0.first() >= Some(&(PayloadFormat::KeepingIds as u8))
    }

    /// Whether a put may keep the row that it replaces in the change log, without an undo row.
    pub fn chains_changes(&self) -> bool {
        self.0.first() >= Some(&(PayloadFormat::Chaining as u8))
    }
}
