//! Decides what a node accepts at any amount of free disk space.

mod admission;
mod cost;
#[expect(missing_docs, reason = "the router's own types")]
pub mod deleted_values;
mod history;
#[expect(missing_docs, reason = "the router's own types")]
pub mod ids;
pub mod maps;
pub mod peers;
mod shares;
mod usage;

pub use admission::{Histories, Space};
pub use cost::{DELETE_BYTES_MAX, DeleteCost, WriteCost};
pub use peers::DiskReport;
pub use shares::{SpaceBudget, Thresholds};
pub use usage::Usage;
