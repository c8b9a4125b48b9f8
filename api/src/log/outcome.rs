//! The results of applying commands, which are the same on every replica.
//!
//! A failed comparison and a missing row are [`Outcome`]s, not errors: the log decides them, and
//! the group stores them and replays them to retries. The log also decides an [`ApplyError`], but
//! that changes nothing and is not stored. It means that the command must not run in this group, or
//! at this time.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Malformed, Reader, put_bytes};
use crate::id::Epoch;
use crate::limits::BATCH_COMMANDS_MAX;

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

const RESULT_EXECUTED: u8 = 0;
const RESULT_REPLAYED: u8 = 1;
const RESULT_NOT_OWNER: u8 = 2;
const RESULT_DROPPING: u8 = 3;
const RESULT_ID_REUSED: u8 = 4;
const RESULT_STALE: u8 = 5;
const RESULT_FROM_FUTURE: u8 = 6;
const RESULT_OVERLOADED: u8 = 7;
const RESULT_NO_SPACE: u8 = 8;

const VALUE_NONE: u8 = 0;
const VALUE_BYTES: u8 = 1;
const VALUE_OMITTED: u8 = 2;

impl Verdict {
    /// Returns the tag that encodes the verdict on the wire and in dedup items.
    pub fn tag(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Already => 1,
            Self::NotFound => 2,
            Self::Mismatch => 3,
            Self::Conflict => 4,
            Self::TooLarge => 5,
            Self::NoSuchLease => 6,
            Self::LeaseFull => 7,
            Self::Compacted => 8,
            Self::FutureRevision => 9,
            Self::NotANumber => 10,
            Self::Overflow => 11,
            Self::NoSuchKey => 12,
            Self::Loading => 13,
            Self::KeyTaken => 14,
        }
    }

    /// Returns the verdict with this tag.
    pub fn from_tag(tag: u8) -> Result<Self, Malformed> {
        Ok(match tag {
            0 => Self::Done,
            1 => Self::Already,
            2 => Self::NotFound,
            3 => Self::Mismatch,
            4 => Self::Conflict,
            5 => Self::TooLarge,
            6 => Self::NoSuchLease,
            7 => Self::LeaseFull,
            8 => Self::Compacted,
            9 => Self::FutureRevision,
            10 => Self::NotANumber,
            11 => Self::Overflow,
            12 => Self::NoSuchKey,
            13 => Self::Loading,
            14 => Self::KeyTaken,
            _ => return Err(Malformed::UnknownTag { field: "verdict", tag: tag.into() }),
        })
    }
}

impl Outcome {
    /// Creates an outcome without a value.
    pub fn bare(verdict: Verdict, number: u64) -> Self {
        Self { verdict, number, value: Value::None }
    }

    /// Appends the outcome's encoding.
    pub fn encode(&self, buf: &mut BytesMut) {
        buf.put_u8(self.verdict.tag());
        buf.put_u64(self.number);
        match &self.value {
            Value::None => buf.put_u8(VALUE_NONE),
            Value::Bytes(bytes) => {
                buf.put_u8(VALUE_BYTES);
                put_bytes(buf, bytes);
            }
            Value::Omitted => buf.put_u8(VALUE_OMITTED),
        }
    }

    /// Decodes an outcome from the front of `reader`.
    pub fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        let verdict = Verdict::from_tag(reader.u8("verdict")?)?;
        let number = reader.u64("version")?;
        let value = match reader.u8("value kind")? {
            VALUE_NONE => Value::None,
            VALUE_BYTES => Value::Bytes(reader.bytes("value")?),
            VALUE_OMITTED => Value::Omitted,
            tag => return Err(Malformed::UnknownTag { field: "value kind", tag: tag.into() }),
        };
        Ok(Self { verdict, number, value })
    }
}

impl CommandResult {
    fn encode(&self, buf: &mut BytesMut) {
        match self {
            Self::Executed { outcome, replay } => {
                buf.put_u8(if *replay { RESULT_REPLAYED } else { RESULT_EXECUTED });
                outcome.encode(buf);
            }
            Self::Rejected(ApplyError::NotOwner { epoch }) => {
                buf.put_u8(RESULT_NOT_OWNER);
                buf.put_u64(epoch.0);
            }
            Self::Rejected(ApplyError::Dropping) => buf.put_u8(RESULT_DROPPING),
            Self::Rejected(ApplyError::Overloaded) => buf.put_u8(RESULT_OVERLOADED),
            Self::Rejected(ApplyError::NoSpace) => buf.put_u8(RESULT_NO_SPACE),
            Self::Rejected(ApplyError::IdReused) => buf.put_u8(RESULT_ID_REUSED),
            Self::Rejected(ApplyError::Stale { group_time_ms }) => {
                buf.put_u8(RESULT_STALE);
                buf.put_u64(*group_time_ms);
            }
            Self::Rejected(ApplyError::FromFuture { group_time_ms }) => {
                buf.put_u8(RESULT_FROM_FUTURE);
                buf.put_u64(*group_time_ms);
            }
        }
    }

    fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        Ok(Self::Rejected(match reader.u8("result")? {
            tag @ (RESULT_EXECUTED | RESULT_REPLAYED) => {
                let outcome = Outcome::decode(reader)?;
                return Ok(Self::Executed { outcome, replay: tag == RESULT_REPLAYED });
            }
            RESULT_NOT_OWNER => ApplyError::NotOwner { epoch: Epoch(reader.u64("epoch")?) },
            RESULT_DROPPING => ApplyError::Dropping,
            RESULT_OVERLOADED => ApplyError::Overloaded,
            RESULT_NO_SPACE => ApplyError::NoSpace,
            RESULT_ID_REUSED => ApplyError::IdReused,
            RESULT_STALE => ApplyError::Stale { group_time_ms: reader.u64("group time")? },
            RESULT_FROM_FUTURE => {
                ApplyError::FromFuture { group_time_ms: reader.u64("group time")? }
            }
            tag => return Err(Malformed::UnknownTag { field: "result", tag: tag.into() }),
        }))
    }
}

impl CommandResults {
    /// Encodes the results for another node.
    pub fn encode(&self) -> Bytes {
        let mut buf = BytesMut::new();
        self.0.iter().for_each(|result| result.encode(&mut buf));
        buf.freeze()
    }

    /// Decodes what [`Self::encode`] wrote.
    pub fn decode(encoded: Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(encoded);
        reader.list("results", BATCH_COMMANDS_MAX, CommandResult::decode).map(Self)
    }
}

// The names in release 0.2.0.
#[doc(hidden)]
pub use self::ApplyError as Rejection;
#[doc(hidden)]
pub use self::CommandResult as Answer;
#[doc(hidden)]
pub use self::CommandResults as Answers;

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
