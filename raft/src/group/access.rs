//! Access: the way from this node to a group, whether it has a replica or not.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::watch;

use api::{GroupId, NodeId};

use crate::group::time::GroupTime;
use crate::group::writer::Writer;
use crate::group::{Group, Leadership};

/// The way to one group. Take it anew for each attempt: replicas move.
#[derive(Clone)]
pub enum Access {
    /// Through this node's replica.
    Local(Arc<Group>),
    /// Through those of others.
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

    /// Who leads the group, now and later.
    pub fn leadership(&self) -> &watch::Receiver<Leadership> {
        match self {
            Self::Local(group) => &group.leadership,
            Self::Remote(remote) => &remote.leadership,
        }
    }

    /// Who leads the group, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.leadership().borrow().leader
    }

    /// Whether the replica has left this node, or the group has ended. The node goes on.
    pub(crate) fn is_closed(&self) -> bool {
        match self {
            Self::Local(group) => group.is_closed(),
            Self::Remote(remote) => remote.has_ended(),
        }
    }
}

/// A group elsewhere.
pub struct Remote {
    pub(crate) gid: GroupId,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) writer: Arc<Writer>,
    pub(crate) time: GroupTime,
    pub(crate) state_bytes: AtomicU64,
    pub(crate) ended: AtomicBool,
}

impl Remote {
    pub(crate) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::SeqCst)
    }

    /// The size of its state, as a voter told it last.
    pub fn state_bytes(&self) -> u64 {
        self.state_bytes.load(Ordering::Relaxed)
    }
}
