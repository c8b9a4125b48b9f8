//! The results of applying commands, which are the same on every replica.
//!
//! A failed comparison and a missing row are [`Outcome`]s, not errors: the log decides them, and
//! the group stores them and replays them to retries. The log also decides an [`ApplyError`], but
//! that changes nothing and is not stored. It means that the command must not run in this group, or
//! at this time.

use bytes::{Bytes, BytesMut};

use crate::codec::{Malformed, Reader};
use crate::encode::Encode;
use crate::id::Epoch;
use crate::limits::BATCH_COMMANDS_MAX;
use crate::{encode_enum, encode_struct};

/// The results of the commands in one log entry, in the same order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommandResults(pub Vec<CommandResult>);

/// The result of one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandResult {
    /// The command ran, now or when its request id was first seen.
    Executed {
        /// The command's outcome.
        outcome: Outcome,
        /// Whether the command had run before, so that this is the outcome of that run.
        replay: bool,
    },
    /// The command did not run and changed nothing.
    Rejected(ApplyError),
}

/// The result of a command, as it is stored for retries and sent between nodes.
///
/// Its meaning depends on the operation, so read it through the operation's result type:
/// [`WriteResult`](crate::service::WriteResult) for rows, and those of [`crate::meta`] for the meta
/// group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// How the command ended.
    pub verdict: Verdict,
    /// The version or id that the result type reports.
    pub number: u64,
    /// The bytes that the result type reports, if any.
    pub value: Value,
}

/// The value of an outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// The outcome has no value.
    None,
    /// The outcome has this value.
    Bytes(Bytes),
    /// The outcome has a value, but it was left out because of a size limit.
    Omitted,
}

/// How a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The command took effect.
    Done,
    /// The state was already as requested, so nothing changed.
    Already,
    /// The row or collection does not exist, so nothing changed.
    NotFound,
    /// The condition does not hold, so nothing changed. The outcome has the row's current value.
    Mismatch,
    /// The command conflicts with the current state, so nothing changed. For example, the key
    /// derived from a value holds other bytes, which a client wrote to that key directly.
    Conflict,
    /// The result would exceed a limit, so nothing changed.
    TooLarge,
    /// The lease with the outcome's number does not exist, so nothing changed.
    NoSuchLease,
    /// The lease with the outcome's number would bind too much, so nothing changed.
    LeaseFull,
    /// The requested revision precedes the one in the outcome, so nothing changed.
    Compacted,
    /// The requested revision follows the current one, which is in the outcome. Nothing changed.
    FutureRevision,
    /// An increment in a transaction found no integer, so nothing changed.
    NotANumber,
    /// An increment in a transaction would overflow, so nothing changed.
    Overflow,
    /// A write in a transaction was to keep a part of a row that is missing, so nothing changed.
    NoSuchKey,
    /// The collection has an unfinished bulk load, so nothing changed.
    Loading,
    /// A push cannot create the entry with the outcome's number, so nothing changed.
    KeyTaken,
}

/// Why a command in the log was rejected instead of run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ApplyError {
    /// The group does not own the shard yet, or no longer owns it. The router refreshes its map.
    NotOwner {
        /// The last epoch of the shard that the group knows, or 0 if it never had the shard.
        epoch: Epoch,
    },
    /// The collection is being dropped. The router waits for the meta group's decision.
    Dropping,
    /// The request id was already used for a different request. The client must use a new key.
    IdReused,
    /// The request was issued too long ago to know whether it ran before. The client must decide
    /// how to continue.
    Stale {
        /// The current group time.
        group_time_ms: u64,
    },
    /// The request's issue time is in the future. The router corrects its estimate of group time.
    FromFuture {
        /// The current group time.
        group_time_ms: u64,
    },
    /// The commands before it have used up the work that one log entry may cause. The router
    /// retries it in another entry.
    Overloaded,
    /// The leader did not propose the command, because the disks lack the space for what it
    /// deletes. The router retries it for a few seconds.
    NoSpace,
}

encode_enum!(Verdict {
    0 => Done,
    1 => Already,
    2 => NotFound,
    3 => Mismatch,
    4 => Conflict,
    5 => TooLarge,
    6 => NoSuchLease,
    7 => LeaseFull,
    8 => Compacted,
    9 => FutureRevision,
    10 => NotANumber,
    11 => Overflow,
    12 => NoSuchKey,
    13 => Loading,
    14 => KeyTaken,
});

encode_enum!(Value { 0 => None, 1 => Bytes(bytes), 2 => Omitted });

encode_struct!(Outcome { verdict, number, value });

// The tags 0 and 1 are those of a command that was executed or replayed.
encode_enum!(ApplyError {
    2 => NotOwner { epoch },
    3 => Dropping,
    4 => IdReused,
    5 => Stale { group_time_ms },
    6 => FromFuture { group_time_ms },
    7 => Overloaded,
    8 => NoSpace,
});

impl Outcome {
    /// Creates an outcome without a value.
    pub fn bare(verdict: Verdict, number: u64) -> Self {
        Self { verdict, number, value: Value::None }
    }
}

impl Encode for CommandResult {
    fn put(&self, to: &mut BytesMut) {
        match self {
            Self::Executed { outcome, replay } => {
                replay.put(to);
                outcome.put(to);
            }
            Self::Rejected(error) => error.put(to),
        }
    }

    fn take(reader: &mut Reader) -> Result<Self, Malformed> {
        if !matches!(reader.peek(), Some(0 | 1)) {
            return ApplyError::take(reader).map(Self::Rejected);
        }
        let (replay, outcome) = Encode::take(reader)?;
        Ok(Self::Executed { outcome, replay })
    }
}

impl CommandResults {
    /// Encodes the results for another node.
    pub fn encode(&self) -> Bytes {
        let mut buf = BytesMut::new();
        self.0.iter().for_each(|result| result.put(&mut buf));
        buf.freeze()
    }

    /// Decodes what [`Self::encode`] wrote.
    pub fn decode(encoded: Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(encoded);
        reader.list("results", BATCH_COMMANDS_MAX, CommandResult::take).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_have_their_known_bytes_and_decode_to_themselves() {
        let executed = |value, replay| CommandResult::Executed {
            outcome: Outcome { verdict: Verdict::Mismatch, number: 3, value },
            replay,
        };
        let results = CommandResults(vec![
            executed(Value::None, false),
            executed(Value::Bytes(Bytes::from_static(b"v")), true),
            executed(Value::Omitted, true),
            CommandResult::Rejected(ApplyError::NotOwner { epoch: Epoch(4) }),
            CommandResult::Rejected(ApplyError::Dropping),
            CommandResult::Rejected(ApplyError::IdReused),
            CommandResult::Rejected(ApplyError::Overloaded),
            CommandResult::Rejected(ApplyError::NoSpace),
            CommandResult::Rejected(ApplyError::Stale { group_time_ms: 1 }),
            CommandResult::Rejected(ApplyError::FromFuture { group_time_ms: 2 }),
        ]);
        let known: [&[u8]; 7] = [
            b"\0\x03\0\0\0\0\0\0\0\x03\0",
            b"\x01\x03\0\0\0\0\0\0\0\x03\x01\0\0\0\x01v",
            b"\x01\x03\0\0\0\0\0\0\0\x03\x02",
            b"\x02\0\0\0\0\0\0\0\x04",
            b"\x03\x04\x07\x08",
            b"\x05\0\0\0\0\0\0\0\x01",
            b"\x06\0\0\0\0\0\0\0\x02",
        ];
        assert_eq!(results.encode(), known.concat());
        assert_eq!(CommandResults::decode(results.encode()), Ok(results));
    }

    #[test]
    fn more_results_than_an_entry_has_commands_are_rejected() {
        let results = |count| {
            CommandResults(vec![CommandResult::Rejected(ApplyError::Dropping); count]).encode()
        };
        assert!(CommandResults::decode(results(BATCH_COMMANDS_MAX)).is_ok());
        let too_many = Malformed::TooMany { field: "results", most: BATCH_COMMANDS_MAX };
        assert_eq!(CommandResults::decode(results(BATCH_COMMANDS_MAX + 1)), Err(too_many));
    }
}
