//! Applies the steps of a shard move in the source and target groups.
//!
//! Leaders may propose a step twice, or late. A move therefore starts only on shards that have not
//! been part of a later move, and from then on its stage determines which steps are valid.
//!
//! The table `meta` holds a sealed record for each move, `1 | move:8` -> `stage:1 | shards:128 |
//! cursor`, followed by the change records of `format::move_changes`.
//!
//! # Invariants
//!
//! * O2: no client command takes effect between a shard's freeze and the move's commit or abort.
//! * O5: the rows of a shard that is not served are invisible to clients, and an absent shard has
//!   no rows.

use std::ops::Bound;

use api::codec::{Malformed, Reader};
use api::moves::{Cursor, MoveOp};
use api::{Epoch, MoveId, ShardSet, Verdict};
use bytes::{BufMut, Bytes, BytesMut};
use disk::Fault;
use disk::fault::OrFault;
use failpoints::InjectedBug;

use super::{SLICE_ROWS, import, lifecycle};
use crate::dedup::Dedup;
use crate::format::move_changes::{KIND_CHANGE, changes_prefix};
use crate::format::seal::{Key, Record};
use crate::format::shards::{Ownership, Shard};
use crate::format::tables::{Table, Tables};
use crate::overlay::{RoTxn, RwTxn};
use crate::read::view::View;
use crate::rows::table::RowTable;

const KIND_MOVE: u8 = 1;

/// The state of a move in one of its two groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Side {
    /// The stage of the move in this group.
    pub stage: Stage,
    /// The shards being moved.
    pub shards: ShardSet,
    /// Where the next part begins. Only the target uses this.
    pub cursor: Cursor,
}

/// The progress of a move in one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The source serves the shards, and records which rows change.
    Sending,
    /// The source has stopped serving the shards, and waits for the commit or abort.
    Frozen,
    /// The target is importing parts.
    Receiving,
    /// The target has all of the frozen data, and waits for the commit or abort.
    Complete,
    /// The target's copy differs from the frozen data. The move can only be aborted.
    Failed,
    /// The move is committed or aborted, and the group is deleting data that it no longer needs.
    Clearing,
}

impl Stage {
    /// All stages, in the order of their tags.
    const ALL: [Self; 6] = [
        Self::Sending,
        Self::Frozen,
        Self::Receiving,
        Self::Complete,
        Self::Failed,
        Self::Clearing,
    ];
}

/// Applies one step of a move. Returns `Done` on success, `Mismatch` if the step is not valid in
/// the current stage, and `Conflict` if the move has failed.
pub(crate) fn step(
    rows: &mut RowTable,
    txn: &mut RwTxn<'_>,
    dedup: &mut Dedup,
    id: MoveId,
    step: &MoveOp,
    now_ms: u64,
) -> Result<Verdict, Fault> {
    use Ownership::{Absent, Arriving, Frozen, Leaving, Sending, Serving};

    let known = Side::read(&rows.tables, txn, id)?;
    let stage = known.as_ref().map(|side| side.stage);
    let (shards, mut cursor) = match (known, step) {
        (Some(side), _) => (side.shards, side.cursor),
        (None, MoveOp::Send(shards)) if are_free(rows, txn, id, *shards, Serving)? => {
            (*shards, Cursor::default())
        }
        (None, MoveOp::Receive(shards)) if are_free(rows, txn, id, *shards, Absent)? => {
            (*shards, Cursor::default())
        }
        (None, _) => return Ok(Verdict::Mismatch),
    };

    // A step may arrive twice or late, so the stage decides whether it is valid.
    let (stage, state) = match (stage, step) {
        (None, MoveOp::Send(_)) => (Some(Stage::Sending), Some(Sending)),
        (None, MoveOp::Receive(_)) => (Some(Stage::Receiving), Some(Arriving)),
        (Some(Stage::Receiving), MoveOp::Import(part)) if part.next.parts == cursor.parts + 1 => {
            cursor = part.next.clone();
            (Some(import::part(rows, txn, dedup, shards, part, now_ms)?), None)
        }
        (Some(Stage::Sending), MoveOp::Freeze) => {
            pass_watchers(rows, txn, shards)?;
            (Some(Stage::Frozen), Some(Frozen))
        }
        (Some(Stage::Complete), MoveOp::Activate(_)) => (None, Some(Serving)),
        (Some(Stage::Frozen), MoveOp::Release(_)) if InjectedBug::BothGroupsActive.is_active() => {
            (Some(Stage::Clearing), Some(Serving))
        }
        (Some(Stage::Sending | Stage::Frozen), MoveOp::Cancel) => {
            (Some(Stage::Clearing), Some(Serving))
        }
        (Some(Stage::Frozen), MoveOp::Release(_))
        | (Some(Stage::Receiving | Stage::Complete | Stage::Failed), MoveOp::Cancel) => {
            (Some(Stage::Clearing), Some(Leaving))
        }
        (Some(Stage::Clearing), MoveOp::Clear(rows_max)) => {
            let is_clear = clear(rows, txn, id, shards, *rows_max as usize)?;
            (stage.filter(|_| !is_clear), None)
        }
        _ => return Ok(Verdict::Mismatch),
    };

    if let Some(state) = state {
        let epoch = match step {
            MoveOp::Activate(epoch) | MoveOp::Release(epoch) => *epoch,
            _ => Epoch(0),
        };
        for number in shards.iter() {
            let shard = rows.shards.get(txn, number)?.get_or_insert_default();
            shard.state = state;
            shard.epoch = shard.epoch.max(epoch);
            shard.last_migration = id.0;
            if state == Serving {
                super::floor::lift(rows, txn, number)?;
            }
        }
    }

    Side::write(&rows.tables, txn, id, stage.map(|stage| Side { stage, shards, cursor }).as_ref())?;
    Ok(if stage == Some(Stage::Failed) { Verdict::Conflict } else { Verdict::Done })
}

/// Raises the sequence of shards with history to the highest position that this group may have
/// given to a watcher, so that the next owner assigns only higher versions (WATCH-1).
fn pass_watchers(rows: &mut RowTable, txn: &RoTxn<'_>, shards: ShardSet) -> Result<(), Fault> {
    for shard in shards.iter() {
        if rows.summary.has_history(shard) && !InjectedBug::FreezeKeepsSequence.is_active() {
            rows.raise_sequence(txn, shard, rows.summary.highest_sequence)?;
        }
    }
    Ok(())
}

/// Whether all `shards` are in `state`, and have only been part of moves before `id`.
fn are_free(
    rows: &mut RowTable,
    txn: &RoTxn<'_>,
    id: MoveId,
    shards: ShardSet,
    state: Ownership,
) -> Result<bool, Fault> {
    for number in shards.iter() {
        let shard = rows.shards.get(txn, number)?.unwrap_or_default();
        if shard.state != state || shard.last_migration >= id.0 {
            return Ok(false);
        }
    }
    Ok(!shards.is_empty())
}

/// Deletes up to `left` change records and rows. Returns whether nothing remains to be deleted.
fn clear(
    rows: &mut RowTable,
    txn: &mut RwTxn<'_>,
    id: MoveId,
    shards: ShardSet,
    mut left: usize,
) -> Result<bool, Fault> {
    left -=
        delete_changes(&rows.tables, txn, id, left).or_fault("clear move", rows.tables.path())?;

    for number in shards.iter() {
        let mut shard = rows.shards.get(txn, number)?.unwrap_or_default();
        // After an abort, the source may have started another move of this shard.
        while left > 0 && shard.state == Ownership::Leaving && shard.last_migration == id.0 {
            let slice = SLICE_ROWS.min(left);
            let swept = rows.sweep(txn, &number.0.to_be_bytes(), slice)?;
            left -= swept;
            if swept < slice {
                shard.state = Ownership::Absent;
                *rows.shards.get(txn, number)? = Some(shard);
            }
        }
    }
    Ok(left > 0)
}

fn delete_changes(
    tables: &Tables,
    txn: &mut RwTxn<'_>,
    id: MoveId,
    most: usize,
) -> heed::Result<usize> {
    let first = changes_prefix(id);
    let last = tables.meta.prefix_iter(txn, &first)?.take(most).last().transpose()?;
    let Some(last) = last.map(|(key, _)| key.to_vec()) else { return Ok(0) };
    tables.meta.delete_range(txn, &(Bound::Included(&first[..]), Bound::Included(&last[..])))
}

/// Decodes all shard and move records, and checks that every moving shard has a move record.
pub(super) fn verify(view: &View) -> Result<(), Fault> {
    let shards = Shard::read_all(&view.tables, &view.txn)?;
    // The meta group has no shards, and uses the table `meta` for other records.
    let sides = if shards.is_empty() { Vec::new() } else { view.sides()? };
    let is_closed = lifecycle::is_closed(&view.tables, &view.txn)?;
    for (number, Shard { state, last_migration, .. }) in shards {
        let is_settled = is_closed || matches!(state, Ownership::Absent | Ownership::Serving);
        if !is_settled && sides.iter().all(|(id, _)| id.0 != last_migration) {
            let what = format!("shard {number} is in move {last_migration}, which has no record");
            return Err(Fault::corrupt(Side::READ, view.path(), what));
        }
    }
    Ok(())
}

impl View {
    /// Returns the state of a move in this data group, or `None` if the group has finished the move
    /// or never started it.
    pub fn side(&self, id: MoveId) -> Result<Option<Side>, Fault> {
        Side::read(&self.tables, &self.txn, id)
    }

    /// Returns all unfinished moves of this data group, oldest first.
    pub fn sides(&self) -> Result<Vec<(MoveId, Side)>, Fault> {
        Side::read_all(&self.tables, &self.txn)
    }
}

impl Key for MoveId {
    fn encode(self) -> impl AsRef<[u8]> {
        [&[KIND_MOVE][..], &self.0.to_be_bytes()].concat()
    }

    fn decode(key: &[u8]) -> Option<Self> {
        key.strip_prefix(&[KIND_MOVE])?.try_into().ok().map(u64::from_be_bytes).map(Self)
    }
}

impl Record for Side {
    type Key = MoveId;
    const NAME: &str = "move";
    const READ: &str = "read move";
    const WRITE: &str = "write move";
    const END: Bound<&[u8]> = Bound::Excluded(&[KIND_CHANGE]);

    fn table(tables: &Tables) -> Table {
        tables.meta
    }

    fn encode(&self) -> Vec<u8> {
        let mut body = BytesMut::new();
        body.put_u8(self.stage as u8);
        self.shards.encode(&mut body);
        self.cursor.encode(&mut body);
        body.into()
    }

    fn decode(body: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(Bytes::copy_from_slice(body));
        let tag = reader.u8("stage")?;
        let stage = Stage::ALL.get(usize::from(tag));
        let stage = *stage.ok_or(Malformed::UnknownTag { field: "stage", tag: tag.into() })?;
        let shards = ShardSet::decode(&mut reader)?;
        let cursor = Cursor::decode(&mut reader)?;
        reader.end().map(|()| Self { stage, shards, cursor })
    }
}
