//! Shards: where they are and how they move; the JSON of `/v1/map` and `/v1/moves`.

use serde::{Deserialize, Serialize};

use super::Stage;
use crate::ShardSet;
use crate::reshard::Size;

/// One numbered configuration. It is the same whenever and wherever it is asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Map {
    /// Its number. Not every number has another map than the one before.
    pub number: u64,
    /// The data groups.
    pub groups: Vec<MapGroup>,
    /// The group of each shard, by the shard's number; `None` while there is no group.
    pub shards: Vec<Option<u32>>,
}

/// A data group in a [`Map`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapGroup {
    /// Its id.
    pub gid: u32,
    /// The names of the nodes that have its data.
    pub nodes: Vec<String>,
    /// The shards that it owns.
    pub shards: ShardSet,
    /// Those that are pinned to it, whether they have arrived or not.
    pub pinned: ShardSet,
}

/// Shards that go from one group to another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    /// The source.
    pub from: u32,
    /// The target.
    pub to: u32,
    /// The shards.
    pub shards: ShardSet,
    /// How far it is.
    pub stage: Stage,
    /// What holds it up, if that is more than its turn or its own work.
    pub obstacle: Option<String>,
}

/// What moves, and how fast.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moves {
    /// Those under way, then those that wait. The other fields are empty if this is.
    pub moves: Vec<Progress>,
    /// What was copied since the shards were last at rest.
    pub moved: Size,
    /// What is left to copy; `None` if a source does not answer.
    pub left: Option<Size>,
    /// `moved`, divided by the time since then.
    pub per_second: Size,
    /// At that rate; `None` if it cannot be told.
    pub seconds_left: Option<u64>,
}

/// A [`Transfer`] with its sizes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Which.
    #[serde(flatten)]
    pub transfer: Transfer,
    /// What the shards hold at their owner; `None` if that does not answer.
    pub size: Option<Size>,
    /// How much of it the target has.
    pub copied: Option<Size>,
    /// What it waits for, in words that follow "waits for".
    pub waits_for: String,
}
