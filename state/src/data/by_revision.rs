//! Reads the rows of an ordered collection in the order of their revisions, in bounded memory.
//!
//! Rows are stored by key, and history may be compacted, so no index has this order. Each pass
//! scans the keys, and keeps the oldest ones that fit into its memory and were not returned before.

use std::collections::BinaryHeap;
use std::mem;
use std::ops::Bound;

use api::row::Row;
use api::{CollectionId, RowKind, ShardId};
use disk::Fault;
use disk::fault::OrFault;

use crate::format::key::{self, PREFIX_BYTES, Partition};
use crate::format::row::unverified_version;
use crate::read::view::View;

/// The number of keys that one step scans, after which its caller may give up.
const STEP_KEYS: usize = if cfg!(test) { 7 } else { 4_096 };

/// The progress of reading one collection. All steps must use the same view.
pub struct RevisionScan {
    partition: Partition,
    bytes_max: usize,
    /// The next or current pass, unless the last one has ended.
    pass: Option<Pass>,
    /// The rest of the previous pass's result.
    sorted: std::vec::IntoIter<Position>,
}

/// The result of one step.
pub enum ScanStep {
    /// The next row.
    Row(Row),
    /// The next row is not known yet.
    Sorting,
    /// All rows were returned.
    End,
}

#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    revision: u64,
    key: Box<[u8]>,
}

/// Collects all positions from `start` up to `end`, and lowers `end` until they fit.
#[derive(Default)]
struct Pass {
    start: Position,
    end: Option<Position>,
    kept: BinaryHeap<Position>,
    kept_bytes: usize,
    next_key: Vec<u8>,
}

impl RevisionScan {
    /// Starts a scan that holds about `bytes_max` of memory.
    pub fn new(shard: ShardId, collection: CollectionId, bytes_max: usize) -> Self {
        let pass = Some(Pass::default());
        Self { partition: (shard, collection), bytes_max, pass, sorted: Vec::new().into_iter() }
    }

    /// Does a bounded amount of work. It may block on the disk.
    pub fn step(&mut self, view: &View) -> Result<ScanStep, Fault> {
        let (shard, collection) = self.partition;
        if let Some(Position { key, .. }) = self.sorted.next() {
            let reader = view.reader(self.partition);
            let row = reader.get(RowKind::User, &key)?;
            let row = row.ok_or_else(|| reader.corrupt("a key is out of order"))?;
            return Ok(ScanStep::Row(row.to_api(&key, &|| view.shard_now_ms(shard))));
        }
        drop(mem::take(&mut self.sorted));
        let Some(pass) = &mut self.pass else { return Ok(ScanStep::End) };
        let first = key::row(shard, collection, &pass.next_key);
        let past = key::past_prefix(&key::prefix(shard, collection));
        let past = past.expect("a shard number is not all ones");
        let rows = view.range(&(Bound::Included(&first), Bound::Excluded(&past)))?;
        for (scanned, found) in rows.enumerate() {
            let (row_key, stored) = found.or_fault("read rows", view.path())?;
            let key = row_key.get(PREFIX_BYTES..).unwrap_or_default();
            if scanned == STEP_KEYS {
                pass.next_key = key.to_vec();
                return Ok(ScanStep::Sorting);
            }
            // Whatever its version says, each row is verified once, when it is returned (K1).
            pass.offer(unverified_version(stored), key, self.bytes_max);
        }
        let Pass { kept, end, .. } = mem::take(pass);
        let mut kept = kept.into_vec();
        kept.sort_unstable();
        self.sorted = kept.into_iter();
        self.pass = end.map(|start| Pass { start, ..Pass::default() });
        Ok(ScanStep::Sorting)
    }
}

impl Pass {
    fn offer(&mut self, revision: u64, key: &[u8], bytes_max: usize) {
        let precedes = |bound: &Position| (revision, key) < (bound.revision, &*bound.key);
        if precedes(&self.start) || !self.end.as_ref().is_none_or(precedes) {
            return;
        }
        let position = Position { revision, key: key.into() };
        self.kept_bytes += position.bytes();
        self.kept.push(position);
        while self.kept_bytes > bytes_max && self.kept.len() > 1 {
            self.end = self.kept.pop();
            self.kept_bytes -= self.end.as_ref().map_or(0, Position::bytes);
        }
    }
}

impl Position {
    /// Its memory in a heap, whose capacity may be twice its length.
    fn bytes(&self) -> usize {
        2 * size_of::<Self>() + self.key.len()
    }
}
