//! Sharding: pins and moves, as the meta group keeps them. Stored as one row of JSON.

use std::collections::BTreeMap;

use api::reshard::{Size, Watermark};
use api::{Epoch, GroupId, MoveId, ShardId, ShardSet};
use serde::{Deserialize, Serialize};

/// Shards are at rest if no move has followed the last for so long.
const REST_MS: u64 = 2_000;

/// All that the meta group knows of shards beside their owners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sharding {
    /// The shards that are pinned to each group that has such.
    pub pins: BTreeMap<GroupId, ShardSet>,
    /// The moves that are undecided, or committed and not finished. So a group that still has
    /// an earlier move which is missing here knows that it was aborted.
    pub moves: BTreeMap<MoveId, Move>,
    /// For each pair of groups whose last move was aborted.
    pub aborts: Vec<Abort>,
    /// What has moved since the shards were last at rest.
    pub tally: Tally,
    /// How far the closed groups got.
    pub watermark: Watermark,
    /// How many changes the history has.
    pub(super) changes_kept: u64,
    /// The config of the last change that it has forgotten.
    pub(super) forgotten: u64,
}

/// Shards on their way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The source.
    pub from: GroupId,
    /// The target.
    pub to: GroupId,
    /// The shards.
    pub shards: ShardSet,
    /// When the target got them; `None` while that is undecided.
    pub committed: Option<Epoch>,
    /// The one of the two that has finished.
    pub finished: Option<GroupId>,
}

/// Why shards did not get from one group to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Abort {
    /// The source.
    pub from: GroupId,
    /// The target.
    pub to: GroupId,
    /// The last move.
    pub id: MoveId,
    /// Its cause.
    pub why: String,
    /// How many were aborted in a row.
    pub times: u32,
}

/// Moves that followed each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// When the first began, by the meta group's time.
    pub since_ms: u64,
    /// When the last one finished.
    pub until_ms: u64,
    /// What they carried.
    pub size: Size,
}

impl Sharding {
    /// The moves that are neither committed nor aborted.
    pub fn undecided(&self) -> impl Iterator<Item = (MoveId, &Move)> {
        self.moves.iter().filter(|(_, it)| it.committed.is_none()).map(|(id, it)| (*id, it))
    }

    /// Whether the shard is in one of them.
    #[must_use]
    pub fn is_undecided(&self, shard: ShardId) -> bool {
        self.undecided().any(|(_, it)| it.shards.contains(shard))
    }

    /// The shards that are pinned to the group.
    #[must_use]
    pub fn pinned_to(&self, group: GroupId) -> ShardSet {
        self.pins.get(&group).copied().unwrap_or_default()
    }

    /// Those that are pinned to any.
    #[must_use]
    pub fn pinned(&self) -> ShardSet {
        self.pins.values().fold(ShardSet::default(), |all, some| all | *some)
    }

    /// The tally, or an empty one if the shards are at rest.
    #[must_use]
    pub fn tally_at(&self, now_ms: u64) -> Tally {
        match self.moves.is_empty() && now_ms.saturating_sub(self.tally.until_ms) > REST_MS {
            true => Tally { since_ms: now_ms, until_ms: now_ms, size: Size::default() },
            false => self.tally,
        }
    }

    /// Why the last move between two groups was aborted, if it was.
    #[must_use]
    pub fn abort(&self, from: GroupId, to: GroupId) -> Option<&Abort> {
        self.aborts.iter().find(|it| (it.from, it.to) == (from, to))
    }
}

impl Move {
    /// Whether the group is its source or its target, and has not finished it.
    #[must_use]
    pub fn occupies(&self, group: GroupId) -> bool {
        [self.from, self.to].contains(&group) && self.finished != Some(group)
    }
}
