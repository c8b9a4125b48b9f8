//! Caches which endpoint leads each shard, as reported by earlier responses.
//!
//! Any node serves any row, but a node that does not lead the row's group forwards the request.
//! The cache saves that hop. It is only a hint: an outdated, missing or wrong entry never changes
//! a result. [`Client`](crate::Client) keeps its own cache, so applications need not use this
//! module.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use api::ShardId;
use api::limits::{COLLECTIONS_MAX, SHARDS};

/// How long a failed endpoint is not tried first, even if other nodes name it as the leader.
const AVOIDED_FOR: Duration = Duration::from_secs(5);

/// The same for an endpoint that has never responded, and is less likely to be the leader.
const UNKNOWN_AVOIDED_FOR: Duration = Duration::from_secs(60);

/// A cache of each shard's leader. An endpoint is identified by its index in the client's list.
#[derive(Debug)]
pub struct Leaders {
    /// Locked for one lookup or update, never across an await.
    table: Mutex<Table>,
}

#[derive(Debug)]
struct Table {
    /// The name of the node that last responded at each endpoint.
    names: Vec<Option<String>>,
    /// When each endpoint last failed, unless it has responded since.
    failed_at: Vec<Option<Instant>>,
    /// The endpoint to try first for each shard.
    shards: Vec<Option<usize>>,
    /// The collections that are known to keep all rows in the shard of the empty key.
    ordered: BTreeSet<String>,
}

impl Leaders {
    /// Creates an empty cache for the given number of endpoints.
    #[must_use]
    pub fn among(endpoints: usize) -> Self {
        let table = Table {
            names: vec![None; endpoints],
            failed_at: vec![None; endpoints],
            shards: vec![None; SHARDS.into()],
            ordered: BTreeSet::new(),
        };
        Self { table: Mutex::new(table) }
    }

    /// Returns the endpoint to try first for this row, or `None` if the cache has no preference.
    #[must_use]
    pub fn endpoint(&self, collection: &str, key: &[u8]) -> Option<usize> {
        let table = self.table.lock();
        let key = if table.ordered.contains(collection) { &[] } else { key };
        let shard = api::shard::for_key(collection, key);
        table.shards.get(usize::from(shard.0)).copied().flatten()
    }

    /// Infers a collection's layout from the shard that served one of its keys.
    pub(crate) fn learn_layout(&self, collection: &str, key: &[u8], shard: ShardId) {
        let is_shard_of = |key| api::shard::for_key(collection, key) == shard;
        let fits_hashed = is_shard_of(key);
        let fits_ordered = is_shard_of(&[]);
        let ordered = &mut self.table.lock().ordered;
        if !fits_ordered {
            ordered.remove(collection);
        } else if !fits_hashed && !ordered.contains(collection) {
            if ordered.len() >= COLLECTIONS_MAX {
                ordered.clear();
            }
            ordered.insert(collection.to_owned());
        }
    }

    /// Records a response: the node `served_by` responded at `endpoint`, and reported that the node
    /// `leader` leads the group of `shard`.
    pub fn told(&self, endpoint: usize, served_by: &str, shard: ShardId, leader: &str) {
        let mut table = self.table.lock();
        let Table { names, failed_at, shards, .. } = &mut *table;
        if let Some(name) = names.get_mut(endpoint)
            && name.as_deref() != Some(served_by)
        {
            *name = Some(served_by.to_owned());
        }
        if let Some(failed_at) = failed_at.get_mut(endpoint) {
            *failed_at = None;
        }

        let endpoints = || names.iter().zip(&*failed_at);
        let is_usable =
            |failed_at: &Option<Instant>, after| failed_at.is_none_or(|at| at.elapsed() >= after);
        let found = if names.iter().any(|name| name.as_deref() == Some(leader)) {
            endpoints().position(|(name, failed_at)| {
                name.as_deref() == Some(leader) && is_usable(failed_at, AVOIDED_FOR)
            })
        } else {
            // An endpoint that has not responded yet may be the leader, so try it.
            endpoints().position(|(name, failed_at)| {
                name.is_none() && is_usable(failed_at, UNKNOWN_AVOIDED_FOR)
            })
        };
        if let Some(known) = shards.get_mut(usize::from(shard.0)) {
            *known = found;
        }
    }

    /// Records that an attempt at `endpoint` failed, and forgets that it leads any shard.
    pub fn lost(&self, endpoint: usize) {
        let mut table = self.table.lock();
        if let Some(failed_at) = table.failed_at.get_mut(endpoint) {
            *failed_at = Some(Instant::now());
        }
        for known in &mut table.shards {
            known.take_if(|known| *known == endpoint);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLLECTION: &str = "c";
    const KEY: &[u8] = b"k";

    fn record(leaders: &Leaders, endpoint: usize, served_by: &str, leader: &str) -> Option<usize> {
        leaders.told(endpoint, served_by, api::shard::for_key(COLLECTION, KEY), leader);
        leaders.endpoint(COLLECTION, KEY)
    }

    #[test]
    fn a_leader_is_found_by_trying_endpoints_that_have_not_responded() {
        let leaders = Leaders::among(3);
        assert_eq!(leaders.endpoint(COLLECTION, KEY), None);
        assert_eq!(record(&leaders, 1, "b", "c"), Some(0));
        assert_eq!(record(&leaders, 0, "a", "c"), Some(2));
        assert_eq!(record(&leaders, 2, "c", "c"), Some(2));
        assert_eq!(record(&leaders, 2, "c", "a"), Some(0), "another one leads");
        assert_eq!(leaders.endpoint(COLLECTION, b"of another shard"), None);
    }

    #[test]
    fn an_endpoint_that_failed_is_no_longer_preferred() {
        let leaders = Leaders::among(2);
        assert_eq!(record(&leaders, 0, "a", "a"), Some(0));
        leaders.lost(0);
        assert_eq!(leaders.endpoint(COLLECTION, KEY), None);
    }

    #[test]
    fn all_keys_of_an_ordered_collection_share_one_leader() {
        let (leaders, home) = (Leaders::among(2), api::shard::for_key(COLLECTION, b""));
        leaders.told(1, "b", home, "b");
        leaders.learn_layout(COLLECTION, KEY, home);
        assert_eq!(leaders.endpoint(COLLECTION, b"any"), Some(1));
        leaders.learn_layout(COLLECTION, KEY, api::shard::for_key(COLLECTION, KEY));
        assert_eq!(leaders.endpoint(COLLECTION, b"any"), None);
    }

    #[test]
    fn behind_a_proxy_all_are_as_good() {
        let leaders = Leaders::among(1);
        assert_eq!(record(&leaders, 0, "a", "b"), None);
        assert_eq!(record(&leaders, 0, "b", "c"), None);
    }

    #[test]
    fn an_endpoint_that_has_failed_is_avoided_until_it_responds() {
        let leaders = Leaders::among(3);
        let shard = api::shard::for_key("c", b"k");
        leaders.lost(0);
        leaders.told(1, "n1", shard, "n2");
        assert_eq!(leaders.endpoint("c", b"k"), Some(2));

        leaders.told(2, "n2", shard, "n2");
        leaders.lost(2);
        leaders.told(1, "n1", shard, "n2");
        assert_eq!(leaders.endpoint("c", b"k"), None);

        leaders.told(2, "n2", shard, "n2");
        assert_eq!(leaders.endpoint("c", b"k"), Some(2));
    }
}
