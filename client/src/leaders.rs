//! Leaders: whom to ask about a row, as far as answers told.
//!
//! Every node answers for all rows, but one that does not lead the row's group passes
//! the request on. What is known here saves that hop. Nothing depends on it: it may be
//! old, or missing, or wrong.

use parking_lot::Mutex;

use api::ShardId;
use api::limits::SHARDS;

/// Who leads the group of each shard. Endpoints go by their place in the client's list.
#[derive(Debug)]
pub struct Leaders {
    /// Held for a look or an entry only, never across an await.
    table: Mutex<Table>,
}

#[derive(Debug)]
struct Table {
    /// Who answered last at each endpoint.
    names: Vec<Option<String>>,
    /// Where to ask for the rows of each shard.
    shards: Vec<Option<usize>>,
}

impl Leaders {
    /// Nothing is known yet of so many endpoints.
    #[must_use]
    pub fn among(endpoints: usize) -> Self {
        let table = Table { names: vec![None; endpoints], shards: vec![None; SHARDS.into()] };
        Self { table: Mutex::new(table) }
    }

    /// The endpoint to ask for `key` of the collection, if one is known to be better than
    /// the others.
    #[must_use]
    pub fn endpoint(&self, collection: &str, key: &[u8]) -> Option<usize> {
        let shard = api::shard::of_key(collection, key);
        self.table.lock().shards.get(usize::from(shard.0)).copied().flatten()
    }

    /// An answer came from `endpoint`, where the node `served_by` is; `leader` leads the
    /// shard's group.
    pub fn told(&self, endpoint: usize, served_by: &str, shard: ShardId, leader: &str) {
        let mut table = self.table.lock();
        let Table { names, shards } = &mut *table;
        if let Some(name) = names.get_mut(endpoint)
            && name.as_deref() != Some(served_by)
        {
            *name = Some(served_by.to_owned());
        }
        let its = |name: &Option<String>| name.as_deref() == Some(leader);
        // An endpoint that has not answered yet may be the leader, so try it.
        let found = names.iter().position(its).or_else(|| names.iter().position(Option::is_none));
        if let Some(known) = shards.get_mut(usize::from(shard.0)) {
            *known = found;
        }
    }

    /// `endpoint` did not answer: forgets that it leads any shard.
    pub fn lost(&self, endpoint: usize) {
        let mut table = self.table.lock();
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

    fn told(leaders: &Leaders, endpoint: usize, served_by: &str, leader: &str) -> Option<usize> {
        leaders.told(endpoint, served_by, api::shard::of_key(COLLECTION, KEY), leader);
        leaders.endpoint(COLLECTION, KEY)
    }

    #[test]
    fn a_leader_is_found_by_asking_where_nobody_answered_yet() {
        let leaders = Leaders::among(3);
        assert_eq!(leaders.endpoint(COLLECTION, KEY), None);
        assert_eq!(told(&leaders, 1, "b", "c"), Some(0));
        assert_eq!(told(&leaders, 0, "a", "c"), Some(2));
        assert_eq!(told(&leaders, 2, "c", "c"), Some(2));
        assert_eq!(told(&leaders, 2, "c", "a"), Some(0), "another one leads");
        assert_eq!(leaders.endpoint(COLLECTION, b"of another shard"), None);
    }

    #[test]
    fn where_no_answer_came_from_nobody_is_sent() {
        let leaders = Leaders::among(2);
        assert_eq!(told(&leaders, 0, "a", "a"), Some(0));
        leaders.lost(0);
        assert_eq!(leaders.endpoint(COLLECTION, KEY), None);
    }

    #[test]
    fn behind_a_proxy_all_are_as_good() {
        let leaders = Leaders::among(1);
        assert_eq!(told(&leaders, 0, "a", "b"), None);
        assert_eq!(told(&leaders, 0, "b", "c"), None);
    }
}
