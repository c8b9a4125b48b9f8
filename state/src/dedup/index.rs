//! Finds the dedup items that may belong to a request id, within a limit on the heap.
//!
//! The index holds a hash of each id instead of the id, so the caller must read a candidate and
//! compare its id. The hash is keyed at random, so clients cannot choose ids that collide. Neither
//! collisions nor the place of an entry affect a result, so replicas agree.
//!
//! Each partition of the hashes has a buffer on the heap, and one [`Run`] on disk. Whenever the
//! buffers are too large, the next partition in turn merges its buffer into its run. That also
//! drops the entries of deleted items.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use api::RequestId;
use failpoints::bounds::or_tiny;
use hashbrown::HashTable;

use super::rows::Address;
use super::run::{Damaged, Entry, MergeError, Run};

/// With this many, a merge takes milliseconds even at tens of millions of ids.
const PARTITIONS: usize = 64;

/// The heap that an entry takes in a table that has just doubled.
const BUFFERED_BYTES: usize = 30;

/// Fewer entries than this are not worth a merge, whatever the limit.
const ENTRIES_MIN: usize = 4_096;

/// The hash of a request id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct IdHash {
    partition: usize,
    hash: u32,
}

/// The addresses of the items of one request class.
pub(super) struct Index {
    key: RandomState,
    partitions: Vec<Partition>,
    /// The partition that is merged next.
    turn: usize,
    /// The number of entries in all buffers, and in all runs.
    buffered: usize,
    stored: usize,
    /// After a failed write, the next merge waits for this many buffered entries.
    retry_at: usize,
}

#[derive(Default)]
struct Partition {
    buffer: HashTable<Entry>,
    run: Run,
}

impl Index {
    pub(super) fn new() -> Self {
        let partitions = (0..or_tiny(PARTITIONS, 2)).map(|_| Partition::default()).collect();
        Self { key: RandomState::new(), partitions, turn: 0, buffered: 0, stored: 0, retry_at: 0 }
    }

    pub(super) fn hash(&self, id: &RequestId) -> IdHash {
        let hash = self.key.hash_one(u128::from_be_bytes(id.0));
        let partition = (hash & 0xffff) as usize % self.partitions.len();
        IdHash { partition, hash: (hash >> 32) as u32 }
    }

    /// Returns the addresses from `oldest` on of all items with this id, and rarely of others,
    /// newest first.
    pub(super) fn candidates(
        &self,
        id: &RequestId,
        oldest: Address,
    ) -> Result<Vec<Address>, Damaged> {
        let IdHash { partition, hash } = self.hash(id);
        let Partition { buffer, run } = self.partitions.get(partition).expect("it is in range");

        let near = buffer.iter_hash(spread(hash)).copied().chain(run.near(hash)?);
        let found = near.filter(|entry| entry.hash == hash && entry.address >= oldest);
        let mut addresses: Vec<_> = found.map(|entry| entry.address).collect();
        addresses.sort_unstable_by(|one, other| other.cmp(one));
        Ok(addresses)
    }

    pub(super) fn insert(&mut self, id: &RequestId, address: Address) {
        let IdHash { partition, hash } = self.hash(id);
        let buffer = &mut self.partitions.get_mut(partition).expect("it is in range").buffer;
        buffer.insert_unique(spread(hash), Entry { hash, address }, |entry| spread(entry.hash));
        self.buffered += 1;
    }

    /// Merges partitions until the buffers fit `heap_bytes`, and few entries are left of deleted
    /// items. The `live` items start at `oldest`. Entries that do not fit the disk stay buffered.
    pub(super) fn compact(
        &mut self,
        live: usize,
        oldest: Address,
        heap_bytes: usize,
        directory: &Path,
    ) -> Result<(), Damaged> {
        let buffered_max = or_tiny(ENTRIES_MIN.max(heap_bytes / BUFFERED_BYTES), 8);
        for _ in 0..self.partitions.len() {
            let is_full = self.buffered > buffered_max;
            let has_garbage = self.buffered + self.stored > live + live / 2 + ENTRIES_MIN;
            if !(is_full || has_garbage) || self.buffered < self.retry_at {
                break;
            }

            match self.merge_next(is_full, oldest, directory) {
                Ok(()) => self.retry_at = 0,
                Err(MergeError::Damaged(damaged)) => return Err(damaged),
                Err(MergeError::Io(error)) => {
                    let path = directory.display();
                    tracing::warn!(%path, %error, "the index of request ids stays in memory");
                    self.retry_at = self.buffered + buffered_max;
                }
            }
        }
        Ok(())
    }

    fn merge_next(
        &mut self,
        is_full: bool,
        oldest: Address,
        directory: &Path,
    ) -> Result<(), MergeError> {
        self.turn = (self.turn + 1) % self.partitions.len();
        let Partition { buffer, run } = self.partitions.get_mut(self.turn).expect("it is in range");
        self.buffered -= buffer.extract_if(|entry| entry.address < oldest).count();

        // An index that fits the heap gets no files.
        if is_full || run.len() > 0 {
            let mut added: Vec<_> = buffer.iter().copied().collect();
            added.sort_unstable_by_key(|entry| entry.hash);
            let merged = run.merge(&added, oldest, directory)?;

            self.stored = self.stored - run.len() + merged.len();
            self.buffered -= added.len();
            *run = merged;
            buffer.clear();
        }
        buffer.shrink_to_fit(|entry| spread(entry.hash));
        Ok(())
    }

    /// Overwrites all runs with zeros, and returns how many entries they had.
    #[cfg(test)]
    pub(super) fn damage(&mut self) -> usize {
        for Partition { run, .. } in &mut self.partitions {
            *run = run.damaged(|file| file.fill(0));
        }
        self.stored
    }
}

/// Spreads a hash over the 64 bits that a `HashTable` uses.
fn spread(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: u64 = 20_000;

    fn id(number: u64) -> RequestId {
        RequestId::made_here(1, number)
    }

    fn finds_all(index: &Index) -> bool {
        (0..IDS).all(|number| index.candidates(&id(number), 0).unwrap().contains(&number))
    }

    #[test]
    fn an_index_stays_within_its_heap_and_frees_the_space_of_deleted_items() {
        let dir = tempfile::tempdir().unwrap();
        let heap_bytes = ENTRIES_MIN * BUFFERED_BYTES;
        let mut index = Index::new();
        for (live, number) in (1..).zip(0..IDS) {
            index.insert(&id(number), number);
            index.compact(live, 0, heap_bytes, dir.path()).unwrap();
            let used = index.partitions.iter().map(|partition| partition.buffer.allocation_size());
            assert!(used.sum::<usize>() <= heap_bytes);
        }
        assert!(finds_all(&index));

        index.compact(1, IDS - 1, heap_bytes, dir.path()).unwrap();
        assert!(index.buffered + index.stored <= ENTRIES_MIN + 1);
        assert_eq!(index.candidates(&id(IDS - 1), IDS - 1).unwrap(), [IDS - 1]);
        assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 0);
    }

    #[test]
    fn entries_stay_on_the_heap_until_the_disk_takes_them() {
        let dir = tempfile::tempdir().unwrap();
        let missing = dir.path().join("missing");
        let mut index = Index::new();
        for (live, number) in (1..).zip(0..IDS) {
            index.insert(&id(number), number);
            let directory = if number < IDS / 2 { &missing } else { dir.path() };
            index.compact(live, 0, 0, directory).unwrap();
        }
        assert!(finds_all(&index));
        assert!(index.buffered <= ENTRIES_MIN);
    }
}
