//! Small utilities that every process uses. None of them is part of a stored or wire format.

pub mod account;
pub mod budget;
pub mod detached;
pub mod exit;
pub mod memory;
pub mod meter;
pub mod metrics;
pub mod size;
pub mod terminal;
pub mod throttle;
