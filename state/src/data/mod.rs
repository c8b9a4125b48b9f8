//! Data: what a data group's log adds up to.
//!
//! A command is judged in this order, and the first "no" is its answer:
//!
//! 1. Does the group serve the shard? An old owner must not answer from memory.
//! 2. Did the request run before? Then that is the answer.
//! 3. Is the collection fenced?
//! 4. Is the request's issue time within bounds?
//!
//! Then it runs, and what it comes to is remembered. A rejected command changes
//! nothing, is not remembered, and does not hold up the others of its entry.
//!
//! * `decision`: what an operation does to a row; pure.
//! * `batch`: runs the commands of an entry.
//! * `sweep`: how the rows of dropped collections go away.
//! * `indexing`: how rows get into the value index.
//! * [`moves`], [`export`], `import`: how shards go to another group.
//! * [`backup`]: all of some shards, in the same parts.
//! * `lifecycle`: the first entry of an added group, and the last of a closed one.
//! * `index`, `indexed`, `shards`, [`counts`], [`fences`]: tables and their bytes.
//! * [`verify`]: whether the tables agree with each other.
//!
//! # Invariants
//!
//! K1 (row checks) in `row`, K2 (versions) in `row_table`, K3 (counts) in `counts`,
//! K4 (value index) in `index`, D1-D3 (exactly once) in `dedup`, X1 (group time)
//! in `time`.

pub mod backup;
pub(crate) mod batch;
pub mod counts;
pub(crate) mod decision;
pub mod export;
pub mod fences;
mod import;
pub(crate) mod index;
pub(crate) mod indexed;
pub(crate) mod indexing;
pub(crate) mod lifecycle;
pub mod moves;
pub(crate) mod shards;
pub(crate) mod sweep;
pub mod verify;

#[cfg(test)]
mod tests;

/// Rows that a system step looks up at once: bounds the memory of a step of any size.
const SLICE_ROWS: usize = 256;
