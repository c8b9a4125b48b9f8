//! Reads the next part of a move on the source group.
//!
//! The source first exports the rows in key order. After that, it repeatedly exports new dedup
//! items and changed rows. Parts need not come from the same snapshot or even the same replica,
//! because a row that changes after it was exported gets a change record beyond the cursor.

use std::ops::Bound;

use api::moves::{Cursor, End, Part};
use api::{MoveId, ShardSet};
use bytes::Bytes;
use disk::Fault;
use disk::fault::OrFault;

use super::moves::Stage;
use crate::format::counts;
use crate::format::key;
use crate::format::move_changes::changes_prefix;
use crate::format::row::{self, Row};
use crate::format::seal::{self, Record};
use crate::format::shards::Shard;
use crate::read::part::PartBuilder;
use crate::read::view::View;

/// A row cursor that sorts after every row.
const PAST_ROWS: &[u8] = &[0xff];

/// The fixed cost of reading a row, charged to a part's budget on top of the row's bytes.
const ROW_BYTES: usize = 32;

/// An exported part, and how far the copy still lags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Export {
    /// The exported part.
    pub part: Part,
    /// How many entries of the source's log the copy lags behind the writers, summed over changed
    /// rows and dedup items. `None` while older data is still being read, and 0 once the copy has
    /// caught up.
    pub behind: Option<u64>,
}

impl View {
    /// Returns the part that follows `cursor`. The part ends with the row that reaches `bytes_max`.
    /// Returns `None` unless the move is in the stage `Sending` or `Frozen` on this replica.
    pub fn export(
        &self,
        id: MoveId,
        cursor: &Cursor,
        bytes_max: usize,
    ) -> Result<Option<Export>, Fault> {
        let side =
            self.side(id)?.filter(|side| matches!(side.stage, Stage::Sending | Stage::Frozen));
        let Some(side) = side else { return Ok(None) };

        let next = Cursor { parts: cursor.parts.saturating_add(1), ..cursor.clone() };
        let part = Part { next, time_ms: self.now_ms(), ..Part::default() };
        let mut builder = PartBuilder::new(part, side.shards, bytes_max);
        let behind = if !self.export_rows(&mut builder)? {
            None
        } else if self.export_requests(&mut builder)? {
            Some(self.export_changes(id, &mut builder)?)
        } else {
            self.requests_behind(id, &builder.part.next)?
        };

        let is_last = side.stage == Stage::Frozen && behind == Some(0);
        let end = is_last.then(|| self.end(side.shards)).transpose()?;
        Ok(Some(Export { part: Part { end, ..builder.part }, behind }))
    }

    /// Adds rows until the part is full. Returns whether all rows have been exported.
    pub(super) fn export_rows(&self, builder: &mut PartBuilder) -> Result<bool, Fault> {
        let last = builder.part.next.row.clone();
        for shard in builder.shards.iter() {
            let first = shard.0.to_be_bytes();
            let past = (shard.0 + 1).to_be_bytes();
            if last[..] >= past[..] {
                continue;
            }

            let after = (&last[..]).max(&first[..]);
            for found in self.range(&(Bound::Excluded(after), Bound::Excluded(&past[..])))? {
                let (row_key, stored) = found.or_fault("export rows", self.path())?;
                let broken = |what| row::broken(row_key, what, self.path());
                let (_, collection, user_key) =
                    key::split(row_key).ok_or_else(|| broken("key is too short"))?;
                builder.spend(ROW_BYTES);
                builder
                    .push(row_key, Some(Row::open(collection, user_key, stored).map_err(broken)?));
                if builder.is_full() {
                    builder.part.next.row = Bytes::copy_from_slice(row_key);
                    return Ok(false);
                }
            }
        }

        builder.part.next.row = Bytes::from_static(PAST_ROWS);
        Ok(true)
    }

    /// Computes [`Export::behind`] while dedup items remain to be exported. All change records
    /// count as unread.
    fn requests_behind(&self, id: MoveId, cursor: &Cursor) -> Result<Option<u64>, Fault> {
        let prefix = changes_prefix(id);
        let applied = self.applied_index()?;
        let unread = self.unread_requests(&cursor.requests)?;
        let change = self.tables.meta.get_greater_than(&self.txn, &prefix);
        let change = change.or_fault("export changes", self.path())?;
        let change_index =
            change.and_then(|(key, _)| key.strip_prefix(&prefix[..])?.first_chunk().copied());
        let change_index =
            change_index.map(u64::from_be_bytes).filter(|index| unread.first() >= Some(index));
        let ahead = |index: u64| applied.saturating_sub(index) + 1;
        Ok(change_index.map(|index| unread.into_iter().chain([index]).map(ahead).sum()))
    }

    /// Adds changed rows until the part is full. Returns the value for [`Export::behind`].
    fn export_changes(&self, id: MoveId, builder: &mut PartBuilder) -> Result<u64, Fault> {
        let prefix = changes_prefix(id);
        let path = self.path();
        let after = [&prefix, &builder.part.next.change[..]].concat();
        let changes =
            self.tables.meta.range(&self.txn, &(Bound::Excluded(&after[..]), Bound::Unbounded));

        for change in changes.or_fault("export changes", path)? {
            let (key, value) = change.or_fault("export changes", path)?;
            let Some(place) = key.strip_prefix(&prefix[..]) else { break };
            let body = seal::open(key, value).and_then(<[u8]>::split_first_chunk);
            let (index, (version, row_key)) =
                place.first_chunk().zip(body).ok_or_else(|| seal::broken(key, path))?;

            if builder.is_full() {
                return Ok(self.applied_index()?.saturating_sub(u64::from_be_bytes(*index)) + 1);
            }
            builder.spend(ROW_BYTES);
            builder.part.next.change = Bytes::copy_from_slice(place);
            // If the row was written again, a later change record covers it.
            let row = self.rows.get(&self.txn, row_key)?;
            if row.is_none_or(|row| row.version == u64::from_be_bytes(*version)) {
                builder.push(row_key, row);
            }
        }
        Ok(0)
    }

    pub(super) fn end(&self, shards: ShardSet) -> Result<End, Fault> {
        let Self { tables, txn, .. } = self;
        let sequence =
            |shard| Ok((shard, Shard::read(tables, txn, shard)?.unwrap_or_default().sequence));
        let times_ms = shards.iter().map(|shard| (shard, self.shard_now_ms(shard)));
        Ok(End {
            floors_ms: self.floors_ms()?,
            sequences: shards.iter().map(sequence).collect::<Result<_, Fault>>()?,
            counts: counts::by_collection(tables, txn, shards)?,
            times_ms: times_ms.filter(|(_, time_ms)| *time_ms != self.now_ms()).collect(),
        })
    }
}
