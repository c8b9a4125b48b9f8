//! Converts a watcher's positions to and from the cursor that its client keeps.
//!
//! The cursor of an ordered collection is the revision, in decimal. That of a hashed collection is
//! opaque: a hash of the cluster and the collection's id, followed by the positions.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{BufMut, BytesMut};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use api::codec::Reader;
use api::collection::Layout;
use api::service::RequestError;
use api::watch::Positions;
use api::{ClusterId, ShardSet};
use raft::Target;

/// Starts the cursor of a hashed collection, so that it is never a number.
const HASHED_MARK: char = 'h';

/// The cursor format of one incarnation of a collection.
#[derive(Clone, Copy, Debug)]
pub(super) enum CursorFormat {
    Ordered,
    /// With the hash that identifies the incarnation.
    Hashed(u64),
}

impl CursorFormat {
    pub(super) fn new(cluster: ClusterId, target: Target<'_>) -> Self {
        match target.layout() {
            Layout::Ordered => Self::Ordered,
            Layout::Hashed => Self::Hashed(xxh3_64_with_seed(&cluster.0, target.id.0.into())),
        }
    }

    pub(super) fn is_ordered(self) -> bool {
        matches!(self, Self::Ordered)
    }

    pub(super) fn write(self, positions: &Positions) -> String {
        let Self::Hashed(identity) = self else {
            return positions.lowest().unwrap_or(0).to_string();
        };
        let mut packed = BytesMut::new();
        packed.put_u64(identity);
        positions.pack(&mut packed);
        let mut cursor = String::from(HASHED_MARK);
        URL_SAFE_NO_PAD.encode_string(packed, &mut cursor);
        cursor
    }

    /// Returns the positions of `shards`. A cursor of another incarnation, or of the cluster that
    /// this one was restored from, is `Compacted`: the history that follows it does not exist here.
    pub(super) fn parse(self, cursor: &str, shards: ShardSet) -> Result<Positions, RequestError> {
        let gone = Err(RequestError::Compacted { oldest: None });
        if let Ok(revision) = cursor.parse() {
            return if self.is_ordered() { Ok(Positions::uniform(shards, revision)) } else { gone };
        }
        let (identity, positions) = unpack(cursor).ok_or(RequestError::BadCursor)?;
        match (self, positions.subset(shards)) {
            (Self::Hashed(own), positions) if own == identity => {
                (positions.shards() == shards).then_some(positions).ok_or(RequestError::BadCursor)
            }
            _ => gone,
        }
    }
}

/// Fails if the text is not a cursor of any collection.
pub(super) fn check_syntax(cursor: &str) -> Result<(), RequestError> {
    let is_cursor = cursor.parse::<u64>().is_ok() || unpack(cursor).is_some();
    is_cursor.then_some(()).ok_or(RequestError::BadCursor)
}

fn unpack(cursor: &str) -> Option<(u64, Positions)> {
    let mut reader =
        Reader::new(URL_SAFE_NO_PAD.decode(cursor.strip_prefix(HASHED_MARK)?).ok()?.into());
    Some((reader.u64("identity").ok()?, Positions::unpack(&mut reader)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_resumes_only_its_own_collection_and_shards() {
        let (some, gone) = ("3-9".parse().unwrap(), Err(RequestError::Compacted { oldest: None }));
        let (hashed, positions) = (CursorFormat::Hashed(1), Positions::uniform(some, 7));
        let cursor = hashed.write(&positions);
        assert_eq!(hashed.parse(&cursor, some), Ok(positions.clone()));
        assert_eq!(hashed.parse(&cursor, ShardSet::ALL), Err(RequestError::BadCursor));
        assert_eq!(CursorFormat::Hashed(2).parse(&cursor, some), gone);
        assert_eq!(CursorFormat::Ordered.parse(&cursor, some), gone);
        assert_eq!(CursorFormat::Ordered.write(&positions), "7");
        assert_eq!(CursorFormat::Ordered.parse("7", some), Ok(positions));
        assert_eq!(CursorFormat::Ordered.parse("seven", some), Err(RequestError::BadCursor));
    }
}
