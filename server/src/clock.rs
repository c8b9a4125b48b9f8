//! This machine's wall clock, for reports. The result of a request depends on the cluster's time.

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the Unix time in milliseconds, or 0 if the clock is set before 1970.
pub(crate) fn now_ms() -> u64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the Unix time in seconds, as metrics report it.
pub(crate) fn now_seconds() -> f64 {
    now_ms() as f64 / 1e3
}
