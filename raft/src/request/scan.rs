//! Reads one page of a collection, merged from all groups.
//!
//! Each shard is requested from its owner, which reads from one view and lists the shards that it
//! served. Only the shards that were moving are requested again. So every shard is read exactly
//! once, and a page completes even if some shard is frozen at every moment.
//!
//! The rows of one shard come from one instant, but those of different shards may not. A scan can
//! miss a value that two writes move from one key to another.
//!
//! A page begins after the position that the previous page's last row had, even if that row has
//! since changed. If it is no longer possible to tell which rows follow that position, the cursor
//! is rejected.
//!
//! The merge applies the scan's projection again, because several groups may return a row for the
//! same common prefix.

use std::sync::Arc;

use api::limits::{KEY_BYTES_MAX, RANGE_BYTES_MAX};
use api::row::KeyRange;
use api::service::{Bounds, Consistency, Get, Page, Range, RequestError, Row, Scan, Tenant};
use api::{CollectionId, GroupId, ShardSet, Unavailable};
use bytes::Bytes;
use disk::Fault;
use failpoints::bounds::or_tiny;
use futures::future::try_join_all;
use state::read::ReadError;
use state::scan::{Position, ScanPart};

use crate::group::access::Access;
use crate::group::view::Cluster;
use crate::request::LocalNode;
use crate::request::attempts::Attempts;
use crate::request::cursor::{self, Place};
use crate::request::query::{Query, Reply, Rows};
use crate::request::router::{Router, Target};

impl<N: LocalNode> Router<N> {
    /// Reads one page, once the groups have built the index that it needs. Returns `None` if the
    /// caller should retry, because the collection is being dropped or a leader changed.
    pub(super) async fn page(
        &self,
        cluster: &Cluster,
        target: Target<'_>,
        scan: &Scan,
        attempts: &mut Attempts,
    ) -> Result<Option<Page>, RequestError> {
        let begin = self.begin(cluster, target.id, scan, attempts).await?;

        // Every group may have every common prefix.
        let mut limits =
            if scan.projection.delimiter.is_some() { Limits::Whole } else { Limits::Shares };
        let page = loop {
            let read = self.read_parts(cluster, target, (scan, &begin), limits, attempts);
            let Some(parts) = read.await? else { return Ok(None) };

            let page = merge(parts, target.id, scan);
            let bytes: usize = page.rows.iter().map(|row| row.key.len() + row.value.len()).sum();
            let is_full = page.rows.len() >= scan.limit || bytes >= RANGE_BYTES_MAX;
            if is_full || page.cursor.is_none() || limits == Limits::Whole {
                break page;
            }
            limits = Limits::Whole;
        };
        if begin.is_certain(&page) { Ok(Some(page)) } else { Err(RequestError::BadCursor) }
    }

    /// Reads each of the collection's shards once.
    async fn read_parts(
        &self,
        cluster: &Cluster,
        target: Target<'_>,
        (scan, begin): (&Scan, &Begin),
        limits: Limits,
        attempts: &mut Attempts,
    ) -> Result<Option<Vec<ScanPart>>, RequestError> {
        let stale = scan.consistency == Consistency::Stale;
        let (range, after) = remaining(scan, begin.after.clone());
        let tenant = attempts.tenant;
        let query = |shards: ShardSet| {
            let rows = Rows::Page {
                range: range.clone(),
                projection: Box::new(scan.projection.clone()),
                after: after.clone(),
                limit: limits.for_part(scan.limit, shards.len(), target.shards().len()),
                shards: shards.iter().collect(),
            };
            Query { collection: target.id, stale, rows, tenant }
        };

        let mut parts = Vec::new();
        let mut missing = target.shards();
        loop {
            let mut map = cluster.meta()?;
            if !stale && missing.iter().any(|shard| map.owner(shard).is_none()) {
                map = self.fresh_meta_view(cluster, attempts).await?;
            }
            // A shard without a group has no rows.
            missing = missing.iter().filter(|shard| map.owner(*shard).is_some()).collect();

            let owners = map.owners_of(missing).into_iter();
            let queries: Vec<_> = owners.map(|(gid, owned)| (gid, query(owned))).collect();
            let Some(read) =
                self.parts(cluster, &queries, scan.range.is_by_value(), attempts).await?
            else {
                return Ok(None);
            };

            let served: ShardSet =
                read.iter().flat_map(|part| &part.served).map(|(shard, _)| *shard).collect();
            missing = missing - served;
            parts.extend(read);

            let Some(shard) = missing.iter().next() else { return Ok(Some(parts)) };
            let owner = map.owner(shard).unwrap_or_default();
            attempts.wait_for_shard(cluster.watch_meta()?, owner, shard).await?;
        }
    }

    /// Runs a large read on this node's meta state. It counts against the limit on concurrent
    /// scans of the admin API.
    pub async fn scan_meta<T: Send + 'static>(
        &self,
        cluster: &Cluster,
        read: impl FnOnce(&state::View) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Unavailable> {
        let group = GroupId::META;
        let permit = Arc::clone(&self.node.reads().admin_scans).try_acquire_owned();
        let permit = permit.map_err(|_| Unavailable::Busy { group })?;
        let meta = cluster.group(group)?;
        let read = disk::blocking::run(move || {
            let _permit = permit;
            read(&meta.store.view()?)
        });
        read.await.map_err(|_| Unavailable::Stopping)?.map_err(|fault| self.node.fault(&fault))
    }

    async fn begin(
        &self,
        cluster: &Cluster,
        collection: CollectionId,
        scan: &Scan,
        attempts: &mut Attempts,
    ) -> Result<Begin, RequestError> {
        let Some(text) = &scan.cursor else { return Ok(Begin::default()) };
        let place = cursor::read(text, collection, &scan.range).ok_or(RequestError::BadCursor)?;

        let mut now = None;
        if place.version.is_some() {
            let get = Get {
                collection: scan.collection.clone(),
                key: place.position.key.clone(),
                revision: None,
                consistency: scan.consistency,
            };
            now = self.read_row(cluster, &get, attempts).await?.row;
        }
        Ok(Begin::behind(place, now))
    }

    /// Reads a part from each of these groups. A scan `by_value` waits for the value index.
    async fn parts(
        &self,
        cluster: &Cluster,
        queries: &[(GroupId, Query)],
        by_value: bool,
        attempts: &mut Attempts,
    ) -> Result<Option<Vec<ScanPart>>, RequestError> {
        let mut saw_unindexed = false;
        loop {
            let groups = queries
                .iter()
                .map(|(gid, query)| Ok((cluster.access(*gid)?, query.clone())))
                .collect();
            let Ok::<Vec<_>, Unavailable>(groups) = groups else { return Ok(None) };

            let is_indexed = || is_indexed(&groups).map_err(|fault| self.node.fault(&fault));
            // Avoid read rounds until the local index is complete, because indexing yields to them.
            let read = if saw_unindexed && !is_indexed()? {
                Ok(vec![Err(ReadError::Unindexed)])
            } else {
                self.read_all(cluster, &groups, attempts).await
            };

            match read.map(|replies| replies.into_iter().collect::<Result<Vec<_>, _>>()) {
                Ok(Ok(parts)) => return Ok(Some(parts)),
                Ok(Err(ReadError::Unindexed)) => saw_unindexed = true,
                Ok(Err(ReadError::Loading)) => return Err(RequestError::Loading),
                Ok(Err(ReadError::NotOwner { .. } | ReadError::Dropping)) => {
                    return Ok(None);
                }
                // If all groups have a leader, they are slow because they are building the index.
                Err(RequestError::Unavailable(
                    Unavailable::Expired { .. } | Unavailable::NoLeader { .. },
                )) if by_value
                    && groups.iter().all(|(group, _)| group.leader().is_some())
                    && (saw_unindexed || !is_indexed()?) => {}
                Err(RequestError::Unavailable(error)) => {
                    return attempts.handle_error(GroupId::META, error).map(|()| None);
                }
                Err(failure) => return Err(failure),
            }

            let pause = attempts.pause(&cluster.access(GroupId::META)?).await;
            pause.map_err(|_late| RequestError::Indexing)?;
        }
    }

    /// Queries each group once. A replica that closes or stalls meanwhile gives no reply.
    async fn read_all(
        &self,
        cluster: &Cluster,
        groups: &[(Access, Query)],
        attempts: &Attempts,
    ) -> Result<Vec<Reply>, RequestError> {
        let preparing =
            groups.iter().map(|(group, query)| self.prepare(group, query.stale, attempts.clone()));
        let prepared = try_join_all(preparing).await?;

        let mut here = Vec::new();
        let mut there = Vec::new();
        for ((group, query), is_prepared) in groups.iter().zip(prepared) {
            match group {
                _ if !is_prepared => {}
                Access::Local(group) => here.push((Arc::clone(group), query.clone())),
                Access::Remote(remote) => {
                    there.push(remote.read(cluster, query, attempts.deadline))
                }
            }
        }

        let group = GroupId::META;
        let is_operator = attempts.tenant == Tenant::Operator;
        let scans =
            if is_operator { &*self.node.reads().admin_scans } else { &self.node.reads().scans };
        let _permit = scans.try_acquire().map_err(|_| Unavailable::Busy { group })?;

        let mut replies = try_join_all(there).await?;
        let Some((_, first)) = here.first() else { return Ok(replies) };
        let reading = self.node.reads().scheduler.run(
            first.job(group, attempts.deadline),
            move |interrupt| {
                here.iter()
                    .filter_map(|(group, query)| query.run(group, Some(interrupt)).transpose())
                    .collect::<Result<Vec<_>, _>>()
            },
        );
        replies.extend(reading.await?.map_err(|fault| self.node.fault(&fault))?);
        Ok(replies)
    }
}

/// Whether every local replica has finished indexing the collection.
fn is_indexed(groups: &[(Access, Query)]) -> Result<bool, Fault> {
    for (group, query) in groups {
        let Access::Local(group) = group else { continue };
        group.freshen();
        let Some(state) = group.state()? else { continue };
        if !state.is_indexed(query.collection)? && state.fence(query.collection)?.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// How many rows each group is asked for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Limits {
    /// Its share of the page, and a margin. Keys are hashed, so that nearly always fills the page.
    Shares,
    /// A whole page.
    Whole,
}

impl Limits {
    /// Returns the limit for a group that has `own` of `all` shards.
    fn for_part(self, limit: usize, own: usize, all: usize) -> usize {
        // That is at least four standard deviations.
        let margin = or_tiny(2 * limit.isqrt() + 8, 1);
        match self {
            Self::Shares => limit.min(limit * own / all + margin),
            Self::Whole => limit,
        }
    }
}

/// Where a page begins.
#[derive(Debug, Default)]
struct Begin {
    /// The page begins after this position.
    after: Option<Position>,
    /// A truncated value whose remainder is lost. Longer values with this prefix may belong before
    /// or after the cursor.
    ambiguous: Option<Bytes>,
}

impl Begin {
    /// Starts after the previous page's last row. `now` is the current row with that key.
    fn behind(place: Place, now: Option<Row>) -> Self {
        let Place { position, version } = place;
        let Some(version) = version else {
            return Self { after: Some(position), ambiguous: None };
        };
        if let Some(same) = now.filter(|row| row.version == version) {
            let after = Position { value: same.value, key: same.key };
            return Self { after: Some(after), ambiguous: None };
        }
        // Any ambiguous rows come first after this position.
        let past_every_key = vec![0xff; KEY_BYTES_MAX + 1].into();
        let after = Position { value: position.value.clone(), key: past_every_key };
        Self { after: Some(after), ambiguous: Some(position.value) }
    }

    /// Whether the page certainly repeats no row and skips none.
    fn is_certain(&self, page: &Page) -> bool {
        let Some(beginning) = &self.ambiguous else { return true };
        page.rows.first().is_none_or(|row| !row.value.starts_with(beginning))
    }
}

/// Returns the range and the position for a page that follows `after`. If that row stands for a
/// common prefix, the range starts past the prefix.
fn remaining(scan: &Scan, after: Option<Position>) -> (Range, Option<Position>) {
    match (&scan.range, after) {
        (Range::Keys(bounds), Some(last)) if scan.projection.common_prefix(&last.key).is_some() => {
            let KeyRange { start, end } = scan.projection.after(bounds.into(), &last.key);
            (Range::Keys(Bounds { start, end, prefix: Bytes::new() }), None)
        }
        (range, after) => (range.clone(), after),
    }
}

/// Merges sorted parts into one page. The page ends as soon as a part that has more rows is
/// exhausted, because its next row might sort first.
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

        let listed = page.rows.last().and_then(|last| scan.projection.common_prefix(&last.key));
        if rows.next_if(|row| listed.is_some_and(|prefix| row.key.starts_with(prefix))).is_some() {
            continue;
        }

        let full =
            page.rows.len() >= scan.limit || (!page.rows.is_empty() && bytes >= RANGE_BYTES_MAX);
        if full {
            break;
        }
        if let Some(mut row) = rows.next() {
            if !scan.projection.has_value(&row.key) {
                row.value.clear();
            }
            bytes += row.key.len() + row.value.len();
            page.rows.push(row);
        }
    }

    page.cursor = page.rows.last().map(|row| cursor::write(collection, &scan.range, row));
    page
}

fn order(range: &Range, row: &Row) -> (Bytes, Bytes) {
    let position = Position::for_row(range, row);
    (position.value, position.key)
}

#[cfg(test)]
mod tests {
    use api::limits::RANGE_ROWS_DEFAULT;
    use api::listing::{Delimiter, Projection};

    use super::*;

    fn scan(limit: usize) -> Scan {
        Scan {
            revision: None,
            collection: "c".into(),
            range: Range::Keys(Bounds::default()),
            projection: Projection::default(),
            limit,
            cursor: None,
            consistency: Consistency::Linearizable,
        }
    }

    fn part(keys: &[&'static str], more: bool) -> ScanPart {
        let row = |key: &&'static str| Row {
            key: (*key).into(),
            value: "v".into(),
            version: 1,
            ..Row::default()
        };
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
    fn a_common_prefix_is_listed_once_even_if_a_node_ignores_the_delimiter() {
        let projection =
            Projection { delimiter: Delimiter::below(b"", "/".into()), keys_only: false };
        let scan = Scan { projection, ..scan(2) };
        let parts = vec![part(&["a", "b/2"], false), part(&["b/1", "b/3"], false)];
        let page = merge(parts, CollectionId(1), &scan);
        assert_eq!((keys(&page), &page.cursor), (vec!["a", "b/1"], &None));
        assert_eq!(Vec::from_iter(page.rows.iter().map(|row| &row.value)), ["v", ""]);

        let parts = vec![part(&["b/1", "b/3"], true), part(&["c"], false)];
        let page = merge(parts, CollectionId(1), &scan);
        assert_eq!(keys(&page), ["b/1"]);
        let last = cursor::read(&page.cursor.unwrap(), CollectionId(1), &scan.range).unwrap();
        let rest = Range::Keys(Bounds { start: "b0".into(), ..Bounds::default() });
        assert_eq!(remaining(&scan, Some(last.position)), (rest, None));
    }

    #[test]
    fn behind_a_long_row_a_page_begins_at_its_place_or_is_certain_without_it() {
        let at = |value: &'static str, key: &'static str| Position {
            value: value.into(),
            key: key.into(),
        };
        let row = |value: &'static str, version| Row {
            key: "k".into(),
            value: value.into(),
            version,
            ..Row::default()
        };
        let page = |values: &[&'static str]| Page {
            revision: None,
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
}
