//! Exports shards from one view for a backup, in the same parts that a move uses.
//!
//! History is left out, and so are the rows of an unfinished bulk load, which would otherwise look
//! complete after a restore. The other system rows are exported and counted like user rows.

use std::collections::BTreeSet;

use api::moves::Part;
use api::reshard::Size;
use api::{CollectionId, RowKind, ShardId, ShardSet};
use bytes::Bytes;
use disk::Fault;

use super::export::PartBuilder;
use super::moves::Stage;
use super::shards::{Ownership, Shard};
use crate::key;
use crate::seal::Record;
use crate::view::View;

/// The size of a part, which becomes a log entry when it is restored.
const PART_BYTES: usize = 512 << 10;

/// The shards and collections of a group that a backup includes.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The shards to export.
    pub shards: ShardSet,
    /// Collections with this id or a higher one are excluded.
    pub next_collection: CollectionId,
    /// Dropped collections, which are excluded too.
    pub dropped: BTreeSet<CollectionId>,
}

impl View {
    /// Calls `emit` with the parts that hold the rows and dedup items, and then with one final part
    /// for each shard.
    pub fn back_up<E: From<Fault>>(
        &self,
        selection: &Selection,
        mut emit: impl FnMut(&Part) -> Result<(), E>,
    ) -> Result<(), E> {
        let Selection { shards, next_collection, dropped } = selection;
        let left_out = &self.loading() | dropped;
        let is_kept = |id: CollectionId| {
            !is_history(id) && id.base() < *next_collection && !left_out.contains(&id.base())
        };
        let mut empty = Part { time_ms: self.group_time_ms()?, ..Part::default() };
        let mut is_all = false;
        while !is_all {
            let mut builder = PartBuilder::new(empty.clone(), *shards, PART_BYTES);
            is_all = self.export_rows(&mut builder)? && self.export_requests(&mut builder)?;
            empty.next = std::mem::take(&mut builder.part.next);
            skip_history(&mut empty.next.row);
            builder.part.rows.retain(|row| row.place().is_some_and(|(_, id, _)| is_kept(id)));
            emit(&builder.part)?;
        }
        for shard in shards.iter() {
            let mut end = self.end(ShardSet::from_iter([shard]))?;
            end.counts.retain(|(id, ..)| is_kept(*id));
            emit(&Part { time_ms: empty.time_ms, end: Some(end), ..Part::default() })?;
        }
        Ok(())
    }

    /// Returns the size of each collection's user rows in `shards`.
    pub fn sizes(&self, shards: ShardSet) -> Result<Vec<(CollectionId, Size)>, Fault> {
        let (counts, loading) = (self.end(shards)?.counts.into_iter(), self.loading());
        let user =
            counts.filter(|(id, ..)| id.kind() == Some(RowKind::User) && !loading.contains(id));
        Ok(user.map(|(id, size, _)| (id, size)).collect())
    }

    /// The collections that have an unfinished bulk load.
    fn loading(&self) -> BTreeSet<CollectionId> {
        let loading = self.summary().recording().filter(|(_, metadata)| metadata.loading);
        loading.map(|((_, collection), _)| collection).collect()
    }

    /// Returns the shards for which this group has every row, whether or not it serves them, each
    /// with its last version.
    pub fn whole_shards(&self) -> Result<Vec<(ShardId, u64)>, Fault> {
        let complete = self.sides()?.into_iter().filter(|(_, side)| side.stage == Stage::Complete);
        let arrived = complete.fold(ShardSet::default(), |all, (_, side)| all | side.shards);
        let mut shards = Shard::read_all(&self.tables, &self.txn)?;
        shards.retain(|(number, shard)| {
            shard.is_served() || shard.state == Ownership::Frozen || arrived.contains(*number)
        });
        Ok(shards.into_iter().map(|(number, shard)| (number, shard.sequence)).collect())
    }
}

fn is_history(id: CollectionId) -> bool {
    id.kind().is_some_and(RowKind::is_history)
}

/// Moves a cursor that is within a shard's history to its end. The kinds of history are adjacent,
/// and the expiry index follows them.
fn skip_history(cursor: &mut Bytes) {
    if let Some((shard, ..)) = key::split(cursor).filter(|(_, id, _)| is_history(*id)) {
        let past = key::prefix(shard, CollectionId::NONE.with_kind(RowKind::Expiry));
        *cursor = Bytes::copy_from_slice(&past);
    }
}
