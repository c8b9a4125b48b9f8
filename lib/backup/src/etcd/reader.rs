//! Verifies a snapshot or a member's file, and finds the newest record of each key.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom};
use std::time::Duration;

use api::limits::LEASE_TTL_MS;
use api::row::LeaseId;
use api::wire::etcd::KeyValue;
use bbolt::Entry;
use bytes::Bytes;
use prost::Message;
use ring::digest::{self, SHA256};

use super::{COMPACTIONS, KEYS, LEASES, LeaseRecord, META, RDB_AUTH, decode_revision};

const DIGEST_BYTES: u64 = 32;

/// Every page size is a multiple of this, so a file's length shows whether it has a SHA-256.
const SECTOR_BYTES: u64 = 512;

/// Why a snapshot cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// Reading failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file is not what etcd writes.
    #[error("{0}")]
    Damaged(String),
    /// The store is intact, but rdb cannot hold it.
    #[error("{0}, which is rdb's limit")]
    OverLimit(String),
    /// An etcd is running on the file.
    #[error("it was written while it was read")]
    Changed,
}

impl From<bbolt::Error> for SnapshotError {
    fn from(error: bbolt::Error) -> Self {
        match error {
            bbolt::Error::Io(error) => Self::Io(error),
            other => Self::Damaged(other.to_string()),
        }
    }
}

/// The index of a verified file. Its keys and values are read from the file on demand.
#[derive(Debug)]
pub struct Snapshot {
    /// The store's revision.
    pub revision: u64,
    /// The leases, with the TTLs that they were granted.
    pub leases: BTreeMap<LeaseId, Duration>,
    /// Whether the file has a SHA-256. A member's own file has none.
    pub has_digest: bool,
    /// Whether etcd or rdb had auth enabled.
    pub has_auth: bool,
    /// The number of keys whose lease does not exist. etcd keeps those for ever, so they are read
    /// without a lease.
    pub orphans: usize,
    /// The newest record of each key, in key order.
    records: Vec<Record>,
    transaction: u64,
}

#[derive(Debug)]
struct Record {
    offset: u64,
    bytes: usize,
    lease: Option<LeaseId>,
}

/// The store, as far as its entries have been replayed.
#[derive(Default)]
struct Replay {
    revision: u64,
    has_auth: bool,
    keys: BTreeMap<Box<[u8]>, Record>,
    leases: BTreeMap<LeaseId, Duration>,
}

impl Snapshot {
    /// Verifies the whole file, and indexes it.
    pub fn open(mut file: impl Read + Seek) -> Result<Self, SnapshotError> {
        let length = file.seek(SeekFrom::End(0))?;
        let trailer_bytes = length % SECTOR_BYTES;
        let has_digest = trailer_bytes == DIGEST_BYTES;
        if has_digest {
            verify_digest(&mut file, length - DIGEST_BYTES)?;
        }

        let reader = bbolt::Reader::open(&mut file, length)?;
        if !has_digest && trailer_bytes != 0 {
            return Err(damaged("it is truncated or has extra bytes, so it ends in no SHA-256"));
        }

        let transaction = reader.transaction();
        let mut replay = Replay::default();
        let visited = reader.visit(|entry| {
            replay.apply(&entry).ok_or_else(|| {
                let Entry { bucket, offset, .. } = entry;
                let bucket = bucket.escape_ascii();
                damaged(format!("the bucket `{bucket}` has an invalid record at byte {offset}"))
            })
        });

        // A change explains any damage that was found.
        check_transaction(file, transaction)?;
        let buckets = visited?;
        for name in [KEYS, LEASES, META] {
            if !buckets.iter().any(|bucket| bucket == name) {
                return Err(damaged(format!("it lacks etcd's bucket `{}`", name.escape_ascii())));
            }
        }

        let Replay { revision, has_auth, keys, leases } = replay;
        let mut records: Vec<_> = keys.into_values().collect();
        let detach = |record: &mut Record| record.lease.take_if(|id| !leases.contains_key(id));
        let orphans = records.iter_mut().filter_map(detach).count();

        // An etcd that was never written is at revision 1.
        Ok(Self {
            revision: revision.max(1),
            leases,
            has_digest,
            has_auth,
            orphans,
            records,
            transaction,
        })
    }

    /// Returns the number of keys.
    pub fn keys(&self) -> usize {
        self.records.len()
    }

    /// Fails if the file `name` has no checksum, so that nothing shows whether it is complete.
    pub fn require_digest(&self, name: &str) -> Result<(), String> {
        self.has_digest.then_some(()).ok_or_else(|| {
            format!(
                "{name} has no checksum, like a member's db file, which lacks the last writes \
                 unless etcd was stopped cleanly; use `etcdctl snapshot save`, or pass \
                 --skip-hash-check"
            )
        })
    }

    /// Returns what a user must know before loading the file, which messages call `name`.
    pub fn warnings(&self, name: &str) -> Vec<String> {
        let mut warnings = Vec::new();
        if let count @ 1.. = self.orphans {
            warnings.push(format!(
                "{count} keys have a lease that {name} lacks; they get no lease, and will not \
                 expire"
            ));
        }
        warnings
    }

    /// Reads about `bytes` of keys and values, after the first `skip` keys. The page is empty at
    /// the end.
    pub fn read_page(
        &self,
        mut file: impl Read + Seek,
        skip: usize,
        bytes: usize,
    ) -> Result<Vec<KeyValue>, SnapshotError> {
        let mut page = Vec::new();
        let mut page_bytes = 0;
        for record in self.records.iter().skip(skip) {
            let mut encoded = vec![0; record.bytes];
            file.seek(SeekFrom::Start(record.offset))?;
            file.read_exact(&mut encoded)?;
            let pair =
                KeyValue::decode(Bytes::from(encoded)).map_err(|_| SnapshotError::Changed)?;
            page.push(KeyValue { lease: record.lease.map_or(0, |_| pair.lease), ..pair });
            page_bytes += size_of::<KeyValue>() + record.bytes;
            if page_bytes >= bytes {
                break;
            }
        }

        check_transaction(file, self.transaction).map(|()| page)
    }
}

impl Replay {
    /// Returns `None` if the entry is invalid.
    fn apply(&mut self, entry: &Entry<'_>) -> Option<()> {
        match entry.bucket {
            KEYS => self.apply_change(entry)?,
            LEASES => {
                let LeaseRecord { id, ttl_seconds } = LeaseRecord::decode(entry.value).ok()?;
                let ttl = Duration::from_secs(ttl_seconds.try_into().ok()?);
                if entry.key != id.to_be_bytes() || ttl > Duration::from_millis(*LEASE_TTL_MS.end())
                {
                    return None;
                }
                self.leases.insert(LeaseId::new(id.cast_unsigned())?, ttl);
            }
            META if COMPACTIONS.contains(&entry.key) => {
                self.revision = self.revision.max(decode_revision(entry.value)?.0);
            }
            META if entry.key == RDB_AUTH => self.has_auth = true,
            b"auth" if entry.key == b"authEnabled" => self.has_auth |= entry.value == [1],
            _ => {}
        }
        Some(())
    }

    fn apply_change(&mut self, entry: &Entry<'_>) -> Option<()> {
        let (revision, marker) = decode_revision(entry.key)?;
        self.revision = revision;
        // `etcdutl snapshot restore --bump-revision` adds an empty record.
        if entry.value.is_empty() && marker.is_empty() {
            return Some(());
        }

        let pair = KeyValue::decode(entry.value).ok().filter(|pair| !pair.key.is_empty())?;
        let is_valid_put = pair.mod_revision == revision.cast_signed()
            && (1..=pair.mod_revision).contains(&pair.create_revision)
            && pair.version > 0;
        match marker {
            b"t" => self.keys.remove(&*pair.key),
            b"" if is_valid_put => {
                let lease = LeaseId::new(pair.lease.cast_unsigned());
                let record = Record { offset: entry.offset, bytes: entry.value.len(), lease };
                self.keys.insert((*pair.key).into(), record)
            }
            _ => return None,
        };
        Some(())
    }
}

/// Checks that the first `length` bytes are followed by their SHA-256.
fn verify_digest(file: &mut (impl Read + Seek), length: u64) -> Result<(), SnapshotError> {
    file.rewind()?;
    let mut hasher = digest::Context::new(&SHA256);
    let mut buffer = vec![0; 64 << 10];
    let mut contents = file.take(length);
    while let read @ 1.. = contents.read(&mut buffer)? {
        hasher.update(buffer.split_at(read).0);
    }
    let mut digest = Vec::new();
    file.take(DIGEST_BYTES).read_to_end(&mut digest)?;
    if digest != hasher.finish().as_ref() {
        return Err(damaged("its SHA-256 does not match its contents"));
    }
    Ok(())
}

/// Checks that `transaction` is still the last one, so that none of its pages has been reused.
fn check_transaction(mut file: impl Read + Seek, transaction: u64) -> Result<(), SnapshotError> {
    let length = file.seek(SeekFrom::End(0))?;
    let is_last = bbolt::Reader::open(file, length)?.transaction() == transaction;
    is_last.then_some(()).ok_or(SnapshotError::Changed)
}

fn damaged(how: impl Into<String>) -> SnapshotError {
    SnapshotError::Damaged(how.into())
}
