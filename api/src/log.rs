//! The contents of Raft log entries and of their results, with their stable encodings.
//!
//! Every replica must decode and apply these in the same way, so a new variant needs a new
//! [cluster version](crate::version).
//!
//! # Invariants
//!
//! * A1: an encoding decodes to exactly what was encoded, or not at all. An unknown version or tag
//!   is an error, and is never skipped.

pub mod action;
pub mod author;
pub mod codec;
pub mod command;
pub mod encode;
pub mod load;
pub mod meta;
pub mod moves;
pub mod outcome;
pub mod payload;
pub mod replay;
pub mod reshard;
pub mod topology;
pub mod txn;
