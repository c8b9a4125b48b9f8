//! View: which nodes and groups does the cluster have, as far as this node knows?
//!
//! The meta group says which nodes there are; until it has applied its first entry, the
//! founders stand in. Each open group says who its members are. Every change publishes a new
//! [`View`]. Take one for a step or an attempt, and let go of it: it keeps its groups' files
//! from being opened again.
//!
//! A view may lag, so read quorums do not use it: they ask openraft's core.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;

use api::majority::Voters;
use api::wire::peer;
use api::{ClusterId, GroupId, Member, NodeId, Refusal};
use state::MetaView;

use crate::membership::identity::Adopted;
use crate::node::binding::StoredMembership;
use crate::node::group::Group;
use crate::transport::peers::{Peer, Peers};

/// This node's place in its cluster, and the newest view.
pub struct Cluster {
    /// The cluster's id.
    pub id: ClusterId,
    /// This node.
    pub me: NodeId,
    peers: Arc<Peers>,
    view: watch::Sender<Arc<View>>,
}

/// The cluster at one moment.
#[derive(Clone, Default)]
pub struct View {
    /// The nodes that the meta group knows.
    pub registered: Arc<BTreeMap<NodeId, Member>>,
    /// The groups that are open here.
    pub groups: BTreeMap<GroupId, Arc<Group>>,
    /// Their effective memberships.
    pub memberships: BTreeMap<GroupId, Arc<StoredMembership>>,
    /// Derived: the nodes that are registered or in a membership.
    pub nodes: BTreeMap<NodeId, Member>,
    /// Derived: the connections to all of them but this one.
    pub peers: BTreeMap<NodeId, Arc<Peer>>,
}

impl Cluster {
    /// The cluster as it was founded, with no group open.
    #[must_use]
    pub fn new(adopted: &Adopted, peers: Arc<Peers>) -> Self {
        let (id, me) = (adopted.cluster_id, adopted.node_id);
        let cluster = Self { id, me, peers, view: watch::Sender::default() };
        cluster.update(|view| view.registered = Arc::new(adopted.founders()));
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
            let nodes = members.chain(&*view.registered);
            view.nodes = nodes.map(|(id, node)| (*id, node.clone())).collect();
            let others = view.nodes.iter().filter(|(id, _)| **id != self.me);
            let peers = others.map(|(id, node)| {
                // Never from a membership, where an address cannot change safely.
                let address = view.registered.get(id).map(|node| node.peer.clone());
                (*id, self.peers.register(&node.name, address))
            });
            view.peers = peers.collect();
        });
    }

    /// Feeds the view from the meta group, until that closes.
    pub(crate) async fn follow(self: Arc<Self>, mut meta: watch::Receiver<MetaView>) {
        let has_news =
            |meta: &MetaView| meta.cluster().is_some() && meta.nodes != self.view().registered;
        while let Ok(nodes) = meta.wait_for(has_news).await.map(|meta| Arc::clone(&meta.nodes)) {
            self.update(|view| view.registered = nodes);
        }
    }

    /// The group's replica, if it is open here.
    pub fn group(&self, group: GroupId) -> Result<Arc<Group>, Refusal> {
        self.view.borrow().groups.get(&group).cloned().ok_or(Refusal::NoLeader { group })
    }

    /// The groups that are open here.
    #[must_use]
    pub fn gids(&self) -> Vec<GroupId> {
        self.view().groups.keys().copied().collect()
    }

    /// The catalogue and the shard map, as far as they are applied here and as they change.
    pub fn watch_meta(&self) -> Result<watch::Receiver<MetaView>, Refusal> {
        self.group(GroupId::META)?.store.meta().ok_or(Refusal::NoLeader { group: GroupId::META })
    }

    /// The same at this moment.
    pub fn meta(&self) -> Result<MetaView, Refusal> {
        Ok(self.watch_meta()?.borrow().clone())
    }

    /// The connections to another node.
    #[must_use]
    pub fn peer(&self, id: NodeId) -> Option<Arc<Peer>> {
        self.view.borrow().peers.get(&id).cloned()
    }

    /// A node's name, or its number if it is not known.
    #[must_use]
    pub fn name(&self, id: NodeId) -> String {
        self.view().nodes.get(&id).map_or_else(|| format!("node {id}"), |node| node.name.clone())
    }

    /// The route of a message from this node.
    #[must_use]
    pub fn route(&self, group: GroupId, to: NodeId) -> peer::Route {
        peer::Route::between(self.id, group, self.me, to)
    }
}

impl View {
    /// A group's voters; none before it has a membership here.
    #[must_use]
    pub fn voters(&self, group: GroupId) -> &Voters {
        self.memberships.get(&group).map_or(&[], |membership| membership.get_joint_config())
    }

    /// The open groups that hold rows.
    pub fn data_groups(&self) -> impl Iterator<Item = &Arc<Group>> {
        self.groups.values().filter(|group| group.gid != GroupId::META)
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

    use api::Incarnation;
    use parking_lot::Mutex;
    use state::meta::{Founding, MetaState};

    use super::*;
    use crate::node::binding::Membership;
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
        let cluster =
            Arc::new(Cluster { id, me: NodeId(1), peers, view: watch::Sender::default() });
        let meta = MetaState {
            founding: Some(Founding { cluster: id, shards: 1, groups: 1 }),
            nodes: Arc::new(nodes(&[1, 2, 3], "meta")),
            ..MetaState::default()
        };
        let (_, meta) = watch::channel(Arc::new(meta));
        Arc::clone(&cluster).follow(meta).await;
        let members = Membership::new(vec![[NodeId(3)].into()], nodes(&[3, 4], "membership"));
        let members = Arc::new(StoredMembership::new(None, members.unwrap()));
        cluster.update(|view| drop(view.memberships.insert(GroupId(1), members)));
        let cases =
            [(2, Some("settings"), "settings"), (3, Some("meta"), "hello"), (4, None, "hello")];
        for (id, before, after) in cases {
            let peer = cluster.peer(NodeId(id)).unwrap();
            for address in [before, Some(after)] {
                assert!(peer.is_gone(Duration::from_secs(1)).await);
                assert_eq!(dialled.0.lock().take().as_deref(), address, "node {id}");
                peer.set_address("hello".to_owned());
            }
        }
    }
}
