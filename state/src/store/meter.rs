//! Meter: what a store measures of its own work.

use api::meter::{Counter, DurationHistogram};

/// What was done to one group's state since it was opened.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    /// Transactions of applied entries.
    pub(crate) apply: DurationHistogram,
    /// Snapshots built.
    pub(crate) build: DurationHistogram,
    /// Snapshots installed, from the first look at the file to the new state.
    pub(crate) install: DurationHistogram,
    /// Snapshots that were not built because the disk is nearly full.
    pub(crate) builds_deferred: Counter,
}
