//! Reads all rows of an ordered collection in the order of their revisions, as etcd stores them.
//!
//! It first lists the revisions, and sorts the keys by them. That reads only the head of each row,
//! and reads blobs in their own order. etcd's format has no digests, so the listing also compares
//! the rows and the leases with their own, before any row is returned.

use std::collections::VecDeque;
use std::io;

use api::row::Row;
use api::{CollectionId, RowKind, ShardId};
use disk::fault::OrFault;
use disk::{Fault, Prefetch};

use super::sort::{NumberedKey, SortedKeys, Sorter};
use crate::format::blob::{self, Pointer};
use crate::format::counts::Counts;
use crate::format::key::{self, Partition};
use crate::format::row;
use crate::overlay::Pair;
use crate::read::view::View;
use crate::rows::scan::PREFETCHED_ROWS;

/// How many rows one step of the listing reads.
const LISTED_ROWS: usize = 1_024;

const SORT: &str = "sort keys";

/// The progress of reading one collection from one view.
pub struct RowsByRevision {
    partition: Partition,
    /// `None` after a fault.
    stage: Option<Stage>,
}

enum Stage {
    /// Lists the rows that are stored under their keys from `start`, and collects the others.
    Keys {
        listing: Listing,
        start: Vec<u8>,
        pointers: Sorter,
    },
    Blobs {
        listing: Listing,
        pointers: SortedKeys,
    },
    Rows(SortedRows),
}

/// The rows that were listed so far.
struct Listing {
    by_version: Sorter,
    counted: Counts,
}

struct SortedRows {
    keys: SortedKeys,
    prefetch: Prefetch,
    /// The next keys, whose rows the kernel is loading.
    prefetched: VecDeque<NumberedKey>,
}

/// The result of one step.
pub enum Step {
    /// Some keys were listed.
    Listed,
    /// This is the next row.
    Row(Row),
    /// There are no more rows.
    End,
}

impl RowsByRevision {
    /// Starts to read from `view`. Many keys need files, which leave `reserve_bytes` free.
    pub fn new(view: &View, shard: ShardId, collection: CollectionId, reserve_bytes: u64) -> Self {
        let sorter = || Sorter::new(view.path(), reserve_bytes);
        let listing = Listing { by_version: sorter(), counted: Counts::default() };
        Self {
            partition: Partition { shard, collection },
            stage: Some(Stage::Keys { listing, start: Vec::new(), pointers: sorter() }),
        }
    }

    /// Continues with the same view. Blocks on the disk.
    pub fn step(&mut self, view: &View) -> Result<Step, Fault> {
        if let Some(Stage::Rows(rows)) = &mut self.stage {
            return Ok(rows.next(view, self.partition)?.map_or(Step::End, Step::Row));
        }

        self.stage = Some(match self.stage.take() {
            Some(Stage::Keys { listing, start, pointers }) => {
                self.list_keys(view, listing, &start, pointers)?
            }
            Some(Stage::Blobs { listing, pointers }) => self.list_blobs(view, listing, pointers)?,
            _ => return Err(Fault::internal(SORT, view.path(), "it has failed")),
        });
        Ok(Step::Listed)
    }

    fn list_keys(
        &self,
        view: &View,
        mut listing: Listing,
        start: &[u8],
        mut pointers: Sorter,
    ) -> Result<Stage, Fault> {
        let mut pairs = view.reader(self.partition).stored(RowKind::User, start, None)?.pairs();
        let mut rows = Vec::new();
        for found in pairs.by_ref().take(LISTED_ROWS) {
            let (row_key, stored) = found.or_fault("read rows", view.path())?;
            match Pointer::parse(stored) {
                Some(blob) => pointers.push(blob.number(), row_key).or_fault(SORT, view.path())?,
                None => rows.push((row_key, stored)),
            }
        }
        listing.add(view, &rows)?;

        Ok(match pairs.next().transpose().or_fault("read rows", view.path())? {
            Some((row_key, _)) => {
                Stage::Keys { listing, start: key::without_prefix(row_key).to_vec(), pointers }
            }
            None => {
                Stage::Blobs { listing, pointers: pointers.finish().or_fault(SORT, view.path())? }
            }
        })
    }

    fn list_blobs(
        &self,
        view: &View,
        mut listing: Listing,
        mut pointers: SortedKeys,
    ) -> Result<Stage, Fault> {
        let keys = pointers.pop_many(LISTED_ROWS).or_fault(SORT, view.path())?;
        if keys.is_empty() {
            return self.sort(view, listing);
        }

        let blobs = Vec::from_iter(keys.iter().map(|key| Pointer::numbered(key.number)));
        view.tables.leaves.load(view.txn.base(), "meta", blobs.iter().map(Pointer::key).collect());

        let mut rows = Vec::new();
        for (NumberedKey { key, .. }, blob) in keys.iter().zip(blobs) {
            let stored = blob::read(view.tables.meta, &view.txn, blob);
            rows.push((&key[..], stored.or_fault("read blob", view.path())?));
        }
        listing.add(view, &rows)?;
        Ok(Stage::Blobs { listing, pointers })
    }

    /// Ends the listing.
    fn sort(&self, view: &View, listing: Listing) -> Result<Stage, Fault> {
        self.expect_counts(view, RowKind::User, listing.counted)?;

        let mut leases = Counts::default();
        for found in view.reader(self.partition).range(RowKind::Lease, b"", None)? {
            let (key, row) = found?;
            leases.add(key, &row);
        }
        self.expect_counts(view, RowKind::Lease, leases)?;

        Ok(Stage::Rows(SortedRows {
            keys: listing.by_version.finish().or_fault(SORT, view.path())?,
            prefetch: Prefetch::default(),
            prefetched: VecDeque::new(),
        }))
    }

    /// A row's checksum shows that it was once valid. If the disk has lost a later write, only the
    /// digest shows that it is not current.
    fn expect_counts(&self, view: &View, kind: RowKind, counted: Counts) -> Result<(), Fault> {
        let Partition { shard, collection } = self.partition;
        if view.shard_counts(shard, collection.with_kind(kind))? == counted {
            return Ok(());
        }
        let what = format!("the rows of collection {collection} do not match their digests");
        Err(Fault::corrupt("export rows", view.path(), what))
    }
}

impl Listing {
    /// Adds encoded rows without verifying them. That happens when they are returned.
    fn add(&mut self, view: &View, rows: &[Pair<'_>]) -> Result<(), Fault> {
        Prefetch::load_heads(rows.iter().map(|(_, stored)| *stored));

        for (row_key, stored) in rows {
            let parsed = row::Row::parse(stored);
            let parsed = parsed.map_err(|what| row::broken(row_key, what, view.path()))?;
            let key = key::without_prefix(row_key);
            self.counted.add(key, &parsed);
            self.by_version.push(parsed.version, key).or_fault(SORT, view.path())?;
        }
        Ok(())
    }
}

impl SortedRows {
    fn next(&mut self, view: &View, partition: Partition) -> Result<Option<Row>, Fault> {
        let Some(next) = self.next_key(view, partition).or_fault(SORT, view.path())? else {
            return Ok(None);
        };
        let row = view.reader(partition).get(RowKind::User, &next.key)?;
        let row = row.filter(|row| row.version == next.number);
        let row = row.ok_or_else(|| Fault::internal(SORT, view.path(), "the file is damaged"))?;
        Ok(Some(row.to_api(&next.key, &|| view.shard_now_ms(partition.shard))))
    }

    fn next_key(&mut self, view: &View, partition: Partition) -> io::Result<Option<NumberedKey>> {
        if self.prefetched.is_empty() && self.prefetch.is_due() {
            self.prefetched = self.keys.pop_many(PREFETCHED_ROWS)?.into();

            let Partition { shard, collection } = partition;
            let row_keys =
                self.prefetched.iter().map(|next| key::row(shard, collection, &next.key));
            let row_keys = Vec::from_iter(row_keys);
            view.rows.prefetch(&view.txn, row_keys.iter().map(Vec::as_slice).collect());
        }

        match self.prefetched.pop_front() {
            Some(next) => Ok(Some(next)),
            None => self.keys.pop(),
        }
    }
}
