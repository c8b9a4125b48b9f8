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
pub struct Rota {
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
pub struct Turn {
    /// The row's key.
    pub key: String,
    /// The row's probable value, or `None` if it is probably absent.
    pub guess: Option<String>,
    place: usize,
}

impl Rota {
    /// Creates a pool of `load.keys` rows.
    #[must_use]
    pub fn new(load: &Load) -> Self {
        let mut shared = Shared { rows: Vec::new(), made: 0 };
        for _ in 0..load.keys {
            let row = shared.fresh();
            shared.rows.push(row);
        }
        Self { key_requests: load.key_requests, shared: Mutex::new(shared) }
    }

    /// Leases a random row. Returns `None` if that row has too many requests in flight.
    pub fn take(&self, dice: &mut SmallRng) -> Option<Turn> {
        let mut shared = self.shared.lock();
        let place = dice.random_range(0..shared.rows.len());
        let row = shared.rows.get_mut(place)?;
        if row.in_flight >= AT_ONCE_MAX {
            return None;
        }
        row.in_flight += 1;
        row.requests += 1;
        Some(Turn { key: row.key.clone(), guess: row.seen.clone(), place })
    }

    /// Returns a lease. `seen` is the value that the response showed, if it showed one.
    pub fn give_back(&self, turn: &Turn, unknown: bool, seen: Option<Option<String>>) {
        let mut shared = self.shared.lock();
        let key_requests = self.key_requests;
        // The row may have been replaced in the meantime.
        let here = shared.rows.get_mut(turn.place).filter(|row| row.key == turn.key);
        let Some(row) = here else { return };
        row.in_flight -= 1;
        row.unknown += u64::from(unknown);
        if let Some(seen) = seen {
            row.seen = seen;
        }
        if row.requests >= key_requests || row.unknown >= UNKNOWN_MAX {
            let fresh = shared.fresh();
            if let Some(row) = shared.rows.get_mut(turn.place) {
                *row = fresh;
            }
        }
    }

    /// The shards of the rows in use.
    #[must_use]
    pub fn shards(&self) -> ShardSet {
        let shared = self.shared.lock();
        shared.rows.iter().map(|row| shard::of_key(COLLECTION, row.key.as_bytes())).collect()
    }

    /// The keys of all rows ever used.
    #[must_use]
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

    fn rota(keys: usize) -> (Rota, SmallRng) {
        let (pause, timeout) = (Duration::ZERO, Duration::ZERO);
        let load = Load { keys, key_requests: 20, pause, timeout };
        (Rota::new(&load), SmallRng::seed_from_u64(1))
    }

    #[test]
    fn a_row_has_ten_clients_at_most_and_is_left_after_its_requests() {
        let (rota, mut dice) = rota(1);
        let turns: Vec<_> = (0..20).filter_map(|_| rota.take(&mut dice)).collect();
        assert_eq!(turns.len(), 10);
        turns.iter().for_each(|turn| rota.give_back(turn, false, None));
        let mut used = BTreeMap::new();
        for _ in 0..100 {
            let turn = rota.take(&mut dice).unwrap();
            *used.entry(turn.key.clone()).or_insert(0) += 1;
            rota.give_back(&turn, false, None);
        }
        assert_eq!(used["list-0"], 10);
        assert_eq!(used["row-1"], 20);
        assert_eq!(rota.all().len(), used.len() + usize::from(used.len() < rota.all().len()));
    }

    #[test]
    fn a_row_is_left_when_too_many_requests_ended_unknown() {
        let (rota, mut dice) = rota(1);
        for _ in 0..10 {
            let turn = rota.take(&mut dice).unwrap();
            assert_eq!(turn.key, "list-0");
            rota.give_back(&turn, true, None);
        }
        assert_eq!(rota.take(&mut dice).unwrap().key, "row-1");
    }

    #[test]
    fn a_guess_is_what_was_seen_last() {
        let (rota, mut dice) = rota(1);
        let turn = rota.take(&mut dice).unwrap();
        assert_eq!(turn.guess, None);
        rota.give_back(&turn, false, Some(Some("a;".to_owned())));
        assert_eq!(rota.take(&mut dice).unwrap().guess.as_deref(), Some("a;"));
    }
}
