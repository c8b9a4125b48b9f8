//! What a node is given when it starts: its settings, and its access to the outside world.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::GroupId;
use api::backup::BackupId;
use api::cluster::Settings;
use api::topology::Zone;
use raft::consensus::Timers;
use raft::host::clock::{Clock, Entropy};
use raft::host::storage::{Storage, StorageOptions};
use raft::transport::Transport;
use runtime::memory::NodeMemory;

/// The settings that a node starts with.
#[derive(Clone, Debug)]
pub struct Options {
    /// The node's name, as in its certificate.
    pub name: String,
    /// The data directory.
    pub data: PathBuf,
    /// The names and peer addresses of this node and others. To bootstrap a cluster, they must list
    /// all initial members. To join one, any member is enough.
    pub seeds: BTreeMap<String, String>,
    /// The number of data groups, if this node bootstraps the cluster.
    pub groups: u32,
    /// The cluster's initial settings, if this node bootstraps it.
    pub settings: Settings,
    /// How long the node listens for members of an existing cluster before it bootstraps one, or
    /// starts alone.
    pub founding_delay: Duration,
    /// How long an upgrade of all nodes can be undone. `None` means until an operator finishes it.
    pub finish_upgrade_after: Option<Duration>,
    /// Whether the node joins its cluster again after it was removed.
    pub rejoin: bool,
    /// The names of the seeds that bootstrap the cluster. If it is empty, all of them do.
    pub initial_members: Vec<String>,
    /// The backup to bootstrap the cluster from. This node has the backup file.
    pub restoring: Option<BackupId>,
    /// Why an empty directory must not become part of a new cluster, unless that is restored.
    pub bootstrap_veto: Option<String>,
    /// Whether the node is a controller, which holds no replicas of data groups.
    pub controller: bool,
    /// The node's failure domain.
    pub zone: Option<Zone>,
    /// The collections that the node's etcd ports serve.
    pub etcd_stores: Vec<String>,
    /// The heartbeat interval and the election timeouts.
    pub timers: Timers,
    /// How long the node works on a client's request. Work that waits longer is too slow.
    pub request_timeout: Duration,
    /// Sizes and thresholds of log, state and snapshots.
    pub storage: StorageOptions,
    /// The node's memory budgets.
    pub memory: NodeMemory,
}

impl Options {
    /// Returns the address at which other nodes reach this one, as of its start.
    pub fn address(&self) -> &str {
        self.seeds.get(&self.name).map_or("", String::as_str)
    }
}

/// The meta group gets this fraction of the memory budget. Its state is small, and rarely changes.
const META_PARTS: usize = 32;

/// The tail of a group's log gets this fraction of the group's memory.
const TAIL_PARTS: usize = 8;

/// One group's share of the memory budget.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryShare {
    pub(crate) tail_bytes: usize,
    pub(crate) state_bytes: usize,
}

impl MemoryShare {
    /// Returns the share of `gid` on a node that has replicas of this many data groups.
    pub(crate) fn for_group(memory_bytes: usize, gid: GroupId, data_groups: usize) -> Self {
        let meta = memory_bytes / META_PARTS;
        let is_meta = gid == GroupId::META;
        let bytes = if is_meta { meta } else { (memory_bytes - meta) / data_groups.max(1) };
        Self { tail_bytes: bytes / TAIL_PARTS, state_bytes: bytes - bytes / TAIL_PARTS }
    }
}

/// A node's interfaces to the outside world, which the simulation replaces.
pub struct World {
    /// Connections to the other nodes.
    pub transport: Arc<dyn Transport>,
    /// Wall-clock time.
    pub clock: Arc<dyn Clock>,
    /// Random numbers.
    pub entropy: Arc<dyn Entropy>,
    /// The disk.
    pub disk: Arc<dyn Storage>,
    /// Called with a fatal error. It must end the process and not return.
    pub on_fatal: Arc<dyn Fn(Fatal) + Send + Sync>,
}

/// Why a running node must stop.
#[derive(Debug)]
pub enum Fatal {
    /// Storage or an invariant is broken.
    Fault(String),
    /// Storage has failed in a way that the node's next start recovers from.
    Restart(String),
    /// The process lacks the permission for one of its files.
    Denied(String),
    /// The settings ask for more than the process may have.
    Misconfigured(String),
    /// The disk is full.
    DiskFull {
        /// The remaining free space.
        free_bytes: u64,
    },
    /// This node must not use the data directory, for example because it is an old copy or belongs
    /// to another cluster.
    Refused(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_of_all_groups_add_up_to_the_budget() {
        let budget = 256 << 20;
        for groups in [1, 2, 7, 64] {
            let share = |gid| MemoryShare::for_group(budget, GroupId(gid), groups as usize);
            let sum: usize = (0..=groups).map(share).map(|it| it.tail_bytes + it.state_bytes).sum();
            assert!((budget - 64..=budget).contains(&sum), "{groups} groups: {sum}");
        }
    }
}
