//! A write of one row: the validated request and its result, which all client APIs share.

use bytes::Bytes;

use super::{RequestError, Route};
use crate::action::Action;
use crate::command::{Condition, Operation};
use crate::limits::{COLLECTION_NAME_BYTES_MAX, KEY_BYTES_MAX, TTL_MS_MAX};
use crate::outcome::{Outcome, Value, Verdict};
use crate::row::Lifetime;

/// A change of one row that is within all limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    collection: String,
    operation: Operation,
    lifetime: Lifetime,
}

/// The part of a write that is empty or exceeds its limit. Each API words the error with its own
/// field names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidWrite {
    /// The collection name is empty.
    EmptyCollection,
    /// The collection name is longer than [`COLLECTION_NAME_BYTES_MAX`].
    LongCollection,
    /// The key is empty.
    EmptyKey,
    /// The key is longer than [`KEY_BYTES_MAX`].
    LongKey,
    /// The value is longer than the node allows.
    LongValue,
    /// The value in the condition is longer than the node allows.
    LongExpectedValue,
    /// The TTL is 0 or above [`TTL_MS_MAX`].
    Ttl,
    /// A delete has a TTL or a lease.
    LifetimeOfDelete,
}

impl Write {
    /// Validates a write. `value_bytes_max` is the node's limit on values, which also bounds the
    /// result of an append.
    pub fn new(
        collection: String,
        mut operation: Operation,
        value_bytes_max: usize,
    ) -> Result<Self, InvalidWrite> {
        let is_long = |value: &Bytes| value.len() > value_bytes_max;
        let expected = match operation.condition() {
            Some(Condition::Value(expected)) => Some(expected),
            _ => None,
        };
        let checks = [
            (collection.is_empty(), InvalidWrite::EmptyCollection),
            (collection.len() > COLLECTION_NAME_BYTES_MAX, InvalidWrite::LongCollection),
            (operation.key().is_empty(), InvalidWrite::EmptyKey),
            (operation.key().len() > KEY_BYTES_MAX, InvalidWrite::LongKey),
            (operation.value().is_some_and(is_long), InvalidWrite::LongValue),
            (expected.is_some_and(is_long), InvalidWrite::LongExpectedValue),
        ];
        if let Some((_, invalid)) = checks.into_iter().find(|(fails, _)| *fails) {
            return Err(invalid);
        }
        if let Operation::Append { bytes_max, .. } = &mut operation {
            *bytes_max = u32::try_from(value_bytes_max).unwrap_or(u32::MAX).min(*bytes_max);
        }
        Ok(Self { collection, operation, lifetime: Lifetime::Forever })
    }

    /// Gives the written row a TTL or a lease.
    pub fn with_lifetime(self, lifetime: Lifetime) -> Result<Self, InvalidWrite> {
        match lifetime {
            Lifetime::Forever => {}
            _ if !self.operation.grows_state() => return Err(InvalidWrite::LifetimeOfDelete),
            Lifetime::Ttl(ms) if !(1..=TTL_MS_MAX).contains(&ms) => return Err(InvalidWrite::Ttl),
            Lifetime::Ttl(_) | Lifetime::Lease(_) => {}
        }
        Ok(Self { lifetime, ..self })
    }

    /// How long the written row lives.
    pub fn lifetime(&self) -> Lifetime {
        self.lifetime
    }

    /// The write as a command's action. The router sets the collection's layout in it.
    pub fn action(&self) -> Action {
        Action::Write { operation: self.operation.clone(), lifetime: self.lifetime, ordered: false }
    }

    /// The collection's name.
    pub fn collection(&self) -> &str {
        &self.collection
    }

    /// What to do to the row.
    pub fn operation(&self) -> &Operation {
        &self.operation
    }
}

/// The response to a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// What happened to the row.
    pub result: WriteResult,
    /// Whether the request had run before, so that this is the result of that run.
    pub replay: bool,
    /// Where the write ran.
    pub route: Option<Route>,
}

/// What a write did to its row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteResult {
    /// The row was written.
    Stored {
        /// The row's version now.
        version: u64,
        /// The new value, if the operation computed it from the old one.
        value: Value,
    },
    /// A put by value found that value there already.
    Unchanged {
        /// The row's version.
        version: u64,
    },
    /// The row was deleted.
    Deleted {
        /// The version that it had.
        version: u64,
        /// The value that it had, unless the request named that value.
        value: Value,
    },
    /// There was no row to delete.
    NotFound,
    /// The condition did not hold, and nothing changed.
    Mismatch {
        /// The row's current version, or 0 if there is no row.
        version: u64,
        /// The row's current value, if there is a row.
        value: Value,
    },
}

impl WriteResult {
    /// Interprets the stored outcome of `operation`.
    pub fn decode(operation: &Operation, outcome: Outcome) -> Result<Self, RequestError> {
        let Outcome { verdict, number: version, value } = outcome;
        match (verdict, operation) {
            (Verdict::Done, Operation::Delete { .. } | Operation::DeleteValue { .. }) => {
                Ok(Self::Deleted { version, value })
            }
            (Verdict::Done, _) => Ok(Self::Stored { version, value }),
            (Verdict::Already, _) => Ok(Self::Unchanged { version }),
            (Verdict::NotFound, _) => Ok(Self::NotFound),
            (Verdict::Mismatch, _) => Ok(Self::Mismatch { version, value }),
            (Verdict::Conflict, Operation::Increment { .. }) => Err(RequestError::NotANumber),
            (Verdict::TooLarge, Operation::Increment { .. }) => Err(RequestError::Overflow),
            (Verdict::Conflict, _) => Err(RequestError::ValueKeyConflict),
            (Verdict::TooLarge, Operation::Append { bytes_max, .. }) => {
                Err(RequestError::ValueTooLarge { limit: *bytes_max as usize })
            }
            (Verdict::TooLarge, _) => {
                Err(RequestError::ValueTooLarge { limit: operation.value().map_or(0, Bytes::len) })
            }
            _ => Err(RequestError::from_outcome(&Outcome::bare(verdict, version))),
        }
    }

    /// The version of the row that the result describes, or 0 if there is none.
    pub fn version(&self) -> u64 {
        match self {
            Self::Stored { version, .. }
            | Self::Unchanged { version }
            | Self::Deleted { version, .. }
            | Self::Mismatch { version, .. } => *version,
            Self::NotFound => 0,
        }
    }

    /// The value that the result carries.
    pub fn value(&self) -> &Value {
        match self {
            Self::Stored { value, .. }
            | Self::Deleted { value, .. }
            | Self::Mismatch { value, .. } => value,
            Self::Unchanged { .. } | Self::NotFound => &Value::None,
        }
    }

    /// Replaces the value, if there is one, by [`Value::Omitted`].
    pub fn omit_value(&mut self) {
        if let Self::Stored { value, .. }
        | Self::Deleted { value, .. }
        | Self::Mismatch { value, .. } = self
            && *value != Value::None
        {
            *value = Value::Omitted;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: usize, value: usize, expected: usize) -> Operation {
        let bytes = |length| Bytes::from(vec![b'x'; length]);
        let condition = Condition::Value(bytes(expected));
        Operation::Put { key: bytes(key), value: bytes(value), condition }
    }

    #[test]
    fn a_write_is_valid_up_to_each_limit() {
        let (name, key) = (COLLECTION_NAME_BYTES_MAX, KEY_BYTES_MAX);
        for (name, operation, expected) in [
            (name, put(key, 8, 8), None),
            (1, put(1, 0, 0), None),
            (0, put(1, 0, 0), Some(InvalidWrite::EmptyCollection)),
            (name + 1, put(1, 0, 0), Some(InvalidWrite::LongCollection)),
            (1, put(0, 0, 0), Some(InvalidWrite::EmptyKey)),
            (1, put(key + 1, 0, 0), Some(InvalidWrite::LongKey)),
            (1, put(1, 9, 0), Some(InvalidWrite::LongValue)),
            (1, put(1, 0, 9), Some(InvalidWrite::LongExpectedValue)),
        ] {
            assert_eq!(Write::new("c".repeat(name), operation, 8).err(), expected);
        }
    }

    #[test]
    fn an_append_is_bounded_by_the_limit_on_values() {
        let write = Write::new("c".into(), Operation::append("k".into(), "v".into()), 8).unwrap();
        let outcome = Outcome::bare(Verdict::TooLarge, 3);
        let result = WriteResult::decode(write.operation(), outcome);
        assert_eq!(result, Err(RequestError::ValueTooLarge { limit: 8 }));
    }
}
