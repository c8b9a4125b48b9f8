//! The meta group's record of pins and moves, stored as one row of JSON.

use std::collections::BTreeMap;

use api::reshard::{Size, Watermark};
use api::{Epoch, GroupId, MoveId, ShardId, ShardSet};
use serde::{Deserialize, Serialize};

use super::drops::DroppedVersions;

/// Resharding counts as idle once no move has started for this long after the last one finished.
const IDLE_MS: u64 = 2_000;

/// The meta group's state of shards, apart from their owners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sharding {
    /// The pinned shards of each group that has any.
    pub pins: BTreeMap<GroupId, ShardSet>,
    /// The moves that are undecided, or committed but not finished. If a group still has an earlier
    /// move that is missing here, that move was aborted.
    pub moves: BTreeMap<MoveId, Move>,
    /// One record for each pair of groups whose last move was aborted.
    pub aborts: Vec<Abort>,
    /// The totals of the moves since resharding was last idle.
    pub tally: Tally,
    /// The highest version and time that the closed groups reached.
    pub watermark: Watermark,
    /// The versions that dropped collections reached. Stored from cluster version 7 on.
    #[serde(default, skip_serializing_if = "DroppedVersions::is_empty")]
    pub dropped_versions: DroppedVersions,
    /// The number of changes in the map history.
    pub(super) changes_kept: u64,
    /// The config of the last change that was deleted from the map history.
    pub(super) forgotten: u64,
}

/// A move of shards from one group to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The source group.
    pub from: GroupId,
    /// The target group.
    pub to: GroupId,
    /// The shards being moved.
    pub shards: ShardSet,
    /// The epoch in which the target became the owner, or `None` while the move is undecided.
    pub committed: Option<Epoch>,
    /// The source or target, if one of them has finished its part of the move.
    pub finished: Option<GroupId>,
}

/// Records why the last move between two groups was aborted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Abort {
    /// The source group.
    pub from: GroupId,
    /// The target group.
    pub to: GroupId,
    /// The aborted move.
    pub id: MoveId,
    /// The reason for the abort.
    pub why: String,
    /// How many consecutive moves between the two groups were aborted.
    pub times: u32,
}

/// The totals of a series of consecutive moves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// When the first move began, in the meta group's time.
    pub since_ms: u64,
    /// When the last move finished.
    pub until_ms: u64,
    /// The rows and bytes moved.
    pub size: Size,
}

impl Sharding {
    /// The moves that are neither committed nor aborted.
    pub fn undecided(&self) -> impl Iterator<Item = (MoveId, &Move)> {
        self.moves
            .iter()
            .filter(|(_, shard_move)| shard_move.committed.is_none())
            .map(|(id, shard_move)| (*id, shard_move))
    }

    /// Whether the shard is part of an undecided move.
    pub fn is_undecided(&self, shard: ShardId) -> bool {
        self.undecided().any(|(_, shard_move)| shard_move.shards.contains(shard))
    }

    /// The shards that are pinned to the group.
    pub fn pinned_to(&self, group: GroupId) -> ShardSet {
        self.pins.get(&group).copied().unwrap_or_default()
    }

    /// The shards that are pinned to any group.
    pub fn pinned(&self) -> ShardSet {
        self.pins.values().fold(ShardSet::default(), |all, some| all | *some)
    }

    /// Returns the current tally, or an empty one if resharding is idle.
    pub fn tally_at(&self, now_ms: u64) -> Tally {
        if self.moves.is_empty() && now_ms.saturating_sub(self.tally.until_ms) > IDLE_MS {
            Tally { since_ms: now_ms, until_ms: now_ms, size: Size::default() }
        } else {
            self.tally
        }
    }

    /// Returns the abort record for two groups, if their last move was aborted.
    pub fn abort(&self, from: GroupId, to: GroupId) -> Option<&Abort> {
        self.aborts.iter().find(|abort| (abort.from, abort.to) == (from, to))
    }
}

impl Move {
    /// Whether `group` is the move's source or target, and has not finished its part.
    pub fn occupies(&self, group: GroupId) -> bool {
        [self.from, self.to].contains(&group) && self.finished != Some(group)
    }
}
