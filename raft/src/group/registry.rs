//! Switchboard: finds the group a peer's message is for, once there is one.
//!
//! The peer door opens before the node belongs to a cluster, so that nodes can
//! find each other. Until then every message but hello, adopt and join is refused.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use tonic::{Request, Status};

use api::wire::{BadMessage, peer};
use api::{GroupId, Member, NodeId};

use crate::group::Group;
use crate::group::view::Cluster;
use crate::transport::PeerName;

/// Finds groups for incoming messages. It has the cluster from when the node's groups are open
/// until the node stops.
#[derive(Default)]
pub struct GroupRegistry(pub(crate) ArcSwapOption<Cluster>);

impl GroupRegistry {
    /// The cluster, while its messages are taken.
    #[must_use]
    pub fn cluster(&self) -> Option<Arc<Cluster>> {
        self.0.load_full()
    }

    /// The group a message is for, if it comes from who it says and is for us.
    pub fn group<T>(
        &self,
        request: &Request<T>,
        route: impl FnOnce(&T) -> Option<&peer::Route>,
    ) -> Result<Arc<Group>, Status> {
        let name = peer_name(request)?;
        self.group_of(route(request.get_ref()), &name)
    }

    /// The same for one message of a stream whose connection showed `name`.
    pub fn group_of(
        &self,
        route: Option<&peer::Route>,
        name: &PeerName,
    ) -> Result<Arc<Group>, Status> {
        let no_cluster = || Status::failed_precondition("node has no cluster yet");
        let cluster = self.cluster().ok_or_else(no_cluster)?;
        let gid = check(&cluster, route, &name.0).map_err(Status::permission_denied)?;
        let not_here = |_| Status::failed_precondition(format!("group {gid} is not here"));
        cluster.group(gid).map_err(not_here)
    }
}

/// The group of a message that is for this node, and from the member that the certificate names.
fn check(cluster: &Cluster, route: Option<&peer::Route>, shown: &str) -> Result<GroupId, String> {
    let route = route.ok_or("message has no route")?;
    if route.cluster != cluster.id.0.as_slice() {
        return Err(format!("message is for cluster {}", hex::encode(&route.cluster)));
    }
    if route.to != cluster.me.0 {
        return Err(format!("message is for node {}", route.to));
    }
    let (view, gid, from) = (cluster.view(), GroupId(route.group), NodeId(route.from));
    // openraft would give its vote to a node that was removed.
    match view.nodes.get(&from) {
        None => Err(format!("message is from node {from}, which is no member")),
        Some(Member { name, .. }) if name != shown => {
            Err(format!("message says it is from {name}, but the certificate says {shown}"))
        }
        Some(_) => Ok(gid),
    }
}

/// The name that the connection of this request showed.
pub fn peer_name<T>(request: &Request<T>) -> Result<PeerName, Status> {
    let name = request.extensions().get::<PeerName>();
    name.cloned().ok_or(Status::permission_denied("connection showed no certificate"))
}

/// A message that is not whole is refused before it reaches Raft.
#[must_use]
pub fn refuse(bad: &BadMessage) -> Status {
    Status::invalid_argument(bad.to_string())
}
