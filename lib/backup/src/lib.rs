//! The backup file: writes it, reads it, and checks that it is whole.
//!
//! One gzip stream of `rdb-backup | format:1 | frame of the manifest | frames of parts | last
//! frame | SHA-256 of all before`. [`api::backup`] has manifest and frames. Parts of different
//! shards come in any order. Each shard ends with a part that says what it must add up to.
//!
//! Memory does not grow with the rows: one frame is held at a time.
//!
//! # Invariants
//!
//! * Y1: a file is written or read to its end only if it has every shard once and whole.

mod reader;
mod tally;
#[cfg(test)]
mod tests;
mod writer;

use std::io;

use api::ClusterId;
use api::backup::BackupId;
use serde::Serialize;

pub use reader::{Reader, verify};
pub use writer::Writer;

/// What the unpacked stream begins with.
const MAGIC: &[u8; 10] = b"rdb-backup";

/// The version of the form.
const FORMAT: u8 = 1;

/// What a backup holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// Of the backup.
    pub id: BackupId,
    /// The cluster that it was taken of.
    pub cluster: ClusterId,
    /// When, in milliseconds since 1970.
    pub taken_ms: u64,
    /// Whether rights were on.
    pub rights: bool,
    /// Collections.
    pub collections: usize,
    /// Rows.
    pub rows: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
    /// Remembered requests.
    pub requests: u64,
}

/// Why a file is no backup to rely on.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It never was one.
    #[error("it is not a backup of rdb")]
    Foreign,
    /// A later release wrote it.
    #[error("it has format {0}, and this release reads {FORMAT}")]
    Format(u8),
    /// Its end is missing.
    #[error("it is cut short")]
    Cut,
    /// Its bytes are not those that were written.
    #[error("it is damaged: {0}")]
    Damaged(String),
    /// The disk or the pipe failed.
    #[error(transparent)]
    Io(io::Error),
}

fn damaged(why: impl ToString) -> Error {
    Error::Damaged(why.to_string())
}
