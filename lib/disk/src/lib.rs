//! Disk: opens LMDB environments, writes files so that they survive a crash,
//! and names what broke.
//!
//! * [`Environment`] is an open LMDB environment; opening one, and a system call in
//!   [`bulk`], are the only `unsafe` of the workspace.
//! * [`Fault`] says which operation on which path failed. A fault is never
//!   retried: whoever gets one stops the process.
//! * [`pages`] says whether a data file is what LMDB wrote, before LMDB reads it.
//! * [`sealed`] writes small files that show whether they are what was written.
//! * [`blocking`] says where work runs that waits for the disk.
//! * [`mod@file`] writes small files durably, [`bulk`] large ones beside a busy log.
//! * [`lock`] keeps a second process out.
//!
//! # What is assumed of a disk
//!
//! A sector of 512 bytes is written whole or not at all. Synced data survives a power loss; a
//! new or renamed file does once its directory is synced. Unsynced writes may be lost in any
//! order, and stored bits may flip, so everything is checked when it is read.
//!
//! # Not here
//!
//! What the bytes mean: `wal` and `state` know their own tables.

pub mod blocking;
pub mod bulk;
pub mod environment;
pub mod fault;
pub mod file;
pub mod lock;
pub mod machine;
pub mod pages;
pub mod sealed;

pub use bulk::BulkFile;
pub use environment::{Environment, Options, Sync};
pub use fault::Fault;
pub use lock::DirectoryLock;
