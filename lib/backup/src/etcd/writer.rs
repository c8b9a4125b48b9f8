//! Encodes a store as a snapshot of an etcd that was just compacted.

use std::io;

use api::query::Stats;
use api::row::{LeaseId, Row};
use api::wire::etcd::KeyValue;
use bbolt::BucketSize;
use bytes::Bytes;
use prost::Message;

use super::{
    COMPACTIONS, KEYS, LEASES, LeaseRecord, META, RDB_AUTH, REVISION_BYTES, encode_revision,
};
use crate::hasher::Hasher;

/// etcd takes the page size from the file, whatever its machine's is.
const PAGE_BYTES: usize = 4096;

/// The size of the pieces in which etcd sends a snapshot.
const BLOB_BYTES: usize = 32 << 10;

/// How far the hash may lag behind: enough to keep it busy while the blobs are written.
const UNHASHED_BLOBS_MAX: usize = 64;

/// The empty buckets that sort before `key`, and those between `lease` and `meta`. etcd's tools
/// expect them to exist.
const FIRST_BUCKETS: [&str; 5] = ["alarm", "auth", "authRoles", "authUsers", "cluster"];
const MEMBER_BUCKETS: [&str; 2] = ["members", "members_removed"];

/// The most bytes of a protobuf field with a number.
const NUMBER_BYTES: u64 = 11;

/// What a row takes at most beyond its key and value: its revision, four numbers, and the tags and
/// lengths of the key and the value.
const ROW_BYTES: u64 = REVISION_BYTES as u64 + 4 * NUMBER_BYTES + 3 + 5;

/// Encodes all rows and then all leases. Take its blobs after each, or they stay in memory.
pub struct SnapshotWriter {
    file: bbolt::Writer,
    revision: u64,
    has_auth: bool,
    /// The revision of the last row, and how many rows had it.
    row_revision: u64,
    rows_in_revision: u64,
    taken_bytes: u64,
    /// `None` once the digest was taken.
    hasher: Option<Hasher>,
}

impl SnapshotWriter {
    /// Starts the snapshot of a store with this revision and size. `has_auth` says whether its
    /// cluster has auth enabled.
    pub fn new(revision: u64, stats: &Stats, has_auth: bool) -> io::Result<Self> {
        let mut buckets = vec![BucketSize::default(); FIRST_BUCKETS.len() + MEMBER_BUCKETS.len()];
        let meta = meta_entries(revision, has_auth);
        let meta_bytes = meta.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum();
        buckets.extend([
            BucketSize { entries: stats.rows, bytes: stats.bytes + stats.rows * ROW_BYTES },
            BucketSize { entries: stats.leases, bytes: stats.leases * (8 + 2 * NUMBER_BYTES) },
            BucketSize { entries: meta.len() as u64, bytes: meta_bytes },
        ]);
        let mut file = bbolt::Writer::new(PAGE_BYTES, &buckets);
        FIRST_BUCKETS.iter().for_each(|name| file.end_bucket(name.as_bytes()));
        let hasher = Some(Hasher::start(UNHASHED_BLOBS_MAX)?);
        Ok(Self {
            file,
            revision,
            has_auth,
            row_revision: 0,
            rows_in_revision: 0,
            taken_bytes: 0,
            hasher,
        })
    }

    /// The length of the snapshot without its SHA-256.
    pub fn file_bytes(&self) -> u64 {
        self.file.file_bytes()
    }

    /// Adds a row. Rows must be sorted by their versions.
    pub fn add_row(&mut self, row: Row) {
        if row.version != self.row_revision {
            self.row_revision = row.version;
            self.rows_in_revision = 0;
        }
        let key = encode_revision(row.version, self.rows_in_revision);
        let value = KeyValue::from(row).encode_to_vec();
        self.file.put(&key, &value);
        self.rows_in_revision += 1;
    }

    /// Ends the rows.
    pub fn end_rows(&mut self) {
        self.file.end_bucket(KEYS);
    }

    /// Adds a lease, whose TTL is rounded up to seconds. Leases must be sorted by their ids.
    pub fn add_lease(&mut self, id: LeaseId, ttl_ms: u64) {
        let id = id.get().cast_signed();
        let ttl_seconds = ttl_ms.div_ceil(1_000).cast_signed();
        self.file.put(&id.to_be_bytes(), &LeaseRecord { id, ttl_seconds }.encode_to_vec());
    }

    /// Ends the leases, and with them the snapshot.
    pub fn end_leases(&mut self) {
        self.file.end_bucket(LEASES);
        MEMBER_BUCKETS.iter().for_each(|name| self.file.end_bucket(name.as_bytes()));
        for (key, value) in meta_entries(self.revision, self.has_auth) {
            self.file.put(key, &value);
        }
        self.file.end_bucket(META);
    }

    /// Returns the next piece of the snapshot, if one is ready. The last piece is the SHA-256.
    pub fn next_blob(&mut self) -> Option<Bytes> {
        if self.taken_bytes == self.file_bytes() {
            return Some(Bytes::copy_from_slice(self.hasher.take()?.digest().as_ref()));
        }
        let blob = self.file.take(BLOB_BYTES);
        if blob.is_empty() {
            return None;
        }

        self.hasher.as_ref()?.update(blob.clone());
        self.taken_bytes += blob.len() as u64;
        Some(blob)
    }
}

/// Returns the entries of the bucket `meta`, in order.
fn meta_entries(revision: u64, has_auth: bool) -> Vec<(&'static [u8], Vec<u8>)> {
    let mut entries = Vec::from(COMPACTIONS.map(|key| (key, encode_revision(revision, 0))));
    entries.extend(has_auth.then(|| (RDB_AUTH, vec![1])));
    entries.sort();
    entries
}
