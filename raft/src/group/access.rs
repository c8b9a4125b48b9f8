//! Access: the way from this node to a group, whether it has a replica or not.

use std::sync::Arc;

use tokio::sync::watch;

use api::{GroupId, NodeId};

use crate::node::group::{Group, Leadership};
use crate::request::group_time::GroupTime;
use crate::request::remote::Remote;
use crate::request::writer::Writer;

/// The way to one group. Take it anew for each attempt: replicas move.
#[derive(Clone)]
pub(crate) enum Access {
    /// Through this node's replica.
    Local(Arc<Group>),
    /// Through those of others.
    Remote(Arc<Remote>),
}

impl Access {
    pub(super) fn gid(&self) -> GroupId {
        match self {
            Self::Local(group) => group.gid,
            Self::Remote(remote) => remote.gid,
        }
    }

    pub(super) fn writer(&self) -> &Arc<Writer> {
        match self {
            Self::Local(group) => &group.writer,
            Self::Remote(remote) => &remote.writer,
        }
    }

    pub(super) fn time(&self) -> &GroupTime {
        match self {
            Self::Local(group) => &group.time,
            Self::Remote(remote) => &remote.time,
        }
    }

    pub(crate) fn leadership(&self) -> &watch::Receiver<Leadership> {
        match self {
            Self::Local(group) => &group.leadership,
            Self::Remote(remote) => &remote.leadership,
        }
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.leadership().borrow().leader
    }

    /// Whether the replica has left this node, or the group has ended. The node goes on.
    pub(super) fn is_closed(&self) -> bool {
        match self {
            Self::Local(group) => group.is_closed(),
            Self::Remote(remote) => remote.has_ended(),
        }
    }
}
