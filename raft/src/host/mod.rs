//! The machine that a node runs on: its clock and its disk.
//!
//! [`clock`] and [`storage`] are traits that the simulation replaces. [`space`] decides whether a
//! write fits, from the free space on the nodes' [`disks`] and in LMDB's [`maps`]. It goes by
//! the [`usage`] of the data files, limits history by [`history_limit`], and keeps
//! [`recovery_space`] for deletes.

pub mod clock;
pub mod disks;
pub mod history_limit;
pub mod maps;
pub mod recovery_space;
pub mod space;
pub mod storage;
pub mod usage;
