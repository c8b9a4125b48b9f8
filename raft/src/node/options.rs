//! What a node is given when it starts: its settings, and its access to the outside world.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::backup::BackupId;
use api::cluster::Settings;
use disk::Fault;

use crate::consensus::Timers;
use crate::host::clock::{Clock, Entropy};
use crate::host::storage::{Storage, StorageOptions};
use crate::transport::Transport;

/// What a node is told at its start.
#[derive(Clone, Debug)]
pub struct Options {
    /// Its name, as in its certificate.
    pub name: String,
    /// Where its data lies.
    pub data: PathBuf,
    /// Names and peer addresses of this node and others: of all founders, or of any member.
    pub seeds: BTreeMap<String, String>,
    /// Data groups, if this node founds the cluster.
    pub groups: u32,
    /// The cluster's first settings, if this node founds it.
    pub settings: Settings,
    /// How long it listens for members of a cluster before it founds one, or starts alone.
    pub founding_delay: Duration,
    /// The backup that the cluster is to be founded from. This node has its file.
    pub restoring: Option<BackupId>,
    /// It takes no replicas of data groups.
    pub controller: bool,
    /// Timers of elections and heartbeats.
    pub timers: Timers,
    /// Sizes and thresholds of log, state and snapshots.
    pub storage: StorageOptions,
}

/// The outside world of a node: what a simulation replaces.
pub struct World {
    /// Connections to the other nodes.
    pub transport: Arc<dyn Transport>,
    /// Wall-clock time.
    pub clock: Arc<dyn Clock>,
    /// Random numbers.
    pub entropy: Arc<dyn Entropy>,
    /// The disk.
    pub disk: Arc<dyn Storage>,
    /// Called with what breaks the node. It ends the process and does not return.
    pub on_fatal: Arc<dyn Fn(Fatal) + Send + Sync>,
}

impl World {
    pub(crate) fn on_fault(&self) -> impl Fn(&Fault) + Send + Sync + use<> {
        let on_fatal = Arc::clone(&self.on_fatal);
        move |fault| on_fatal(Fatal::Fault(fault.to_string()))
    }
}

/// Why a running node must stop.
#[derive(Debug)]
pub enum Fatal {
    /// Storage or an invariant is broken.
    Fault(String),
    /// The disk is full.
    DiskFull {
        /// What is left of it.
        free_bytes: u64,
    },
    /// The data does not belong to what this node is.
    Refused(String),
}
