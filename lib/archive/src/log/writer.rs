//! Streams a segment or a base to a destination, and reads it back (Y5).

use std::io::Write;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use api::ClusterId;
use backup::Compressor;
use bytes::Bytes;
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use super::catalogue::key;
use super::file::{FORMAT, Footer, fingerprint};
use super::names::Ready;
use super::{Base, Frame, GroupEnds, Segment};
use crate::destination::{Download, step_within};
use crate::store::{Buffer, CLEANUP_TIMEOUT, compute, put, read_back};
use crate::{Destination, Encryptor, Error, Recipient, STALL_TIMEOUT, Upload};

/// How long a segment may make no progress before another node should try.
pub(super) const SEGMENT_STALL_MAX: Duration = Duration::from_secs(10);

/// Frames are compressed and written in batches of this size.
const BATCH_BYTES: usize = 1 << 20;

/// A segment or a base that is being stored. It has no name until it is finished, and is discarded
/// if it is dropped.
pub struct LogWriter {
    to: Arc<dyn Destination>,
    cluster: ClusterId,
    name: String,
    recipients: Option<String>,
    stall_max: Duration,
    upload: Box<dyn Upload>,
    batch: Vec<u8>,
    encoder: Box<Encoder>,
}

/// Compresses, encrypts and hashes frames, without any I/O.
struct Encoder {
    compressor: Compressor<Buffer>,
    compressed: Buffer,
    encryptor: Encryptor<Buffer>,
    encrypted: Buffer,
    hash: Sha256,
}

impl LogWriter {
    /// Starts a segment.
    pub async fn segment(
        to: Arc<dyn Destination>,
        cluster: ClusterId,
        segment: Segment,
        recipients: &[Recipient],
    ) -> Result<Self, Error> {
        Self::begin(to, cluster, segment.name(), SEGMENT_STALL_MAX, recipients).await
    }

    /// Starts a base. It counts only after [`mark_ready`].
    pub async fn base(
        to: Arc<dyn Destination>,
        cluster: ClusterId,
        base: Base,
        recipients: &[Recipient],
    ) -> Result<Self, Error> {
        Self::begin(to, cluster, base.name(), STALL_TIMEOUT, recipients).await
    }

    async fn begin(
        to: Arc<dyn Destination>,
        cluster: ClusterId,
        name: String,
        stall_max: Duration,
        recipients: &[Recipient],
    ) -> Result<Self, Error> {
        let key = key(cluster, &name);
        let encoder = Encoder::new(recipients)?;
        let upload = step_within(stall_max, "write", &*to, &key, to.create(&key)).await?;
        let recipients = fingerprint(recipients);
        Ok(Self { to, cluster, name, recipients, stall_max, upload, batch: Vec::new(), encoder })
    }

    /// Appends frames. It takes the writer, because a failed or cancelled call loses bytes.
    pub async fn add(mut self, frames: &[Frame]) -> Result<Self, Error> {
        frames.iter().for_each(|frame| frame.encode(&mut self.batch));
        if self.batch.len() < BATCH_BYTES {
            return Ok(self);
        }

        let batch = mem::take(&mut self.batch);
        let mut encoder = self.encoder;
        let encode = move || encoder.add(&batch).map(|bytes| (encoder, bytes));
        let (encoder, bytes) = compute(&*self.to, encode).await?;
        self.encoder = encoder;

        let key = key(self.cluster, &self.name);
        step_within(self.stall_max, "write", &*self.to, &key, self.upload.write(bytes)).await?;
        Ok(self)
    }

    /// Completes the file, reads it back, and returns its size.
    pub async fn finish(self, groups: GroupEnds) -> Result<u64, Error> {
        let Self { to, cluster, name, recipients, stall_max, mut upload, batch, encoder } = self;
        let to = &*to;
        let key = key(cluster, &name);
        let release = env!("CARGO_PKG_VERSION").to_owned();
        let footer = Footer { format: FORMAT, release, cluster, name, groups, recipients };

        let (bytes, sha256) = compute(to, move || encoder.finish(&batch, &footer)).await?;
        step_within(stall_max, "write", to, &key, upload.write(bytes)).await?;
        step_within(stall_max, "write", to, &key, upload.commit()).await?;

        let mut download = Download::new(to, &key);
        download.stall_max = stall_max;
        let verified = read_back(download, &sha256, &mut |_| ()).await;
        // Another node may have continued from the file, unless it is damaged.
        if verified.as_ref().is_err_and(|error| error.kind() == crate::ErrorKind::Damaged) {
            let _else_skipped_by_readers = timeout(CLEANUP_TIMEOUT, to.delete(&key)).await;
        }
        verified
    }
}

/// Records that a base is complete, and has no entry that is dated after `time_ms`.
pub async fn mark_ready(
    to: &dyn Destination,
    cluster: ClusterId,
    base: Base,
    time_ms: u64,
) -> Result<(), Error> {
    put(to, &key(cluster, &Ready { base, time_ms }.name()), Bytes::new()).await
}

impl Encoder {
    fn new(recipients: &[Recipient]) -> Result<Box<Self>, Error> {
        let compressed = Buffer::default();
        let encrypted = Buffer::default();
        let compressor = Compressor::begin(compressed.clone())?;
        let encryptor = Encryptor::new(encrypted.clone(), recipients)?;
        Ok(Box::new(Self { compressor, compressed, encryptor, encrypted, hash: Sha256::new() }))
    }

    fn add(&mut self, frames: &[u8]) -> Result<Bytes, Error> {
        self.compressor.write(frames)?;
        self.encryptor.write_all(&self.compressed.drain())?;
        let bytes = self.encrypted.drain();
        self.hash.update(&bytes);
        Ok(bytes)
    }

    /// Returns the rest of the file, and the SHA-256 of all of it.
    fn finish(mut self, frames: &[u8], footer: &Footer) -> Result<(Bytes, String), Error> {
        self.compressor.write(frames)?;
        self.compressor.finish()?;
        self.encryptor.write_all(&self.compressed.drain())?;

        let mut bytes = Vec::from(self.encryptor.finish()?.drain());
        bytes.extend(footer.encode());
        self.hash.update(&bytes);
        let sum = self.hash.clone().finalize();
        bytes.extend_from_slice(&sum);
        Ok((bytes.into(), hex::encode(self.hash.chain_update(sum).finalize())))
    }
}
