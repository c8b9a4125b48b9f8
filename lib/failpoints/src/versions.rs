//! Lets a test upgrade a cluster between two cluster versions, with only this build.

use std::sync::LazyLock;

use crate::ARMED;

/// Returns `normal`, unless `RDB_SUPPORTED_VERSION` makes the node report an older release.
pub fn supported(normal: u32) -> u32 {
    static CHOSEN: LazyLock<Option<u32>> = LazyLock::new(|| read("RDB_SUPPORTED_VERSION"));
    if ARMED { CHOSEN.unwrap_or(normal) } else { normal }
}

/// Returns `normal`, unless `RDB_RISES_AT_ONCE_MAX` makes a lower version wait too.
pub fn rises_at_once_max(normal: u32) -> u32 {
    static CHOSEN: LazyLock<Option<u32>> = LazyLock::new(|| read("RDB_RISES_AT_ONCE_MAX"));
    if ARMED { CHOSEN.unwrap_or(normal) } else { normal }
}

fn read(variable: &str) -> Option<u32> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable}: `{text}` is not a cluster version")))
}
