//! A destination in memory, keys and sample backups, for tests and the simulation.

mod memory;

use std::sync::Arc;

use age::secrecy::ExposeSecret;
use api::backup::{Backup, BackupId, Collection, Manifest, frame};
use api::moves::{End, MovedRow, Part};
use api::reshard::Size;
use api::row::{Attributes, checksum};
use api::{ClusterId, CollectionId, ShardId, ShardSet};
use bytes::Bytes;

use crate::{Destination, Error, NewBackup, Recipient, StoreOptions, Stored};
pub use memory::{Fault, Memory};

const COLLECTION: CollectionId = CollectionId(1);
const SHARD: ShardId = ShardId(0);

/// A public key with its private key.
#[derive(Clone, Debug)]
pub struct KeyPair {
    /// The public key.
    pub recipient: Recipient,
    /// The content of an identity file.
    pub identity: String,
}

impl KeyPair {
    /// Generates a random pair.
    #[expect(deprecated, reason = "older releases of the age program only know X25519 keys")]
    pub fn generate() -> Self {
        let key = age::x25519::Identity::generate();
        let recipient = key.to_public().to_string().parse().expect("age prints valid keys");
        Self { recipient, identity: format!("{}\n", key.to_string().expose_secret()) }
    }
}

/// A backup that passes verification, and needs no cluster.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    /// The cluster that it claims to be from.
    pub cluster: ClusterId,
    /// Its time, in milliseconds since 1970.
    pub taken_ms: u64,
    /// The values of its rows.
    pub values: Vec<Bytes>,
}

impl Sample {
    /// Creates a sample whose rows have 64 KiB each, and cannot be compressed.
    pub fn with_rows(rows: usize) -> Self {
        // Repeats are further apart than gzip's window.
        let mut value = vec![0_u8; 64 << 10];
        rand::fill(value.as_mut_slice());
        Self { values: vec![value.into(); rows], ..Self::default() }
    }

    /// Writes all frames, and leaves it to the caller to finish the backup.
    pub async fn write(
        &self,
        to: Arc<dyn Destination>,
        options: &StoreOptions,
    ) -> Result<NewBackup, Error> {
        let backup = Backup::new(self.manifest(), None, Vec::new());
        let mut new = NewBackup::begin(to, &backup, options).await?;
        for frames in self.frames() {
            new.add(frames).await?;
        }
        Ok(new)
    }

    /// Stores the sample as a complete backup.
    pub async fn store(
        &self,
        to: Arc<dyn Destination>,
        options: &StoreOptions,
    ) -> Result<Stored, Error> {
        self.write(to, options).await?.finish(|_| {}).await
    }

    fn manifest(&self) -> Manifest {
        let collection = Collection { name: "sample".to_owned(), id: COLLECTION.0, indexed: false };
        Manifest {
            id: BackupId(u128::from(self.taken_ms).reverse_bits().to_be_bytes()),
            cluster: self.cluster,
            taken_ms: self.taken_ms,
            collections: Vec::from_iter((!self.values.is_empty()).then_some(collection)),
            next_collection: COLLECTION.0 + 1,
            ..Manifest::default()
        }
    }

    fn frames(&self) -> Vec<Bytes> {
        let mut frames = Vec::new();
        let mut size = Size::default();
        let mut digest = 0_u128;
        for value in self.values.iter().cloned() {
            let key = size.rows.to_be_bytes();
            size.rows += 1;
            size.bytes += (key.len() + value.len()) as u64;
            let check = checksum(COLLECTION, &key, 1, Attributes::default(), &value);
            digest = digest.wrapping_add(check);

            let key = [&SHARD.0.to_be_bytes()[..], &COLLECTION.0.to_be_bytes(), &key].concat();
            let row = MovedRow { key: key.into(), version: 1, value, ..MovedRow::default() };
            frames.push(frame(&Part { rows: vec![row], ..Part::default() }));
        }
        let ends = ShardSet::ALL.iter().flat_map(|shard| {
            let has_rows = shard == SHARD && size.rows > 0;
            let counts = has_rows.then_some((COLLECTION, size, digest)).into_iter().collect();
            let end = End { sequences: vec![(shard, 1)], counts, ..End::default() };
            frame(&Part { end: Some(end), ..Part::default() })
        });
        frames.push(ends.collect());
        frames
    }
}

/// Stores a complete backup without rows.
pub async fn store_empty(
    to: Arc<dyn Destination>,
    cluster: ClusterId,
    taken_ms: u64,
    options: &StoreOptions,
) -> Result<Stored, Error> {
    Sample { cluster, taken_ms, values: Vec::new() }.store(to, options).await
}

/// Writes any file to a destination.
pub async fn put(to: &dyn Destination, key: &str, bytes: Bytes) -> Result<(), Error> {
    crate::store::put(to, key, bytes).await
}
