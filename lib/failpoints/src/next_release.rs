//! Lets this build play the next release, so that tests can finish an upgrade to it.

use std::sync::LazyLock;

use crate::ARMED;

/// Whether `RDB_NEXT_RELEASE` makes the node support one more cluster version.
pub fn is_active() -> bool {
    static IS_SET: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os("RDB_NEXT_RELEASE").is_some());
    ARMED && *IS_SET
}
