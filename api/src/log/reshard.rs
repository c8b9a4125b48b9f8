//! Reshard: what the meta group decides about groups and moves, from level 2 on.
//!
//! Its form in the log is JSON, as that of the [topology](crate::topology) is.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{GroupId, MoveId, NodeId, ShardSet};

#[doc(hidden)]
pub use crate::version::RESHARDING as LEVEL;

/// One decision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reshard {
    /// Makes a group with the next id, which is the outcome's value.
    AddGroup {
        /// Its first membership.
        voters: BTreeSet<NodeId>,
        /// How many replicas it has; `None`: `cluster.replicas`.
        size: Option<usize>,
        /// A group that never formed, and is given up.
        replaces: Option<GroupId>,
    },
    /// A new group has a leader, and may own shards.
    OpenGroup(GroupId),
    /// Has a group give its shards away.
    RemoveGroup {
        /// The group.
        group: GroupId,
        /// If no group is left to take them, all rows are deleted. Else that is a `Conflict`.
        last: bool,
    },
    /// Takes that back.
    KeepGroup(GroupId),
    /// Ends a leaving group that has no shards, or a closing one that has stopped serving.
    EndGroup {
        /// The group.
        group: GroupId,
        /// Of a closing one.
        watermark: Option<Watermark>,
    },
    /// Pins shards to a group, or to none.
    Pin {
        /// The shards.
        shards: ShardSet,
        /// The group.
        to: Option<GroupId>,
    },
    /// Begins a move.
    Begin {
        /// The group that owns the shards.
        from: GroupId,
        /// The group that shall.
        to: GroupId,
        /// The shards.
        shards: ShardSet,
    },
    /// Gives the shards to the target, which has all that the source froze.
    Commit {
        /// The move.
        id: MoveId,
        /// What it carried.
        size: Size,
    },
    /// Leaves them with the source.
    Abort {
        /// The move.
        id: MoveId,
        /// The cause, for people.
        why: String,
    },
    /// One group of a committed move has nothing left to do for it.
    Finish {
        /// The move.
        id: MoveId,
        /// Its source or its target.
        group: GroupId,
    },
}

/// How far groups got whose rows were deleted. Later groups go on from there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watermark {
    /// No row had a higher version.
    pub sequence: u64,
    /// No request that ran was issued later.
    pub time_ms: u64,
}

/// How much some shards hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// Rows.
    pub rows: u64,
    /// Bytes of their keys and values.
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
