//! Exports a group's dedup items for a move or a backup.
//!
//! Items move with their shards. The group's time covers the items that have expired, and its
//! floors cover those that were evicted. Both are exported too.

use std::ops::Bound;

use api::codec::Malformed;
use api::limits::PART_ITEMS_MAX;
use api::{CollectionId, Header, Outcome, RequestClass, ShardSet};
use bytes::Bytes;
use disk::Fault;
use disk::fault::OrFault;

use super::row::Item;
use super::{RowReader, floor_key, malformed, parse_key};
use crate::format::seal;
use crate::format::time::read_number;
use crate::read::part::PartBuilder;
use crate::read::view::View;

/// Scanning a dedup row, with its items of other shards, costs its bytes divided by this number.
const SKIPPED_PARTS: usize = 32;

impl View {
    /// Adds the dedup items of the part's shards until the part is full. Returns whether all items
    /// have been exported.
    pub(crate) fn export_requests(&self, builder: &mut PartBuilder) -> Result<bool, Fault> {
        let [mut internal, mut client] = builder.part.next.requests.clone();
        let is_all = self.export_class(RequestClass::Internal, &mut internal, builder)?
            && self.export_class(RequestClass::Client, &mut client, builder)?;
        builder.part.next.requests = [internal, client];
        Ok(is_all)
    }

    fn export_class(
        &self,
        class: RequestClass,
        last: &mut Bytes,
        builder: &mut PartBuilder,
    ) -> Result<bool, Fault> {
        let after = [&[class.tag()], &last[..]].concat();
        let past = [class.tag() + 1];
        let bounds = (Bound::Excluded(&after[..]), Bound::Excluded(&past[..]));
        let rows = self.tables.dedup.range(&self.txn, &bounds);
        let path = self.path();

        for row in rows.or_fault("export requests", path)? {
            let (key, value) = row.or_fault("export requests", path)?;
            let body = seal::open(key, value).ok_or_else(|| seal::broken(key, path))?;
            let found = items_of(body, class, builder.shards);
            let (items, bytes) = found.map_err(|error| malformed(key, &error, path))?;
            if builder.is_full() || builder.part.requests.len() + items.len() > PART_ITEMS_MAX {
                return Ok(false);
            }

            builder.spend(bytes + body.len() / SKIPPED_PARTS);
            builder.part.requests.extend(items);
            *last = Bytes::copy_from_slice(key.get(1..).unwrap_or_default());
        }
        Ok(true)
    }

    /// Returns the log index of the first row after the cursor, for each class that has one.
    pub(crate) fn unread_requests(&self, cursor: &[Bytes; 2]) -> Result<Vec<u64>, Fault> {
        let mut unread = Vec::new();
        let path = self.path();
        for (class, last) in [RequestClass::Internal, RequestClass::Client].iter().zip(cursor) {
            let after = [&[class.tag()], &last[..]].concat();
            let next = self.tables.dedup.get_greater_than(&self.txn, &after);
            let next = next.or_fault("export requests", path)?;
            if let Some((key, _)) = next.filter(|(key, _)| key.first() == after.first()) {
                unread.push(parse_key(key).map_err(|error| malformed(key, &error, path))?.1);
            }
        }
        Ok(unread)
    }

    /// Returns the floor of each class, or 0 for a class without one.
    pub(crate) fn floors_ms(&self) -> Result<[u64; 2], Fault> {
        let floor = |class| read_number(&self.tables, &self.txn, floor_key(class));
        Ok([floor(RequestClass::Internal)?, floor(RequestClass::Client)?]
            .map(Option::unwrap_or_default))
    }

    /// Returns the latest issue time among the stored and evicted requests.
    pub(crate) fn latest_issued_ms(&self) -> Result<u64, Fault> {
        let [internal, client] = self.floors_ms()?;
        let path = self.path();
        let mut latest = internal.max(client);
        for row in self.tables.dedup.iter(&self.txn).or_fault("read dedup rows", path)? {
            let (key, value) = row.or_fault("read dedup rows", path)?;
            let row = seal::open(key, value).and_then(|body| RowReader::new(body).ok());
            latest = latest.max(row.ok_or_else(|| seal::broken(key, path))?.latest_issued_ms);
        }
        Ok(latest)
    }
}

/// Returns the items of one row that belong to `shards`, and their encoded size.
fn items_of(
    body: &[u8],
    class: RequestClass,
    shards: ShardSet,
) -> Result<(Vec<(Header, Outcome)>, usize), Malformed> {
    let mut row = RowReader::new(body)?;
    let mut items = Vec::new();
    let mut bytes = 0;
    let issued_at_ms = row.latest_issued_ms;
    let collection = CollectionId(0);

    while let Some((_, item)) = row.next()? {
        if shards.contains(item.shard) {
            bytes += item.encoded_bytes();
            let Item { shard, id, fingerprint, outcome } = item;
            items.push((
                Header { id, class, issued_at_ms, fingerprint, shard, collection },
                outcome,
            ));
        }
    }
    Ok((items, bytes))
}
