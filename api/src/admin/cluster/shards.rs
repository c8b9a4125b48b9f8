//! The shard map and shard moves, which are the JSON of `/v1/map` and `/v1/moves`.

use serde::{Deserialize, Serialize};

use super::Stage;
use crate::ShardSet;
use crate::reshard::Size;

/// A numbered shard map. Every node returns the same map for a number, at any time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ShardMap"))]
pub struct Map {
    /// The map's number. Consecutive numbers may have the same contents.
    pub number: u64,
    /// The data groups.
    pub groups: Vec<MapGroup>,
    /// The group of each shard, indexed by shard. An entry is `None` while there is no group.
    pub shards: Vec<Option<u32>>,
}

/// A data group in a shard map.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MapGroup {
    /// The group's id.
    pub gid: u32,
    /// The names of the nodes that hold the group's data.
    pub nodes: Vec<String>,
    /// The shards that the group owns.
    pub shards: ShardSet,
    /// The shards that are pinned to the group, whether they have arrived or not.
    pub pinned: ShardSet,
}

/// A move of shards from one group to another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Transfer {
    /// The source group's id.
    pub from: u32,
    /// The target group's id.
    pub to: u32,
    /// The shards that move.
    pub shards: ShardSet,
    /// How far the move has progressed.
    pub stage: Stage,
    /// What blocks the move, if anything. Waiting for its turn does not count.
    pub obstacle: Option<String>,
}

/// The shard moves and their progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Moves {
    /// The running moves, followed by the waiting ones. Without moves, the other fields are empty.
    pub moves: Vec<Progress>,
    /// The amount copied since the last time that no shards were moving.
    pub moved: Size,
    /// The amount left to copy, or `None` if a source does not respond.
    pub left: Option<Size>,
    /// The average rate at which `moved` was copied.
    pub per_second: Size,
    /// The estimated time left at that rate, or `None` if there is no estimate.
    pub seconds_left: Option<u64>,
}

/// A shard move with its progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "MoveProgress"))]
pub struct Progress {
    /// The move.
    #[serde(flatten)]
    pub transfer: Transfer,
    /// The size of the shards at their owner, or `None` if the owner does not respond.
    pub size: Option<Size>,
    /// The amount that the target has copied, if known.
    pub copied: Option<Size>,
    /// What the move is waiting for, phrased to follow "waits for".
    pub waits_for: String,
}
