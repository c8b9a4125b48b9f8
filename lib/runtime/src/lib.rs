//! What the layers of a running node share. None of it is part of a stored or wire format.
//!
//! * [`memory`] divides the node's limit into [`budget`]s, and an [`account`] charges one request.
//! * [`meter`] has counters and histograms, and [`throttle`] limits the rate of a log message.
//! * [`detached`] tells a call that its client has left.

pub mod account;
pub mod budget;
pub mod detached;
pub mod memory;
pub mod meter;
pub mod throttle;
