//! Low-level storage: LMDB environments, crash-safe files and storage faults.
//!
//! * [`Environment`] is an open LMDB environment. Opening one, mapping a [`scratch`] file, and
//!   calls in [`ReadAhead`], [`Prefetch`], [`bus_error`], [`descriptors`] and [`malloc`] are the
//!   only `unsafe` code in this crate.
//! * [`Fault`] records which operation failed on which path. It stops the process, and only a
//!   [`read`] may be retried.
//! * [`pages`] checks the structure of a data file before LMDB reads it.
//! * [`device`] reads past the page cache, and [`bus_error`] reports a bad sector under a map.
//! * [`ReadAhead`] loads the pages that a long scan is about to read.
//! * [`sealed`] reads and writes small files with a checksum.
//! * [`scratch`] moves derived data from the heap to the page cache.
//! * [`blocking`] runs blocking disk I/O off the async worker threads.
//! * [`mod@file`] writes small files atomically, and [`bulk`] writes large ones without delaying
//!   log syncs. [`direct`] overwrites the log's journal.
//! * [`lock`] keeps a second process out of a data directory.
//!
//! This crate does not interpret the stored data: `wal` and `state` define their own tables.
//!
//! # Assumptions about the disk
//!
//! A sector of 512 bytes is written atomically. Synced data survives a power loss, and a new or
//! renamed file does once its directory is synced. Unsynced writes may be lost in any order, and
//! stored sectors may change or become unreadable, so everything is checked when it is read.

pub mod blocking;
pub mod bulk;
pub mod bus_error;
pub mod descriptors;
pub mod device;
pub mod direct;
pub mod environment;
pub mod fault;
pub mod file;
pub mod lock;
pub mod machine;
pub mod malloc;
pub mod pages;
mod prefetch;
mod preload;
pub mod read;
mod read_ahead;
pub mod scratch;
pub mod sealed;

pub use bulk::BulkFile;
pub use environment::{Environment, FileUsage, Options, Replacement, Sync};
pub use fault::Fault;
pub use lock::DirectoryLock;
pub use prefetch::Prefetch;
pub use read_ahead::ReadAhead;
