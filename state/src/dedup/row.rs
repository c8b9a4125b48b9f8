//! Encodes the dedup items of one log entry and request class as one row.
//!
//! * key: `class:1 | group time:8 | log index:8`
//! * sealed value: `latest issue time:8 | items:4 | item...`; the top bit of the count marks the
//!   row as imported
//! * item: `shard:2 | id:16 | fingerprint:8 | outcome`, with the outcome encoded as in the log

use std::path::Path;

use api::codec::{Malformed, Reader};
use api::encode::Encode;
use api::limits::REPLAY_RESULT_BYTES_MAX;
use api::outcome::Value;
use api::{Fingerprint, Header, Outcome, RequestClass, RequestId, ShardId};
use bytes::{BufMut, Bytes, BytesMut};
use disk::Fault;

const IMPORTED: u32 = 1 << 31;

/// The record of one executed request.
pub(crate) struct Item {
    /// The request's shard. The item moves with this shard.
    pub shard: ShardId,
    /// The request's id.
    pub id: RequestId,
    /// A hash of the request's content, which distinguishes a retry from a reused id.
    pub fingerprint: Fingerprint,
    /// The request's outcome.
    pub outcome: Outcome,
}

/// The row being built for the current entry.
#[derive(Default)]
pub(super) struct PendingRow {
    /// The group time and index of the entry, once it has begun.
    pub mark: Option<(u64, u64)>,
    /// The number of items so far.
    pub count: u32,
    /// Whether the requests ran in another group.
    pub imported: bool,
    latest_issued_ms: u64,
    items: BytesMut,
}

impl PendingRow {
    /// Adds an item, and returns its byte offset from the first item.
    pub(super) fn push(&mut self, header: &Header, outcome: &Outcome) -> u32 {
        let offset = u32::try_from(self.items.len()).expect("an entry's items fit 4 GiB");
        self.items.put_u16(header.shard.0);
        self.items.put_slice(&header.id.0);
        self.items.put_u64(header.fingerprint.0);
        match &outcome.value {
            Value::Bytes(bytes) if bytes.len() > REPLAY_RESULT_BYTES_MAX => {
                let kept = Outcome { value: Value::Omitted, ..*outcome };
                kept.put(&mut self.items);
            }
            Value::Bytes(_) | Value::None | Value::Omitted => outcome.put(&mut self.items),
        }
        self.count += 1;
        self.latest_issued_ms = self.latest_issued_ms.max(header.issued_at_ms);
        offset
    }

    /// Decodes the item at `offset`.
    pub(super) fn item(&self, offset: u32) -> Result<Item, Malformed> {
        decode_one(self.items.get(offset as usize..).unwrap_or_default())
    }

    /// Encodes the row's body.
    pub(super) fn body(&self) -> Vec<u8> {
        let mut body = Vec::with_capacity(RowReader::HEAD_BYTES + self.items.len() + 8);
        body.extend_from_slice(&self.latest_issued_ms.to_be_bytes());
        let count = self.count | if self.imported { IMPORTED } else { 0 };
        body.extend_from_slice(&count.to_be_bytes());
        body.extend_from_slice(&self.items);
        body
    }
}

/// Reads the items of a row one by one.
pub(crate) struct RowReader {
    /// The latest issue time of the row's requests.
    pub latest_issued_ms: u64,
    /// Whether the requests ran in another group.
    pub imported: bool,
    /// The number of items in the row.
    pub items: u32,
    left: u32,
    bytes: usize,
    reader: Reader,
}

impl RowReader {
    const HEAD_BYTES: usize = 8 + 4;

    /// Creates a reader at the first item of a row body, whose seal has been checked.
    pub(crate) fn new(body: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(Bytes::copy_from_slice(body));
        let latest_issued_ms = reader.u64("latest issue time")?;
        let count = reader.u32("dedup items")?;
        let imported = count & IMPORTED != 0;
        let left = count & !IMPORTED;
        Ok(Self { latest_issued_ms, imported, items: left, left, bytes: 0, reader })
    }

    /// Returns the next item and its byte offset from the first item.
    pub(crate) fn next(&mut self) -> Result<Option<(u32, Item)>, Malformed> {
        let Some(left) = self.left.checked_sub(1) else {
            self.reader.clone().end()?;
            return Ok(None);
        };
        self.left = left;
        let offset =
            u32::try_from(self.bytes).map_err(|_| Malformed::Long { bytes: self.bytes })?;
        let item = Item::decode(&mut self.reader)?;
        self.bytes += item.encoded_bytes();
        Ok(Some((offset, item)))
    }
}

impl Item {
    const HEAD_BYTES: usize = 2 + 16 + 8;

    /// The encoded size of an outcome with the longest value that is stored.
    const OUTCOME_BYTES_MAX: usize = 1 + 8 + 1 + 4 + REPLAY_RESULT_BYTES_MAX;

    fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        Ok(Self {
            shard: ShardId(reader.u16("shard")?),
            id: RequestId(reader.array("request id")?),
            fingerprint: Fingerprint(reader.u64("fingerprint")?),
            outcome: Outcome::take(reader)?,
        })
    }

    pub(super) fn encoded_bytes(&self) -> usize {
        let value = match &self.outcome.value {
            Value::Bytes(bytes) => 4 + bytes.len(),
            Value::None | Value::Omitted => 0,
        };
        Self::HEAD_BYTES + 1 + 8 + 1 + value
    }
}

/// Decodes the item at `offset` in a row body.
pub(super) fn item_at(body: &[u8], offset: u32) -> Result<Item, Malformed> {
    decode_one(body.get(RowReader::HEAD_BYTES + offset as usize..).unwrap_or_default())
}

/// Decodes the item at the start of `bytes`, and ignores the rest.
fn decode_one(bytes: &[u8]) -> Result<Item, Malformed> {
    let longest = Item::HEAD_BYTES + Item::OUTCOME_BYTES_MAX;
    let front = bytes.get(..longest).unwrap_or(bytes);
    Item::decode(&mut Reader::new(Bytes::copy_from_slice(front)))
}

/// Encodes the key of a dedup row.
pub(super) fn row_key(class: RequestClass, time_ms: u64, index: u64) -> Vec<u8> {
    let mut key = Vec::with_capacity(1 + 8 + 8);
    key.push(class.tag());
    key.extend_from_slice(&time_ms.to_be_bytes());
    key.extend_from_slice(&index.to_be_bytes());
    key
}

/// Decodes the group time and log index from a row's key.
pub(crate) fn parse_key(key: &[u8]) -> Result<(u64, u64), Malformed> {
    let mut reader = Reader::new(Bytes::copy_from_slice(key));
    let _class = RequestClass::from_tag(reader.u8("request class")?)?;
    let parsed = (reader.u64("group time")?, reader.u64("log index")?);
    reader.end()?;
    Ok(parsed)
}

pub(super) fn malformed(key: &[u8], error: &Malformed, path: &Path) -> Fault {
    let what = format!("dedup row {}: {error}", hex::encode(key));
    Fault::corrupt("read dedup row", path, what)
}

pub(super) fn missing(key: &[u8], path: &Path) -> Fault {
    let what = format!("dedup row {} is missing", hex::encode(key));
    Fault::corrupt("read dedup row", path, what)
}

#[cfg(test)]
mod tests {
    use api::{CollectionId, Verdict};
    use fuzz::{Taken, Target};

    use super::*;

    /// Rows with no item, one and several.
    fn bodies() -> [Vec<u8>; 3] {
        let header = Header {
            id: RequestId([9; 16]),
            class: RequestClass::Client,
            issued_at_ms: 77,
            fingerprint: Fingerprint(5),
            shard: ShardId(3),
            collection: CollectionId(8),
        };
        let value = || Value::Bytes(Bytes::from_static(b"value"));
        [vec![], vec![Value::None], vec![value(), Value::Omitted, value()]].map(|values| {
            let mut pending = PendingRow::default();
            for value in values {
                pending.push(&header, &Outcome { verdict: Verdict::Done, number: 4, value });
            }
            pending.body()
        })
    }

    fn items(body: &[u8]) -> Result<Vec<(u32, Item)>, Malformed> {
        let mut reader = RowReader::new(body)?;
        let mut items = Vec::new();
        while let Some(item) = reader.next()? {
            items.push(item);
        }
        Ok(items)
    }

    #[test]
    fn fuzz_dedup_rows() {
        let memory = |bytes| 16 * bytes + 4096;
        Target::new("dedup rows", bodies()).memory(memory).run(|input| {
            match input.decode(items) {
                Ok(items) => {
                    // An item within the size limit can also be read by its offset.
                    for (offset, item) in items {
                        if item.encoded_bytes() <= Item::HEAD_BYTES + Item::OUTCOME_BYTES_MAX {
                            let alone = item_at(input.bytes, offset).unwrap();
                            assert_eq!((alone.id, alone.outcome), (item.id, item.outcome));
                        }
                    }
                    Taken::Read
                }
                Err(why) => Taken::refused(why),
            }
        });
    }

    #[test]
    fn fuzz_dedup_keys() {
        let classes = [RequestClass::Internal, RequestClass::Client];
        let seeds = classes.map(|class| row_key(class, 1_000, 7));
        Target::new("dedup keys", seeds).run(|input| match input.decode(parse_key) {
            Ok((time_ms, index)) => {
                let class = RequestClass::from_tag(input.bytes[0]).unwrap();
                assert_eq!(row_key(class, time_ms, index), input.bytes);
                Taken::Read
            }
            Err(why) => Taken::refused(why),
        });
    }
}
