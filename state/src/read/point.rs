//! Point reads of rows and of a group's own metadata.
//!
//! Shard ownership and the fence are read in the same transaction as the row. If those checks pass,
//! the row is from a time when the group owned the shard.

use api::limits::KEY_BYTES_MAX;
use api::reshard::Size;
use api::service;
use api::{CollectionId, Epoch, RowKind, ShardId, ShardSet};
use disk::Fault;

use super::view::View;
use crate::format::counts::{self, Counts};
use crate::format::fences::Fence;
use crate::format::indexed::Indexed;
use crate::format::key::{self, Partition};
use crate::format::seal::Record;
use crate::format::shards::Shard;
use crate::format::system;
use crate::format::time::GroupTime;

/// Why a group cannot serve a read. Each variant says what the router does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The group does not own the shard, either no longer or not yet. The router refreshes its map.
    #[error("the group does not own the shard (last known epoch {epoch})")]
    NotOwner {
        /// The last epoch that the group knows for the shard, or 0 if it knows none.
        epoch: Epoch,
    },
    /// The collection is being dropped. The router waits for the meta group's decision.
    #[error("the collection is being dropped")]
    Dropping,
    /// The read is by value, but not all rows are indexed. The router has the group index them.
    #[error("the collection's values are not indexed")]
    Unindexed,
    /// The collection has an unfinished bulk load. The router fails the request.
    #[error("the collection is being loaded")]
    Loading,
}

impl View {
    /// Reads the row under `key`.
    pub fn get(
        &self,
        shard: ShardId,
        collection: CollectionId,
        key: &[u8],
    ) -> Result<Result<Option<service::Row>, ReadError>, Fault> {
        let record = Shard::read(&self.tables, &self.txn, shard)?.unwrap_or_default();
        if !record.is_served() {
            return Ok(Err(ReadError::NotOwner { epoch: record.epoch }));
        }
        if self.fence(collection)?.is_some() {
            return Ok(Err(ReadError::Dropping));
        }
        if self.rows.summary.is_loading(Partition { shard, collection }) {
            return Ok(Err(ReadError::Loading));
        }
        if key.len() > KEY_BYTES_MAX {
            return Ok(Ok(None));
        }

        let row = self.rows.get(&self.txn, &key::row(shard, collection, key))?;
        Ok(Ok(row.map(|row| row.to_api(key, &|| self.shard_now_ms(shard)))))
    }

    /// The index of the last applied entry; 0 before the first.
    pub fn applied_index(&self) -> Result<u64, Fault> {
        let position = system::read_position(&self.tables, &self.txn)?;
        Ok(position.last.map_or(0, |last| last.index))
    }

    /// The group's time in milliseconds: the latest timestamp of an applied entry.
    pub fn group_time_ms(&self) -> Result<u64, Fault> {
        GroupTime::load(&self.tables, &self.txn).map(GroupTime::millis)
    }

    /// The shards the group serves, in order, each with its owner's epoch.
    pub fn owned_shards(&self) -> Result<Vec<(ShardId, Epoch)>, Fault> {
        let shards = Shard::read_all(&self.tables, &self.txn)?;
        let served = shards.into_iter().filter(|(_, shard)| shard.is_served());
        Ok(served.map(|(number, shard)| (number, shard.epoch)).collect())
    }

    /// The shards that the group has, is importing, or once had.
    pub fn known_shards(&self) -> Result<ShardSet, Fault> {
        Ok(Shard::read_all(&self.tables, &self.txn)?
            .into_iter()
            .map(|(number, _)| number)
            .collect())
    }

    /// The epoch in which the group last gained or lost the shard, or 0 if it never did.
    pub fn epoch(&self, shard: ShardId) -> Result<Epoch, Fault> {
        Ok(Shard::read(&self.tables, &self.txn, shard)?.unwrap_or_default().epoch)
    }

    /// The size of the group's data in `shards`, whether or not it serves them.
    pub fn size(&self, shards: ShardSet) -> Result<Size, Fault> {
        let counts = counts::by_collection(&self.tables, &self.txn, shards)?;
        Ok(counts.into_iter().map(|(_, size, _)| size).sum())
    }

    /// The counts of a collection, fenced or not, across the shards that the group serves.
    pub fn counts(&self, collection: CollectionId) -> Result<Counts, Fault> {
        let mut total = Counts::default();
        for (shard, _) in self.owned_shards()? {
            total = total.plus(self.shard_counts(shard, collection)?);
        }
        Ok(total)
    }

    /// The counts of a collection in one shard.
    pub fn shard_counts(&self, shard: ShardId, collection: CollectionId) -> Result<Counts, Fault> {
        let partition = Partition { shard, collection };
        Ok(Counts::read(&self.tables, &self.txn, partition)?.unwrap_or_default())
    }

    /// The size of a collection's history in one shard.
    pub fn history_bytes(&self, shard: ShardId, collection: CollectionId) -> Result<u64, Fault> {
        let changes = self.shard_counts(shard, collection.with_kind(RowKind::Change))?;
        let undo = self.shard_counts(shard, collection.with_kind(RowKind::Undo))?;
        Ok(changes.bytes + undo.bytes)
    }

    /// Whether the collection can be searched by value: all of its current and future rows are
    /// indexed.
    pub fn is_indexed(&self, collection: CollectionId) -> Result<bool, Fault> {
        Ok(self.indexed(collection)? == Indexed::All)
    }

    /// Which rows of the collection are in the value index.
    pub(crate) fn indexed(&self, collection: CollectionId) -> Result<Indexed, Fault> {
        Ok(Indexed::read(&self.tables, &self.txn, collection)?.unwrap_or(Indexed::NONE))
    }

    /// The collection's fence. It is set when the drop reaches this group, and never removed.
    pub fn fence(&self, collection: CollectionId) -> Result<Option<Fence>, Fault> {
        Fence::read(&self.tables, &self.txn, collection)
    }

    /// All fences, ordered by collection id.
    pub fn fences(&self) -> Result<Vec<(CollectionId, Fence)>, Fault> {
        Fence::read_all(&self.tables, &self.txn)
    }
}
