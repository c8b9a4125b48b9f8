//! Decides what a node accepts at any amount of free disk space.
//!
//! Other crates measure the disk, estimate the cost of commands, and ask [`Space`].
//!
//! * `shares` has the table: the free space at which each kind of [`Work`] stops.
//! * `budgets` derives a node's budgets from one measurement, and `history` its limit on history.
//! * `admission` spends those budgets, and `usage` remembers what was spent since.
//! * `peers` has the budgets of the other voters, because a write needs space on a majority.
//! * `ids` limits the request ids of each tenant, and [`maps`] the data in each LMDB map.
//!
//! # Invariants
//!
//! * SPACE-1: a node's own work never takes its disk below half of its floor.
//! * SPACE-2: writes never take the space for deletes. They leave a majority an eighth of the
//!   recovery space, and enough to end the largest lease of each group.
//!
//! Space is taken by log entries, and by files that copy a state, such as snapshots and backups. A
//! replica takes an entry only if the free space that it has measured, less the cost of all that
//! the measurement may have missed, is above the limit for that entry. A file is measured as it
//! grows, and is given up at its limit. So the work that was admitted last has left its own limit
//! free, and no limit is below half of the floor (SPACE-1). The leader applies the same test to a
//! majority, and the lowest limit for writes is an eighth above the one for deletes, plus the
//! leases (SPACE-2).
//!
//! A full disk therefore has a way back. Deletes take a quarter of the remaining space at a time,
//! and wait for their history to be trimmed. What they free then counts as space for writes, even
//! though it stays inside a state's file.
//!
//! The proof assumes that:
//!
//! * no other program takes the space, and any limit on it shows in `df`;
//! * estimates are upper bounds, and an entry's cost shows in the second measurement after it;
//! * entries that add no data, such as renewals, trims and drops, take no lasting space. They have
//!   no estimate, and a leader does not test them, because they are the way back;
//! * no shrink starts below the floor, where it may briefly take half of what is left;
//! * the gap below each limit absorbs what is admitted at the same moment: the rest of a batch, the
//!   writes of other leaders, and the deletes of a follower's other groups.
//!
//! If one of these fails, a write may find the disk full. Nothing is lost then: a checkpoint waits
//! for space, and after any other write the node restarts and waits.

mod admission;
mod budgets;
mod cost;
mod history;
mod ids;
pub mod maps;
mod peers;
mod shares;
mod usage;

pub use admission::Space;
pub use budgets::DiskReport;
pub use cost::{DELETE_BYTES_MAX, DeleteCost, SpaceBudget, WriteCost};
pub use ids::{IdBudget, IdSpace, NewId};
pub use peers::Disks;
pub use shares::{Thresholds, Work};
pub use usage::{Histories, Usage};
