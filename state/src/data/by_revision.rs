//! Reads all rows of an ordered collection in the order of their revisions, as etcd stores them.
//!
//! It first lists the keys, and sorts them. etcd's format has no digests, so that pass also
//! compares the rows and the leases with their own, before any row is returned.

use std::collections::VecDeque;
use std::io;

use api::row::Row;
use api::{CollectionId, RowKind, ShardId};
use disk::fault::OrFault;
use disk::{Fault, Prefetch};

use super::sort::{NumberedKey, SortedKeys, Sorter};
use crate::format::counts::Counts;
use crate::format::key::{self, Partition};
use crate::read::view::View;
use crate::rows::scan::PREFETCHED_ROWS;

/// About how much of the collection one step of the listing reads.
const LIST_BYTES: u64 = 16 << 20;

const SORT: &str = "sort keys";

/// The progress of reading one collection from one view.
pub struct RowsByRevision {
    partition: Partition,
    /// `None` once all keys are listed.
    listing: Option<Listing>,
    sorted: Option<SortedKeys>,
    prefetch: Prefetch,
    /// The next keys, whose rows the kernel is loading.
    prefetched: VecDeque<NumberedKey>,
}

struct Listing {
    sorter: Sorter,
    /// The first key that is not listed yet.
    start: Vec<u8>,
    counted: Counts,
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
    /// Starts to read from `view`. Many keys need a file, which leaves `reserve_bytes` free.
    pub fn new(view: &View, shard: ShardId, collection: CollectionId, reserve_bytes: u64) -> Self {
        let sorter = Sorter::new(view.path(), reserve_bytes);
        Self {
            partition: Partition { shard, collection },
            listing: Some(Listing { sorter, start: Vec::new(), counted: Counts::default() }),
            sorted: None,
            prefetch: Prefetch::default(),
            prefetched: VecDeque::new(),
        }
    }

    /// Continues with the same view. Blocks on the disk.
    pub fn step(&mut self, view: &View) -> Result<Step, Fault> {
        if let Some(listing) = self.listing.take() {
            return self.list(view, listing).map(|()| Step::Listed);
        }

        let Some(next) = self.next_key(view).or_fault(SORT, view.path())? else {
            return Ok(Step::End);
        };
        let row = view.reader(self.partition).get(RowKind::User, &next.key)?;
        let row = row.filter(|row| row.version == next.number);
        let row = row.ok_or_else(|| Fault::internal(SORT, view.path(), "the file is damaged"))?;
        Ok(Step::Row(row.to_api(&next.key, &|| view.shard_now_ms(self.partition.shard))))
    }

    fn list(&mut self, view: &View, mut listing: Listing) -> Result<(), Fault> {
        let reader = view.reader(self.partition);
        let end_bytes = listing.counted.bytes + LIST_BYTES;
        for found in reader.range(RowKind::User, &listing.start.clone(), None)? {
            let (key, row) = found?;
            if listing.counted.bytes >= end_bytes {
                self.listing = Some(Listing { start: key.to_vec(), ..listing });
                return Ok(());
            }
            listing.counted.add(key, &row);
            listing.sorter.push(row.version, key).or_fault(SORT, view.path())?;
        }
        self.expect_counts(view, RowKind::User, listing.counted)?;

        let mut leases = Counts::default();
        for found in reader.range(RowKind::Lease, b"", None)? {
            let (key, row) = found?;
            leases.add(key, &row);
        }
        self.expect_counts(view, RowKind::Lease, leases)?;

        self.sorted = Some(listing.sorter.finish().or_fault(SORT, view.path())?);
        Ok(())
    }

    /// A row's checksum shows that it was once valid. If the disk has lost a later write, only the
    /// digest shows that it is not current.
    fn expect_counts(&self, view: &View, kind: RowKind, counted: Counts) -> Result<(), Fault> {
        let Partition { shard, collection } = self.partition;
        if view.shard_counts(shard, collection.with_kind(kind))? == counted {
            return Ok(());
        }
        let what = format!("the rows of collection {collection} do not match their digest");
        Err(Fault::corrupt("export rows", view.path(), what))
    }

    fn next_key(&mut self, view: &View) -> io::Result<Option<NumberedKey>> {
        if let Some(next) = self.prefetched.pop_front() {
            return Ok(Some(next));
        }
        let Some(sorted) = &mut self.sorted else { return Err(io::Error::other("it has failed")) };
        let next = sorted.pop()?;

        if self.prefetch.is_due() {
            let batch = std::iter::from_fn(|| sorted.pop().transpose()).take(PREFETCHED_ROWS);
            self.prefetched = batch.collect::<io::Result<_>>()?;

            let Partition { shard, collection } = self.partition;
            let row_keys =
                self.prefetched.iter().map(|next| key::row(shard, collection, &next.key));
            let row_keys = Vec::from_iter(row_keys);
            view.rows.prefetch(&view.txn, row_keys.iter().map(Vec::as_slice).collect());
        }
        Ok(next)
    }
}
