//! Stores, lists and prunes the files of continuous backups, which are in `CLUSTER/log/`.
//!
//! A [`Segment`] has the entries that all groups have committed between two times, and a [`Base`]
//! has a copy of every group's state. A base, and the segments that follow it without a gap, can
//! restore any instant up to their end. Names alone show these [periods](Period), so a listing
//! needs no key.
//!
//! The segments of a *series* continue each other. A new series begins, with a new base, if entries
//! were purged before they were archived, if the clocks were set back, or if the keys have changed.
//!
//! * `names`: the names of the files.
//! * `file`: their format, and `writer` stores one.
//! * `catalogue`: lists them, finds the periods, and deletes expired ones.
//! * `replay`: chooses the instant of a restore, and fetches its files.
//!
//! This crate does not interpret entries or states.

mod catalogue;
mod file;
mod names;
mod replay;
#[cfg(test)]
mod tests;
mod writer;

pub use catalogue::{Catalogue, Period, Resumed, resume};
pub use file::{Frame, GroupEnd, GroupEnds, LogFile};
pub use names::{Base, Segment};
pub use replay::{Plan, Replay};
pub use writer::{LogWriter, mark_ready};
