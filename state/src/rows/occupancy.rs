//! Knows which shards a group serves, and in which shards each collection has rows.
//!
//! A question about a hashed collection then costs what its rows cost, and not a lookup for each of
//! the 1,024 shards. Both change rarely, so writes seldom touch this.

use api::{CollectionId, Epoch, ShardId, ShardSet};
use imbl::OrdMap;

use crate::format::key::Partition;
use crate::format::shards::Shard;

/// A copy of what the tables `shards` and `counts` say about that. A clone takes constant time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Occupancy {
    served: ShardSet,
    /// The epoch of each shard that is served.
    epochs: OrdMap<ShardId, Epoch>,
    /// For each collection and kind of row, the shards that have some, served or not.
    occupied: OrdMap<CollectionId, ShardSet>,
}

impl Occupancy {
    pub(crate) fn served(&self) -> ShardSet {
        self.served
    }

    /// Returns those of `shards` that are served, each with its epoch.
    pub(crate) fn epochs(&self, shards: ShardSet) -> Vec<(ShardId, Epoch)> {
        let served = self.epochs.iter().map(|(shard, epoch)| (*shard, *epoch));
        served.filter(|(shard, _)| shards.contains(*shard)).collect()
    }

    /// Returns the shards that have rows with this id, which includes their kind.
    pub(crate) fn occupied(&self, id: CollectionId) -> ShardSet {
        self.occupied.get(&id).copied().unwrap_or_default()
    }

    pub(super) fn record_shard(&mut self, shard: ShardId, record: Option<&Shard>) {
        let epoch = record.filter(|record| record.is_served()).map(|record| record.epoch);
        if self.epochs.get(&shard).copied() == epoch {
            return;
        }

        self.epochs.remove(&shard);
        self.epochs.extend(epoch.map(|epoch| (shard, epoch)));
        self.served = with(self.served, shard, epoch.is_some());
    }

    pub(super) fn record_rows(&mut self, Partition { shard, collection }: Partition, exist: bool) {
        let shards = with(self.occupied(collection), shard, exist);
        if shards.is_empty() {
            self.occupied.remove(&collection);
        } else {
            self.occupied.insert(collection, shards);
        }
    }
}

fn with(shards: ShardSet, shard: ShardId, is_included: bool) -> ShardSet {
    let one = ShardSet::from_iter([shard]);
    if is_included { shards | one } else { shards - one }
}
