//! Text formats that `rdb` and `rdbctl` share, so that both read and print them the same way.
//!
//! * [`duration`] and [`size`] parse and format values such as `250ms` and `64MiB`.
//! * [`table`] aligns columns.
//! * [`progress`] reports how far a long operation is.
//!
//! This crate does no I/O. Each program checks its own bounds and words its own errors.

pub mod duration;
pub mod progress;
pub mod size;
pub mod table;
mod units;
