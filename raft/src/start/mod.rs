//! Starts and stops a replica: connects openraft to a log, a state and the protocols.

pub mod first_membership;
mod network;
mod services;

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::{Config, Raft, SnapshotPolicy};

use api::limits::APPEND_ENTRIES_MAX;
use api::{ClusterId, GroupId};
use disk::Fault;
use space::Space;
use state::Store;

use crate::consensus::codec::Codec;
use crate::consensus::election_hold::ElectionHold;
use crate::consensus::handle::Handle;
use crate::consensus::{Timers, Types, storage};
use crate::group::commit_demand::CommitDemand;
use crate::group::link::Network;
use crate::group::view::Cluster;
use crate::group::{Group, LogReader};
use crate::host::clock::ClusterClock;
use crate::host::storage::blocking;
use crate::identity::Adopted;
use crate::request::proposer::Proposer;
use crate::transport::BoxFuture;

pub use services::add_services;

/// The capacity of openraft's API queue. Senders wait while it is full.
const API_QUEUE: u64 = 4096;

/// One group's part of the node's log.
pub type GroupLog = wal::Log<Types, Codec>;

/// Why openraft cannot start on a log and a state.
pub type Mismatch = Box<dyn Error + Send + Sync>;

/// What a replica gets from its node.
pub struct Surroundings {
    /// The cluster.
    pub cluster: Arc<Cluster>,
    /// The node's identity in it.
    pub adopted: Adopted,
    /// The free space of the disks.
    pub space: Arc<Space>,
    /// The clock for timestamps.
    pub clock: Arc<ClusterClock>,
    /// The heartbeat interval and the election timeouts.
    pub timers: Timers,
    /// Whether the node has stopped uncleanly, so that its disk may have dropped synced writes.
    pub may_lack_writes: bool,
}

/// Opens a group's log. Blocks on the disk.
pub fn open_log(wal: &wal::Wal, gid: GroupId) -> Result<GroupLog, Fault> {
    wal.group(gid, Codec)
}

/// Starts a replica, and adds it to the view. Fails if the log and the state do not match.
pub fn replica(
    surroundings: Surroundings,
    log: GroupLog,
    store: Store,
) -> BoxFuture<'static, Result<Arc<Group>, Mismatch>> {
    // With the box, the caller's crate does not compile openraft's core again.
    Box::pin(start(surroundings, log, store))
}

async fn start(
    surroundings: Surroundings,
    mut log: GroupLog,
    store: Store,
) -> Result<Arc<Group>, Mismatch> {
    let Surroundings { cluster, adopted, space, clock, timers, may_lack_writes } = surroundings;
    let gid = log.gid();
    storage::align_log(&mut log, store.position().0).await?;
    first_membership::write(&mut log, &cluster, &adopted).await?;

    let network = Network {
        group: gid,
        cluster: Arc::clone(&cluster),
        log: log.reader(),
        space,
        timers,
        election_hold: Arc::new(ElectionHold::new(timers)),
        commit_demand: CommitDemand::default(),
        pacing: Arc::default(),
    };
    let config = Arc::new(config(timers, cluster.id, gid));
    let (log, machine) = storage::connect(log, store.clone(), Arc::clone(&network.election_hold));
    let raft = Raft::new(cluster.me, config, network.clone(), log, machine).await?;

    let group = Group::new(network, Handle(raft), store, clock, Proposer::new);
    if may_lack_writes {
        group.survey.begin(cluster.me, timers);
    }
    cluster.update(|view| {
        view.groups.insert(gid, Arc::clone(&group));
    });
    Ok(group)
}

/// Removes a replica from the view and stops it, while its node keeps running.
pub async fn remove(cluster: &Cluster, group: &Group) {
    cluster.update(|view| {
        view.groups.remove(&group.gid);
    });
    group.closed.store(true, Ordering::SeqCst);

    stop(group).await;
    group.stopped().await;
    cluster.update(|view| {
        view.memberships.remove(&group.gid);
    });
}

/// Stops a replica and closes its state. Returns whether that had no fault.
pub async fn stop(group: &Group) -> bool {
    group.handle.shutdown().await;
    let store = group.store.clone();
    let closed = blocking(move || store.close()).await;
    closed.inspect_err(|fault| tracing::error!(%fault, "state was not closed cleanly")).is_ok()
}

/// Builds openraft's configuration for one group.
fn config(timers: Timers, cluster: ClusterId, gid: GroupId) -> Config {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: format!("{cluster}/{gid}"),
        heartbeat_interval: ms(timers.heartbeat),
        heartbeat_min_interval: Some(ms(timers.heartbeat)),
        election_timeout_min: ms(timers.election_min),
        election_timeout_max: ms(timers.election_max),
        // Elections are enabled once the replica has caught up (C5).
        enable_elect: false,
        enable_pre_vote: Some(true),
        // A restarted leader would campaign without a pre-vote, and could depose its successor.
        enable_leader_restore: Some(false),
        // A leader that reaches only a minority pauses its heartbeats, so that the others can elect
        // a new one.
        quorum_loss_probe_interval: Some(2 * ms(timers.election_max)),
        broadcast_submitted_on_append: Some(false),
        max_payload_entries: APPEND_ENTRIES_MAX,
        api_channel_size: Some(API_QUEUE),
        // Housekeeping alone takes snapshots and purges the log.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 1,
        install_snapshot_timeout: ms(crate::snapshot::STALL_MAX),
        allow_log_reversion: None,
        ..Config::default()
    };
    config.validate().expect("the timers were validated with the settings")
}

/// Tells the state's thread how far the log is durable.
pub struct Watermark {
    /// The index up to which the log is flushed.
    pub flushed: wal::Flushed,
    /// `None` if the log is about to be deleted, and so need not continue the state.
    pub log: Option<LogReader>,
}

impl state::LogWatermark for Watermark {
    fn wait_until(&self, index: u64, timeout: Duration) -> bool {
        self.flushed.wait_until(index, timeout) == wal::WaitResult::Flushed
    }

    fn purged(&self) -> Option<u64> {
        self.log.as_ref()?.purged_index()
    }
}
