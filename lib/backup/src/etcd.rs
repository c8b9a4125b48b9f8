//! Writes and reads etcd's snapshots.
//!
//! A snapshot is a member's [`bbolt`] file, followed by its SHA-256. Three buckets hold the store:
//!
//! * `key` maps `revision:8 | '_' | number within the revision:8` to a `KeyValue`. A trailing `t`
//!   marks a deletion.
//! * `lease` maps `id:8` to the lease.
//! * `meta` has the revision of the last compaction. The store's revision is the higher of that and
//!   the last one in `key`.

mod conversion;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

pub use bbolt::{SIGNATURE_BYTES, has_signature};
pub use conversion::Conversion;
pub use reader::{Snapshot, SnapshotError};
pub use writer::SnapshotWriter;

const KEYS: &[u8] = b"key";
const LEASES: &[u8] = b"lease";
const META: &[u8] = b"meta";

/// The keys in [`META`] whose values are the revision of a compaction.
const COMPACTIONS: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];

/// The key in [`META`] which says that rdb had auth enabled. etcd ignores it, whereas its own flag
/// would lock everyone out of a store without users.
const RDB_AUTH: &[u8] = b"rdbAuthEnabled";

const REVISION_BYTES: usize = 17;

/// A value in [`LEASES`]. Without its third field, the time left, a lease starts at its full TTL.
#[derive(prost::Message)]
struct LeaseRecord {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl_seconds: i64,
}

fn encode_revision(revision: u64, number: u64) -> Vec<u8> {
    [&revision.to_be_bytes()[..], b"_", &number.to_be_bytes()].concat()
}

/// Returns a revision, and the bytes after its encoding.
fn decode_revision(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (revision, rest) = bytes.split_first_chunk()?;
    let (_number, rest) = rest.strip_prefix(b"_")?.split_first_chunk::<8>()?;
    Some((i64::from_be_bytes(*revision).try_into().ok()?, rest))
}
