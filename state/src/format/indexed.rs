//! Tracks which rows of a collection are in the value index.
//!
//! `cid:4` -> sealed `all:1 | row key`. A collection has no record until it is first searched by
//! value, because an unused index would cost every put more than writing the row itself. Its rows
//! are then indexed in steps, in key order. The row key is that of the last row indexed so far.

use api::CollectionId;
use api::codec::{Malformed, Reader};
use bytes::Bytes;

use super::key::LMDB_KEY_BYTES_MAX;
use super::seal::Record;
use super::tables::{Table, Tables};

/// Which rows of a collection are in the value index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Indexed {
    /// The rows whose key in `rows` is at most this key. An empty key means no rows.
    UpTo(Vec<u8>),
    /// All rows, including future ones.
    All,
}

impl Indexed {
    /// The state of a collection that has no record.
    pub(crate) const NONE: Self = Self::UpTo(Vec::new());

    /// Whether the row with this key in `rows` has an entry, or gets one when it is written.
    pub(crate) fn covers(&self, row_key: &[u8]) -> bool {
        match self {
            Self::UpTo(last) => row_key <= &last[..],
            Self::All => true,
        }
    }
}

impl Record for Indexed {
    type Key = CollectionId;

    const NAME: &str = "indexed";
    const READ: &str = "read indexed";
    const WRITE: &str = "write indexed";
    const DELETE: &str = "delete indexed";

    fn table(tables: &Tables) -> Table {
        tables.indexed
    }

    fn encode(&self) -> Vec<u8> {
        match self {
            Self::UpTo(last) => [&[0], &last[..]].concat(),
            Self::All => vec![1],
        }
    }

    fn decode(body: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(Bytes::copy_from_slice(body));
        match reader.u8("all indexed")? {
            0 => match body.get(1..) {
                Some(last) if last.len() <= LMDB_KEY_BYTES_MAX => Ok(Self::UpTo(last.to_vec())),
                _ => Err(Malformed::TooMany { field: "row key", most: LMDB_KEY_BYTES_MAX }),
            },
            1 => reader.end().map(|()| Self::All),
            tag => Err(Malformed::UnknownTag { field: "all indexed", tag: tag.into() }),
        }
    }
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn fuzz_indexed() {
        let seeds =
            [Indexed::All, Indexed::UpTo(vec![]), Indexed::UpTo(b"\0\x01\0\0\0\x02k".into())];
        let seeds = seeds.map(|indexed| indexed.encode());
        Target::new("indexed", seeds).run(|input| match input.decode(Indexed::decode) {
            Ok(indexed) => {
                assert_eq!(indexed.encode(), input.bytes);
                Taken::Read
            }
            Err(why) => Taken::refused(why),
        });
    }
}
