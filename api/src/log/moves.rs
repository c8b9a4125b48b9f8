//! The log entries that move shards from one data group, the source, to another, the target.
//!
//! A move appends these entries to the three logs, from top to bottom:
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
//! If the meta group decides `Abort` instead of `Commit`, both groups `Cancel` and then `Clear`.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Malformed, Reader, put_bytes, put_counted};
use crate::encode::Encode;
use crate::limits::{COLLECTIONS_MAX, KEY_BYTES_MAX, PART_ITEMS_MAX, SHARDS};
use crate::reshard::Size;
use crate::row::{Attributes, LeaseRecord};
use crate::{CollectionId, Epoch, Header, Outcome, RowKind, ShardId, ShardSet, encode_enum};

/// The maximum length of a row's storage key, which is LMDB's limit with pages of 4 KiB.
pub const STORAGE_KEY_BYTES_MAX: usize = 1_982;

/// Set in an encoded version if the row's attributes follow.
const HAS_ATTRIBUTES: u64 = 1 << 63;

/// The tags that say how a part ends. Only cluster version 5 has the last.
const NO_END: u8 = 0;
const END: u8 = 1;
const END_WITH_TIMES: u8 = 2;

/// One step of a move, in the source or the target. A step that is out of order has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveOp {
    /// The source starts to track which rows of these shards change.
    Send(ShardSet),
    /// The target prepares to receive these shards.
    Receive(ShardSet),
    /// The target imports the next part.
    Import(Box<Part>),
    /// The source stops serving the shards.
    Freeze,
    /// The move was committed in this epoch, so the target starts serving the shards.
    Activate(Epoch),
    /// The move was committed in this epoch, so the source marks its rows for deletion.
    Release(Epoch),
    /// The move was aborted. The source serves the shards, and the target marks its rows for
    /// deletion.
    Cancel,
    /// Deletes up to this many of the rows and change records that the move left behind. The group
    /// forgets the move once none remain.
    Clear(u32),
}

/// The position of a copy: the last key that was read from each of the source's tables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// The number of parts so far.
    pub parts: u64,
    /// The key of the last row.
    pub row: Bytes,
    /// The key of the last dedup item, for each request class.
    pub requests: [Bytes; 2],
    /// The key of the last change record.
    pub change: Bytes,
}

impl Cursor {
    /// Whether the copy has read further rows since `before`, or dedup items older than the group
    /// time `began_ms`. Newer items show no progress, because writers may add them faster.
    pub fn has_advanced(&self, before: &Self, began_ms: u64) -> bool {
        let mut keys = self.requests.iter().zip(&before.requests);
        let is_old = |key: &Bytes| key[..] < began_ms.to_be_bytes()[..];
        self.row != before.row || keys.any(|(key, before)| key != before && is_old(key))
    }
}

/// A batch of a move's data, which the source read in one transaction and one entry imports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// Where the next part begins.
    pub next: Cursor,
    /// The source's group time.
    pub time_ms: u64,
    /// The rows. Each replaces whatever the target has under its key.
    pub rows: Vec<MovedRow>,
    /// The dedup items. In their headers, the issue time is an upper bound and the collection is 0.
    pub requests: Vec<(Header, Outcome)>,
    /// The summary that marks the last part. Only a source that has frozen the shards sends it.
    pub end: Option<End>,
}

/// A row that is being moved.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MovedRow {
    /// The storage key: `shard:2 | collection:4 | user key`.
    pub key: Bytes,
    /// The row's version, or 0 if the row was deleted.
    pub version: u64,
    /// The row's value.
    pub value: Bytes,
    /// The row's expiry and lineage. Any but the default require cluster version 4.
    pub attributes: Attributes,
}

/// A summary of the frozen shards. The target checks its copy against the counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct End {
    /// For each request class, the latest issue time that the source has evicted, or 0.
    pub floors_ms: [u64; 2],
    /// The last row version that was assigned in each shard.
    pub sequences: Vec<(ShardId, u64)>,
    /// The size and digest of each collection, summed over all shards of the move.
    pub counts: Vec<(CollectionId, Size, u128)>,
    /// The current time of each shard that does not simply run on group time. Any requires cluster
    /// version 5.
    pub times_ms: Vec<(ShardId, u64)>,
}

impl MovedRow {
    /// Splits the key into shard, collection and user key. Returns `None` if it is too short.
    pub fn place(&self) -> Option<(ShardId, CollectionId, &[u8])> {
        let (shard, rest) = self.key.split_first_chunk()?;
        let (collection, key) = rest.split_first_chunk()?;
        Some((
            ShardId(u16::from_be_bytes(*shard)),
            CollectionId(u32::from_be_bytes(*collection)),
            key,
        ))
    }

    /// Whether a group can store the row. Only the values of history, which no backup has, need a
    /// further check.
    pub fn is_well_formed(&self) -> bool {
        let Some((_, id, key)) = self.place() else { return false };
        let fits = match id.kind() {
            None => false,
            Some(RowKind::User) => key.len() <= KEY_BYTES_MAX,
            Some(RowKind::Metadata) => true,
            Some(RowKind::Change) => key.len() >= 10,
            Some(RowKind::Lease) => {
                let has_id = key.len() == 8 && key != [0; 8];
                let is_deleted = self.version == 0;
                has_id && (is_deleted || LeaseRecord::from_bytes(self.value.clone()).is_ok())
            }
            Some(RowKind::Undo | RowKind::Expiry | RowKind::LeaseKey) => key.len() >= 8,
        };
        fits && self.key.len() <= STORAGE_KEY_BYTES_MAX
    }

    fn encode(&self, buf: &mut BytesMut) {
        put_bytes(buf, &self.key);
        if self.attributes == Attributes::default() {
            buf.put_u64(self.version);
        } else {
            buf.put_u64(self.version | HAS_ATTRIBUTES);
            self.attributes.put(buf);
        }
        put_bytes(buf, &self.value);
    }

    fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        let key = reader.bytes("key")?;
        let version = reader.u64("version")?;
        let attributes = (version & HAS_ATTRIBUTES != 0).then(|| Attributes::take(reader));
        let attributes = match attributes.transpose()? {
            Some(none) if none == Attributes::default() => {
                return Err(Malformed::UnknownForm { field: "attributes" });
            }
            attributes => attributes.unwrap_or_default(),
        };
        Ok(Self {
            key,
            version: version & !HAS_ATTRIBUTES,
            value: reader.bytes("value")?,
            attributes,
        })
    }
}

impl MoveOp {
    /// Returns the step's name, as `rdb inspect` prints it.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Send(_) => "send",
            Self::Receive(_) => "receive",
            Self::Import(_) => "import",
            Self::Freeze => "freeze",
            Self::Activate(_) => "activate",
            Self::Release(_) => "release",
            Self::Cancel => "cancel",
            Self::Clear(_) => "clear",
        }
    }
}

encode_enum!(MoveOp {
    1 => Send(shards),
    2 => Receive(shards),
    3 => Import(part),
    4 => Freeze,
    5 => Activate(epoch),
    6 => Release(epoch),
    7 => Cancel,
    8 => Clear(rows_max),
});

impl Encode for Box<Part> {
    fn put(&self, to: &mut BytesMut) {
        self.encode(to);
    }

    fn take(reader: &mut Reader) -> Result<Self, Malformed> {
        Part::decode(reader).map(Box::new)
    }
}

impl Cursor {
    /// Appends the cursor's encoding.
    pub fn encode(&self, buf: &mut BytesMut) {
        let Self { parts, row, requests: [internal, client], change } = self;
        buf.put_u64(*parts);
        [row, internal, client, change].into_iter().for_each(|key| put_bytes(buf, key));
    }

    /// Decodes a cursor from the front of `reader`.
    pub fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        let parts = reader.u64("parts")?;
        let mut key = || match reader.bytes("cursor")? {
            key if key.len() <= STORAGE_KEY_BYTES_MAX => Ok(key),
            _ => {
                Err(Malformed::TooMany { field: "bytes of a cursor", most: STORAGE_KEY_BYTES_MAX })
            }
        };
        Ok(Self { parts, row: key()?, requests: [key()?, key()?], change: key()? })
    }
}

impl Part {
    /// Estimates the length of the part's encoding.
    pub fn bytes(&self) -> usize {
        /// An expiry, a lineage and a lease, each with its flag.
        const ATTRIBUTES_BYTES_MAX: usize = 9 + 17 + 9;

        let row_bytes = |row: &MovedRow| {
            let is_plain = row.attributes == Attributes::default();
            let attributes = if is_plain { 0 } else { ATTRIBUTES_BYTES_MAX };
            16 + attributes + row.key.len() + row.value.len()
        };
        let rows: usize = self.rows.iter().map(row_bytes).sum();
        1024 + rows + (Header::ENCODED_BYTES + 10) * self.requests.len()
    }

    /// Appends the part's encoding.
    pub fn encode(&self, buf: &mut BytesMut) {
        self.next.encode(buf);
        buf.put_u64(self.time_ms);
        put_counted(buf, &self.rows, MovedRow::encode);
        put_counted(buf, &self.requests, |(header, outcome), buf| {
            header.encode(buf);
            outcome.put(buf);
        });
        match &self.end {
            Some(end) => end.encode(buf),
            None => buf.put_u8(NO_END),
        }
    }

    /// Decodes a part from the front of `reader`.
    pub fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        let request = |reader: &mut Reader| Ok((Header::decode(reader)?, Outcome::take(reader)?));
        Ok(Self {
            next: Cursor::decode(reader)?,
            time_ms: reader.u64("group time")?,
            rows: reader.counted("rows", PART_ITEMS_MAX, MovedRow::decode)?,
            requests: reader.counted("requests", PART_ITEMS_MAX, request)?,
            end: End::decode(reader)?,
        })
    }
}

impl End {
    /// Returns the shard's entry in [`Self::times_ms`].
    pub fn time_ms(&self, shard: ShardId) -> Option<u64> {
        self.times_ms.iter().find(|(other, _)| *other == shard).map(|(_, time_ms)| *time_ms)
    }

    fn encode(&self, buf: &mut BytesMut) {
        buf.put_u8(if self.times_ms.is_empty() { END } else { END_WITH_TIMES });
        self.floors_ms.iter().for_each(|floor| buf.put_u64(*floor));
        self.sequences.put(buf);
        put_counted(buf, &self.counts, |(collection, size, digest), buf| {
            buf.put_u32(collection.0);
            buf.put_u64(size.rows);
            buf.put_u64(size.bytes);
            buf.put_u128(*digest);
        });
        if !self.times_ms.is_empty() {
            self.times_ms.put(buf);
        }
    }

    fn decode(reader: &mut Reader) -> Result<Option<Self>, Malformed> {
        let has_times = match reader.u8("last part")? {
            NO_END => return Ok(None),
            END => false,
            END_WITH_TIMES => true,
            tag => return Err(Malformed::UnknownTag { field: "last part", tag: tag.into() }),
        };
        let counts = |reader: &mut Reader| {
            let collection = CollectionId(reader.u32("collection")?);
            let size = Size { rows: reader.u64("rows")?, bytes: reader.u64("bytes")? };
            Ok((collection, size, u128::from_be_bytes(reader.array("digest")?)))
        };
        let shards = SHARDS.into();
        let end = Self {
            floors_ms: [reader.u64("floor")?, reader.u64("floor")?],
            sequences: reader.counted("sequences", shards, Encode::take)?,
            counts: reader.counted("counts", COLLECTIONS_MAX * RowKind::ALL.len(), counts)?,
            times_ms: if has_times {
                reader.counted("shard times", shards, Encode::take)?
            } else {
                Vec::new()
            },
        };
        if has_times && end.times_ms.is_empty() {
            return Err(Malformed::UnknownForm { field: "shard times" });
        }
        Ok(Some(end))
    }
}
