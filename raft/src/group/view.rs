//! View: which nodes and groups does the cluster have, as far as this node knows?
//!
//! The topology says which nodes there are: the newest that this node has on its disk, from
//! the meta group or a hello. Each open group says who its members are.
//! Every change publishes a new [`View`]. Take one for a step or an attempt, and let go of it:
//! it keeps its groups' files from being opened again.
//!
//! A view may lag, so read quorums do not use it: they ask openraft's core.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use api::majority::Voters;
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
use crate::identity::registry::is_same_life;
use crate::transport::latency::Latency;
use crate::transport::peers::{Peer, Peers};

/// This node's place in its cluster, and the newest view.
pub struct Cluster {
    /// The cluster's id.
    pub id: ClusterId,
    /// This node.
    pub me: NodeId,
    /// Why the node must stop, once a replica has found that it lost acknowledged entries.
    pub(crate) lost_entries: watch::Sender<Option<String>>,
    peers: Arc<Peers>,
    view: watch::Sender<Arc<View>>,
}

/// The cluster at one moment.
#[derive(Clone, Default)]
pub struct View {
    /// What the meta group has decided of nodes and replicas.
    pub topology: Arc<Topology>,
    /// The ways to data groups that do not depend on a replica here.
    pub remotes: BTreeMap<GroupId, Arc<Remote>>,
    /// The groups that are open here.
    pub groups: BTreeMap<GroupId, Arc<Group>>,
    /// Their effective memberships.
    pub memberships: BTreeMap<GroupId, Arc<StoredMembership>>,
    /// Derived: the nodes of the topology and of the memberships, but removed ones. A group
    /// may have a new member before this node's topology has.
    pub nodes: BTreeMap<NodeId, Member>,
    /// Derived: the connections to all of them that have another name than this one.
    pub peers: BTreeMap<NodeId, Arc<Peer>>,
}

impl Cluster {
    /// The cluster as the identity knows it, with no group open.
    #[must_use]
    pub fn new(adopted: &Adopted, peers: Arc<Peers>) -> Self {
        let (id, me) = (adopted.cluster_id, adopted.node_id);
        let (lost_entries, view) = Default::default();
        let cluster = Self { id, me, lost_entries, peers, view };
        cluster.update(|view| view.topology = Arc::new(adopted.topology()));
        cluster
    }

    /// The newest view.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.borrow())
    }

    /// The newest view, and those that follow.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Arc<View>> {
        self.view.subscribe()
    }

    /// Publishes a changed view.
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
                // Never from a membership, where an address cannot change safely.
                if let Some((_, newest)) = view.topology.named(&node.name) {
                    peer.set_registered(&newest.member.peer);
                }
                (*id, peer)
            });
            view.peers = peers.collect();
        });
    }

    /// Calls `start` once for each of the `initial` groups, and then once for each other group that
    /// appears in the topology. It runs as long as the cluster is open.
    pub async fn for_each_group(&self, initial: BTreeSet<GroupId>, start: impl Fn(GroupId)) {
        let (mut started, mut views) = (initial, self.subscribe());
        started.iter().copied().for_each(&start);
        views.mark_changed();
        while views.changed().await.is_ok() {
            let topology = self.topology();
            started.retain(|gid| !topology.has_ended(*gid));
            topology.groups.keys().copied().filter(|gid| started.insert(*gid)).for_each(&start);
        }
    }

    /// The newest topology.
    #[must_use]
    pub fn topology(&self) -> Arc<Topology> {
        Arc::clone(&self.view.borrow().topology)
    }

    /// Whether that is this node, or one that answered its last hello.
    #[must_use]
    pub fn is_reachable(&self, id: NodeId) -> bool {
        id == self.me || self.view().answer(id).is_some()
    }

    /// The round trip and the clock offset to another node. `None` for this node, and for one
    /// that is unreachable or not measured yet.
    #[must_use]
    pub fn latency(&self, id: NodeId) -> Option<Latency> {
        self.peer(id).filter(|_| self.is_reachable(id))?.contact.latency()
    }

    /// The longest round trip between reachable nodes; zero on a local network. A timeout adds it
    /// once for each round trip that its operation may take.
    pub fn round_trip(&self) -> Duration {
        self.peers.round_trips().cluster
    }

    /// The nodes that keep the cluster below this level: whoever answers under their names has not
    /// said that it reads it.
    pub fn outdated(&self, level: u32) -> Vec<String> {
        let view = self.view();
        let is_old = |peer: &&Arc<Peer>| {
            view.topology.cluster_version < level
                && peer.contact.answer().is_none_or(|it| it.level < level)
        };
        view.peers.values().filter(is_old).map(|peer| peer.name.clone()).collect()
    }

    /// Fails unless every node supports this cluster version.
    pub fn check_supported(&self, version: u32) -> Result<(), RequestError> {
        let nodes = self.outdated(version);
        if nodes.is_empty() { Ok(()) } else { Err(RequestError::UpgradePending { nodes }) }
    }

    /// Whether there are other nodes, and this one's seeds name none of them.
    pub fn has_lone_seeds(&self) -> bool {
        let (view, seeds) = (self.view(), self.peers.seeds());
        !view.peers.is_empty() && !view.peers.values().any(|peer| seeds.contains_key(&peer.name))
    }

    /// The way to a group for one attempt of a request.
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
    #[must_use]
    pub fn gids(&self) -> Vec<GroupId> {
        self.view().groups.keys().copied().collect()
    }

    /// The catalogue and the shard map, as far as they are applied here and as they change.
    pub fn watch_meta(&self) -> Result<watch::Receiver<MetaView>, Unavailable> {
        self.group(GroupId::META)?
            .store
            .meta()
            .ok_or(Unavailable::NoLeader { group: GroupId::META })
    }

    /// The same at this moment.
    pub fn meta(&self) -> Result<MetaView, Unavailable> {
        Ok(self.watch_meta()?.borrow().clone())
    }

    /// The same as soon as it has reached this config.
    pub async fn meta_from(&self, config: u64, waited: Duration) -> Result<MetaView, Unavailable> {
        let mut views = self.watch_meta()?;
        let reached = tokio::time::timeout(waited, views.wait_for(|meta| meta.config.0 >= config));
        let reached =
            reached.await.map_err(|_| Unavailable::Expired { group: GroupId::META, waited })?;
        reached.map(|meta| Arc::clone(&meta)).map_err(|_| Unavailable::Stopping)
    }

    /// Who leads a group, as far as this node knows.
    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.access(group).ok()?.leader()
    }

    /// The connections to another node.
    #[must_use]
    pub fn peer(&self, id: NodeId) -> Option<Arc<Peer>> {
        self.view.borrow().peers.get(&id).cloned()
    }

    /// A node's name, or its number if it is not known.
    #[must_use]
    pub fn name(&self, id: NodeId) -> String {
        let view = self.view.borrow();
        let node = view.nodes.get(&id).or_else(|| Some(&view.topology.nodes.get(&id)?.member));
        node.map_or_else(|| format!("node {id}"), |node| node.name.clone())
    }

    /// The names of several, for people.
    pub fn names(&self, ids: &BTreeSet<NodeId>) -> String {
        ids.iter().map(|id| self.name(*id)).collect::<Vec<_>>().join(", ")
    }

    /// The route of a message from this node.
    #[must_use]
    pub fn route(&self, group: GroupId, to: NodeId) -> peer::Route {
        peer::Route::between(self.id, group, self.me, to)
    }
}

impl View {
    /// The groups that are open on this node.
    #[must_use]
    pub fn open_groups(&self) -> Vec<Arc<Group>> {
        self.groups.values().cloned().collect()
    }

    /// A group's voters; none before it has a membership here.
    #[must_use]
    pub fn voters(&self, group: GroupId) -> &Voters {
        self.memberships.get(&group).map_or(&[], |membership| membership.get_joint_config())
    }

    /// What another node answered to its last hello, if that came from its own directory.
    pub fn answer(&self, id: NodeId) -> Option<Arc<peer::HelloResponse>> {
        let hello = self.peers.get(&id)?.contact.answer()?;
        let life = Incarnation::try_from(&*hello.incarnation).ok()?;
        is_same_life(life, self.nodes.get(&id)?.incarnation).then_some(hello)
    }

    /// The group's replica here, if requests go through it.
    pub(crate) fn serving(&self, group: GroupId) -> Option<&Arc<Group>> {
        self.groups.get(&group).filter(|it| group == GroupId::META || it.has_caught_up())
    }

    /// The nodes that have the group's data.
    pub fn holders(&self, group: GroupId) -> BTreeSet<NodeId> {
        let placement = self.topology.groups.get(&group).into_iter();
        placement.flat_map(|it| it.nodes(|phase| phase == Phase::Ready)).collect()
    }

    /// The open groups that this node takes `leader` to lead.
    #[must_use]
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

    /// Notes the address that was dialled last.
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
        let (lost_entries, view) = Default::default();
        let cluster = Arc::new(Cluster { id, me: NodeId(1), lost_entries, peers, view });
        let topology = Topology::default().founded(nodes(&[1, 2, 3], "meta"), 1);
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
