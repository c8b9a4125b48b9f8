//! Reads a table in LMDB, and notices damaged keys.
//!
//! LMDB's pages have no checksums. A damaged key hides its own pair, misleads the searches that
//! compare with it, and can end a scan early. Such a search ends beside that key, so a key is
//! really missing if the pairs around its place are intact and in order.

use std::ops::{Bound, RangeBounds};

use heed::types::Bytes;

use super::{Database, Key, Pair};

/// Two adjacent keys in LMDB. `None` is the start or the end of the table.
pub(crate) struct Gap<'t> {
    pub(crate) before: Option<&'t [u8]>,
    pub(crate) after: Option<&'t [u8]>,
}

/// Iterates over a range, and fails at a key that is out of order.
pub(crate) struct BaseRange<'t> {
    /// Runs past `end`. It is `None` once the range is over.
    pairs: Option<heed::RoRange<'t, Bytes, Bytes>>,
    end: Bound<Key>,
    last_key: &'t [u8],
}

impl<'t> BaseRange<'t> {
    pub(super) fn new(
        database: Database,
        txn: &'t heed::RoTxn<'t>,
        start: Bound<&[u8]>,
        end: Bound<&[u8]>,
    ) -> heed::Result<Self> {
        let pairs = database.range(txn, &(start, Bound::Unbounded))?;
        Ok(Self { pairs: Some(pairs), end: end.map(Key::from), last_key: &[] })
    }

    pub(super) fn next_pair(&mut self) -> heed::Result<Option<Pair<'t>>> {
        if let Some(pair) = self.read()? {
            if reaches(&self.end, pair.0) {
                return Ok(Some(pair));
            }
            // If damage has put this key past the end, the next one is lower.
            self.read()?;
        }
        self.pairs = None;
        Ok(None)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.pairs.is_none()
    }

    fn read(&mut self) -> heed::Result<Option<Pair<'t>>> {
        let pair = self.pairs.as_mut().and_then(Iterator::next).transpose()?;
        if let Some((key, _)) = pair {
            require(self.last_key < key, key)?;
            self.last_key = key;
        }
        Ok(pair)
    }
}

/// Whether a range with this end extends to `key`.
pub(super) fn reaches(end: &Bound<Key>, key: &[u8]) -> bool {
    let end = end.as_ref().map(|end| &**end);
    RangeBounds::<[u8]>::contains(&(Bound::Unbounded, end), key)
}

/// Returns the last pair before `key`, and the next pair. Fails if either is out of order.
pub(super) fn neighbours<'t>(
    database: Database,
    txn: &'t heed::RoTxn<'t>,
    key: &[u8],
) -> heed::Result<[Option<Pair<'t>>; 2]> {
    if database.is_empty(txn)? {
        return Ok([None, None]);
    }

    let mut lower = database.rev_range(txn, &(Bound::Unbounded, Bound::Excluded(key)))?;
    let before = lower.next().transpose()?;
    if let Some((near, _)) = before {
        let second = lower.next().transpose()?;
        require(near < key && second.is_none_or(|(far, _)| far < near), near)?;
    }

    let mut higher = database.range(txn, &(Bound::Included(key), Bound::Unbounded))?;
    let after = higher.next().transpose()?;
    if let Some((near, _)) = after {
        let second = higher.next().transpose()?;
        // A damaged branch can send a lookup to the leaf before the one that has the key.
        let follows = key < near || database.get(txn, key)?.is_some();
        require(follows && second.is_none_or(|(far, _)| near < far), near)?;
    }
    Ok([before, after])
}

/// Reports corruption at `key` unless it is intact.
pub(crate) fn require(is_intact: bool, key: &[u8]) -> heed::Result<()> {
    if is_intact { Ok(()) } else { Err(damage_at(key)) }
}

pub(super) fn damage_at(key: &[u8]) -> heed::Error {
    let what = format!("row {} fails its checksum, or is out of place", hex::encode(key));
    heed::Error::Decoding(what.into())
}
