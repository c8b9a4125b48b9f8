//! The operator's view of an upgrade that can still be undone, and of its end.

use serde::{Deserialize, Serialize};

/// An upgrade that all nodes have, but whose cluster version is not in use yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct OpenUpgrade {
    /// The release to which the nodes can go back, such as `0.6.0`.
    pub previous_release: String,
    /// When the upgrade finishes by itself, in milliseconds since 1970. `None` means never.
    pub finishes_ms: Option<u64>,
}

/// The response to a request that finishes an upgrade.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct FinishedUpgrade {
    /// The cluster version before the request.
    pub previous_level: u32,
    /// The cluster version after the request. It is the same if there was nothing to finish.
    pub level: u32,
    /// If true, nothing was changed, and `level` shows what would be done.
    pub dry_run: bool,
}
