//! Tests scheduled backups, restores from their destinations, and the repair of mistakes.

mod collection;
mod continuous;
mod lost_write;
mod replaced;
mod restore;
mod s3;
mod schedule;
pub(crate) mod undo;
