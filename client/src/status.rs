//! Status: what does each node know of the cluster?
//!
//! Every endpoint is asked once and speaks for itself: the differences between
//! the nodes' answers are what one looks for. A proxy answers with whichever
//! node it picks.

pub use api::status::{
    AuthStatus, Diagnostics, ELECTIONS_WINDOW, GroupStatus, NodeStatus, PeerLatency, ReplicaState,
    ReplicaStatus, SnapshotStatus, Status, StorageStatus,
};

use crate::error::Error;

/// What an endpoint said when it was asked for the status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The endpoint, as `https://host:port`.
    pub endpoint: String,
    /// What it said, or why it said nothing.
    pub status: Result<Status, Error>,
}
