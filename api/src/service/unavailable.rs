//! The errors that a node returns when it cannot serve a call now.
//!
//! Every variant except [`Unavailable::Unknown`] guarantees that nothing was proposed. A call that
//! loses its leader or its node *after* it was proposed fails with `Unknown`.

use std::time::Duration;

use crate::id::{GroupId, NodeId};
use crate::service::ErrorCode;

/// Why a node cannot serve a call now. Each variant says what should happen next.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    /// This node knows of no leader for the group. The client should retry soon.
    #[error("no leader available for group {group}")]
    NoLeader {
        /// The group.
        group: GroupId,
    },

    /// Another node leads the group. The router forwards the call to it.
    #[error("group {group} is led by another node")]
    NotLeader {
        /// The group.
        group: GroupId,
        /// The group's leader, if this node knows it.
        leader: Option<NodeId>,
    },

    /// A queue is full. The client should back off.
    #[error("group {group} is busy: its queue is full")]
    Busy {
        /// The group.
        group: GroupId,
    },

    /// The deadline passed while the call was still queued. The client should retry.
    #[error("group {group} did not accept the request within {waited:?}")]
    Expired {
        /// The group.
        group: GroupId,
        /// How long the call waited.
        waited: Duration,
    },

    /// The group did not respond in time. A write may still take effect, so it is only safe to
    /// retry with the same request id.
    #[error("outcome unknown: group {group} did not respond within {waited:?}")]
    Unknown {
        /// The group.
        group: GroupId,
        /// How long the call waited.
        waited: Duration,
    },

    /// No majority of the voters has enough free disk space for writes. The operator must free
    /// some. Reads and deletes still work.
    #[error("disk nearly full: {free_bytes} bytes free, writes need {reserve_bytes}")]
    DiskFull {
        /// The free space in the data directory of one node that is short of it.
        free_bytes: u64,
        /// The free space that writes require on that node.
        reserve_bytes: u64,
    },

    /// A delete or a large transaction writes history and copies pages before it frees any, and no
    /// majority of the voters has the space for that. The client should change fewer rows at once.
    #[error(
        "disk nearly full: this request needs more space than is free; change fewer rows at once, \
         as `rdbctl del --prefix` does, or drop a collection; if one row fails too, free disk space"
    )]
    NoSpaceForRequest,

    /// The log or a state has almost filled its LMDB map. The operator must raise
    /// `storage.map_size` on every node. Reads and deletes still work.
    #[error("map nearly full: {used_bytes} of {map_bytes} bytes; raise storage.map_size")]
    MapFull {
        /// The bytes that are used in the fullest map.
        used_bytes: u64,
        /// The size limit of a map.
        map_bytes: u64,
    },

    /// The node is not part of a running cluster, or not yet.
    #[error("node not ready: {reason}")]
    NotReady {
        /// What the node is waiting for, and what the operator can do about it.
        reason: String,
    },

    /// The node is stopping. The client should try another one.
    #[error("node is stopping")]
    Stopping,
}

/// Whether a failed write may have taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    /// The write did not take effect, and never will.
    No,
    /// The write may have taken effect, or may still do so.
    Unknown,
}

impl Unavailable {
    /// Returns whether the failed write may have taken effect.
    pub fn applied(&self) -> Applied {
        match self {
            Self::Unknown { .. } => Applied::Unknown,
            Self::NoLeader { .. }
            | Self::NotLeader { .. }
            | Self::Busy { .. }
            | Self::Expired { .. }
            | Self::DiskFull { .. }
            | Self::NoSpaceForRequest
            | Self::MapFull { .. }
            | Self::NotReady { .. }
            | Self::Stopping => Applied::No,
        }
    }

    /// Returns whether the cause is a lack of space. Requests that need no space still work.
    pub fn is_out_of_space(&self) -> bool {
        matches!(self, Self::DiskFull { .. } | Self::NoSpaceForRequest | Self::MapFull { .. })
    }

    /// Returns the error's stable code, as used in responses, logs and metrics.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NoLeader { .. } => ErrorCode::NoLeader,
            Self::NotLeader { .. } => ErrorCode::NotLeader,
            Self::Busy { .. } => ErrorCode::Busy,
            Self::Expired { .. } => ErrorCode::Timeout,
            Self::Unknown { .. } => ErrorCode::OutcomeUnknown,
            Self::DiskFull { .. } | Self::NoSpaceForRequest => ErrorCode::DiskFull,
            Self::MapFull { .. } => ErrorCode::MapFull,
            Self::NotReady { .. } => ErrorCode::NotReady,
            Self::Stopping => ErrorCode::Stopping,
        }
    }
}
