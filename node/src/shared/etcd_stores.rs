//! Knows which collections the cluster serves through etcd's API, and so must be ordered.
//!
//! Each node has its own etcd ports, and names their collections in its hellos. The client port of
//! every node serves the default store.

use std::collections::BTreeSet;

use api::collection::Layout;
use api::wire::etcd::DEFAULT_STORE;
use raft::group::view::Cluster;

use crate::shared::Node;

impl Node {
    /// Returns the layout that a new collection gets if the request does not choose one.
    pub fn default_layout(&self, cluster: &Cluster, name: &str) -> Layout {
        if self.etcd_stores(cluster).contains(name) { Layout::Ordered } else { Layout::Hashed }
    }

    /// Returns the stores that etcd's clients cannot use, because they are hashed.
    pub(super) fn hashed_etcd_stores(&self, cluster: &Cluster) -> BTreeSet<String> {
        let Ok(meta) = cluster.meta() else { return BTreeSet::new() };
        let mut stores = self.etcd_stores(cluster);
        stores.retain(|name| {
            meta.collection(name)
                .is_some_and(|store| !store.dropping && store.settings.layout == Layout::Hashed)
        });
        stores
    }

    fn etcd_stores(&self, cluster: &Cluster) -> BTreeSet<String> {
        let mut stores = BTreeSet::from([DEFAULT_STORE.to_owned()]);
        stores.extend(self.options.etcd_stores.iter().cloned());
        stores.extend(cluster.view().peers.values().flat_map(|peer| peer.contact.etcd_stores()));
        stores
    }
}
