//! Gives requests access to a group, whether or not this node has a replica of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::watch;

use api::{GroupId, NodeId};

use crate::group::time::GroupTime;
use crate::group::writer::Writer;
use crate::group::{Group, Leadership};

/// The route to one group. Get a new one for each attempt, because replicas move.
#[derive(Clone)]
pub enum Access {
    /// The group is reached through this node's replica.
    Local(Arc<Group>),
    /// The group is reached through replicas on other nodes.
    Remote(Arc<Remote>),
}

impl Access {
    pub(crate) fn gid(&self) -> GroupId {
        match self {
            Self::Local(group) => group.gid,
            Self::Remote(remote) => remote.gid,
        }
    }

    pub(crate) fn writer(&self) -> &Arc<Writer> {
        match self {
            Self::Local(group) => &group.writer,
            Self::Remote(remote) => &remote.writer,
        }
    }

    pub(crate) fn time(&self) -> &GroupTime {
        match self {
            Self::Local(group) => &group.time,
            Self::Remote(remote) => &remote.time,
        }
    }

    /// Returns a watch on the group's leadership.
    pub fn leadership(&self) -> &watch::Receiver<Leadership> {
        match self {
            Self::Local(group) => &group.leadership,
            Self::Remote(remote) => &remote.leadership,
        }
    }

    /// Returns the group's leader, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.leadership().borrow().leader
    }

    /// Whether the next attempt takes another route, because this one is closed or bypassed.
    pub(crate) fn is_outdated(&self) -> bool {
        match self {
            Self::Local(group) => group.is_out_of_service(),
            Self::Remote(remote) => remote.has_ended(),
        }
    }
}

/// A group that is reached through other nodes.
pub struct Remote {
    pub(crate) gid: GroupId,
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// Batches this node's writes to the group.
    pub writer: Arc<Writer>,
    pub(crate) time: GroupTime,
    pub(crate) state_bytes: AtomicU64,
    pub(crate) ended: AtomicBool,
}

impl Remote {
    pub(crate) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::SeqCst)
    }

    /// Returns the size of the group's state, as last reported by a voter.
    pub fn state_bytes(&self) -> u64 {
        self.state_bytes.load(Ordering::Relaxed)
    }
}
