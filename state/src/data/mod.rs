//! The state machine of a data group.
//!
//! A command must pass these checks, in order. The first one that fails determines its result.
//!
//! 1. The group serves the shard. This comes first, because a former owner must not respond from
//!    its dedup table.
//! 2. The request has not run before. If it has, the result is its first outcome.
//! 3. The collection is not fenced.
//! 4. The request's issue time is within bounds.
//! 5. If the command writes history, its entry has not used up its share of work.
//!
//! The command then runs, and its outcome is recorded. A rejected command changes nothing, is not
//! recorded, and does not affect the other commands in its entry.
//!
//! * `decision`: the effect of an operation on a row, as a pure function.
//! * `batch`: executes the commands of an entry.
//! * `slot`: looks up the row that a change replaces.
//! * `mutation`: changes user rows, and derives their system rows. `write`, `txn`, `lease`,
//!   `expiry` and `history` build on it.
//! * [`cost`]: estimates the disk space that a command takes.
//! * `sweep`: deletes the rows of dropped collections.
//! * `indexing`: builds the value index.
//! * [`moves`], [`export`], `import`: move shards to another group.
//! * `shard_time`: keeps a shard's TTLs correct in groups with different times.
//! * [`backup`]: exports whole shards, in the same parts as a move.
//! * `lifecycle`: the first entry of an added group, and the last entry of a closed one.
//! * `query`: serves reads of history, leases, locks and listings from a view.
//! * [`verify`]: checks that the tables are consistent with each other.
//!
//! # Invariants
//!
//! K1 (row checksums), K3 (counts), K4 (value index) and X1 (group time) are in `format`, K2
//! (versions) is in `rows`, and D1-D3 (exactly once) are in `dedup`.

pub mod backup;
pub(crate) mod batch;
pub mod by_revision;
pub mod cost;
pub(crate) mod decision;
mod expiry;
pub mod export;
pub(crate) mod floor;
pub(crate) mod history;
mod import;
pub(crate) mod indexing;
pub(crate) mod lease;
pub(crate) mod lifecycle;
mod listing;
mod load;
mod locks;
pub mod moves;
mod mutation;
mod query;
pub(crate) mod shard_time;
mod slot;
mod sort;
pub(crate) mod sweep;
pub(crate) mod txn;
pub mod verify;
mod work;
mod write;

#[cfg(test)]
mod tests;

/// How many rows a system step reads at once. This bounds the memory used by a step of any size.
const SLICE_ROWS: usize = 256;
