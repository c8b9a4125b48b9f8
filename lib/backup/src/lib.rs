//! Writes, reads and verifies backup files. [`etcd`] does the same for etcd's snapshots.
//!
//! A backup is one gzip stream of `rdb-backup | format:1 | manifest frame | part frames | last
//! frame | SHA-256 of all preceding bytes`. [`api::backup`] defines the manifest and the frames.
//! In format 2, a frame with the manifest's extension precedes the parts. Parts of different shards
//! may be interleaved. The last part of each shard carries the counts and digests that its rows
//! must add up to.
//!
//! Only a few frames are held at a time, so memory use does not grow with the number of rows.
//!
//! [`first_version()`] and [`ShardTimes`] say where versions and TTLs continue after a restore.
//!
//! # Invariants
//!
//! * Y1: writing or reading a file only succeeds if it contains every shard once and completely,
//!   with rows that match their digests and that a restore accepts.
//! * Y11: the writer passes on only blocks that decompress to what it compressed.

mod compressor;
mod download;
pub mod etcd;
mod first_version;
mod hasher;
mod reader;
mod shard_check;
mod shard_times;
mod tally;
#[cfg(test)]
mod tests;
mod writer;

use std::io;

use api::ClusterId;
use api::backup::{BackupId, FORMAT};
use serde::{Deserialize, Serialize};

pub use compressor::Compressor;
pub use download::{Download, DownloadError, FRAMES_WAIT_MAX};
pub use first_version::{began_with_restore, bump_warning, bumped_version, first_version};
pub use reader::{Reader, Verified, verify};
pub use shard_check::ShardCheck;
pub use shard_times::ShardTimes;
pub use writer::Writer;

/// The first bytes of the decompressed stream.
const MAGIC: &[u8; 10] = b"rdb-backup";

/// The largest frame. A manifest with the most collections and roles allowed is smaller.
const FRAME_BYTES_MAX: u64 = 256 << 20;

/// A summary of a backup's contents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The id of the backup.
    pub id: BackupId,
    /// The format of the file.
    pub format: u8,
    /// The cluster that was backed up.
    pub cluster: ClusterId,
    /// When the backup was taken, in milliseconds since the Unix epoch.
    pub taken_ms: u64,
    /// Whether auth was enabled. The JSON output keeps the name that it was released with.
    #[serde(rename = "rights")]
    pub auth_enabled: bool,
    /// The number of collections.
    pub collections: usize,
    /// The number of user rows.
    pub rows: u64,
    /// The total size of their keys and values.
    pub bytes: u64,
    /// The number of leases.
    pub leases: u64,
    /// The number of dedup records.
    pub requests: u64,
}

/// An error from reading or writing a backup.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file does not start like a backup.
    #[error("the file is not a backup made by rdb")]
    Foreign,
    /// The file is for [`etcd`] to read.
    #[error("the file is an etcd snapshot")]
    EtcdSnapshot,
    /// The file is in a related format.
    #[error("the file is {what}")]
    Related {
        /// The format.
        what: &'static str,
        /// How to use the file.
        advice: &'static str,
    },
    /// A later release wrote the file.
    #[error("the backup has format {0}, but this release only reads formats 1 to {FORMAT}")]
    Format(u8),
    /// The end of the file is missing.
    #[error("the backup is truncated")]
    Cut,
    /// The content is corrupt or inconsistent.
    #[error("the backup is damaged: {0}")]
    Damaged(String),
    /// The compressor's output is wrong.
    #[error(
        "a block of the backup does not decompress to what was compressed; if this repeats, test \
         the machine's memory, and report it as a bug"
    )]
    WrongEncoding,
    /// An I/O error on the file or pipe.
    #[error(transparent)]
    Io(io::Error),
}

fn damaged(why: impl ToString) -> Error {
    Error::Damaged(why.to_string())
}
