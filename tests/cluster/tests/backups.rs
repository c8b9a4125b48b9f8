//! Tests scheduled backups, restores from their destinations, and the repair of mistakes.

mod collection;
mod restore;
pub(crate) mod undo;
