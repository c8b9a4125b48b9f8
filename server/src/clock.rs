//! Clock: this machine's time, for tokens and for the clients of streams.

use std::time::{SystemTime, UNIX_EPOCH};

/// Milliseconds since 1970. A clock before then is wrong anyway.
pub(crate) fn now_ms() -> u64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
}
