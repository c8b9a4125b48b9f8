//! Scan: one page of a collection, merged from all groups.
//!
//! Each group answers from one view and names the shards it covered. The page
//! counts only if every shard of the map was covered exactly once, by the owner
//! this node knows or a newer one: a shard that moved between two groups' views
//! would otherwise be missed, or read twice.
//!
//! Rows of one group are from one instant; rows of different groups are not. A
//! value that two writes move from one key to another can be missed.
//!
//! A page begins behind the place that the last row of the page before had, whatever
//! has become of that row. If nobody can tell any more which rows are behind it, the
//! cursor is refused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::limits::{KEY_BYTES_MAX, RANGE_BYTES_MAX, SHARDS};
use api::service::{Failure, Page, Range, Row, Scan};
use api::{CollectionId, Epoch, GroupId, Refusal, ShardId};
use bytes::Bytes;
use disk::Fault;
use state::read::ReadRejection;
use state::scan::{Position, ScanPart, ScanRequest};

use crate::membership::view::{Cluster, View};
use crate::node::Node;
use crate::request::cursor::{self, Place};

/// Reads one page from the groups of `view`. `None`: shards or groups changed, read again;
/// [`Failure::Indexing`]: the same, once the groups have indexed the collection.
pub async fn page(
    node: &Node,
    cluster: &Arc<Cluster>,
    view: Arc<View>,
    collection: CollectionId,
    scan: &Scan,
    timeout: Duration,
) -> Result<Option<Page>, Failure> {
    let group = GroupId::META;
    let busy = Refusal::Busy { group };
    let permit = Arc::clone(&node.scans).try_acquire_owned().map_err(|_| busy)?;
    let (cluster, scan) = (Arc::clone(cluster), scan.clone());
    let reading = disk::blocking::run(move || {
        let _permit = permit;
        read(&cluster, &view, collection, &scan)
    });
    let expired = Refusal::Expired { group, waited: timeout };
    let read = tokio::time::timeout(timeout, reading).await.map_err(|_| expired)?;
    read.map_err(|_| Refusal::Stopping)?.map_err(|fault| node.fault(&fault))?
}

type Read = Result<Option<Page>, Failure>;

fn read(
    cluster: &Cluster,
    view: &View,
    collection: CollectionId,
    scan: &Scan,
) -> Result<Read, Fault> {
    let begin = match &scan.cursor {
        None => Begin::default(),
        Some(text) => match cursor::read(text, collection, &scan.range) {
            Some(place) => resume(view, collection, scan, place)?,
            None => return Ok(Err(Failure::BadCursor)),
        },
    };
    let request = ScanRequest {
        collection,
        range: &scan.range,
        after: begin.after.as_ref(),
        limit: scan.limit,
        shards: None,
    };
    let mut parts = Vec::new();
    for group in view.data_groups() {
        let Some(state) = group.state()? else { return Ok(Ok(None)) };
        match state.scan(&request)? {
            Ok(part) => parts.push(part),
            Err(ReadRejection::Unindexed) => return Ok(Err(Failure::Indexing)),
            Err(ReadRejection::NotOwner { .. } | ReadRejection::Dropping) => return Ok(Ok(None)),
        }
    }
    let map = match cluster.meta() {
        Ok(map) => map,
        Err(refusal) => return Ok(Err(refusal.into())),
    };
    let known = |shard| map.shard(shard).map(|owner| owner.epoch);
    if !covers_every_shard_once(&parts, known) {
        return Ok(Ok(None));
    }
    let page = merge(parts, collection, scan);
    Ok(if begin.is_certain(&page) { Ok(Some(page)) } else { Err(Failure::BadCursor) })
}

/// Whether no group has rows of the collection left to index, as far as this node knows.
pub fn is_indexed(view: &View, collection: CollectionId) -> Result<bool, Fault> {
    for group in view.data_groups() {
        group.freshen();
        let Some(state) = group.state()? else { continue };
        if !state.is_indexed(collection)? && state.fence(collection)?.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Where a page begins.
#[derive(Debug, Default)]
struct Begin {
    /// Behind this place.
    after: Option<Position>,
    /// Of longer values that begin so, nobody can tell whether they belong to this page.
    doubtful: Option<Bytes>,
}

impl Begin {
    /// Behind the last row of the page before. `now` is the row that has its key now.
    fn behind(place: Place, now: Option<Row>) -> Self {
        let Place { position, version } = place;
        let Some(version) = version else {
            return Self { after: Some(position), doubtful: None };
        };
        if let Some(same) = now.filter(|row| row.version == version) {
            let after = Position { value: same.value, key: same.key };
            return Self { after: Some(after), doubtful: None };
        }
        // The doubtful rows, if there are any, are the first behind this.
        let past_every_key = vec![0xff; KEY_BYTES_MAX + 1].into();
        let after = Position { value: position.value.clone(), key: past_every_key };
        Self { after: Some(after), doubtful: Some(position.value) }
    }

    /// Whether all rows of the page belong to it, and none is left out.
    fn is_certain(&self, page: &Page) -> bool {
        let Some(beginning) = &self.doubtful else { return true };
        page.rows.first().is_none_or(|row| !row.value.starts_with(beginning))
    }
}

/// Where the page behind a place begins.
fn resume(
    view: &View,
    collection: CollectionId,
    scan: &Scan,
    place: Place,
) -> Result<Begin, Fault> {
    let mut now = None;
    if place.version.is_some() {
        let shard = api::shard::of_key(&scan.collection, &place.position.key);
        for group in view.data_groups() {
            let Some(state) = group.state()? else { continue };
            let found = state.get(shard, collection, &place.position.key)?;
            now = now.or(found.ok().flatten());
        }
    }
    Ok(Begin::behind(place, now))
}

fn covers_every_shard_once(parts: &[ScanPart], known: impl Fn(ShardId) -> Option<Epoch>) -> bool {
    let mut seen = BTreeMap::new();
    for (shard, epoch) in parts.iter().flat_map(|part| &part.served) {
        if seen.insert(*shard, *epoch).is_some() {
            return false;
        }
    }
    seen.len() == usize::from(SHARDS)
        && seen.into_iter().all(|(shard, epoch)| known(shard).is_none_or(|map| epoch >= map))
}

/// Merges sorted parts into one page. A row may be given out only while every
/// part that has more rows has not run dry: what it holds back might come first.
fn merge(parts: Vec<ScanPart>, collection: CollectionId, scan: &Scan) -> Page {
    let mut page = Page::default();
    let mut bytes = 0;
    let mut sources: Vec<_> =
        parts.into_iter().map(|part| (part.rows.into_iter().peekable(), part.more)).collect();
    loop {
        if sources.iter_mut().any(|(rows, more)| *more && rows.peek().is_none()) {
            break;
        }
        let next = sources
            .iter_mut()
            .filter_map(|(rows, _)| {
                let order = rows.peek().map(|row| order(&scan.range, row))?;
                Some((order, rows))
            })
            .min_by(|(one, _), (other, _)| one.cmp(other));
        let Some((_, rows)) = next else { return page };
        let full =
            page.rows.len() >= scan.limit || (!page.rows.is_empty() && bytes >= RANGE_BYTES_MAX);
        if full {
            break;
        }
        if let Some(row) = rows.next() {
            bytes += row.key.len() + row.value.len();
            page.rows.push(row);
        }
    }
    page.cursor = page.rows.last().map(|row| cursor::write(collection, &scan.range, row));
    page
}

fn order(range: &Range, row: &Row) -> (Bytes, Bytes) {
    let position = Position::of(range, row);
    (position.value, position.key)
}

#[cfg(test)]
mod tests {
    use api::limits::RANGE_ROWS_DEFAULT;
    use api::service::{Bounds, Consistency};

    use super::*;

    fn scan(limit: usize) -> Scan {
        Scan {
            collection: "c".into(),
            range: Range::Keys(Bounds::default()),
            limit,
            cursor: None,
            consistency: Consistency::Linearizable,
        }
    }

    fn part(keys: &[&'static str], more: bool) -> ScanPart {
        let row = |key: &&'static str| Row { key: (*key).into(), value: "v".into(), version: 1 };
        ScanPart { rows: keys.iter().map(row).collect(), served: vec![], more }
    }

    fn keys(page: &Page) -> Vec<&str> {
        page.rows.iter().map(|row| std::str::from_utf8(&row.key).unwrap()).collect()
    }

    #[test]
    fn parts_merge_in_order_and_end_without_a_cursor() {
        let parts = vec![part(&["a", "d"], false), part(&["b", "c", "e"], false)];
        let page = merge(parts, CollectionId(1), &scan(RANGE_ROWS_DEFAULT));
        assert_eq!(keys(&page), ["a", "b", "c", "d", "e"]);
        assert_eq!(page.cursor, None);
    }

    #[test]
    fn a_page_ends_at_its_limit_with_a_cursor() {
        let parts = vec![part(&["a", "d"], false), part(&["b", "c"], false)];
        let page = merge(parts, CollectionId(1), &scan(3));
        assert_eq!(keys(&page), ["a", "b", "c"]);
        assert!(page.cursor.is_some());
    }

    #[test]
    fn rows_behind_a_dry_part_that_has_more_wait_for_the_next_page() {
        let parts = vec![part(&["a"], true), part(&["b", "c"], false)];
        let page = merge(parts, CollectionId(1), &scan(10));
        assert_eq!(keys(&page), ["a"]);
        assert!(page.cursor.is_some());
    }

    #[test]
    fn behind_a_long_row_a_page_begins_at_its_place_or_is_certain_without_it() {
        let at = |value: &'static str, key: &'static str| Position {
            value: value.into(),
            key: key.into(),
        };
        let row =
            |value: &'static str, version| Row { key: "k".into(), value: value.into(), version };
        let page = |values: &[&'static str]| Page {
            rows: values.iter().map(|value| row(value, 1)).collect(),
            cursor: None,
        };
        let last = Place { position: at("long", "k"), version: Some(7) };
        let same = Begin::behind(last.clone(), Some(row("long-b", 7)));
        assert_eq!(same.after, Some(at("long-b", "k")));
        assert!(same.is_certain(&page(&["long-c"])));
        for changed in [None, Some(row("z", 8))] {
            let begin = Begin::behind(last.clone(), changed);
            let after = begin.after.as_ref().unwrap();
            assert!(at("long", "zz") < *after && *after < at("long-", ""));
            assert!(begin.is_certain(&page(&[])) && begin.is_certain(&page(&["lonh"])));
            assert!(!begin.is_certain(&page(&["long-c", "lonh"])));
        }
    }

    #[test]
    fn every_shard_must_be_covered_exactly_once_by_an_owner_no_older_than_known() {
        let served = |from: u16, to: u16, epoch| ScanPart {
            served: (from..to).map(|shard| (ShardId(shard), Epoch(epoch))).collect(),
            ..ScanPart::default()
        };
        let known = |_| Some(Epoch(2));
        let half = SHARDS / 2;
        assert!(covers_every_shard_once(&[served(0, half, 2), served(half, SHARDS, 3)], known));
        assert!(!covers_every_shard_once(&[served(0, half, 2)], known));
        assert!(!covers_every_shard_once(&[served(0, SHARDS, 2), served(3, 4, 2)], known));
        assert!(!covers_every_shard_once(&[served(0, SHARDS, 1)], known));
    }
}
