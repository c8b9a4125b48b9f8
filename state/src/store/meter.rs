//! The metrics that a store collects.

use runtime::meter::{Counter, DurationHistogram};

/// The metrics of one group's state since it was opened.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    /// The duration of transactions that apply entries.
    pub(crate) apply: DurationHistogram,
    /// The duration of commits to LMDB.
    pub(crate) commit: DurationHistogram,
    /// The duration of snapshot builds.
    pub(crate) build: DurationHistogram,
    /// The duration of snapshot installs, from first reading the file until the new state is
    /// visible.
    pub(crate) install: DurationHistogram,
    /// The number of snapshot builds that were deferred because the disk is nearly full.
    pub(crate) builds_deferred: Counter,
}
