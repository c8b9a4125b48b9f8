//! Formats and flags that `rdb` and `rdbctl` share, so that both programs treat them alike.
//!
//! * [`duration`] and [`size`] parse and format values such as `250ms` and `64MiB`.
//! * [`backup`] has the flags that choose a backup.
//! * [`table`] aligns columns, and [`terminal`] escapes control characters.
//! * [`exit`] has the exit codes.
//! * [`progress`] reports the progress of a long operation.
//! * [`optimization`] says when a build is slow, and [`tilde`] when a path is not what it seems.
//!
//! Only [`backup`] does I/O. Each program checks its own bounds and has its own error messages.

pub mod backup;
pub mod duration;
pub mod exit;
pub mod optimization;
pub mod progress;
pub mod size;
pub mod table;
pub mod terminal;
pub mod tilde;
mod units;
