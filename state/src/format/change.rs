//! The rows of the change log.
//!
//! * Keyed: `version:8 | operation:2 | user key` -> record. An undo row has the replaced row.
//! * Chained: `version:8 | 0xfffe | user key` -> `operation:2 | length:2 | replaced row | record`.
//!   The replaced row is empty for a creation.
//!
//! A record is `time:8 | [0x80 | author] | kind | [copy]`.
//!
//! A row knows its version, but not its operation. The key of a chained change needs only the
//! version, so each row leads to its change, and that to the row before it.

use api::Author;
use api::codec::{Malformed, Reader, put_bytes};
use api::encode::Encode;
use api::limits::TXN_OPS_HARD_MAX;
use api::row::Attributes;
use api::watch::EventKind;
use bytes::{BufMut, Bytes, BytesMut};

use super::row::Row;

/// The longest value that is copied into the change log. A longer one takes about as long to send
/// as to look up.
pub(crate) const COPIED_BYTES_MAX: usize = 1 << 10;

/// Takes the place of the operation in the key of a chained change.
const CHAINED: u16 = 0xfffe;

const _: () = assert!(TXN_OPS_HARD_MAX < CHAINED as usize);

/// Precedes the author. No kind has this tag.
const AUTHORED: u8 = 0x80;

/// The most bytes of a change log row's value besides the author's name and the two rows in it.
const OVERHEAD_BYTES: usize = 64;

/// A row of the change log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change<'t> {
    pub(crate) version: u64,
    pub(crate) operation: u16,
    pub(crate) key: &'t [u8],
    /// The encoded row that a chained change replaced. A keyed change has `None`.
    pub(crate) replaced: Option<&'t [u8]>,
    /// The shard time of the change.
    pub(crate) time_ms: u64,
    /// The size of the row's value.
    pub(crate) value_bytes: usize,
    /// The encoded [`Effect`].
    effect: &'t [u8],
}

/// The start of a chained change's value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link<'t> {
    pub(crate) operation: u16,
    /// The encoded row that the change replaced.
    pub(crate) replaced: &'t [u8],
}

/// What a change did to its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Effect {
    pub(crate) author: Option<Author>,
    pub(crate) kind: EventKind,
    /// What a put wrote, unless its value is longer than [`COPIED_BYTES_MAX`].
    pub(crate) copy: Option<(Attributes, Bytes)>,
}

impl<'t> Change<'t> {
    /// Splits a row of the change log. Returns `None` if it is malformed.
    pub(crate) fn parse(row_key: &'t [u8], value: &'t [u8]) -> Option<Self> {
        let (version, rest) = row_key.split_first_chunk()?;
        let (stored_operation, key) = rest.split_first_chunk()?;
        let (operation, replaced, record) = match u16::from_be_bytes(*stored_operation) {
            CHAINED => {
                let (Link { operation, replaced }, record) = Link::split(value)?;
                (operation, Some(replaced), record)
            }
            operation => (operation, None, value),
        };

        let (time_ms, effect) = record.split_first_chunk()?;
        Some(Self {
            version: u64::from_be_bytes(*version),
            operation,
            key,
            replaced,
            time_ms: u64::from_be_bytes(*time_ms),
            value_bytes: value.len(),
            effect,
        })
    }

    /// The version and the operation, which order all changes of a key.
    pub(crate) fn point(&self) -> (u64, u16) {
        (self.version, self.operation)
    }

    /// The operation under which the change is stored.
    pub(crate) fn stored_operation(&self) -> u16 {
        if self.replaced.is_some() { CHAINED } else { self.operation }
    }

    pub(crate) fn effect(&self) -> Result<Effect, Malformed> {
        let mut reader = Reader::new(Bytes::copy_from_slice(self.effect));
        let mut author = None;
        if reader.peek() == Some(AUTHORED) {
            reader.u8("author")?;
            author = Some(Author::take(&mut reader)?);
        }

        let kind = Encode::take(&mut reader)?;
        // The copy has no flag byte: it is present if any bytes follow the kind.
        let copy = (!reader.is_empty()).then(|| Encode::take(&mut reader)).transpose()?;
        reader.end()?;
        Ok(Effect { author, kind, copy })
    }
}

impl<'t> Link<'t> {
    /// Splits the link off a value. Returns `None` if it is malformed.
    pub(crate) fn split(value: &'t [u8]) -> Option<(Self, &'t [u8])> {
        let (operation, rest) = value.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (replaced, record) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
        Some((Self { operation: u16::from_be_bytes(*operation), replaced }, record))
    }
}

/// The key of a keyed change.
pub(crate) fn keyed_key(version: u64, operation: u16, key: &[u8]) -> Vec<u8> {
    [&version.to_be_bytes()[..], &operation.to_be_bytes(), key].concat()
}

/// The key of a chained change.
pub(crate) fn chained_key(version: u64, key: &[u8]) -> Vec<u8> {
    keyed_key(version, CHAINED, key)
}

/// Encodes the value of a change. A chained one has a `link`.
pub(crate) fn encode(
    link: Option<Link<'_>>,
    time_ms: u64,
    author: Option<&Author>,
    kind: EventKind,
    written: Option<Row<'_>>,
) -> BytesMut {
    let copy = written.filter(|row| row.value.len() <= COPIED_BYTES_MAX);
    let replaced_bytes = link.map_or(0, |link| link.replaced.len());
    let copied_bytes = copy.map_or(0, |row| row.value.len());
    let author_bytes = author.map_or(0, |author| author.as_str().len());
    let mut value =
        BytesMut::with_capacity(OVERHEAD_BYTES + replaced_bytes + copied_bytes + author_bytes);

    if let Some(Link { operation, replaced }) = link {
        value.put_u16(operation);
        value.put_u16(u16::try_from(replaced.len()).expect("only short rows are chained"));
        value.put_slice(replaced);
    }

    value.put_u64(time_ms);
    if let Some(author) = author {
        value.put_u8(AUTHORED);
        author.put(&mut value);
    }
    kind.put(&mut value);
    if let Some(row) = copy {
        row.attributes.put(&mut value);
        put_bytes(&mut value, row.value);
    }
    value
}

#[cfg(test)]
mod tests {
    use api::CollectionId;
    use api::watch::Cause;
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn the_bytes_of_a_change_with_an_author_never_change() {
        let kind = EventKind::Delete(Cause::Client);
        let value = encode(None, 9, Some(&Author::new("a")), kind, None);
        assert_eq!(hex::encode(value), "00000000000000098001610201");
    }

    #[test]
    fn fuzz_changes() {
        let written = Some(Row::new(CollectionId(1), b"key", 7, b"value"));
        let link = Some(Link { operation: 1, replaced: b"row" });
        let author = Author::new("token:web");
        let seeds = [
            (keyed_key(7, 1, b"key"), encode(None, 9, None, EventKind::Delete(Cause::Ttl), None)),
            (chained_key(7, b"key"), encode(link, 9, Some(&author), EventKind::Put, written)),
        ];
        let key_bytes = chained_key(7, b"key").len();
        let seeds = seeds.map(|(key, value)| [&key[..], &value].concat());

        Target::new("changes", seeds).memory(|bytes| 2 * bytes + 256).run(|input| {
            let decoded = input.decode(|bytes| {
                let (key, value) = bytes.split_at_checked(key_bytes)?;
                Change::parse(key, value)?.effect().ok()
            });
            decoded.map_or(Taken::refused("malformed"), |_| Taken::Read)
        });
    }
}
