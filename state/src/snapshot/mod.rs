//! Snapshots: a group's whole state in one file.
//!
//! A snapshot is a compacted copy of the environment's data file, compressed with gzip. Its name is
//! `state_<sha256 of the file>.gz`, so a corrupt file does not match its name. Its metadata is in
//! the extra field of the gzip header, so the file is self-describing and `zcat` can still read it.
//!
//! * [`SnapshotFile`] is one complete file, and [`Header`] is its metadata.
//! * `pack` compresses a data file into a snapshot, and unpacks it again.
//! * `store` tracks the snapshots in a group's directory: current, old and incoming.
//! * `install` replaces the state with a snapshot. A running [`Store`](crate::Store) builds them.
//!
//! # Invariants
//!
//! * N1: a file named `state_<sha256>.gz` is complete, because it is synced before it is renamed.
//! * N2: the log position and membership in the header are those of the state inside.
//! * N3: a snapshot of another cluster or group is never used.
//! * N4: a new snapshot replaces no other unless it decompresses to the state that was copied.

pub(crate) mod file;
#[cfg(test)]
mod fuzz;
mod header;
pub(crate) mod install;
pub(crate) mod pack;
pub(crate) mod store;
#[cfg(test)]
pub(crate) mod tests;

pub use file::SnapshotFile;
pub use header::Header;

use disk::Fault;

/// Why a snapshot cannot be used. The sender then retries, or sends another snapshot.
#[derive(Debug, thiserror::Error)]
pub enum BadSnapshot {
    /// The file's name is not `state_<sha256>.gz`.
    #[error("{name:?} is not a valid snapshot name")]
    Name {
        /// The invalid name.
        name: String,
    },
    /// The file's hash is not the one in its name: it is incomplete or damaged.
    #[error("snapshot is incomplete or damaged: its hash is {found}, its name says {named}")]
    Hash {
        /// The hash in the name.
        named: String,
        /// The hash of the file.
        found: String,
    },
    /// The file is not exactly one complete gzip stream with a snapshot header.
    #[error("snapshot is malformed: {what}")]
    Malformed {
        /// What is wrong.
        what: String,
    },
    /// The snapshot belongs to another cluster or group.
    #[error("snapshot belongs to {found}, not to {expected}")]
    Foreign {
        /// The group and cluster in the snapshot's header.
        found: String,
        /// The group and cluster of this state.
        expected: String,
    },
    /// The unpacked snapshot would exceed the size limit.
    #[error("snapshot unpacks to {bytes} bytes or more, the limit is {bytes_max}")]
    TooLarge {
        /// The size in the header, or the bytes unpacked so far.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// The snapshot's content does not match its header.
    #[error("snapshot content does not match its header: {what}")]
    Content {
        /// What differs.
        what: String,
    },
    /// A disk operation failed.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl BadSnapshot {
    /// Converts the error to a fault. Use this for a snapshot that was already verified, and so
    /// must be valid.
    pub fn into_fault(self, path: &std::path::Path) -> Fault {
        match self {
            Self::Fault(fault) => fault,
            bad => Fault::corrupt("use snapshot", path, bad.to_string()),
        }
    }
}
