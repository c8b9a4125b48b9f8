//! Writes a backup from a manifest and frames, applying the same checks as the reader.

use std::io::{self, Write};
use std::thread;

use api::backup::{Extension, LAST_FRAME, Manifest};
use api::codec::Reader;
use bytes::Bytes;

use crate::compressor::Compressor;
use crate::hasher::Hasher;
use crate::tally::Tally;
use crate::{Error, FRAME_BYTES_MAX, MAGIC, Summary, damaged};

/// More threads would only wait for the download and the hash.
const THREADS_MAX: usize = 4;

/// A streaming writer of a backup file. Readers reject the file as truncated unless
/// [`Writer::finish`] was called.
pub struct Writer<W: Write> {
    pub(crate) packed: Compressor<W>,
    hash: Hasher,
    tally: Tally,
}

impl<W: Write> Writer<W> {
    /// Writes the header and the manifest. The file has format 2 if there is an extension.
    pub fn begin(to: W, manifest: &Manifest, extension: Option<&Extension>) -> Result<Self, Error> {
        let packed = Compressor::begin(to).map_err(Error::Io)?;
        let tally = Tally::new(manifest, extension)?;
        let hash = Hasher::for_frames().map_err(Error::Io)?;
        let mut writer = Self { packed, hash, tally };
        writer.write(&Bytes::from_static(MAGIC))?;
        writer.write(&vec![writer.tally.summary.format].into())?;
        writer.frame(&serde_json::to_vec(manifest).map_err(damaged)?.into())?;
        if let Some(extension) = extension {
            writer.frame(&serde_json::to_vec(extension).map_err(damaged)?.into())?;
        }
        Ok(writer)
    }

    /// Compresses on several cores instead of one. A node leaves its cores to its clients.
    #[must_use]
    pub fn on_several_cores(mut self) -> Self {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        self.packed.threads_max = cores.min(THREADS_MAX);
        self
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
        self.write(&Bytes::from_static(&LAST_FRAME))?;
        self.packed.write(self.hash.digest().as_ref()).map_err(unwritable)?;
        self.packed.finish().map_err(unwritable)?;
        Ok(summary)
    }

    fn frame(&mut self, encoded: &Bytes) -> Result<(), Error> {
        if encoded.len() as u64 > FRAME_BYTES_MAX {
            return Err(damaged("a frame is too long"));
        }

        let length = u32::try_from(encoded.len()).map_err(damaged)?;
        self.write(&Bytes::copy_from_slice(&length.to_be_bytes()))?;
        self.write(encoded)
    }

    fn write(&mut self, bytes: &Bytes) -> Result<(), Error> {
        self.hash.update(bytes.clone());
        self.packed.write(bytes).map_err(unwritable)
    }
}

/// Tells the compressor's own error from those of its destination.
fn unwritable(error: io::Error) -> Error {
    error.downcast().unwrap_or_else(Error::Io)
}
