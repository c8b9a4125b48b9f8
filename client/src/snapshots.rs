//! Snapshots: asks each endpoint's node to take some.
//!
//! Every endpoint is asked once. Behind a proxy that asks one node, and the
//! answer says which. A node answers before it takes the snapshots; they are
//! there when its status says so.

#[doc(hidden)]
pub use api::snapshot::Noted;
pub use api::snapshot::{Goal, SnapshotRequested};

use crate::error::Error;

/// What an endpoint said when it was asked for snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Asked {
    /// The endpoint, as `https://host:port`.
    pub endpoint: String,
    /// What will be taken, or why nothing will.
    pub noted: Result<SnapshotRequested, Error>,
}
