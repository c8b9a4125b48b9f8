//! Finds the dedup items that may belong to a request id, with 8 bytes for each item.
//!
//! The index holds a 32-bit hash of each id instead of the id, so the caller must read a candidate
//! and compare its id. The hash is keyed at random, so clients cannot choose ids that collide.
//! Collisions only cost time, and the maps are never iterated, so replicas agree.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, Hasher, RandomState};

use api::RequestId;

/// A map gives memory back once it has room for this many times its items.
const SHRINK_TIMES: usize = 3;

/// A map with room for no more than this many items is never shrunk.
const CAPACITY_MIN: usize = 1 << 10;

/// The byte offset of an item among all items that its class has had, with wraparound.
pub(super) type Address = u32;

/// The addresses of the items of one request class.
#[derive(Default)]
pub(super) struct Index {
    key: RandomState,
    /// The newest item with each hash.
    newest: HashMap<u32, Address, BuildHasherDefault<Spread>>,
    /// The other items with that hash, oldest first. They have a different id, or a move brought
    /// them: groups do not know each other's ids.
    older: HashMap<u32, Vec<Address>, BuildHasherDefault<Spread>>,
}

impl Index {
    /// Returns the addresses of all items with this id, and rarely of others, newest first.
    pub(super) fn candidates(&self, id: &RequestId) -> impl Iterator<Item = Address> {
        let hash = self.hash(id);
        let older = self.older.get(&hash).into_iter().flatten();
        older.chain(self.newest.get(&hash)).rev().copied()
    }

    /// Adds the newest item.
    pub(super) fn insert(&mut self, id: &RequestId, address: Address) {
        let hash = self.hash(id);
        if let Some(before) = self.newest.insert(hash, address) {
            self.older.entry(hash).or_default().push(before);
        }
    }

    /// Removes the oldest candidate for `id`.
    pub(super) fn remove(&mut self, id: &RequestId) -> Option<Address> {
        let hash = self.hash(id);
        let Some(older) = self.older.get_mut(&hash) else { return self.newest.remove(&hash) };
        let oldest = older.remove(0);
        if older.is_empty() {
            self.older.remove(&hash);
        }
        Some(oldest)
    }

    /// Frees the room that removed items have left, if it is large.
    pub(super) fn shrink(&mut self) {
        if self.newest.capacity() > CAPACITY_MIN.max(SHRINK_TIMES * self.newest.len()) {
            self.newest.shrink_to(self.newest.len() + self.newest.len() / 4);
            self.older.shrink_to_fit();
        }
    }

    /// The hash under which an id is indexed.
    #[expect(clippy::cast_possible_truncation, reason = "part of a hash is a hash")]
    pub(super) fn hash(&self, id: &RequestId) -> u32 {
        self.key.hash_one(u128::from_be_bytes(id.0)) as u32
    }
}

/// Spreads a key that is a hash already over the 64 bits that a `HashMap` uses.
#[derive(Default)]
struct Spread(u64);

impl Hasher for Spread {
    fn write(&mut self, _: &[u8]) {
        unreachable!("the keys are of type u32");
    }

    fn write_u32(&mut self, hash: u32) {
        self.0 = u64::from(hash) << 32 | u64::from(hash);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use api::{
        ApplyError, CollectionId, CommandResult, Fingerprint, Header, Outcome, RequestClass,
        ShardId, Verdict,
    };

    use super::*;
    use crate::dedup::Dedup;

    #[test]
    fn an_index_returns_its_memory_when_its_items_are_removed() {
        let mut index = Index::default();
        let id = |number: u32| RequestId::made_here(1, number.into());
        for number in 0..10_000 {
            index.insert(&id(number), number);
        }
        for number in 0..10_000 {
            assert_eq!(index.remove(&id(number)), Some(number));
            index.shrink();
        }
        assert!(index.newest.capacity() <= CAPACITY_MIN);
    }

    #[test]
    fn ids_with_the_same_hash_are_different_requests() {
        let dir = tempfile::tempdir().unwrap();
        let (environment, tables) = crate::tests::open(dir.path());
        let txn = &mut environment.heed().write_txn().unwrap();
        let mut dedup = Dedup::load(&tables, txn).unwrap();
        // Two of about 80,000 ids collide.
        let (mut ids, mut seen) = ((0..).map(|it| RequestId::made_here(1, it)), HashMap::new());
        let pair = ids.find_map(|id| Some([seen.insert(dedup.client.index.hash(&id), id)?, id]));
        let headers = pair.unwrap().map(|id| Header {
            id,
            class: RequestClass::Client,
            issued_at_ms: 1,
            fingerprint: Fingerprint(5),
            shard: ShardId(0),
            collection: CollectionId(1),
        });
        for (number, header) in (1..).zip(&headers) {
            dedup.begin(&tables, txn, 1, number).unwrap();
            assert_eq!(dedup.check(&tables, txn, header, false).unwrap(), None);
            dedup.record(header, Outcome::bare(Verdict::Done, number));
            dedup.finish(&tables, txn).unwrap();
        }
        for (number, header) in (1..).zip(&headers) {
            let outcome = Outcome::bare(Verdict::Done, number);
            let mut check = |header: &Header| dedup.check(&tables, txn, header, false).unwrap();
            assert_eq!(check(header), Some(CommandResult::Executed { outcome, replay: true }));
            let reused = Header { fingerprint: Fingerprint(6), ..*header };
            assert_eq!(check(&reused), Some(CommandResult::Rejected(ApplyError::IdReused)));
        }
        dedup.begin(&tables, txn, 1_000_000, 3).unwrap();
        assert_eq!(dedup.len(), 0);
    }
}
