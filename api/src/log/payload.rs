//! The payload of a log entry, which stays opaque until the entry is applied.
//!
//! The encoding is `version:1 | kind:1 | time:8 | body`. The leader sets the time when it proposes
//! the entry, and applying the entry reads no other clock.

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Malformed, Reader, put_bytes};
use crate::encode::Encode;
use crate::id::{CollectionId, ConfigVersion, Epoch, MoveId, ShardId};
use crate::limits::{BATCH_COMMANDS_MAX, COLLECTIONS_MAX, SHARDS};
use crate::moves::MoveOp;
use crate::replay::PayloadFormat;
use crate::reshard::Watermark;

/// The encoded content of one log entry. It is cheap to clone.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Payload(pub Bytes);

/// The decoded content of a [`Payload`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A batch of encoded commands, which are applied in order. They are
    /// [`Command`](crate::Command)s in a data group, and [`MetaCommand`](crate::MetaCommand)s in
    /// the meta group.
    Commands(Vec<Bytes>),
    /// Makes the group the owner of these shards, which are still empty.
    Assign {
        /// The config version that assigned the shards.
        epoch: Epoch,
        /// The shards.
        shards: Vec<ShardId>,
    },
    /// Stops the group from serving this collection.
    Fence {
        /// The collection being dropped.
        collection: CollectionId,
        /// The config version that started the drop.
        config: ConfigVersion,
    },
    /// Deletes up to `rows_max` rows of a fenced collection.
    Sweep {
        /// The dropped collection.
        collection: CollectionId,
        /// The maximum number of rows to delete.
        rows_max: u32,
    },
    /// Adds the next rows of a collection, up to `rows_max`, to the value index.
    Index {
        /// The collection that is searched by value.
        collection: CollectionId,
        /// The maximum number of rows to index.
        rows_max: u32,
    },
    /// A step of a move. The entry has one result, whose verdict is `Done` if the step took effect.
    Move(MoveId, MoveOp),
    /// Gives a group that has never owned a shard the history from before its creation.
    Prepare(Prepare),
    /// Stops the group from serving anything, because the cluster's last groups are being removed.
    Close,
    /// Advances group time without aging the group's rows, history and dedup items. Requires
    /// cluster version 5.
    SkipTime {
        /// The new group time. The entry has no effect if the group has reached it.
        to_ms: u64,
    },
    /// Makes shards assign only higher versions, whether the group serves them now or later.
    /// Requires cluster version 7.
    RaiseFloor {
        /// The shard, or `None` for all of them.
        shard: Option<ShardId>,
        /// The highest version that must not be assigned.
        version: u64,
    },
}

/// What a new group must know about a range of collections, and about groups that were closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepare {
    /// The config version that this information is from.
    pub config: ConfigVersion,
    /// The new group's row versions and accepted issue times start above this watermark.
    pub watermark: Watermark,
    /// The id of the first collection in `collections`.
    pub first: CollectionId,
    /// For each consecutive id, whether the collection has a value index, or `None` if it was
    /// dropped.
    pub collections: Vec<Option<bool>>,
}

const KIND_COMMANDS: u8 = 1;
const KIND_ASSIGN: u8 = 2;
const KIND_FENCE: u8 = 3;
const KIND_SWEEP: u8 = 4;
const KIND_INDEX: u8 = 5;
const KIND_MOVE: u8 = 6;
const KIND_PREPARE: u8 = 7;
const KIND_CLOSE: u8 = 8;
const KIND_SKIP_TIME: u8 = 9;
const KIND_RAISE_FLOOR: u8 = 10;

impl Payload {
    /// Encodes `content` with the leader's timestamp, in a format that every node reads.
    pub fn encode(time_ms: u64, content: &Content) -> Self {
        Self::encode_as(PayloadFormat::KeepingIds, time_ms, content)
    }

    /// Like [`Self::encode`], in a chosen format.
    pub fn encode_as(format: PayloadFormat, time_ms: u64, content: &Content) -> Self {
        let mut buf = BytesMut::with_capacity(content.size_hint());
        buf.put_u8(format as u8);
        buf.put_u8(content.kind());
        buf.put_u64(time_ms);
        content.encode_body(&mut buf);
        Self(buf.freeze())
    }

    /// Returns the leader's timestamp without decoding the content.
    pub fn time_ms(&self) -> Option<u64> {
        let after_version_and_kind = self.0.get(2..)?;
        after_version_and_kind.first_chunk().copied().map(u64::from_be_bytes)
    }

    /// Decodes the timestamp and the content. Commands stay encoded.
    pub fn decode(&self) -> Result<(u64, Content), Malformed> {
        let mut reader = Reader::new(self.0.clone());
        let version = reader.u8("payload version")?;
        if !PayloadFormat::ALL.map(|format| format as u8).contains(&version) {
            return Err(Malformed::UnknownTag { field: "payload version", tag: version.into() });
        }
        let kind = reader.u8("payload kind")?;
        let time_ms = reader.u64("entry time")?;
        let content = Content::decode_body(kind, &mut reader)?;
        reader.end()?;
        Ok((time_ms, content))
    }
}

impl Content {
    /// Returns the earliest timestamp that this entry may have. A group that takes over the
    /// requests of other groups must advance its time to theirs.
    pub fn earliest_ms(&self) -> u64 {
        match self {
            Self::Move(_, MoveOp::Import(part)) => part.time_ms,
            Self::Prepare(prepare) => prepare.watermark.time_ms.saturating_add(1),
            _ => 0,
        }
    }

    fn kind(&self) -> u8 {
        match self {
            Self::Commands(_) => KIND_COMMANDS,
            Self::Assign { .. } => KIND_ASSIGN,
            Self::Fence { .. } => KIND_FENCE,
            Self::Sweep { .. } => KIND_SWEEP,
            Self::Index { .. } => KIND_INDEX,
            Self::Move(..) => KIND_MOVE,
            Self::Prepare(_) => KIND_PREPARE,
            Self::Close => KIND_CLOSE,
            Self::SkipTime { .. } => KIND_SKIP_TIME,
            Self::RaiseFloor { .. } => KIND_RAISE_FLOOR,
        }
    }

    fn size_hint(&self) -> usize {
        match self {
            Self::Commands(commands) => 16 + commands.iter().map(|c| c.len() + 4).sum::<usize>(),
            Self::Assign { shards, .. } => 32 + 2 * shards.len(),
            Self::Move(_, MoveOp::Import(part)) => part.bytes(),
            _ => 32,
        }
    }

    fn encode_body(&self, buf: &mut BytesMut) {
        match self {
            Self::Commands(commands) => {
                commands.iter().for_each(|command| put_bytes(buf, command));
            }
            Self::Assign { epoch, shards } => {
                buf.put_u64(epoch.0);
                shards.iter().for_each(|shard| buf.put_u16(shard.0));
            }
            Self::Fence { collection, config } => {
                buf.put_u32(collection.0);
                buf.put_u64(config.0);
            }
            Self::Sweep { collection, rows_max } | Self::Index { collection, rows_max } => {
                buf.put_u32(collection.0);
                buf.put_u32(*rows_max);
            }
            Self::Move(id, step) => {
                buf.put_u64(id.0);
                step.put(buf);
            }
            Self::Prepare(Prepare { config, watermark, first, collections }) => {
                buf.put_u64(config.0);
                buf.put_u64(watermark.sequence);
                buf.put_u64(watermark.time_ms);
                buf.put_u32(first.0);
                buf.extend(collections.iter().map(|indexed| indexed.map_or(2, u8::from)));
            }
            Self::Close => {}
            Self::SkipTime { to_ms } => buf.put_u64(*to_ms),
            Self::RaiseFloor { shard, version } => {
                buf.put_u64(*version);
                shard.iter().for_each(|shard| buf.put_u16(shard.0));
            }
        }
    }

    fn decode_body(kind: u8, reader: &mut Reader) -> Result<Self, Malformed> {
        Ok(match kind {
            KIND_COMMANDS => Self::Commands(reader.list(
                "commands",
                BATCH_COMMANDS_MAX,
                |reader| reader.bytes("command"),
            )?),
            KIND_ASSIGN => {
                let epoch = Epoch(reader.u64("epoch")?);
                let shard = |reader: &mut Reader| reader.u16("shard").map(ShardId);
                Self::Assign { epoch, shards: reader.list("shards", SHARDS.into(), shard)? }
            }
            KIND_FENCE => Self::Fence {
                collection: CollectionId(reader.u32("collection")?),
                config: ConfigVersion(reader.u64("config")?),
            },
            KIND_SWEEP => Self::Sweep {
                collection: CollectionId(reader.u32("collection")?),
                rows_max: reader.u32("row limit")?,
            },
            KIND_INDEX => Self::Index {
                collection: CollectionId(reader.u32("collection")?),
                rows_max: reader.u32("row limit")?,
            },
            KIND_MOVE => Self::Move(MoveId(reader.u64("move")?), MoveOp::take(reader)?),
            KIND_PREPARE => Self::Prepare(Prepare {
                config: ConfigVersion(reader.u64("config")?),
                watermark: Watermark {
                    sequence: reader.u64("sequence")?,
                    time_ms: reader.u64("group time")?,
                },
                first: CollectionId(reader.u32("collection")?),
                collections: reader.list("collections", COLLECTIONS_MAX, |reader| match reader
                    .u8("collection")?
                {
                    tag @ 0..=2 => Ok((tag < 2).then_some(tag == 1)),
                    tag => Err(Malformed::UnknownTag { field: "collection", tag: tag.into() }),
                })?,
            }),
            KIND_CLOSE => Self::Close,
            KIND_SKIP_TIME => Self::SkipTime { to_ms: reader.u64("group time")? },
            KIND_RAISE_FLOOR => {
                let version = reader.u64("version floor")?;
                let shard = (!reader.is_empty()).then(|| reader.u16("shard")).transpose()?;
                Self::RaiseFloor { shard: shard.map(ShardId), version }
            }
            _ => return Err(Malformed::UnknownTag { field: "payload kind", tag: kind.into() }),
        })
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Payload({} bytes)", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_content_decodes_to_itself() {
        let contents = [
            Content::Commands(vec![]),
            Content::Commands(vec![Bytes::from_static(b"one"), Bytes::new()]),
            Content::Assign { epoch: Epoch(1), shards: vec![ShardId(0), ShardId(1023)] },
            Content::Fence { collection: CollectionId(3), config: ConfigVersion(9) },
            Content::Sweep { collection: CollectionId(3), rows_max: 10 },
            Content::Index { collection: CollectionId(3), rows_max: 10 },
        ];
        for content in contents {
            assert_eq!(Payload::encode(42, &content).decode(), Ok((42, content)));
        }
    }

    #[test]
    fn unknown_versions_and_kinds_are_rejected() {
        let version = Payload(Bytes::from_static(b"\x05\x01\0\0\0\0\0\0\0\0"));
        let kind = Payload(Bytes::from_static(b"\x01\x63\0\0\0\0\0\0\0\0"));
        let unknown = |field, tag| Err(Malformed::UnknownTag { field, tag });
        assert_eq!(version.decode(), unknown("payload version", 5));
        assert_eq!(kind.decode(), unknown("payload kind", 99));
    }

    #[test]
    fn more_commands_than_an_entry_may_have_are_rejected_and_take_no_memory() {
        let batch = |count| Payload::encode(1, &Content::Commands(vec![Bytes::new(); count]));
        assert!(batch(BATCH_COMMANDS_MAX).decode().is_ok());
        let too_many = Malformed::TooMany { field: "commands", most: BATCH_COMMANDS_MAX };
        assert_eq!(batch(BATCH_COMMANDS_MAX + 1).decode(), Err(too_many));
        let shards = |count| {
            let shards = vec![ShardId(0); count];
            Payload::encode(1, &Content::Assign { epoch: Epoch(1), shards })
        };
        assert!(shards(SHARDS.into()).decode().is_ok());
        let too_many = Malformed::TooMany { field: "shards", most: SHARDS.into() };
        assert_eq!(shards(usize::from(SHARDS) + 1).decode(), Err(too_many));
    }
}
