//! The operation that adds rows under consecutive numbers, for queues and feeds.

use bytes::Bytes;

use crate::command::Operation;
use crate::encode_struct;
use crate::limits::KEY_BYTES_MAX;
use crate::row::Lifetime;

/// Numbers are padded to this length, so that their keys sort like them.
const DIGITS: usize = 20;

/// Increments a counter by the number of values, and creates one entry for each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Push {
    /// The counter's key.
    pub key: Bytes,
    /// The values of the entries, in order.
    pub values: Vec<Bytes>,
    /// How long the entries live. It does not apply to the counter.
    pub lifetime: Lifetime,
}

encode_struct!(Push { key, values, lifetime });

impl Push {
    /// The longest key of a counter, which leaves room for a slash and a number.
    pub const KEY_BYTES_MAX: usize = KEY_BYTES_MAX - 1 - DIGITS;

    /// The change of the counter.
    pub fn increment(&self) -> Operation {
        let by = i64::try_from(self.values.len()).unwrap_or(i64::MAX);
        Operation::Increment { key: self.key.clone(), by }
    }

    /// The key of the entry with this number.
    pub fn entry_key(&self, number: u64) -> Bytes {
        [&self.key[..], format!("/{number:0DIGITS$}").as_bytes()].concat().into()
    }

    /// The length of each entry's key.
    pub fn entry_key_bytes(&self) -> usize {
        self.key.len() + 1 + DIGITS
    }

    /// The length of the counter's key, and of the entries' keys and values.
    pub fn bytes(&self) -> usize {
        let entries = self.values.iter().map(|value| self.entry_key_bytes() + value.len());
        self.key.len() + entries.sum::<usize>()
    }
}
