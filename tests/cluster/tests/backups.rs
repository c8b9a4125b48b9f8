//! Tests scheduled backups, restores from their destinations, and the repair of mistakes.

mod collection;
pub(crate) mod undo;
