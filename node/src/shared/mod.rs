//! The state that all tasks of one node share, and what the node reports about itself.
//!
//! The [`supervisor`](crate::supervisor) starts and stops those tasks.

pub mod claim;
pub mod divergence;
mod etcd_stores;
mod faults;
mod foreign;
pub(crate) mod kept_files;
pub(crate) mod last_check;
mod local_node;
mod metrics;
pub mod options;
mod privacy;
pub(crate) mod repairs;
pub(crate) mod scrubber;
pub(crate) mod sizes;
mod stalls;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use failpoints::CrashPoint;
use parking_lot::Mutex;
use tokio::sync::{Notify, SetOnce, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use api::metrics::ScrubMetrics;
use api::service::Check;
use api::snapshot::SnapshotRequested;
use api::topology::{State, Topology};
use api::{ClusterId, GroupId, Unavailable, version};
use disk::{DirectoryLock, Fault};
use fitness::{Cause, ProgressReport};
use raft::group::registry::GroupRegistry;
use raft::group::view::{Cluster, View};
use raft::host::clock::ClusterClock;
use raft::identity::Adopted;
use raft::identity::registry::Registry;
use raft::request::Reads;
use raft::snapshot::requests::SnapshotRequests;
use raft::transport::peers::Peers;
use space::{Space, Work};
use state::MetaView;

use self::claim::{Claim, StartError};
use self::faults::Faults;
use self::foreign::ForeignNodes;
use self::last_check::LastCheck;

pub use last_check::is_of_other_release;
pub(crate) use options::MemoryShare;
pub use options::{Fatal, Options, World};

/// Serves the requests that arrive at a node.
pub type Router = raft::Router<Node>;

/// One node.
pub struct Node {
    /// The node's settings.
    pub options: Options,
    /// The node's access to the network, the clock and the disk.
    pub world: World,
    /// The boot id of the node's machine.
    pub machine: String,
    /// The node's cluster, set once the node has an id. Unlike [`Node::groups`], it is available
    /// before the groups are open.
    pub member: SetOnce<Arc<Cluster>>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) faults: Arc<Faults>,
    /// The cluster that removed this node, if the node has deleted its data to join it again.
    pub(crate) former_cluster: Option<ClusterId>,
    /// The connections to other nodes.
    pub peers: Arc<Peers>,
    pub(crate) foreign: ForeignNodes,
    pub(crate) clock: Arc<ClusterClock>,
    /// The free space on this node's disk and on those of its peers.
    pub space: Arc<Space>,
    /// Until when this node claims the turn to shrink a data file, which one node has at a time.
    pub(crate) shrinking_until: Mutex<Option<tokio::time::Instant>>,
    /// This node's report, once its groups are open. Only the progress monitor replaces it.
    pub(crate) progress: Mutex<Option<ProgressReport>>,
    pub(crate) snapshot_requests: Arc<SnapshotRequests>,
    scrubbed: Mutex<ScrubMetrics>,
    /// The record that the last process has left.
    pub(crate) last_check: Option<LastCheck>,
    /// The wall time at which the last complete check of the open data began. After a kill, there
    /// is none until the scrubber has finished a pass.
    pub(crate) checked_ms: watch::Sender<Option<u64>>,
    /// Finds the group that a message is for.
    pub groups: Arc<GroupRegistry>,
    pub(crate) reason: watch::Sender<String>,
    /// When the reason was last logged. Held while it is compared and replaced.
    reason_logged_at: Mutex<tokio::time::Instant>,
    /// Groups that have not caught up since the start.
    pub(crate) behind: Mutex<BTreeSet<GroupId>>,
    /// The replicas that stay closed until their state is replaced. Held only for one change.
    pub(crate) closed_states: Mutex<BTreeMap<GroupId, ClosedState>>,
    /// The folders that keep writes which may be lost. Held only to read or replace them.
    lost_writes: Mutex<BTreeSet<String>>,
    /// Notified when a replica's old files have been kept.
    pub(crate) has_kept_files: Notify,
    /// What a new or wiped node waits for, until it can stand in for another node.
    joining: Mutex<Option<String>>,
    /// Why the node wants to stop cleanly and start again.
    pub planned_restart: SetOnce<String>,
    pub(crate) draining: AtomicBool,
    /// Whether this process still asks the members if it may raise its directory's generation.
    pub(crate) is_asking: AtomicBool,
    /// Whether this process has finished a round of hellos, and so knows which others run.
    pub(crate) has_greeted: AtomicBool,
    /// The limits on its reads.
    pub reads: Reads,
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
    pub(crate) opened: OnceLock<Opened>,
    _lock: DirectoryLock,
}

impl Node {
    /// Creates a node on its claimed directory. Starts no tasks.
    pub fn open(claim: Claim, world: World) -> Result<Arc<Self>, StartError> {
        let Claim { options, identity, generations, former_cluster, last_check, lock } = claim;
        let data = options.data.clone();
        let free_bytes = world.disk.space(&data)?.free_bytes;
        let map_bytes = options.storage.map_bytes as u64;
        let space = Space::new(options.storage.thresholds(), map_bytes, free_bytes);
        let peers = Peers::new(Arc::clone(&world.transport), &options.name, options.seeds.clone());
        let faults = Faults::new(&options, &world)?;
        let world = faults.guard(world);
        let registry = Registry::new(data, identity, generations, faults.reporter());

        Ok(Arc::new(Self {
            clock: Arc::new(ClusterClock::new(Arc::clone(&world.clock))),
            machine: world.disk.boot_id()?,
            member: SetOnce::new(),
            reads: Reads::new(options.memory.responses.clone()),
            options,
            world,
            registry,
            faults,
            former_cluster,
            peers: Arc::new(peers),
            foreign: ForeignNodes::default(),
            space: Arc::new(space),
            shrinking_until: Mutex::default(),
            progress: Mutex::default(),
            snapshot_requests: Arc::default(),
            scrubbed: Mutex::default(),
            last_check,
            checked_ms: watch::Sender::default(),
            groups: Arc::default(),
            reason: watch::Sender::new("starting".to_owned()),
            reason_logged_at: Mutex::new(tokio::time::Instant::now()),
            behind: Mutex::default(),
            closed_states: Mutex::default(),
            lost_writes: Mutex::default(),
            has_kept_files: Notify::new(),
            joining: Mutex::default(),
            planned_restart: SetOnce::new(),
            draining: AtomicBool::new(false),
            is_asking: AtomicBool::new(false),
            has_greeted: AtomicBool::new(false),
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
            opened: OnceLock::new(),
            _lock: lock,
        }))
    }

    /// Returns the cluster, or the reason why this node cannot serve requests.
    pub fn cluster(&self) -> Result<Arc<Cluster>, Unavailable> {
        if let Some(reason) = self.not_ready_reason() {
            return Err(Unavailable::NotReady { reason });
        }
        if self.stop.is_cancelled() {
            return Err(Unavailable::Stopping);
        }
        let reason = || Unavailable::NotReady { reason: self.reason.borrow().clone() };
        self.groups.cluster().ok_or_else(reason)
    }

    /// Waits until this node learns that it was removed from the cluster, and returns a message for
    /// the operator. The caller must then stop the node.
    pub async fn removed(&self) -> String {
        let cluster = self.member.wait().await;
        let mut views = cluster.subscribe();
        drop(views.wait_for(|view| view.topology.state(cluster.me) == Some(State::Removed)).await);
        self.not_ready_reason().unwrap_or_default()
    }

    /// Waits until the node needs a restart for a repair, and returns why. The caller must then
    /// stop it as for a signal, and start it again.
    pub async fn needs_restart(&self) -> &str {
        self.planned_restart.wait().await
    }

    /// Returns why a member does not serve requests: a backup is being restored (Y3), the cluster
    /// version is too low (UPGRADE-4), or the node runs a second cluster, has a wrong catalogue, is
    /// being removed or was removed.
    fn not_ready_reason(&self) -> Option<String> {
        if let Some(reason) = self.foreign.stray_reason() {
            return Some(reason.to_owned());
        }

        let cluster = self.member.get()?;
        let view = cluster.view();
        let verb = match view.topology.state(cluster.me)? {
            State::Active | State::Draining => return self.cluster_not_ready_reason(&view),
            State::Leaving => "is being removed",
            State::Removed => "was removed",
        };

        let next = if self.options.rejoin {
            "It deletes its data and joins again once it reaches a majority of every group"
        } else {
            "Its data directory is left as it is; to join again, start it on an empty one"
        };
        Some(format!(
            "{} (node {}) {verb} from cluster {}. {next}",
            self.options.name, cluster.me, cluster.id
        ))
    }

    fn cluster_not_ready_reason(&self, view: &View) -> Option<String> {
        if view.standing.is_condemned(GroupId::META) {
            let why = "its replica of group 0 has diverged; it restarts to replace that once it \
                       has its turn, and all its groups have a majority without it";
            return Some(why.to_owned());
        }

        let topology = &view.topology;
        if let Some(backup) = topology.restoring {
            return Some(format!(
                "backup {backup} is being restored; if `rdb restore` has ended, run it again on a \
                 node that still has its data"
            ));
        }
        (topology.cluster_version < version::MINIMUM).then(|| self.reason.borrow().clone())
    }

    /// Returns the cluster as it is stored, for a node that is still waiting to open its data.
    pub fn stored_cluster(&self) -> Option<Arc<Cluster>> {
        let adopted = self.registry.identity().adopted?;
        Some(Arc::new(Cluster::new(&adopted, Arc::clone(&self.peers))))
    }

    /// Replaces the seeds that the node started with.
    pub fn set_seeds(&self, seeds: BTreeMap<String, String>) {
        self.peers.set_seeds(seeds);
    }

    /// Sets the reason that the status gives for not being ready. It is logged if it has changed,
    /// and as a warning while it lasts. Peers that are too old and errors in connecting to peers
    /// are added, because they are the likely cause.
    pub fn waits_for(&self, mut why: String) {
        const REMINDER_INTERVAL: Duration = Duration::from_secs(30);

        if let Some(too_old) = self.too_old_warning() {
            why = format!("{too_old}. Meanwhile: {why}");
        }
        for (name, error) in self.dial_errors() {
            why += &format!("; {name}: {error}");
        }

        let now = tokio::time::Instant::now();
        let mut logged_at = self.reason_logged_at.lock();
        if *self.reason.borrow() != why {
            tracing::info!("{why}");
            self.reason.send_replace(why);
            *logged_at = now;
        } else if now - *logged_at >= REMINDER_INTERVAL {
            tracing::warn!("still not ready: {why}");
            *logged_at = now;
        }
    }

    /// Reports a storage fault, which ends the process, and returns the error for the request. The
    /// fault is ignored if the node is stopping, because it then closes states that are still being
    /// read.
    pub fn fault(&self, fault: &Fault) -> Unavailable {
        if !self.stop.is_cancelled() {
            self.faults.reporter()(fault);
        } else if fault.is_corruption() {
            self.faults.record_failure();
        }
        Unavailable::Stopping
    }

    /// Returns the checks behind `/readyz`. Having a leader is not one of them, because a single
    /// election would then remove every node from the proxy.
    pub fn readiness(&self) -> Vec<Check> {
        let check = |name, failure| Check { name, failure };
        let not_ready_reason = self.not_ready_reason();
        let has_cluster = self.groups.cluster().is_some() && not_ready_reason.is_none();
        let reason = not_ready_reason.unwrap_or_else(|| self.reason.borrow().clone());

        let behind = self.behind.lock();
        let groups = || behind.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let lagging = (has_cluster && !behind.is_empty())
            .then(|| format!("groups {} have not caught up since the start", groups()));
        let draining = self.draining.load(Ordering::Relaxed).then(|| "stopping".to_owned());
        let failing = self.member.get().and_then(|cluster| cluster.view().standing.failing);

        vec![
            check("cluster", (!has_cluster).then_some(reason.clone())),
            check(Check::CAUGHT_UP, if has_cluster { lagging } else { Some(reason.clone()) }),
            check(
                Check::JOINED,
                if has_cluster { self.joining.lock().clone() } else { Some(reason) },
            ),
            check(Check::STORAGE, self.storage_failure()),
            check(Check::PROGRESS, failing.map(|stage| stage.symptom().to_owned())),
            check("not-draining", draining),
        ]
    }

    fn storage_failure(&self) -> Option<String> {
        if let Some(closed) = self.closed_states.lock().values().next() {
            return Some(closed.progress.clone());
        }
        let no_space = self.space.own().err()?;
        if !self.space.allows(Work::Delete) {
            let free_bytes = self.space.metrics().free_bytes;
            return Some(format!(
                "disk full: {free_bytes} bytes free; {}, this node waits for space or inodes",
                api::status::BELOW_FLOOR
            ));
        }
        Some(no_space.to_string())
    }

    /// Returns how long work may stand still before it counts as stalled.
    pub fn stall_timeout(&self) -> Duration {
        self.options.timers.stall_timeout(self.peers.round_trips().cluster)
    }

    /// Returns this machine's wall time.
    pub fn wall_ms(&self) -> u64 {
        self.clock.wall_ms()
    }

    /// Returns this machine's wall time, corrected if the majority of the nodes contradicts it.
    pub fn cluster_time_ms(&self) -> u64 {
        let Some(cluster) = self.member.get() else { return self.wall_ms() };
        self.clock.stamp_ms(cluster.me, cluster.view().voters(GroupId::META))
    }

    /// Requests a snapshot of every local group, covering everything that is applied now.
    pub fn request_snapshots(&self) -> Result<SnapshotRequested, Unavailable> {
        let cluster = self.cluster()?;
        if self.draining.load(Ordering::Relaxed) {
            return Err(Unavailable::Stopping);
        }
        let node = self.options.name.clone();
        Ok(SnapshotRequested { node, groups: self.snapshot_requests.mark_all(&cluster.view()) })
    }

    /// Whether this node is at fault, or was recently too slow for a group that it led.
    pub fn avoids_leading(&self) -> bool {
        self.member.get().is_some_and(|cluster| cluster.view().standing.avoids_leading)
    }

    /// Adopts the topology in the meta group's state. Fails until the bootstrap is recorded there.
    pub async fn learn_from(&self, cluster: &Cluster, meta: &MetaView) -> Result<(), Unavailable> {
        if meta.cluster().is_none() {
            return Err(Unavailable::NotReady {
                reason: "the cluster is being bootstrapped".to_owned(),
            });
        }
        self.learn(cluster, Arc::clone(&meta.topology)).await
    }

    /// Persists and publishes a committed topology, if it is newer than the current one.
    pub(crate) async fn learn(
        &self,
        cluster: &Cluster,
        topology: Arc<Topology>,
    ) -> Result<(), Unavailable> {
        if topology.version <= cluster.topology().version {
            return Ok(());
        }

        let new = Topology::clone(&topology);
        let keep = move |adopted: &mut Adopted| {
            adopted.topology.take_if(|old| old.version < new.version);
            adopted.topology.get_or_insert(new);
        };
        self.registry
            .write(|registry| registry.update(keep))
            .await
            .map_err(|_| Unavailable::Stopping)?;
        CrashPoint::TopologySaved.reached();

        cluster.set_topology(topology);
        Ok(())
    }

    /// Whether this node is new or was wiped, and cannot stand in for another node yet.
    pub fn is_joining(&self) -> bool {
        self.joining.lock().is_some()
    }

    /// Sets the reason why a joining node is not ready, and logs it if it has changed.
    pub fn join_waits_for(&self, reason: String) {
        let mut joining = self.joining.lock();
        if joining.as_ref() != Some(&reason) {
            tracing::info!("joining: {reason}");
            *joining = Some(reason);
        }
    }

    /// Ends the join. Replicas that the node gets from now on do not count for its readiness.
    pub async fn finish_join(&self) {
        if self.registry.write(Registry::finish_join).await.is_ok() {
            *self.joining.lock() = None;
            tracing::info!("joined: this node has all of its replicas");
        }
    }

    /// Records that a group has caught up since the start. The node is not ready until all have.
    pub fn set_caught_up(&self, gid: GroupId) {
        let mut behind = self.behind.lock();
        if behind.remove(&gid) && behind.is_empty() {
            tracing::info!("all groups have caught up since the start");
            self.reason.send_replace(String::new());
        }
    }
}

/// A replica whose state is being replaced.
#[derive(Clone)]
pub(crate) struct ClosedState {
    pub(crate) cause: Cause,
    /// Why the state does not open. Without damage, it only takes too much space.
    pub(crate) damage: Option<String>,
    /// What the node does or waits for, for the operator.
    pub(crate) progress: String,
}

impl ClosedState {
    pub(crate) fn new(gid: GroupId, cause: Cause, damage: Option<String>) -> Self {
        let state = format!("the state of group {gid}");
        let progress = match cause {
            Cause::Damaged => format!("repairing {state}"),
            Cause::Overgrown => format!("replacing {state}, which lacks space to catch up"),
            Cause::Outvoted | Cause::Contradicted => {
                format!("replacing {state}, which has diverged")
            }
        };
        Self { cause, damage, progress }
    }
}

/// The open log, and the cluster whose groups it stores.
pub(crate) struct Opened {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) wal: wal::Wal,
    /// The map size of the log, and of the states of groups that existed at startup.
    pub(crate) map_bytes: usize,
    /// The last group that existed at startup, and the map size for groups added after it.
    pub(crate) later: (GroupId, usize),
}

impl Drop for Opened {
    fn drop(&mut self) {
        self.cluster.clear();
    }
}
