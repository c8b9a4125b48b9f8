//! The tables of a group's environment, and the encodings of their keys and values.
//!
//! `tables` names the LMDB databases, `key` and `row` encode rows, and `seal` adds a checksum to
//! all other values. Each of the remaining modules encodes one kind of record.
//! docs/internals/state-format.md has the byte layouts.

pub(crate) mod blob;
pub(crate) mod change;
pub mod counts;
pub mod fences;
pub(crate) mod index;
pub(crate) mod indexed;
pub(crate) mod key;
pub mod membership;
pub(crate) mod move_changes;
pub(crate) mod row;
pub(crate) mod seal;
pub(crate) mod shards;
pub(crate) mod system;
pub(crate) mod system_rows;
pub(crate) mod tables;
pub(crate) mod time;
