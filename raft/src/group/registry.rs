//! Finds the group that a peer's message is for, and checks the sender.
//!
//! The peer listener starts before the node belongs to a cluster, so that nodes can find each
//! other. Until the groups are open, every request for a group is rejected.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use tonic::{Request, Status};

use api::wire::{BadMessage, peer};
use api::{GroupId, Member, NodeId};

use crate::group::Group;
use crate::group::view::Cluster;
use crate::transport::{Connection, PeerName};

/// Finds groups for incoming messages. It holds the cluster from when the node's groups are open
/// until the node stops.
#[derive(Default)]
pub struct GroupRegistry(ArcSwapOption<Cluster>);

impl GroupRegistry {
    /// Accepts messages for the cluster's groups from now on, or with `None` no longer.
    pub fn set(&self, cluster: Option<Arc<Cluster>>) {
        self.0.store(cluster);
    }

    /// Returns the cluster, while this node accepts messages for its groups.
    pub fn cluster(&self) -> Option<Arc<Cluster>> {
        self.0.load_full()
    }

    /// Returns the group that a request is for. Fails unless the request is addressed to this node
    /// and its sender matches the connection's certificate.
    pub fn group<T>(
        &self,
        request: &Request<T>,
        route: impl FnOnce(&T) -> Option<&peer::Route>,
    ) -> Result<Arc<Group>, Status> {
        let name = peer_name(request)?;
        self.group_of(route(request.get_ref()), &name)
    }

    /// Like [`group`](Self::group), for one message of a stream whose certificate has `name`.
    pub fn group_of(
        &self,
        route: Option<&peer::Route>,
        name: &PeerName,
    ) -> Result<Arc<Group>, Status> {
        let no_cluster = || Status::failed_precondition("node has no cluster yet");
        let cluster = self.cluster().ok_or_else(no_cluster)?;
        let gid = check_route(&cluster, route, &name.0).map_err(Status::permission_denied)?;
        if route.is_some_and(|route| !cluster.admits(NodeId(route.from), route.process)) {
            return Err(Status::permission_denied("the sender's start has not been recorded"));
        }
        let not_here = |_| Status::failed_precondition(format!("group {gid} is not on this node"));
        cluster.group(gid).map_err(not_here)
    }
}

/// Checks that a message is for this node and from the member that the certificate names. Returns
/// the message's group.
pub fn check_route(
    cluster: &Cluster,
    route: Option<&peer::Route>,
    certified: &str,
) -> Result<GroupId, String> {
    let route = route.ok_or("message has no route")?;
    if route.cluster != cluster.id.0.as_slice() {
        return Err(format!("message is for cluster {}", hex::encode(&route.cluster)));
    }
    if route.to != cluster.me.0 {
        return Err(format!("message is for node {}", route.to));
    }

    let view = cluster.view();
    let gid = GroupId(route.group);
    let from = NodeId(route.from);
    // openraft would grant its vote to a node that was removed.
    match view.nodes.get(&from) {
        None => Err(format!("message is from node {from}, which is not a member")),
        Some(Member { name, .. }) if name != certified => {
            Err(format!("message says it is from {name}, but the certificate says {certified}"))
        }
        Some(_) if view.peers.get(&from).is_some_and(|peer| peer.contact.is_too_old()) => {
            Err(format!("message is from {certified}, whose release is too old"))
        }
        Some(_) => Ok(gid),
    }
}

/// Returns the node name in the certificate of the request's connection.
pub fn peer_name<T>(request: &Request<T>) -> Result<PeerName, Status> {
    Ok(connection(request)?.name.clone())
}

/// Returns the connection that a request came on.
pub fn connection<T>(request: &Request<T>) -> Result<&Connection, Status> {
    let no_certificate = || Status::permission_denied("connection has no client certificate");
    request.extensions().get().ok_or_else(no_certificate)
}

/// Builds the status that rejects a malformed message before it reaches Raft.
pub fn reject(bad: &BadMessage) -> Status {
    Status::invalid_argument(bad.to_string())
}
