//! The meta group's decisions about data groups and shard moves. They require cluster version 2.
//!
//! Like the [topology](crate::topology), they are encoded as JSON in the log.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{GroupId, MoveId, NodeId, ShardSet};

/// One change to the data groups, the pins or the moves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reshard {
    /// Creates a group with the next id. The result reports that id.
    AddGroup(NewGroup),
    /// Reports that a new group has a leader, so that it may own shards.
    OpenGroup(GroupId),
    /// Starts removing a group, which then moves its shards to the other groups.
    RemoveGroup {
        /// The group.
        group: GroupId,
        /// Whether to delete all rows if no group is left to take the shards. Without it, removing
        /// the last group is a `Conflict`.
        last: bool,
    },
    /// Cancels the removal of a group.
    KeepGroup(GroupId),
    /// Ends a leaving group that has no shards left, or a closing one that has stopped serving.
    EndGroup {
        /// The group.
        group: GroupId,
        /// The watermark of a closing group, or `None` for a leaving one.
        watermark: Option<Watermark>,
    },
    /// Pins shards to a group, or unpins them.
    Pin {
        /// The shards.
        shards: ShardSet,
        /// The group to pin them to, or `None` to unpin them.
        to: Option<GroupId>,
    },
    /// Begins a move.
    Begin {
        /// The source, which owns the shards.
        from: GroupId,
        /// The target, which will own them.
        to: GroupId,
        /// The shards.
        shards: ShardSet,
    },
    /// Commits a move, which makes the target the owner. The target must have imported everything
    /// that the source froze.
    Commit {
        /// The move.
        id: MoveId,
        /// The amount of data that was moved.
        size: Size,
    },
    /// Aborts a move. The source remains the owner.
    Abort {
        /// The move.
        id: MoveId,
        /// The reason, which is shown to operators.
        why: String,
    },
    /// Reports that one group has finished its work for a committed move.
    Finish {
        /// The move.
        id: MoveId,
        /// The source or the target of the move.
        group: GroupId,
    },
}

/// A group to create.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewGroup {
    /// The group's initial members.
    pub voters: BTreeSet<NodeId>,
    /// The number of replicas, or `None` to follow `cluster.replicas`.
    pub size: Option<usize>,
    /// A group that never formed, which this one replaces.
    pub replaces: Option<GroupId>,
    /// For a group that `auto_groups` adds: the highest group id that the proposer saw. The change
    /// is a `Mismatch` if there is a higher one, or if the setting is off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<GroupId>,
    /// The ordered collection whose shard is pinned to the group, which is then dedicated. Requires
    /// cluster version 5.
    #[serde(rename = "for", default, skip_serializing_if = "Option::is_none")]
    pub collection: Option<String>,
}

/// The highest row version and time that closed groups reached before their rows were deleted.
/// Later groups continue from there, so that versions are not reused and old requests do not run
/// again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watermark {
    /// An upper bound on the versions of all rows.
    pub sequence: u64,
    /// An upper bound on the issue times of all requests that ran.
    pub time_ms: u64,
}

/// The amount of data in a set of shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// The number of rows.
    pub rows: u64,
    /// The total length of their keys and values.
    pub bytes: u64,
}

impl std::iter::Sum for Size {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::default(), |sum, size| Self {
            rows: sum.rows.saturating_add(size.rows),
            bytes: sum.bytes.saturating_add(size.bytes),
        })
    }
}
