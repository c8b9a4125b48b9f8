//! The conditions of conditional writes, and their encoding in the log.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Malformed, Reader, put_bytes, put_counted};
use crate::limits::CONDITION_VERSIONS_MAX;

const CONDITION_ALWAYS: u8 = 0;
const CONDITION_ABSENT: u8 = 1;
const CONDITION_VERSION: u8 = 2;
const CONDITION_VALUE: u8 = 3;
const CONDITION_AMONG: u8 = 4;
const CONDITION_NOT_AMONG: u8 = 5;

/// What must be true of the current row for a write to happen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The write is unconditional.
    Always,
    /// There is no row.
    Absent,
    /// The row has this version.
    Version(u64),
    /// The row holds exactly these bytes.
    Value(Bytes),
    /// The row has one of these versions, where 0 matches an absent row. Requires cluster
    /// version 3.
    Among(Vec<u64>),
    /// The row has none of these versions. If they include 0, the row must exist. Requires cluster
    /// version 3.
    NotAmong(Vec<u64>),
}

impl Condition {
    /// Creates the condition that the row has this version. Version 0 means that it is absent.
    pub fn version(version: u64) -> Self {
        match version {
            0 => Self::Absent,
            version => Self::Version(version),
        }
    }

    /// Evaluates the condition for a row's version and value, or for `None` if the row is absent.
    pub fn holds(&self, row: Option<(u64, &[u8])>) -> bool {
        let version = row.map_or(0, |(version, _)| version);
        match self {
            Self::Always => true,
            Self::Absent => row.is_none(),
            Self::Version(expected) => version == *expected,
            Self::Value(expected) => row.is_some_and(|(_, value)| value == expected),
            Self::Among(versions) => versions.contains(&version),
            Self::NotAmong(versions) => !versions.contains(&version),
        }
    }

    pub(super) fn encoded(&self) -> BytesMut {
        let mut buf = BytesMut::new();
        self.encode(&mut buf);
        buf
    }

    pub(super) fn encode(&self, buf: &mut BytesMut) {
        match self {
            Self::Always => buf.put_u8(CONDITION_ALWAYS),
            Self::Absent => buf.put_u8(CONDITION_ABSENT),
            Self::Version(version) => {
                buf.put_u8(CONDITION_VERSION);
                buf.put_u64(*version);
            }
            Self::Value(value) => {
                buf.put_u8(CONDITION_VALUE);
                put_bytes(buf, value);
            }
            Self::Among(versions) | Self::NotAmong(versions) => {
                let is_among = matches!(self, Self::Among(_));
                buf.put_u8(if is_among { CONDITION_AMONG } else { CONDITION_NOT_AMONG });
                put_counted(buf, versions, |version, buf| buf.put_u64(*version));
            }
        }
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        let tag = reader.u8("condition")?;
        let versions = |reader: &mut Reader| {
            reader.counted("versions", CONDITION_VERSIONS_MAX, |reader| {
                reader.u64("expected version")
            })
        };
        Ok(match tag {
            CONDITION_ALWAYS => Self::Always,
            CONDITION_ABSENT => Self::Absent,
            CONDITION_VERSION => Self::Version(reader.u64("expected version")?),
            CONDITION_VALUE => Self::Value(reader.bytes("expected value")?),
            CONDITION_AMONG => Self::Among(versions(reader)?),
            CONDITION_NOT_AMONG => Self::NotAmong(versions(reader)?),
            _ => return Err(Malformed::UnknownTag { field: "condition", tag: tag.into() }),
        })
    }
}
