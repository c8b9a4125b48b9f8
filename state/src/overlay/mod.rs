//! Tables and transactions that keep their changes in memory, in front of LMDB.
//!
//! A synced LMDB commit is slow, and rewrites every page that it touches. So changes collect in a
//! [`Layer`], which readers can share at once, and which a checkpoint later writes in one commit.
//!
//! A transaction reads three levels: the *active* layer, the *frozen* layer that a checkpoint is
//! writing, and the *base*, which is an LMDB transaction. A *direct* transaction has no layers, and
//! writes to LMDB itself.
//!
//! The base of the largest table includes a [`Memtable`], which saves checkpoints most page writes.
//!
//! # Invariants
//!
//! * G7: every call but [`Table::stat`] has the same result as on plain LMDB, wherever layers end.
//! * G8: a layer over a base that already contains it changes nothing. A reader therefore need not
//!   know whether the frozen layer's checkpoint has committed.

mod base;
mod filtered_map;
pub(crate) mod key;
mod layer;
pub(crate) mod memtable;
mod range;
pub(crate) mod seal;
mod table;
#[cfg(test)]
mod tests;
mod txn;

pub(crate) use base::{Gap, require};
pub(crate) use key::Key;
pub(crate) use layer::{Layer, Layers};
pub(crate) use memtable::Memtable;
pub(crate) use range::Range;
pub(crate) use table::Table;
pub(crate) use txn::{Finished, RoTxn, RwTxn, Spill};

/// One of LMDB's named databases.
type Database = heed::Database<heed::types::Bytes, heed::types::Bytes>;

/// A key and its value.
pub(crate) type Pair<'t> = (&'t [u8], &'t [u8]);
