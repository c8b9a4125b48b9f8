//! This node's view of the cluster's nodes and groups.
//!
//! The nodes come from the newest topology that this node has persisted, which it got from the meta
//! group or from a hello. Each open group contributes its own membership. Every change publishes a
//! new [`View`]. Hold one only for a single step or attempt, because a view keeps its groups' files
//! from being reopened.
//!
//! A view may lag, so read quorums get the membership from openraft's core instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use api::majority::{self, Voters};
use api::service::RequestError;
use api::topology::{Phase, State, Topology};
use api::wire::peer;
use api::{ClusterId, GroupId, Incarnation, Member, NodeId, Unavailable};
use state::MetaView;

use crate::consensus::StoredMembership;
use crate::group::Group;
use crate::group::access::Access;
use crate::group::access::Remote;
use crate::identity::Adopted;
use crate::identity::registry::{Registry, is_same_incarnation};
use crate::transport::latency::Latency;
use crate::transport::peers::{Peer, Peers};
use fitness::ProgressReport;
use fitness::Standing;

/// This node's cluster, and its newest view of it.
pub struct Cluster {
    /// The cluster's id.
    pub id: ClusterId,
    /// This node's id.
    pub me: NodeId,
    /// Why the node must stop, once a replica has found that it lost acknowledged entries.
    pub lost_entries: watch::Sender<Option<String>>,
    /// The first index of each group that is not archived, if this node archives logs. They keep
    /// their entries from there on while the disk allows it, and all if they are not listed.
    pub unarchived: watch::Sender<Option<BTreeMap<GroupId, u64>>>,
    /// `None` in a tool that only fetches from the nodes.
    registry: Option<Arc<Registry>>,
    peers: Arc<Peers>,
    view: watch::Sender<Arc<View>>,
}

/// The cluster at one moment.
#[derive(Clone, Default)]
pub struct View {
    /// The nodes and replicas, as decided by the meta group.
    pub topology: Arc<Topology>,
    /// The routes to data groups that work without a local replica.
    pub remotes: BTreeMap<GroupId, Arc<Remote>>,
    /// The groups that are open here.
    pub groups: BTreeMap<GroupId, Arc<Group>>,
    /// The effective memberships of the open groups.
    pub memberships: BTreeMap<GroupId, Arc<StoredMembership>>,
    /// What follows from this node's stalls.
    pub standing: Standing,
    /// Derived: the nodes in the topology and in the memberships, except removed ones. A group may
    /// have a new member before this node's topology does.
    pub nodes: BTreeMap<NodeId, Member>,
    /// Derived: the connections to all of those nodes whose name differs from this node's.
    pub peers: BTreeMap<NodeId, Arc<Peer>>,
}

impl Cluster {
    /// Creates the cluster from the stored identity, with no group open.
    pub fn new(adopted: &Adopted, peers: Arc<Peers>) -> Self {
        let cluster = Self {
            id: adopted.cluster_id,
            me: adopted.node_id,
            lost_entries: watch::Sender::default(),
            unarchived: watch::Sender::default(),
            registry: None,
            peers,
            view: watch::Sender::default(),
        };
        cluster.update(|view| view.topology = Arc::new(adopted.topology()));
        cluster
    }

    /// Makes messages name this process, and rejects those of processes that `registry` lacks.
    pub fn with_registry(self, registry: Arc<Registry>) -> Self {
        Self { registry: Some(registry), ..self }
    }

    /// Whether this process may speak for a member (I7). The process 0 is not known.
    pub(crate) fn admits(&self, id: NodeId, process: u64) -> bool {
        let Some(registry) = self.registry.as_ref().filter(|_| process != 0) else { return true };
        let incarnation = self.view.borrow().nodes.get(&id).map(|member| member.incarnation);
        incarnation.is_some_and(|incarnation| registry.admits(incarnation, process))
    }

    /// The newest view.
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.borrow())
    }

    /// Returns a watch on the view.
    pub fn subscribe(&self) -> watch::Receiver<Arc<View>> {
        self.view.subscribe()
    }

    /// Waits until this node may not serve the group, and returns the error for its requests.
    pub(crate) async fn fault(&self, group: GroupId) -> Unavailable {
        let mut views = self.subscribe();
        loop {
            let checked = views.borrow_and_update().standing.check_replica(group);
            if let Err(error) = checked {
                return error;
            }
            views.changed().await.expect("`self` owns the sender");
        }
    }

    /// Applies `change` to the view, recomputes the derived fields, and publishes the result.
    pub(crate) fn update(&self, change: impl FnOnce(&mut View)) {
        self.view.send_modify(|view| {
            let view = Arc::make_mut(view);
            change(view);

            let members = view.memberships.values().flat_map(|membership| membership.nodes());
            let nodes = members.map(|(id, node)| (*id, node)).chain(view.topology.members());
            let nodes = nodes.filter(|(id, _)| view.topology.state(*id) != Some(State::Removed));
            view.nodes = nodes.map(|(id, node)| (id, node.clone())).collect();

            let others = view.nodes.iter().filter(|(_, node)| node.name != self.peers.own_name());
            let peers = others.map(|(id, node)| {
                let peer = self.peers.register(&node.name);
                // Never take the address from a membership, where it cannot be changed safely.
                if let Some((_, newest)) = view.topology.named(&node.name) {
                    peer.set_registered(&newest.member.peer);
                }
                (*id, peer)
            });
            view.peers = peers.collect();
        });
    }

    /// Publishes this node's new standing.
    pub fn set_standing(&self, standing: Standing) {
        self.update(|view| view.standing = standing);
    }

    /// Publishes a topology that this node has persisted, unless it has a newer one already.
    pub fn set_topology(&self, topology: Arc<Topology>) {
        self.update(|view| {
            if topology.version > view.topology.version {
                view.topology = topology;
            }
        });
    }

    /// Drops all groups and routes. They hold the cluster, so they would never be freed otherwise.
    pub fn clear(&self) {
        self.update(|view| {
            view.groups.clear();
            view.remotes.clear();
        });
    }

    /// Calls `start` once for each of the `initial` groups, and then once for each other group that
    /// appears in the topology. It runs as long as the cluster is open.
    pub async fn for_each_group(&self, initial: BTreeSet<GroupId>, start: impl Fn(GroupId)) {
        let mut started = initial;
        let mut views = self.subscribe();
        started.iter().copied().for_each(&start);
        views.mark_changed();
        while views.changed().await.is_ok() {
            let topology = self.topology();
            started.retain(|gid| !topology.has_ended(*gid));
            topology.groups.keys().copied().filter(|gid| started.insert(*gid)).for_each(&start);
        }
    }

    /// The newest topology.
    pub fn topology(&self) -> Arc<Topology> {
        Arc::clone(&self.view.borrow().topology)
    }

    /// Whether `id` is this node, or a node that responded to the most recent hello.
    pub fn is_reachable(&self, id: NodeId) -> bool {
        id == self.me || self.view().hello_response(id).is_some()
    }

    /// Whether a node responds, but with a release that is too old to take part.
    pub fn runs_too_old_release(&self, id: NodeId) -> bool {
        self.view().peers.get(&id).is_some_and(|peer| peer.contact.runs_too_old_release())
    }

    /// The round trip and the clock offset to another node. `None` for this node, and for one
    /// that is unreachable or not measured yet.
    pub fn latency(&self, id: NodeId) -> Option<Latency> {
        self.peer(id).filter(|_| self.is_reachable(id))?.contact.latency()
    }

    /// The longest round trip between reachable nodes; zero on a local network. A timeout adds it
    /// once for each round trip that its operation may take.
    pub fn round_trip(&self) -> Duration {
        self.peers.round_trips().cluster
    }

    /// Returns the round trip from this node to the group's `leader` and to a majority of its
    /// voters, whichever is longer. It is zero on a local network, even if a minority is distant.
    pub(crate) fn distance(&self, group: GroupId, leader: Option<NodeId>) -> Duration {
        if self.round_trip().is_zero() {
            return Duration::ZERO;
        }
        let to = |id| self.peer(id).map_or(Duration::ZERO, |peer| peer.contact.distance());
        let to_majority = |voters: &BTreeSet<NodeId>| {
            let reachable = voters.iter().copied().filter(|id| self.is_reachable(*id));
            let mut distances: Vec<_> = reachable.map(to).collect();
            distances.sort_unstable();
            distances.get(majority::size(voters.len()) - 1).copied()
        };
        let view = self.view();
        let distances = view.voters(group).iter().filter_map(to_majority).chain(leader.map(to));
        distances.max().unwrap_or_default()
    }

    /// Returns the names of the nodes that keep the cluster below this cluster version, because
    /// they are unreachable or do not report support for it.
    pub fn outdated(&self, version: u32) -> Vec<String> {
        let view = self.view();
        let is_old = |peer: &&Arc<Peer>| {
            view.topology.cluster_version < version
                && peer.contact.response().is_none_or(|hello| hello.level < version)
        };
        view.peers.values().filter(is_old).map(|peer| peer.name.clone()).collect()
    }

    /// Fails unless every node supports this cluster version.
    ///
    /// This says what the nodes can do, not what the cluster may write. A new format must wait
    /// for the version itself, because the nodes may still go back to the previous release.
    pub fn check_supported(&self, version: u32) -> Result<(), RequestError> {
        let nodes = self.outdated(version);
        if nodes.is_empty() { Ok(()) } else { Err(RequestError::UpgradePending { nodes }) }
    }

    /// Whether there are other nodes, and this one's seeds name none of them.
    pub fn has_lone_seeds(&self) -> bool {
        let view = self.view();
        let seeds = self.peers.seeds();
        !view.peers.is_empty() && !view.peers.values().any(|peer| seeds.contains_key(&peer.name))
    }

    /// Returns the removed nodes that have not joined again, but are still among this node's seeds
    /// or in `initial_members`.
    pub fn removed_seeds(&self, initial_members: &[String]) -> BTreeSet<String> {
        let topology = self.topology();
        let seeds = self.peers.seeds();
        let mut names: BTreeSet<_> =
            topology.nodes.values().map(|node| node.member.name.clone()).collect();
        names.retain(|name| seeds.contains_key(name) || initial_members.contains(name));

        for (_, member) in topology.members() {
            names.remove(&member.name);
        }
        names
    }

    /// Returns the route to a group, for one attempt of a request.
    pub fn access(&self, group: GroupId) -> Result<Access, Unavailable> {
        let view = self.view.borrow();
        let remote = || view.remotes.get(&group).cloned().map(Access::Remote);
        view.serving(group)
            .cloned()
            .map(Access::Local)
            .or_else(remote)
            .ok_or(Unavailable::NoLeader { group })
    }

    /// The group's replica, if it is open here.
    pub fn group(&self, group: GroupId) -> Result<Arc<Group>, Unavailable> {
        self.view.borrow().groups.get(&group).cloned().ok_or(Unavailable::NoLeader { group })
    }

    /// The groups that are open here.
    pub fn gids(&self) -> Vec<GroupId> {
        self.view().groups.keys().copied().collect()
    }

    /// Returns a watch on the catalogue and the shard map, as applied on this node.
    pub fn watch_meta(&self) -> Result<watch::Receiver<MetaView>, Unavailable> {
        self.group(GroupId::META)?
            .store
            .meta()
            .ok_or(Unavailable::NoLeader { group: GroupId::META })
    }

    /// Returns the catalogue and the shard map, as currently applied on this node.
    pub fn meta(&self) -> Result<MetaView, Unavailable> {
        let meta = self.group(GroupId::META)?.store.current_meta();
        meta.ok_or(Unavailable::NoLeader { group: GroupId::META })
    }

    /// Returns the catalogue and the shard map once this node has applied `config`. Fails after
    /// `waited`.
    pub async fn meta_from(&self, config: u64, waited: Duration) -> Result<MetaView, Unavailable> {
        let mut views = self.watch_meta()?;
        let reached = tokio::time::timeout(waited, views.wait_for(|meta| meta.config.0 >= config));
        let reached =
            reached.await.map_err(|_| Unavailable::Expired { group: GroupId::META, waited })?;
        reached.map(|meta| Arc::clone(&meta)).map_err(|_| Unavailable::Stopping)
    }

    /// Returns a group's leader, as far as this node knows.
    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.access(group).ok()?.leader()
    }

    /// Returns a group's leader for reports, unless it or its majority has fallen silent.
    ///
    /// Raft remembers a leader until a new term begins, and with pre-votes no term begins without a
    /// majority.
    pub fn live_leader(&self, gid: GroupId) -> Option<NodeId> {
        self.leader(gid).filter(|_| !self.view().standing.leaderless.contains(&gid))
    }

    /// The connections to another node, unless its release is too old to take part (UPGRADE-3).
    pub fn peer(&self, id: NodeId) -> Option<Arc<Peer>> {
        self.view.borrow().peers.get(&id).filter(|peer| !peer.contact.is_too_old()).cloned()
    }

    /// Returns a node's name, or `node <id>` if it is not known.
    pub fn name(&self, id: NodeId) -> String {
        let view = self.view.borrow();
        let node = view.nodes.get(&id).or_else(|| Some(&view.topology.nodes.get(&id)?.member));
        node.map_or_else(|| format!("node {id}"), |node| node.name.clone())
    }

    /// Returns the names of these nodes, separated by commas, for messages.
    pub fn names(&self, ids: &BTreeSet<NodeId>) -> String {
        ids.iter().map(|id| self.name(*id)).collect::<Vec<_>>().join(", ")
    }

    /// The route of a message from this node.
    pub fn route(&self, group: GroupId, to: NodeId) -> peer::Route {
        let process = self.registry.as_ref().map_or(0, |registry| registry.generation().process);
        peer::Route { process, ..peer::Route::between(self.id, group, self.me, to) }
    }
}

impl View {
    /// The groups that are open on this node.
    pub fn open_groups(&self) -> Vec<Arc<Group>> {
        self.groups.values().cloned().collect()
    }

    /// Returns a group's voter sets, which are empty until the group has a membership here.
    pub fn voters(&self, group: GroupId) -> &Voters {
        self.memberships.get(&group).map_or(&[], |membership| membership.get_joint_config())
    }

    /// Returns a node's response to the most recent hello, if it came from the incarnation that has
    /// this id.
    pub fn hello_response(&self, id: NodeId) -> Option<Arc<peer::HelloResponse>> {
        let hello = self.peers.get(&id)?.contact.response()?;
        let incarnation = Incarnation::try_from(&*hello.incarnation).ok()?;
        let is_member = is_same_incarnation(incarnation, self.nodes.get(&id)?.incarnation);
        is_member.then_some(hello)
    }

    /// Returns another node's progress report, if it is recent.
    pub fn report(&self, id: NodeId) -> Option<Arc<ProgressReport>> {
        self.peers.get(&id)?.contact.report(self.nodes.get(&id)?.incarnation)
    }

    /// Returns the group's local replica, if it is ready to serve requests.
    pub fn serving(&self, group: GroupId) -> Option<&Arc<Group>> {
        let replica = self.groups.get(&group).filter(|_| !self.standing.bypasses(group));
        replica.filter(|replica| group == GroupId::META || replica.has_caught_up())
    }

    /// The nodes that have the group's data.
    pub fn holders(&self, group: GroupId) -> BTreeSet<NodeId> {
        let placement = self.topology.groups.get(&group).into_iter();
        placement.flat_map(|placement| placement.nodes(|phase| phase == Phase::Ready)).collect()
    }

    /// Returns the open groups that `leader` leads, as far as this node knows.
    pub fn led_by(&self, leader: NodeId) -> Vec<Arc<Group>> {
        self.groups.values().filter(|group| group.leader() == Some(leader)).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::time::Duration;

    use parking_lot::Mutex;

    use super::*;
    use crate::consensus::Membership;
    use crate::transport::{BoxFuture, BoxStream, Incoming, Transport};

    /// A transport that records the address that was dialed last.
    #[derive(Default)]
    struct Dialled(Mutex<Option<String>>);

    impl Transport for Dialled {
        fn dial<'a>(&'a self, _: &'a str, at: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
            *self.0.lock() = Some(at.to_owned());
            Box::pin(async { Err(io::ErrorKind::NotConnected.into()) })
        }

        fn accept(&self) -> BoxFuture<'_, io::Result<Box<dyn Incoming>>> {
            Box::pin(std::future::pending())
        }
    }

    fn nodes(ids: &[u64], address: &str) -> BTreeMap<NodeId, Member> {
        let incarnation = Incarnation::default();
        let node = |id| Member { name: format!("n{id}"), peer: address.to_owned(), incarnation };
        ids.iter().map(|id| (NodeId(*id), node(id))).collect()
    }

    #[tokio::test]
    async fn addresses_come_from_settings_hello_and_the_meta_group_but_not_from_memberships() {
        let dialled = Arc::<Dialled>::default();
        let seeds = [("n2".to_owned(), "settings".to_owned())].into();
        let (id, peers) = (ClusterId([1; 16]), Arc::new(Peers::new(dialled.clone(), "n1", seeds)));
        let cluster = Arc::new(Cluster {
            id,
            me: NodeId(1),
            lost_entries: watch::Sender::default(),
            unarchived: watch::Sender::default(),
            registry: None,
            peers,
            view: watch::Sender::default(),
        });
        let topology = Topology::default().bootstrapped(nodes(&[1, 2, 3], "meta"), 1);
        cluster.update(|view| view.topology = Arc::new(topology));
        let members = Membership::new(vec![[NodeId(3)].into()], nodes(&[3, 4], "membership"));
        let members = Arc::new(StoredMembership::new(None, members.unwrap()));
        cluster.update(|view| drop(view.memberships.insert(GroupId(1), members)));
        let cases =
            [(2, Some("settings"), "hello"), (3, Some("meta"), "hello"), (4, None, "hello")];
        for (id, before, after) in cases {
            let peer = cluster.peer(NodeId(id)).unwrap();
            for address in [before, Some(after)] {
                assert!(peer.is_gone(Duration::from_secs(1)).await);
                assert_eq!(dialled.0.lock().take().as_deref(), address, "node {id}");
                peer.set_address("hello");
            }
        }
    }
}
