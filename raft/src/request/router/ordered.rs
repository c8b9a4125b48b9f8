//! Reads an ordered collection by key: at a past revision, or as pages of one snapshot.

use bytes::{BufMut, Bytes, BytesMut};

use api::codec::Reader;
use api::listing::Delimiter;
use api::query::{self, QueryError, Read};
use api::row::KeyRange;
use api::service::{Bounds, Consistency, Found, Get, Page, RequestError, Row, Scan};
use api::txn::RangeRead;
use api::{CollectionId, GroupId};

use super::queries::ShardRead;
use super::{Router, Target};
use crate::group::view::Cluster;
use crate::request::LocalNode;
use crate::request::attempts::Attempts;

/// Starts the cursors of ordered lists, and is no hex digit.
const CURSOR_MARK: &str = "r";

impl<N: LocalNode> Router<N> {
    /// Reads one page at the revision of the scan's first page. `None` means that the collection is
    /// being dropped.
    pub(super) async fn ordered_page(
        &self,
        cluster: &Cluster,
        target: Target<'_>,
        (scan, bounds): (&Scan, &Bounds),
        attempts: &mut Attempts,
    ) -> Result<Option<Page>, RequestError> {
        let mut range = KeyRange::from(bounds);
        let mut revision = scan.revision;
        if let Some(cursor) = &scan.cursor {
            let (first, last_key) =
                read_cursor(cursor, target.id).ok_or(RequestError::BadCursor)?;
            if revision.replace(first).is_some_and(|requested| requested != first) {
                return Err(RequestError::BadCursor);
            }
            range = scan.projection.after(range, &last_key);
        }

        let limit = u32::try_from(scan.limit).unwrap_or(u32::MAX);
        let read = RangeRead { range, revision, limit, keys_only: scan.projection.keys_only };
        let read = (read, scan.projection.delimiter.clone());
        let page = self.read_page(cluster, target, read, scan.consistency, attempts).await?;

        Ok(page.map(|(rows, more, revision)| {
            let last = rows.last().filter(|_| more);
            let cursor = last.map(|row| write_cursor(target.id, revision, &row.key));
            Page { rows, cursor, revision: Some(revision) }
        }))
    }

    /// Reads one row at a past revision.
    pub(super) async fn read_past_row(
        &self,
        cluster: &Cluster,
        get: &Get,
        attempts: &mut Attempts,
    ) -> Result<Found, RequestError> {
        loop {
            let target = self.existing_ordered_or_fresh(cluster, &get.collection, attempts).await?;
            let Some(target) = target else { return Ok(Found { row: None, route: None }) };
            let read = RangeRead { revision: get.revision, ..RangeRead::key(get.key.clone()) };
            let page =
                self.read_page(cluster, target.ordered()?, (read, None), get.consistency, attempts);
            if let Some((mut rows, ..)) = page.await? {
                return Ok(Found { row: rows.pop(), route: None });
            }
            attempts.pause(&cluster.access(GroupId::META)?).await?;
        }
    }

    /// Returns the rows, whether more follow, and the revision that they were read at.
    async fn read_page(
        &self,
        cluster: &Cluster,
        target: Target<'_>,
        (read, delimiter): (RangeRead, Option<Delimiter>),
        consistency: Consistency,
        attempts: &mut Attempts,
    ) -> Result<Option<(Vec<Row>, bool, u64)>, RequestError> {
        let revision = read.revision;
        let read = match delimiter {
            None => Read::Rows(read),
            Some(delimiter) => Read::Delimited { read, delimiter },
        };
        let read = ShardRead { target, shards: target.shards(), read, consistency };
        match self.gather(cluster, read, attempts).await? {
            Ok(mut replies) => Ok(Some(match replies.pop() {
                Some(query::Reply {
                    found: query::ReadOutput::Rows { rows, more },
                    revision: now,
                    ..
                }) => (rows, more, revision.unwrap_or(now)),
                _ => (Vec::new(), false, 0),
            })),
            Err(QueryError::Dropping) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

fn write_cursor(collection: CollectionId, revision: u64, last_key: &[u8]) -> String {
    let mut cursor = BytesMut::new();
    cursor.put_u32(collection.0);
    cursor.put_u64(revision);
    api::codec::put_bytes(&mut cursor, last_key);
    format!("{CURSOR_MARK}{}", hex::encode(cursor))
}

fn read_cursor(cursor: &str, collection: CollectionId) -> Option<(u64, Bytes)> {
    let mut reader = Reader::new(hex::decode(cursor.strip_prefix(CURSOR_MARK)?).ok()?.into());
    (reader.u32("collection").ok()? == collection.0).then_some(())?;
    let read = (reader.u64("revision").ok()?, reader.bytes("key").ok()?);
    reader.end().ok().map(|()| read)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_keeps_its_revision_and_fits_only_its_collection() {
        let cursor = write_cursor(CollectionId(3), 7, b"k");
        assert_eq!(read_cursor(&cursor, CollectionId(3)), Some((7, "k".into())));
        assert_eq!(read_cursor(&cursor, CollectionId(4)), None);
        assert_eq!(read_cursor(&cursor[..cursor.len() - 2], CollectionId(3)), None);
    }
}
