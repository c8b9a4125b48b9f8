//! A group's directory: its layout, how its files are synced, and the crash points in between.

pub mod flush;
pub(crate) mod folder;
pub mod source;
pub(crate) mod step;
