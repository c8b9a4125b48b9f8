//! Text formats that `rdb` and `rdbctl` share, so that both read and print them the same way.
//!
//! * [`duration`] and [`size`] parse and format values such as `250ms` and `64MiB`.
//! * [`table`] aligns columns.
//! * [`progress`] reports the progress of a long operation.
//!
//! This crate does no I/O. Each program checks its own bounds and has its own error messages.

pub mod duration;
pub mod progress;
pub mod size;
pub mod table;
mod units;
