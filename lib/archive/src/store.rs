//! Streams a backup to a destination, reads it back, and then writes its record (Y5).

use std::io::{self, Write};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use api::backup::{Backup, Manifest};
use backup::{Summary, Writer};
use bytes::Bytes;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::destination::{Download, STALL_TIMEOUT, step};
use crate::record::{MARKER_SUFFIX, backup_name, record_key};
use crate::{Destination, Encryptor, Error, ErrorKind, Recipient, Record, Stored, Upload};

/// How long a failed or stopped backup waits for its file to be removed.
pub(crate) const CLEANUP_TIMEOUT: Duration = Duration::from_secs(2);

/// How to store a backup.
#[derive(Clone, Debug, Default)]
pub struct StoreOptions {
    /// The keys to encrypt to. Without any, the file is not encrypted.
    pub recipients: Vec<Recipient>,
    /// Whether retention may delete the backup.
    pub scheduled: bool,
}

/// A backup that is being stored. It is not listed until [`NewBackup::finish`] has verified it.
pub struct NewBackup {
    to: Arc<dyn Destination>,
    key: String,
    scheduled: bool,
    upload: Box<dyn Upload>,
    /// `None` after a call has failed or was cancelled, because bytes may then be missing.
    encoder: Option<Box<Encoder>>,
    rows: u64,
}

/// Checks, compresses, encrypts and hashes frames, without any I/O.
struct Encoder {
    writer: Writer<Buffer>,
    compressed: Buffer,
    encryptor: Encryptor<Buffer>,
    encrypted: Buffer,
    hash: Sha256,
}

/// The output of [`Encoder::add`].
struct Encoded {
    encoder: Box<Encoder>,
    bytes: Bytes,
    is_last: bool,
}

/// The output of [`Encoder::finish`].
struct Ending {
    bytes: Bytes,
    summary: Summary,
    sha256: String,
}

/// Collects a writer's output. The lock lets the encoder drain it while the writer owns it.
#[derive(Clone, Default)]
pub(crate) struct Buffer(Arc<Mutex<Vec<u8>>>);

impl NewBackup {
    /// Starts the file of a backup in its cluster's folder.
    pub async fn begin(
        to: Arc<dyn Destination>,
        backup: &Backup,
        options: &StoreOptions,
    ) -> Result<Self, Error> {
        let Manifest { id, cluster, taken_ms, .. } = backup.manifest;
        let name = backup_name(taken_ms, id, !options.recipients.is_empty());
        let key = format!("{cluster}/{name}");
        let backup = backup.clone();
        let recipients = options.recipients.clone();
        let encoder = compute(&*to, move || Encoder::new(&backup, &recipients)).await?;
        let upload = step("write", &*to, &key, to.create(&key)).await?;
        Ok(Self { to, key, scheduled: options.scheduled, upload, encoder: Some(encoder), rows: 0 })
    }

    /// Appends complete frames. Returns whether they include the last frame of their spool.
    pub async fn add(&mut self, frames: Bytes) -> Result<bool, Error> {
        let encoder = self.take_encoder()?;
        let encoded = compute(&*self.to, move || encoder.add(frames)).await?;
        self.write(encoded.bytes).await?;
        self.rows = encoded.encoder.writer.rows();
        self.encoder = Some(encoded.encoder);
        Ok(encoded.is_last)
    }

    /// Returns the number of user rows written so far.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Completes the backup, calling `progress` with the number of bytes read back so far.
    /// After a failure it tries to delete the file.
    pub async fn finish(mut self, mut progress: impl FnMut(u64) + Send) -> Result<Stored, Error> {
        let result = self.complete(&mut progress).await;
        if result.is_err() {
            let deleted = timeout(CLEANUP_TIMEOUT, self.to.delete(&self.key)).await;
            let marker = self.marker();
            if let (Ok(Ok(())), Some(marker)) = (deleted, marker) {
                let _best_effort = timeout(CLEANUP_TIMEOUT, self.to.delete(&marker)).await;
            }
            self.abort().await;
        }
        result
    }

    /// Discards what was written. Dropping the backup does so too, but without waiting.
    pub async fn abort(mut self) {
        let _best_effort = timeout(CLEANUP_TIMEOUT, self.upload.abort()).await;
    }

    async fn complete(&mut self, progress: &mut (dyn FnMut(u64) + Send)) -> Result<Stored, Error> {
        let encoder = self.take_encoder()?;
        let Ending { bytes, summary, sha256 } = compute(&*self.to, || encoder.finish()).await?;
        self.write(bytes).await?;
        let marker = self.marker();
        if let Some(marker) = &marker {
            put(&*self.to, marker, Bytes::new()).await?;
        }
        step("write", &*self.to, &self.key, self.upload.commit()).await?;
        let file_bytes = read_back(Download::new(&*self.to, &self.key), &sha256, progress).await?;
        let record = Record { summary, file_bytes, sha256, scheduled: self.scheduled };
        let json = serde_json::to_string_pretty(&record).expect("a record is valid JSON") + "\n";
        put(&*self.to, &record_key(&self.key), json.into()).await?;
        if let Some(marker) = &marker {
            let _else_left_to_retention = timeout(STALL_TIMEOUT, self.to.delete(marker)).await;
        }
        Ok(Stored { key: self.key.clone(), record })
    }

    /// Returns the key of the marker. A manual backup has none, because retention must leave it.
    fn marker(&self) -> Option<String> {
        self.scheduled.then(|| format!("{}{MARKER_SUFFIX}", self.key))
    }

    fn take_encoder(&mut self) -> Result<Box<Encoder>, Error> {
        let failed = || Error::new(ErrorKind::Io, "an earlier write of the backup has failed");
        self.encoder.take().ok_or_else(failed)
    }

    async fn write(&mut self, bytes: Bytes) -> Result<(), Error> {
        if bytes.is_empty() {
            return Ok(());
        }
        step("write", &*self.to, &self.key, self.upload.write(bytes)).await
    }
}

/// Checks that the stored file has this hash, and returns its size.
pub(crate) async fn read_back(
    mut download: Download<'_>,
    sha256: &str,
    progress: &mut (dyn FnMut(u64) + Send),
) -> Result<u64, Error> {
    let Download { from, key, .. } = download;
    let mut hash = Sha256::new();
    let mut file_bytes = 0;
    while let Some(bytes) = download.next().await? {
        file_bytes += bytes.len() as u64;
        hash = compute(from, move || Ok(hash.chain_update(bytes))).await?;
        progress(file_bytes);
    }
    if hex::encode(hash.finalize()) != sha256 {
        let reason = "the file that was read back differs from what was written (SHA-256 mismatch)";
        let location = from.location().join(key);
        return Err(Error::new(ErrorKind::Damaged, reason).during("verify", location));
    }
    Ok(file_bytes)
}

/// Writes a small file.
pub(crate) async fn put(to: &dyn Destination, key: &str, bytes: Bytes) -> Result<(), Error> {
    let mut upload = step("write", to, key, to.create(key)).await?;
    step("write", to, key, upload.write(bytes)).await?;
    step("write", to, key, upload.commit()).await
}

/// Keeps CPU-bound work off the runtime's workers.
pub(crate) async fn compute<T: Send + 'static>(
    to: &dyn Destination,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    if to.allows_threads() { spawn_blocking(work).await.map_err(io::Error::other)? } else { work() }
}

impl Encoder {
    fn new(backup: &Backup, recipients: &[Recipient]) -> Result<Box<Self>, Error> {
        let compressed = Buffer::default();
        let encrypted = Buffer::default();
        let extension = backup.extension.as_ref();
        let writer = Writer::begin(compressed.clone(), &backup.manifest, extension)?;
        let encryptor = Encryptor::new(encrypted.clone(), recipients)?;
        Ok(Box::new(Self { writer, compressed, encryptor, encrypted, hash: Sha256::new() }))
    }

    fn add(mut self: Box<Self>, frames: Bytes) -> Result<Encoded, Error> {
        let is_last = self.writer.add(frames)?;
        self.encryptor.write_all(&self.compressed.drain())?;
        let bytes = self.encrypted.drain();
        self.hash.update(&bytes);
        Ok(Encoded { encoder: self, bytes, is_last })
    }

    fn finish(mut self) -> Result<Ending, Error> {
        let summary = self.writer.finish()?;
        self.encryptor.write_all(&self.compressed.drain())?;
        let bytes = self.encryptor.finish()?.drain();
        let sha256 = hex::encode(self.hash.chain_update(&bytes).finalize());
        Ok(Ending { bytes, summary, sha256 })
    }
}

impl Buffer {
    pub(crate) fn drain(&self) -> Bytes {
        mem::take(&mut *self.0.lock()).into()
    }
}

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
