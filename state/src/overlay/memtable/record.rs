//! Encodes one buffered change of a row.
//!
//! `band:2 | number:8` -> `key length:2 | key in rows | stored row`. A record without a row cancels
//! the earlier records of its key, and means that `rows` is up to date.
//!
//! A band is [`BAND_SHARDS`] adjacent shards, identified by the first one. Its rows are merged
//! together, and then its older records are deleted as one range.

/// The number of shards in a band. With smaller bands, records would be deleted sooner, but each
/// transaction would append to more pages.
const BAND_SHARDS: u16 = 64;

const KEY_BYTES: usize = 2 + 8;

/// A range of adjacent shards whose records are stored together, identified by its first shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Band(u16);

impl Band {
    /// Returns the band that contains this row's shard.
    pub(super) fn for_row(row_key: &[u8]) -> Self {
        // A key that is too short is reported when its row is read.
        let shard = row_key.first_chunk().map_or(0, |shard| u16::from_be_bytes(*shard));
        Self(shard - shard % BAND_SHARDS)
    }

    /// Returns the key of the band's record with this number.
    pub(super) fn key(self, number: u64) -> [u8; KEY_BYTES] {
        let mut key = [0; KEY_BYTES];
        key[..2].copy_from_slice(&self.0.to_be_bytes());
        key[2..].copy_from_slice(&number.to_be_bytes());
        key
    }

    /// Returns a lower bound for the keys of the band's rows.
    pub(super) fn begin(self) -> [u8; 2] {
        self.0.to_be_bytes()
    }
}

/// Parses a record's key into band and number. Returns `None` if it is malformed.
pub(super) fn parse(key: &[u8]) -> Option<(Band, u64)> {
    let (band, number) = key.split_first_chunk()?;
    let number = number.try_into().ok().map(u64::from_be_bytes)?;
    Some((Band(u16::from_be_bytes(*band)), number))
}

/// Encodes a record, without its seal.
pub(super) fn encode(row_key: &[u8], row: &[u8]) -> Vec<u8> {
    let key_bytes = u16::try_from(row_key.len()).expect("keys are short");
    // Reserve capacity for the seal too.
    let mut body = Vec::with_capacity(2 + row_key.len() + row.len() + 8);
    body.extend_from_slice(&key_bytes.to_be_bytes());
    body.extend_from_slice(row_key);
    body.extend_from_slice(row);
    body
}

/// Decodes a record into row key and row. Returns `None` if it is malformed.
pub(crate) fn decode(body: &[u8]) -> Option<(&[u8], &[u8])> {
    let (key_bytes, rest) = body.split_first_chunk()?;
    rest.split_at_checked(u16::from_be_bytes(*key_bytes).into())
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn records_of_neighbouring_shards_are_together() {
        let row_key = |shard: u16| [&shard.to_be_bytes()[..], b"cid.key"].concat();
        let [last, first] = [127, 128].map(|shard| Band::for_row(&row_key(shard)));
        assert_eq!(last, Band::for_row(&row_key(64)));
        assert_eq!(last.key(3), *b"\0\x40\0\0\0\0\0\0\0\x03");
        assert_eq!(parse(&last.key(3)), Some((last, 3)));
        assert_eq!(parse(b"\0\x40\0"), None);
        assert!(last.key(u64::MAX) < first.key(0));
        assert!(row_key(127)[..] < first.begin()[..] && row_key(128)[..] > first.begin()[..]);
    }

    #[test]
    fn the_bytes_of_known_records_never_change() {
        assert_eq!(encode(b"key", b""), b"\0\x03key");
        assert_eq!(encode(b"key", b"row"), b"\0\x03keyrow");
    }

    #[test]
    fn fuzz_recent_records() {
        let seeds = [encode(b"key", b"row"), encode(b"key", b"")];
        Target::new("recent records", seeds).memory(|_| 0).run(|input| {
            match input.decode(|body| decode(body).is_some()) {
                true => {
                    let (row_key, row) = decode(input.bytes).unwrap();
                    assert_eq!(encode(row_key, row), input.bytes);
                    Taken::Read
                }
                false => Taken::refused("shorter than its key"),
            }
        });
    }
}
