//! Rows, their lifetimes, and ranges of their keys.

use std::fmt;
use std::str::FromStr;

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3Default;

use crate::codec::{Malformed, Reader};
use crate::encode::Encode;
use crate::{CollectionId, encode_enum, encode_struct};

/// A row as a read returns it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The version of its last write. In an ordered collection, that is a revision.
    pub version: u64,
    /// The time until it expires, in milliseconds, if it has a TTL.
    pub ttl_ms: Option<u64>,
    /// What an ordered collection records about it. `None` in a hashed collection.
    pub lineage: Option<Lineage>,
}

encode_struct!(Row { key, value, version, ttl_ms, lineage });

impl Row {
    /// Roughly the memory that the row takes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.bytes()
    }

    /// The lease that the row is bound to.
    pub fn lease(&self) -> Option<LeaseId> {
        self.lineage?.lease
    }

    /// The length of its key and value, which is what size limits count.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

/// The additional fields of a row in an ordered collection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lineage {
    /// The revision that created the row. A delete resets it.
    pub created: u64,
    /// How often the row was written since then, starting at 1.
    pub writes: u64,
    /// The lease that the row is bound to.
    pub lease: Option<LeaseId>,
}

encode_struct!(Lineage { created, writes, lease });

/// What is stored with a row besides its version and value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Attributes {
    /// When the row expires, in shard time.
    pub expiry_ms: Option<u64>,
    /// Present in ordered collections.
    pub lineage: Option<Lineage>,
}

encode_struct!(Attributes { expiry_ms, lineage });

impl Attributes {
    /// The lease that the row is bound to.
    pub fn lease(&self) -> Option<LeaseId> {
        self.lineage?.lease
    }
}

/// Returns the checksum of a row: the xxh3_128 of `cid:4 | key length:2 | key | version:8 |
/// has lineage:1 | expiry_ms:8 | [created:8 | writes:8 | lease:8] | value`.
///
/// The digest of a set of rows is the sum of their checksums, modulo 2^128. States and backups
/// store digests, so this must never change.
///
/// # Panics
///
/// If the key has 64 KiB or more, which the limits rule out.
pub fn checksum(
    collection: CollectionId,
    key: &[u8],
    version: u64,
    attributes: Attributes,
    value: &[u8],
) -> u128 {
    let key_bytes = u16::try_from(key.len()).expect("keys are short");
    let mut hasher = Xxh3Default::new();
    hasher.update(&collection.0.to_be_bytes());
    hasher.update(&key_bytes.to_be_bytes());
    hasher.update(key);
    hasher.update(&version.to_be_bytes());
    hasher.update(&[u8::from(attributes.lineage.is_some())]);
    hasher.update(&attributes.expiry_ms.unwrap_or(0).to_be_bytes());
    if let Some(Lineage { created, writes, lease }) = attributes.lineage {
        let numbers = [created, writes, lease.map_or(0, LeaseId::get)];
        hasher.update(numbers.map(u64::to_be_bytes).as_flattened());
    }
    hasher.update(value);
    hasher.digest128()
}

/// How long a written row lives.
///
/// A put replaces the row's lifetime. An append or an increment keeps it, and applies its own only
/// if it creates the row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lifetime {
    /// Until it is deleted.
    #[default]
    Forever,
    /// For this many milliseconds.
    Ttl(u64),
    /// Until this lease ends.
    Lease(LeaseId),
}

encode_enum!(Lifetime { 0 => Forever, 1 => Ttl(ms), 2 => Lease(id) });

/// Identifies a lease within its collection. It is never 0, and is shown as 16 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct LeaseId(u64);

/// The text is not a lease id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a lease id has up to 16 hex digits, and is not 0")]
pub struct BadLeaseId;

impl LeaseId {
    /// Returns the id with this number, or `None` for 0, which stands for no lease.
    pub fn new(number: u64) -> Option<Self> {
        (number != 0).then_some(Self(number))
    }

    /// The id's number.
    pub fn get(self) -> u64 {
        self.0
    }
}

impl Encode for LeaseId {
    fn put(&self, to: &mut BytesMut) {
        self.0.put(to);
    }

    fn take(reader: &mut Reader) -> Result<Self, Malformed> {
        Self::new(reader.u64("lease")?).ok_or(Malformed::UnknownTag { field: "lease", tag: 0 })
    }
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for LeaseId {
    type Err = BadLeaseId;

    fn from_str(text: &str) -> Result<Self, BadLeaseId> {
        let is_hex = text.len() <= 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        u64::from_str_radix(text, 16).ok().filter(|_| is_hex).and_then(Self::new).ok_or(BadLeaseId)
    }
}

impl TryFrom<String> for LeaseId {
    type Error = BadLeaseId;

    fn try_from(text: String) -> Result<Self, BadLeaseId> {
        text.parse()
    }
}

impl From<LeaseId> for String {
    fn from(id: LeaseId) -> Self {
        id.to_string()
    }
}

/// A stored lease: the value of a row of the kind [`Lease`](crate::RowKind::Lease).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseRecord {
    /// The TTL that the lease was granted.
    pub ttl_ms: u64,
    /// The time left as of this renewal id.
    pub remaining_ms: u64,
    /// The shard's sequence when the time left was last set.
    pub renewal: u64,
    /// The shard time at that point. It is used for estimates only.
    pub renewed_ms: u64,
    /// The role that granted it. Empty if auth was disabled.
    pub owner: String,
    /// The number of bound rows.
    pub rows: u64,
    /// The length of their keys and values.
    pub bytes: u64,
}

encode_struct!(LeaseRecord { ttl_ms, remaining_ms, renewal, renewed_ms, owner, rows, bytes });

impl LeaseRecord {
    /// A lease without rows, whose time has not been set yet.
    pub fn new(ttl_ms: u64, owner: String) -> Self {
        Self { ttl_ms, owner, ..Self::default() }
    }
}

/// The keys from `start` up to, but not including, `end`. The default is all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    /// The first key.
    pub start: Bytes,
    /// The first key past the range, or `None` if it has no end.
    pub end: Option<Bytes>,
}

encode_struct!(KeyRange { start, end });

impl KeyRange {
    /// The range that holds only `key`.
    pub fn key(key: Bytes) -> Self {
        Self { end: Some(successor(&key)), start: key }
    }

    /// The range of all keys that start with `prefix`.
    pub fn prefix(prefix: Bytes) -> Self {
        Self { end: past_prefix(&prefix).map(Bytes::from), start: prefix }
    }

    /// The range's only key, if it is such a range.
    pub fn as_key(&self) -> Option<&Bytes> {
        let (last, rest) = self.end.as_ref()?.split_last()?;
        (*last == 0 && rest == self.start).then_some(&self.start)
    }

    /// Whether `key` is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        *key >= *self.start && self.end.as_ref().is_none_or(|end| *key < **end)
    }

    /// Whether the range can hold no key.
    pub fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
    }

    /// The keys that are in both ranges.
    #[must_use]
    pub fn intersect(self, other: Self) -> Self {
        Self {
            start: self.start.max(other.start),
            end: self.end.into_iter().chain(other.end).min(),
        }
    }

    /// The part of the range that follows `key`.
    #[must_use]
    pub fn after(self, key: &[u8]) -> Self {
        Self { start: self.start.max(successor(key)), ..self }
    }

    /// The length of its bounds.
    pub fn bytes(&self) -> usize {
        self.start.len() + self.end.as_ref().map_or(0, Bytes::len)
    }
}

fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// The first byte string that follows everything with this prefix. There is none if the prefix is
/// empty or has only `ff` bytes.
pub fn past_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let mut past = prefix.to_vec();
    while let Some(last) = past.pop() {
        if let Some(next) = last.checked_add(1) {
            past.push(next);
            return Some(past);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_ids_are_hex_and_never_zero() {
        let id: LeaseId = "Ff".parse().unwrap();
        assert_eq!((id.get(), id.to_string().as_str()), (255, "00000000000000ff"));
        for text in ["", "0", "+1", "0x1", "g", "00000000000000001"] {
            assert_eq!(text.parse::<LeaseId>(), Err(BadLeaseId), "{text}");
        }
    }

    #[test]
    fn the_range_of_a_key_differs_from_that_of_its_prefix() {
        let (key, prefix) = (KeyRange::key("a".into()), KeyRange::prefix("a".into()));
        assert_eq!((key.as_key(), prefix.as_key()), (Some(&"a".into()), None));
        assert!(prefix.contains(b"a\xff") && !prefix.contains(b"b") && !key.contains(b"a\0"));
        assert!(key.after(b"a").is_empty());
    }
}
