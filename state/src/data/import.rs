//! Imports one part of a move on the target group.
//!
//! Collections that the target has fenced are skipped, and their counts are not compared. The
//! source's fences need not be transferred, because the source sweeps only collections that every
//! group has fenced.
//!
//! # Invariants
//!
//! * O3: the activated shards equal the frozen ones in rows, versions, counts, dedup items and
//!   floors.

use api::ShardSet;
use api::moves::{End, Part};
use disk::Fault;
use failpoints::InjectedBug;

use super::moves::Stage;
use super::shard_time;
use super::verify::system;
use crate::dedup::Dedup;
use crate::format::counts;
use crate::format::key;
use crate::format::time::TimeOffset;
use crate::overlay::RwTxn;
use crate::rows::table::RowTable;

/// Imports `part` at group time `now_ms`, and returns the move's new stage.
pub(super) fn part(
    rows: &mut RowTable,
    txn: &mut RwTxn<'_>,
    dedup: &mut Dedup,
    shards: ShardSet,
    part: &Part,
    now_ms: u64,
) -> Result<Stage, Fault> {
    let mut wanted = Vec::with_capacity(part.rows.len());
    for row in &part.rows {
        let belongs =
            |&(shard, _, _): &(_, _, _)| shards.contains(shard) && system::is_well_formed(row);
        let Some((_, collection, _)) = key::split(&row.key).filter(belongs) else {
            return Ok(Stage::Failed);
        };
        if rows.fences.get(txn, collection.base())?.is_none() {
            wanted.push(row);
        }
    }
    rows.import(txn, &wanted)?;

    if !part.requests.iter().all(|(header, _)| shards.contains(header.shard)) {
        return Ok(Stage::Failed);
    }
    if !InjectedBug::RequestsLeftBehind.is_active() {
        dedup.import(&rows.tables, txn, &part.requests)?;
    }

    let Some(end) = &part.end else { return Ok(Stage::Receiving) };
    if !adds_up(rows, txn, shards, end)? {
        return Ok(Stage::Failed);
    }

    for (shard, sequence) in &end.sequences {
        rows.raise_sequence(txn, *shard, *sequence)?;
        let offset = TimeOffset::between(end.time_ms(*shard).unwrap_or(now_ms), now_ms);
        shard_time::set_offset(rows, txn, *shard, offset)?;
    }
    dedup.raise_floors(&rows.tables, txn, end.floors_ms)?;
    Ok(Stage::Complete)
}

fn adds_up(
    rows: &mut RowTable,
    txn: &mut RwTxn<'_>,
    shards: ShardSet,
    end: &End,
) -> Result<bool, Fault> {
    rows.write_records(txn)?;
    let own = counts::by_collection(&rows.tables, txn, shards)?;
    for (one, other) in [(&own, &end.counts), (&end.counts, &own)] {
        for counts in one {
            let found = other.binary_search_by_key(&counts.0, |(id, ..)| *id);
            let is_same = found.is_ok_and(|at| other.get(at) == Some(counts));
            if !is_same && rows.fences.get(txn, counts.0.base())?.is_none() {
                return Ok(false);
            }
        }
    }
    Ok(end.sequences.iter().map(|(shard, _)| *shard).eq(shards.iter()))
}
