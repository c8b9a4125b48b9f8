//! Writes a backup from a manifest and frames, applying the same checks as the reader.

use std::io::Write;
use std::thread;

use api::backup::{Extension, LAST_FRAME, Manifest};
use api::codec::Reader;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use ring::digest::{self, SHA256};

use crate::tally::Tally;
use crate::{Error, MAGIC, Summary, damaged};

/// A frame of this size is hashed on another thread while it is compressed.
const THREAD_BYTES_MIN: usize = 256 << 10;

/// A streaming writer of a backup file. Readers reject the file as truncated unless
/// [`Writer::finish`] was called.
pub struct Writer<W: Write> {
    packed: GzEncoder<W>,
    hash: digest::Context,
    tally: Tally,
}

impl<W: Write> Writer<W> {
    /// Writes the header and the manifest. The file has format 2 if there is an extension.
    pub fn begin(to: W, manifest: &Manifest, extension: Option<&Extension>) -> Result<Self, Error> {
        let packed = GzEncoder::new(to, Compression::fast());
        let tally = Tally::new(manifest, extension)?;
        let mut writer = Self { packed, hash: digest::Context::new(&SHA256), tally };
        writer.write(MAGIC)?;
        writer.write(&[writer.tally.summary.format])?;
        writer.frame(&serde_json::to_vec(manifest).map_err(damaged)?)?;
        if let Some(extension) = extension {
            writer.frame(&serde_json::to_vec(extension).map_err(damaged)?)?;
        }
        Ok(writer)
    }

    /// Appends complete frames. Returns whether they include the last frame of their sequence.
    pub fn add(&mut self, frames: Bytes) -> Result<bool, Error> {
        let mut frames = Reader::new(frames);
        while !frames.is_empty() {
            let encoded = frames.bytes("frame").map_err(damaged)?;
            if encoded.is_empty() {
                return Ok(true);
            }
            self.tally.take(encoded.clone())?;
            self.frame(&encoded)?;
        }
        Ok(false)
    }

    /// Returns the number of user rows written so far.
    pub fn rows(&self) -> u64 {
        self.tally.summary.rows
    }

    /// Writes the last frame and the checksum. Fails if a shard is missing.
    pub fn finish(mut self) -> Result<Summary, Error> {
        let summary = self.tally.finish()?;
        self.write(&LAST_FRAME)?;
        self.packed.write_all(self.hash.finish().as_ref()).map_err(Error::Io)?;
        self.packed.finish().and_then(|mut to| to.flush()).map_err(Error::Io)?;
        Ok(summary)
    }

    fn frame(&mut self, encoded: &[u8]) -> Result<(), Error> {
        self.write(&u32::try_from(encoded.len()).map_err(damaged)?.to_be_bytes())?;
        self.write(encoded)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let Self { packed, hash, .. } = self;
        if bytes.len() < THREAD_BYTES_MIN {
            hash.update(bytes);
            return packed.write_all(bytes).map_err(Error::Io);
        }
        let written = thread::scope(|scope| {
            thread::Builder::new()
                .name("backup-hash".to_owned())
                .spawn_scoped(scope, || hash.update(bytes))?;
            packed.write_all(bytes)
        });
        written.map_err(Error::Io)
    }
}
