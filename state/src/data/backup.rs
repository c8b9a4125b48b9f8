//! Exports shards from one view for a backup, in the same parts that a move uses.
//!
//! History is left out, and so are the rows of an unfinished bulk load, which would otherwise look
//! complete after a restore. The other system rows are exported and counted like user rows.

use std::collections::{BTreeSet, VecDeque};

use api::backup::final_part;
use api::moves::Part;
use api::reshard::Size;
use api::{CollectionId, RowKind, ShardId, ShardSet};
use bytes::Bytes;
use disk::Fault;

use super::moves::Stage;
use crate::format::key;
use crate::format::seal::Record;
use crate::format::shards::{Ownership, Shard};
use crate::read::part::PartBuilder;
use crate::read::view::View;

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

/// The progress of exporting a selection from one view. The parts with the rows and dedup items
/// come first, and then one final part for each shard.
pub struct BackupExport {
    selection: Selection,
    time_ms: u64,
    /// An empty part with the position of the next one, until all rows and items are exported.
    next: Option<Part>,
    /// The shards that lack their final part.
    unfinished: VecDeque<ShardId>,
}

impl BackupExport {
    /// Starts an export from `view`.
    pub fn new(view: &View, mut selection: Selection) -> Self {
        selection.dropped.extend(view.loading());
        let time_ms = view.now_ms();
        let next = Some(Part { time_ms, ..Part::default() });
        let unfinished = selection.shards.iter().collect();
        Self { selection, time_ms, next, unfinished }
    }

    /// Returns the next part from the same view, or `None` after the last one.
    pub fn next_part(&mut self, view: &View) -> Result<Option<Part>, Fault> {
        let empty = Part { time_ms: self.time_ms, ..Part::default() };
        if let Some(start) = self.next.take() {
            let mut builder = PartBuilder::new(start, self.selection.shards, PART_BYTES);
            let is_all = view.export_rows(&mut builder)? && view.export_requests(&mut builder)?;
            let mut part = builder.part;
            let mut next = std::mem::take(&mut part.next);
            skip_history(&mut next.row);
            self.next = (!is_all).then_some(Part { next, ..empty });
            part.rows.retain(|row| row.place().is_some_and(|(_, id, _)| self.includes(id)));
            return Ok(Some(part));
        }

        let Some(shard) = self.unfinished.pop_front() else { return Ok(None) };
        let shards: ShardSet = [shard].into_iter().collect();
        let mut end = view.end(shards)?;
        end.counts.retain(|(id, ..)| self.includes(*id));
        Ok(Some(final_part(self.time_ms, end)))
    }

    fn includes(&self, id: CollectionId) -> bool {
        let Selection { next_collection, dropped, .. } = &self.selection;
        !is_history(id) && id.base() < *next_collection && !dropped.contains(&id.base())
    }
}

impl View {
    /// Calls `emit` with each part of a [`BackupExport`].
    pub fn back_up<E: From<Fault>>(
        &self,
        selection: &Selection,
        mut emit: impl FnMut(&Part) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut export = BackupExport::new(self, selection.clone());
        while let Some(part) = export.next_part(self)? {
            emit(&part)?;
        }
        Ok(())
    }

    /// Returns the size of each collection's user rows in `shards`.
    pub fn sizes(&self, shards: ShardSet) -> Result<Vec<(CollectionId, Size)>, Fault> {
        let counts = self.end(shards)?.counts.into_iter();
        let loading = self.loading();
        let user =
            counts.filter(|(id, ..)| id.kind() == Some(RowKind::User) && !loading.contains(id));
        Ok(user.map(|(id, size, _)| (id, size)).collect())
    }

    /// The collections that have an unfinished bulk load.
    fn loading(&self) -> BTreeSet<CollectionId> {
        let loading = self.summary().recording().filter(|(_, metadata)| metadata.loading);
        loading.map(|(partition, _)| partition.collection).collect()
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
