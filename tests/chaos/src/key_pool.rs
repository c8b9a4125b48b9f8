//! Chooses the row for each request.
//!
//! A long history of many concurrent clients on one row is too expensive to check. The pool
//! therefore limits the clients per row, and replaces a row after a number of requests or after too
//! many unknown outcomes.

use api::{ShardSet, shard};
use oracle::workload;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;

use crate::context::COLLECTION;
use crate::plan::Load;

/// With more concurrent requests per row, the search for a linearization does not finish.
const AT_ONCE_MAX: u64 = 10;
/// Unknown outcomes slow the search too, especially if the history has a violation.
const UNKNOWN_MAX: u64 = 10;

/// The rows in use.
#[derive(Debug)]
pub struct KeyPool {
    key_requests: u64,
    // Locked briefly by tasks on all threads.
    shared: Mutex<Shared>,
}

#[derive(Debug)]
struct Shared {
    rows: Vec<InUse>,
    /// The number of rows created so far.
    made: u64,
}

#[derive(Debug)]
struct InUse {
    key: String,
    requests: u64,
    in_flight: u64,
    unknown: u64,
    /// The value that a client saw most recently.
    seen: Option<String>,
}

/// Permission to send one request for a row. The client returns it afterwards.
#[derive(Debug)]
pub struct Lease {
    /// The row's key.
    pub key: String,
    /// The row's probable value, or `None` if it is probably absent.
    pub guess: Option<String>,
    place: usize,
}

impl KeyPool {
    /// Creates a pool of `load.keys` rows.
    pub fn new(load: &Load) -> Self {
        let mut shared = Shared { rows: Vec::new(), made: 0 };
        for _ in 0..load.keys {
            let row = shared.fresh();
            shared.rows.push(row);
        }
        Self { key_requests: load.key_requests, shared: Mutex::new(shared) }
    }

    /// Leases a random row. Returns `None` if that row has too many requests in flight.
    pub fn take(&self, rng: &mut SmallRng) -> Option<Lease> {
        let mut shared = self.shared.lock();
        let place = rng.random_range(0..shared.rows.len());
        let row = shared.rows.get_mut(place)?;
        if row.in_flight >= AT_ONCE_MAX {
            return None;
        }
        row.in_flight += 1;
        row.requests += 1;
        Some(Lease { key: row.key.clone(), guess: row.seen.clone(), place })
    }

    /// Returns a lease. `seen` is the value that the response showed, if it showed one.
    pub fn release(&self, lease: &Lease, unknown: bool, seen: Option<Option<String>>) {
        let mut shared = self.shared.lock();
        let key_requests = self.key_requests;
        // The row may have been replaced in the meantime.
        let here = shared.rows.get_mut(lease.place).filter(|row| row.key == lease.key);
        let Some(row) = here else { return };
        row.in_flight -= 1;
        row.unknown += u64::from(unknown);
        if let Some(seen) = seen {
            row.seen = seen;
        }
        if row.requests >= key_requests || row.unknown >= UNKNOWN_MAX {
            let fresh = shared.fresh();
            if let Some(row) = shared.rows.get_mut(lease.place) {
                *row = fresh;
            }
        }
    }

    /// The shards of the rows in use.
    pub fn shards(&self) -> ShardSet {
        let shared = self.shared.lock();
        shared.rows.iter().map(|row| shard::for_key(COLLECTION, row.key.as_bytes())).collect()
    }

    /// The keys of all rows ever used.
    pub fn all(&self) -> Vec<String> {
        (0..self.shared.lock().made).map(key).collect()
    }
}

impl Shared {
    fn fresh(&mut self) -> InUse {
        let key = key(self.made);
        self.made += 1;
        InUse { key, requests: 0, in_flight: 0, unknown: 0, seen: None }
    }
}

fn key(number: u64) -> String {
    workload::key(number, &number.to_string())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use rand::SeedableRng;

    use super::*;

    fn key_pool(keys: usize) -> (KeyPool, SmallRng) {
        let (pause, timeout) = (Duration::ZERO, Duration::ZERO);
        let load = Load { keys, key_requests: 20, pause, timeout };
        (KeyPool::new(&load), SmallRng::seed_from_u64(1))
    }

    #[test]
    fn a_row_has_ten_clients_at_most_and_is_left_after_its_requests() {
        let (key_pool, mut rng) = key_pool(1);
        let leases: Vec<_> = (0..20).filter_map(|_| key_pool.take(&mut rng)).collect();
        assert_eq!(leases.len(), 10);
        leases.iter().for_each(|lease| key_pool.release(lease, false, None));
        let mut used = BTreeMap::new();
        for _ in 0..100 {
            let lease = key_pool.take(&mut rng).unwrap();
            *used.entry(lease.key.clone()).or_insert(0) += 1;
            key_pool.release(&lease, false, None);
        }
        assert_eq!(used["list-0"], 10);
        assert_eq!(used["row-1"], 20);
        assert_eq!(
            key_pool.all().len(),
            used.len() + usize::from(used.len() < key_pool.all().len())
        );
    }

    #[test]
    fn a_row_is_left_when_too_many_requests_ended_unknown() {
        let (key_pool, mut rng) = key_pool(1);
        for _ in 0..10 {
            let lease = key_pool.take(&mut rng).unwrap();
            assert_eq!(lease.key, "list-0");
            key_pool.release(&lease, true, None);
        }
        assert_eq!(key_pool.take(&mut rng).unwrap().key, "row-1");
    }

    #[test]
    fn a_guess_is_what_was_seen_last() {
        let (key_pool, mut rng) = key_pool(1);
        let lease = key_pool.take(&mut rng).unwrap();
        assert_eq!(lease.guess, None);
        key_pool.release(&lease, false, Some(Some("a;".to_owned())));
        assert_eq!(key_pool.take(&mut rng).unwrap().guess.as_deref(), Some("a;"));
    }
}
