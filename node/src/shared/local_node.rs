//! Gives requests what they need from their node.

use std::sync::Arc;

use api::Unavailable;
use api::collection::Layout;
use disk::Fault;
use raft::group::registry::GroupRegistry;
use raft::group::view::Cluster;
use raft::request::{LocalNode, Reads};
use space::Space;
use state::MetaView;

use crate::shared::Node;

impl LocalNode for Node {
    fn cluster(&self) -> Result<Arc<Cluster>, Unavailable> {
        Self::cluster(self)
    }

    fn fault(&self, fault: &Fault) -> Unavailable {
        Self::fault(self, fault)
    }

    fn cluster_time_ms(&self) -> u64 {
        Self::cluster_time_ms(self)
    }

    fn default_layout(&self, cluster: &Cluster, name: &str) -> Layout {
        Self::default_layout(self, cluster, name)
    }

    async fn learn_from(&self, cluster: &Cluster, meta: &MetaView) -> Result<(), Unavailable> {
        Self::learn_from(self, cluster, meta).await
    }

    fn groups(&self) -> &Arc<GroupRegistry> {
        &self.groups
    }

    fn space(&self) -> &Arc<Space> {
        &self.space
    }

    fn reads(&self) -> &Reads {
        &self.reads
    }
}
