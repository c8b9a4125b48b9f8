//! Moves: the entries that carry shards from one data group's log to another's.
//!
//! | source    | target     | meta group |
//! |-----------|------------|------------|
//! |           |            | `Begin`    |
//! | `Send`    | `Receive`  |            |
//! |           | `Import`s  |            |
//! | `Freeze`  | `Import`   |            |
//! |           |            | `Commit`   |
//! | `Release` | `Activate` |            |
//! | `Clear`s  |            | `Finish`   |
//!
//! After `Abort` instead of `Commit`, both groups `Cancel` and `Clear`.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Malformed, Reader, put_bytes, put_counted};
use crate::limits::{COLLECTIONS_MAX, KEY_BYTES_MAX, PART_ITEMS_MAX, SHARDS};
use crate::reshard::Size;
use crate::{CollectionId, Epoch, Header, Outcome, ShardId, ShardSet};

/// A row's key with its shard and collection.
const CURSOR_BYTES_MAX: usize = KEY_BYTES_MAX + 6;

/// One step of a move in one of its groups. Out of turn it changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The source notes from here on which rows of these shards change.
    Send(ShardSet),
    /// The target expects these shards.
    Receive(ShardSet),
    /// It takes in the next part.
    Import(Box<Part>),
    /// The source stops serving the shards.
    Freeze,
    /// The move was committed in this epoch: the target serves them.
    Activate(Epoch),
    /// The same for the source: its rows are to be deleted.
    Release(Epoch),
    /// The move was aborted: the source serves on, and the target's rows are to be deleted.
    Cancel,
    /// Deletes up to so many rows and notes that the move left. With the last it is forgotten.
    Clear(u32),
}

/// How far a copy is: the last keys that were read of the source's tables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// Parts so far.
    pub parts: u64,
    /// Of the rows.
    pub row: Bytes,
    /// Of the remembered requests, by class.
    pub requests: [Bytes; 2],
    /// Of the notes of changed rows.
    pub change: Bytes,
}

/// What the source read at one instant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// Where the next part begins.
    pub next: Cursor,
    /// The source's time.
    pub time_ms: u64,
    /// Rows, each replacing what the target has under its key.
    pub rows: Vec<Row>,
    /// Remembered requests. Their issue times are upper bounds, and their collections 0.
    pub requests: Vec<(Header, Outcome)>,
    /// In the last part, which only a frozen source gives.
    pub end: Option<End>,
}

/// A row on its way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// `shard:2 | collection:4 | user key`.
    pub key: Bytes,
    /// 0: it was deleted.
    pub version: u64,
    /// Its value.
    pub value: Bytes,
}

/// What the frozen shards add up to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct End {
    /// The latest issue time that the source has evicted, by class; 0 if none.
    pub floors_ms: [u64; 2],
    /// The last version of each shard.
    pub sequences: Vec<(ShardId, u64)>,
    /// Size and digest of each collection, over all of the shards.
    pub counts: Vec<(CollectionId, Size, u128)>,
}

impl Row {
    /// Its shard, its collection, and the user key; `None` if the key is too short.
    #[must_use]
    pub fn place(&self) -> Option<(ShardId, CollectionId, &[u8])> {
        let (shard, rest) = self.key.split_first_chunk()?;
        let (collection, key) = rest.split_first_chunk()?;
        Some((
            ShardId(u16::from_be_bytes(*shard)),
            CollectionId(u32::from_be_bytes(*collection)),
            key,
        ))
    }
}

impl Step {
    /// Its name in `rdb inspect`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.kind().1
    }

    fn kind(&self) -> (u8, &'static str) {
        match self {
            Self::Send(_) => (1, "send"),
            Self::Receive(_) => (2, "receive"),
            Self::Import(_) => (3, "import"),
            Self::Freeze => (4, "freeze"),
            Self::Activate(_) => (5, "activate"),
            Self::Release(_) => (6, "release"),
            Self::Cancel => (7, "cancel"),
            Self::Clear(_) => (8, "clear"),
        }
    }

    pub(crate) fn encode(&self, form: &mut BytesMut) {
        form.put_u8(self.kind().0);
        match self {
            Self::Send(shards) | Self::Receive(shards) => shards.encode(form),
            Self::Import(part) => part.encode(form),
            Self::Activate(epoch) | Self::Release(epoch) => form.put_u64(epoch.0),
            Self::Clear(rows_max) => form.put_u32(*rows_max),
            Self::Freeze | Self::Cancel => {}
        }
    }

    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        Ok(match reader.u8("step of a move")? {
            1 => Self::Send(ShardSet::decode(reader)?),
            2 => Self::Receive(ShardSet::decode(reader)?),
            3 => Self::Import(Box::new(Part::decode(reader)?)),
            4 => Self::Freeze,
            5 => Self::Activate(Epoch(reader.u64("epoch")?)),
            6 => Self::Release(Epoch(reader.u64("epoch")?)),
            7 => Self::Cancel,
            8 => Self::Clear(reader.u32("rows at most")?),
            tag => return Err(Malformed::UnknownTag { field: "step of a move", tag: tag.into() }),
        })
    }
}

impl Cursor {
    /// Appends its form.
    pub fn encode(&self, form: &mut BytesMut) {
        let Self { parts, row, requests: [internal, client], change } = self;
        form.put_u64(*parts);
        [row, internal, client, change].into_iter().for_each(|key| put_bytes(form, key));
    }

    /// Takes one off the front of `reader`.
    pub fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        let parts = reader.u64("parts")?;
        let mut key = || match reader.bytes("cursor")? {
            key if key.len() <= CURSOR_BYTES_MAX => Ok(key),
            _ => Err(Malformed::TooMany { field: "bytes of a cursor", most: CURSOR_BYTES_MAX }),
        };
        Ok(Self { parts, row: key()?, requests: [key()?, key()?], change: key()? })
    }
}

impl Part {
    /// About how long its form is.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let rows: usize = self.rows.iter().map(|row| 16 + row.key.len() + row.value.len()).sum();
        1024 + rows + (Header::ENCODED_BYTES + 10) * self.requests.len()
    }

    /// Appends its form.
    pub fn encode(&self, form: &mut BytesMut) {
        self.next.encode(form);
        form.put_u64(self.time_ms);
        put_counted(form, &self.rows, |row, form| {
            put_bytes(form, &row.key);
            form.put_u64(row.version);
            put_bytes(form, &row.value);
        });
        put_counted(form, &self.requests, |(header, outcome), form| {
            header.encode(form);
            outcome.encode(form);
        });
        form.put_u8(self.end.is_some().into());
        self.end.iter().for_each(|end| end.encode(form));
    }

    /// Takes one off the front of `reader`.
    pub fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        let row = |it: &mut Reader| {
            let (key, version) = (it.bytes("key")?, it.u64("version")?);
            Ok(Row { key, version, value: it.bytes("value")? })
        };
        let request = |it: &mut Reader| Ok((Header::decode(it)?, Outcome::decode(it)?));
        Ok(Self {
            next: Cursor::decode(reader)?,
            time_ms: reader.u64("group time")?,
            rows: reader.counted("rows", PART_ITEMS_MAX, row)?,
            requests: reader.counted("requests", PART_ITEMS_MAX, request)?,
            end: reader.flag("last part")?.then(|| End::decode(reader)).transpose()?,
        })
    }
}

impl End {
    fn encode(&self, form: &mut BytesMut) {
        self.floors_ms.iter().for_each(|floor| form.put_u64(*floor));
        put_counted(form, &self.sequences, |(shard, sequence), form| {
            form.put_u16(shard.0);
            form.put_u64(*sequence);
        });
        put_counted(form, &self.counts, |(collection, size, digest), form| {
            form.put_u32(collection.0);
            form.put_u64(size.rows);
            form.put_u64(size.bytes);
            form.put_u128(*digest);
        });
    }

    fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        let sequence = |it: &mut Reader| Ok((ShardId(it.u16("shard")?), it.u64("sequence")?));
        let counts = |it: &mut Reader| {
            let collection = CollectionId(it.u32("collection")?);
            let size = Size { rows: it.u64("rows")?, bytes: it.u64("bytes")? };
            Ok((collection, size, u128::from_be_bytes(it.array("digest")?)))
        };
        Ok(Self {
            floors_ms: [reader.u64("floor")?, reader.u64("floor")?],
            sequences: reader.counted("sequences", SHARDS.into(), sequence)?,
            counts: reader.counted("counts", COLLECTIONS_MAX, counts)?,
        })
    }
}
