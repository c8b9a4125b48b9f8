//! What requests need from the process that runs the groups.

use std::sync::Arc;
use std::thread::available_parallelism;

use tokio::sync::Semaphore;

use api::Unavailable;
use api::collection::Layout;
use api::limits::SCANS_MAX;
use disk::Fault;
use runtime::budget::MemoryBudget;
use space::Space;
use state::MetaView;

use super::scheduler::ReadScheduler;
use crate::group::registry::GroupRegistry;
use crate::group::view::Cluster;

/// The node on which a request arrives.
pub trait LocalNode: Send + Sync + 'static {
    /// Returns the cluster, or the reason why this node cannot serve requests.
    fn cluster(&self) -> Result<Arc<Cluster>, Unavailable>;

    /// Reports a storage fault, and returns the error for the request.
    fn fault(&self, fault: &Fault) -> Unavailable;

    /// Returns the wall time that a majority of the nodes supports.
    fn cluster_time_ms(&self) -> u64;

    /// Returns the layout that a new collection gets if the request does not choose one.
    fn default_layout(&self, cluster: &Cluster, name: &str) -> Layout;

    /// Adopts the topology in the meta group's state.
    fn learn_from(
        &self,
        cluster: &Cluster,
        meta: &MetaView,
    ) -> impl Future<Output = Result<(), Unavailable>> + Send;

    /// Finds the group that another node's request is for.
    fn groups(&self) -> &Arc<GroupRegistry>;

    /// The free space on this node's disk and on those of its peers.
    fn space(&self) -> &Arc<Space>;

    /// The limits that its reads share.
    fn reads(&self) -> &Reads;
}

/// The limits on the reads of one node.
pub struct Reads {
    pub(super) scheduler: Arc<ReadScheduler>,
    /// Limits the concurrent scans of hashed collections, which hold a page from each group.
    pub(super) scans: Semaphore,
    /// Like `scans`, for the operator and for the reads of the admin API.
    pub admin_scans: Arc<Semaphore>,
    pub(super) responses: MemoryBudget,
}

impl Reads {
    /// Creates the limits for this machine, with a budget for the memory of responses.
    pub fn new(responses: MemoryBudget) -> Self {
        Self {
            scheduler: ReadScheduler::new(available_parallelism().map_or(1, usize::from)),
            scans: Semaphore::new(SCANS_MAX),
            admin_scans: Arc::new(Semaphore::new(SCANS_MAX)),
            responses,
        }
    }
}
