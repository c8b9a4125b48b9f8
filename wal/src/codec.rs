//! The trait that serializes entries, votes and log ids.
//!
//! The crate that defines the entry type implements it. `wal` only stores the bytes, and reads
//! nothing from an entry but its log id.

use api::codec::Malformed;
use bytes::{Bytes, BytesMut};
use openraft::RaftTypeConfig;
use openraft::alias::{LogIdOf, VoteOf};

/// Encodes and decodes the values that openraft stores in the log.
///
/// Decoding must return exactly what was encoded, or an error. `wal` adds a version and a checksum
/// to each body, so a codec does not have to detect corruption. It only needs its own version byte
/// to evolve its own encoding.
pub trait Codec<C: RaftTypeConfig>: Clone + Send + Sync + 'static {
    /// Estimates how many bytes [`encode_entry`](Self::encode_entry) will write. The estimate
    /// only sets the buffer's initial capacity.
    fn size(&self, entry: &C::Entry) -> usize;

    /// Appends the entry, including its log id, to `body`.
    fn encode_entry(&self, entry: &C::Entry, body: &mut BytesMut);

    /// Decodes the output of [`encode_entry`](Self::encode_entry).
    fn decode_entry(&self, body: Bytes) -> Result<C::Entry, Malformed>;

    /// Appends the vote to `body`.
    fn encode_vote(&self, vote: &VoteOf<C>, body: &mut BytesMut);

    /// Decodes the output of [`encode_vote`](Self::encode_vote).
    fn decode_vote(&self, body: Bytes) -> Result<VoteOf<C>, Malformed>;

    /// Appends the log id to `body`.
    fn encode_log_id(&self, log_id: &LogIdOf<C>, body: &mut BytesMut);

    /// Decodes the output of [`encode_log_id`](Self::encode_log_id).
    fn decode_log_id(&self, body: Bytes) -> Result<LogIdOf<C>, Malformed>;
}
