//! Stores, encrypts, lists and prunes backups in a directory or in S3.
//!
//! A [`Destination`] has one folder for each cluster. A backup in it is the file
//! `rdb-TIME-ID.backup[.age]`, and a [`Record`] with the same name plus `.json`. The backup is
//! *complete* while both exist. There is no index and no lock, so nodes may share a destination.
//!
//! [`NewBackup`] writes a backup, [`list`] finds the complete ones, [`Retention`] deletes old ones,
//! and [`Source`] chooses and opens one for a restore. Each node publishes its [`Policy`].
//! [`log`] has the files of continuous backups.
//!
//! # Invariants
//!
//! * Y5: a complete backup was read back from its destination, and equals what was written.
//! * Y6: retention only deletes scheduled backups and leftovers of its own cluster that are older
//!   than a complete backup, and that every node of the destination would delete.
//! * Y7: with recipients, no key, value or token hash reaches the destination unencrypted.

mod destination;
mod directory;
mod draft;
mod encryption;
mod error;
mod identities;
mod listing;
mod location;
pub mod log;
mod policy;
mod record;
mod retention;
mod s3;
mod secret_file;
mod source;
mod store;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

pub use destination::{
    Chunk, Destination, FileInfo, Folder, STALL_TIMEOUT, Upload, shared_free_bytes,
};
pub use draft::Draft;
pub use encryption::{Encryptor, Recipient};
pub use error::{Error, ErrorKind};
pub use identities::{Identities, Input};
pub use listing::{Damaged, Listing, Overview, Unrecorded, clusters, list, overview};
pub use location::Location;
pub use policy::{Policies, Policy};
pub use record::{Record, Stored};
pub use retention::Retention;
pub use s3::credentials::Credentials;
pub use s3::options::{DEFAULT_REGION, Endpoint, S3Options, SERVER_ENCRYPTIONS};
pub use source::{Choice, NewerCluster, Source, SourceOptions, parse_time};
pub use store::{NewBackup, StoreOptions};
