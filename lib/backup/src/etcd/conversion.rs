//! Presents a snapshot as the backup of a cluster with one ordered collection.
//!
//! The parts depend only on the snapshot and the collection's name, so an interrupted restore
//! resumes like that of any backup. Their times are 0, which a restore takes as the present.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Seek};

use api::backup::{BackupId, Collection, Extension, Manifest};
use api::collection::Settings;
use api::encode::Encode;
use api::limits::{
    KEY_BYTES_MAX, LEASE_TTL_MS, LEASES_MAX, TXN_CHANGED_BYTES_MAX, TXN_ROWS_MAX,
    VALUE_BYTES_HARD_MAX,
};
use api::moves::{End, MovedRow, Part};
use api::reshard::Size;
use api::row::{Attributes, LeaseId, LeaseRecord, Lineage, checksum};
use api::wire::etcd::KeyValue;
use api::{CollectionId, RowKind, ShardId, ShardSet};
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::{Snapshot, SnapshotError};

const COLLECTION: CollectionId = CollectionId(1);

/// About the size of a part of keys and values, which becomes one log entry.
const PART_BYTES: usize = 512 << 10;

/// The number of leases, and of their keys, in one part.
const SYSTEM_ROWS_MAX: usize = 1_000;

/// A snapshot that fits rdb's limits, and the position in its parts.
#[derive(Debug)]
pub struct Conversion<F> {
    /// The snapshot's index.
    pub snapshot: Snapshot,
    /// The manifest of the backup, whose id is a digest of the store.
    pub manifest: Manifest,
    /// The layout of the collection.
    pub extension: Extension,
    file: F,
    shard: ShardId,
    /// The number of keys in the parts so far.
    keys_read: usize,
    /// The parts that follow the keys.
    last_parts: std::vec::IntoIter<Part>,
}

/// What a pass over all keys has found.
#[derive(Default)]
struct Totals {
    leases: BTreeMap<LeaseId, LeaseRecord>,
    leased_keys: BTreeSet<(LeaseId, Bytes)>,
    /// The size and the digest of each kind of row.
    counts: BTreeMap<CollectionId, (Size, u128)>,
}

impl<F: Read + Seek> Conversion<F> {
    /// Verifies the whole snapshot, and checks it against the limits. `progress` gets the number of
    /// keys so far. A snapshot does not say when it was taken, so it counts as taken at `now_ms`.
    pub fn open(
        mut file: F,
        name: &str,
        now_ms: u64,
        mut progress: impl FnMut(usize),
    ) -> Result<Self, SnapshotError> {
        let snapshot = Snapshot::open(&mut file)?;
        let mut totals = Totals::with_leases(&snapshot)?;
        let mut extension = Extension::default();
        extension.settings.insert(name.to_owned(), Settings::ORDERED);
        let mut conversion = Self {
            snapshot,
            manifest: Manifest::default(),
            extension,
            file,
            shard: Settings::ORDERED.layout.shard(name, b""),
            keys_read: 0,
            last_parts: Vec::new().into_iter(),
        };

        while let Some(part) = conversion.part()? {
            part.rows.iter().try_for_each(|row| totals.add_key(row))?;
            progress(conversion.keys_read);
        }
        conversion.keys_read = 0;

        let revision = conversion.snapshot.revision;
        conversion.last_parts = totals.last_parts(conversion.shard, revision).into_iter();
        let digest = totals.counts.values().fold(0, |sum, (_, digest)| sum ^ digest);
        let identity = [&digest.to_be_bytes()[..], &revision.to_be_bytes(), name.as_bytes()];
        conversion.manifest = Manifest {
            id: BackupId(xxh3_128(&identity.concat()).to_be_bytes()),
            taken_ms: now_ms,
            collections: vec![Collection { name: name.into(), id: COLLECTION.0, indexed: false }],
            next_collection: COLLECTION.0 + 1,
            ..Manifest::default()
        };
        Ok(conversion)
    }

    /// Returns the next part, or `None` after the last one.
    pub fn part(&mut self) -> Result<Option<Part>, SnapshotError> {
        let page = self.snapshot.read_page(&mut self.file, self.keys_read, PART_BYTES)?;
        if page.is_empty() {
            return Ok(self.last_parts.next());
        }

        self.keys_read += page.len();
        let rows = page.into_iter().map(|pair| user_row(self.shard, pair)).collect();
        Ok(Some(Part { rows, ..Part::default() }))
    }
}

impl Totals {
    fn with_leases(snapshot: &Snapshot) -> Result<Self, SnapshotError> {
        if snapshot.leases.len() as u64 > LEASES_MAX {
            return Err(SnapshotError::OverLimit(format!("it has over {LEASES_MAX} leases")));
        }

        let leases = snapshot.leases.iter().map(|(id, ttl)| {
            // etcd's shortest TTL may be below ours.
            let ttl_ms = (ttl.as_secs() * 1_000).max(*LEASE_TTL_MS.start());
            let lease = LeaseRecord::new(ttl_ms, String::new());
            (*id, LeaseRecord { remaining_ms: ttl_ms, renewal: snapshot.revision, ..lease })
        });
        Ok(Self { leases: leases.collect(), ..Self::default() })
    }

    /// Checks and counts the row of a key.
    fn add_key(&mut self, row: &MovedRow) -> Result<(), SnapshotError> {
        let (.., key) = row.place().expect("the row was built with its place");
        let over_limit = |what: String| {
            let start = key.get(..64).unwrap_or(key).escape_ascii();
            Err(SnapshotError::OverLimit(format!("the key \"{start}\" {what}")))
        };
        if key.len() > KEY_BYTES_MAX {
            return over_limit(format!("has over {KEY_BYTES_MAX} bytes"));
        }
        if row.value.len() > VALUE_BYTES_HARD_MAX {
            return over_limit(format!("has a value of over {VALUE_BYTES_HARD_MAX} bytes"));
        }

        if let Some(id) = row.attributes.lease() {
            let lease = self.leases.get_mut(&id).ok_or(SnapshotError::Changed)?;
            lease.rows += 1;
            lease.bytes += (key.len() + row.value.len()) as u64;
            if lease.rows > TXN_ROWS_MAX || lease.bytes > TXN_CHANGED_BYTES_MAX {
                let most = format!("{TXN_ROWS_MAX} keys or {TXN_CHANGED_BYTES_MAX} bytes");
                return over_limit(format!("has a lease with over {most}"));
            }
            self.leased_keys.insert((id, row.key.slice_ref(key)));
        }
        self.count(row);
        Ok(())
    }

    fn count(&mut self, row: &MovedRow) {
        let (_, collection, key) = row.place().expect("the row was built with its place");
        let (size, digest) = self.counts.entry(collection).or_default();
        size.rows += 1;
        size.bytes += (key.len() + row.value.len()) as u64;
        let added = checksum(collection, key, row.version, row.attributes, &row.value);
        *digest = digest.wrapping_add(added);
    }

    /// Returns the parts with the leases, and those that end the shards.
    fn last_parts(&mut self, shard: ShardId, revision: u64) -> Vec<Part> {
        let system_row = |kind, id: LeaseId, key: &[u8], value| MovedRow {
            key: storage_key(shard, kind, &[&id.get().to_be_bytes(), key].concat()),
            version: revision,
            value,
            attributes: Attributes::default(),
        };
        let mut rows = Vec::new();
        for (id, lease) in &self.leases {
            rows.push(system_row(RowKind::Lease, *id, b"", lease.to_bytes()));
        }
        for (id, key) in &self.leased_keys {
            rows.push(system_row(RowKind::LeaseKey, *id, key, Bytes::new()));
        }
        rows.iter().for_each(|row| self.count(row));

        let chunks = rows.chunks(SYSTEM_ROWS_MAX);
        let mut parts: Vec<_> =
            chunks.map(|rows| Part { rows: rows.to_vec(), ..Part::default() }).collect();
        for ended in ShardSet::ALL.iter() {
            let mut end = End { sequences: vec![(ended, revision)], ..End::default() };
            if ended == shard {
                let counts = self.counts.iter();
                end.counts = counts.map(|(id, (size, digest))| (*id, *size, *digest)).collect();
            }
            parts.push(Part { end: Some(end), ..Part::default() });
        }
        parts
    }
}

fn user_row(shard: ShardId, pair: KeyValue) -> MovedRow {
    let lineage = Lineage {
        created: pair.create_revision.cast_unsigned(),
        writes: pair.version.cast_unsigned(),
        lease: LeaseId::new(pair.lease.cast_unsigned()),
    };
    MovedRow {
        key: storage_key(shard, RowKind::User, &pair.key),
        version: pair.mod_revision.cast_unsigned(),
        value: pair.value,
        attributes: Attributes { expiry_ms: None, lineage: Some(lineage) },
    }
}

fn storage_key(shard: ShardId, kind: RowKind, key: &[u8]) -> Bytes {
    [&shard.0.to_be_bytes()[..], &COLLECTION.with_kind(kind).0.to_be_bytes(), key].concat().into()
}
