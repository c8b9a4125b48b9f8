//! Finds the rows of an input that would replace an earlier one.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use records::{Record, quoted_key};

/// The line of each key so far. Keys are kept as hashes of 128 bits, so that their length costs no
/// memory.
#[derive(Default)]
pub(super) struct SeenKeys {
    hashers: [RandomState; 2],
    lines: HashMap<[u64; 2], u64>,
}

impl SeenKeys {
    /// Adds a row. Fails if an earlier one has the same collection and key.
    pub(super) fn add(&mut self, row: &Record) -> Result<(), String> {
        let name = (&row.collection, &row.key);
        let hash = self.hashers.each_ref().map(|hasher| hasher.hash_one(name));
        let Some(earlier) = self.lines.insert(hash, row.line) else { return Ok(()) };

        Err(format!(
            "the key {} is also on line {earlier}; remove one of the rows, or pass --last-wins",
            quoted_key(&row.key)
        ))
    }
}
