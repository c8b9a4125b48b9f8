//! The state that all tasks of one node share, and what the node reports about itself.
//!
//! The [`supervisor`](crate::supervisor) starts and stops those tasks.

pub mod claim;
mod metrics;
pub mod options;
pub(crate) mod scrubber;
pub mod sizes;
pub mod snapshot_requests;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use failpoints::CrashPoint;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SetOnce, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use api::limits::SCANS_MAX;
use api::metrics::ScrubMetrics;
use api::service::Check;
use api::snapshot::SnapshotRequested;
use api::topology::{State, Topology};
use api::{GroupId, Unavailable};
use disk::{DirectoryLock, Fault};
use state::MetaView;

use self::claim::{Claim, StartError};
use self::snapshot_requests::SnapshotRequests;
use crate::group::registry::GroupRegistry;
use crate::group::view::Cluster;
use crate::host::clock::ClusterClock;
use crate::host::maps::Maps;
use crate::host::space::Space;
use crate::identity::Adopted;
use crate::identity::registry::Registry;
use crate::transport::peers::Peers;

pub use options::{Fatal, Options, World};

/// For so long after that, the node is given no group to lead.
const SLOW_KEPT: Duration = Duration::from_secs(600);

/// One node.
pub struct Node {
    /// Its settings.
    pub options: Options,
    /// Its access to the network, the clock and the disk.
    pub world: World,
    /// The boot id of its machine.
    pub machine: String,
    /// Its cluster, from when it has an id. The switchboard has it while the groups are open.
    pub member: SetOnce<Arc<Cluster>>,
    pub(crate) registry: Arc<Registry>,
    /// Its connections to other nodes.
    pub peers: Arc<Peers>,
    pub(crate) clock: Arc<ClusterClock>,
    /// The free space on its disk and on those of its peers.
    pub space: Arc<Space>,
    /// The sizes of its log and states, as measured last.
    pub sizes: Mutex<sizes::Sizes>,
    /// When its disk was last found much slower than those of the others.
    pub(crate) slow_at: Mutex<Option<tokio::time::Instant>>,
    pub(crate) asked: Arc<SnapshotRequests>,
    scrubbed: Mutex<ScrubMetrics>,
    /// Finds the group that a message is for.
    pub groups: Arc<GroupRegistry>,
    pub(crate) reason: watch::Sender<String>,
    /// Groups that have not caught up since the start.
    pub(crate) behind: Mutex<BTreeSet<GroupId>>,
    pub(crate) draining: AtomicBool,
    /// Scans at once: each holds a thread and a page of rows.
    pub scans: Arc<Semaphore>,
    /// The same for other nodes, which wait for their turn.
    pub(crate) scans_for_peers: Arc<Semaphore>,
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
    pub(crate) opened: OnceLock<Opened>,
    _lock: DirectoryLock,
}

impl Node {
    /// Puts a node on its claimed directory. Starts nothing yet.
    pub fn open(claim: Claim, world: World) -> Result<Arc<Self>, StartError> {
        let Claim { options, identity, generations, lock } = claim;
        let storage = options.storage;
        let data = options.data.clone();
        let limits = (storage.disk_reserve_bytes, storage.disk_floor_bytes);
        let maps = Maps::of(storage.map_bytes as u64);
        let space = Space::measure(Arc::clone(&world.disk), data.clone(), limits, maps)?;
        let peers = Peers::new(Arc::clone(&world.transport), &options.name, options.seeds.clone());
        let registry = Registry::new(data, identity, generations, world.on_fault());
        Ok(Arc::new(Self {
            clock: Arc::new(ClusterClock::new(Arc::clone(&world.clock))),
            machine: world.disk.boot_id()?,
            member: SetOnce::new(),
            options,
            world,
            registry,
            peers: Arc::new(peers),
            space: Arc::new(space),
            sizes: Mutex::default(),
            slow_at: Mutex::default(),
            asked: Arc::default(),
            scrubbed: Mutex::default(),
            groups: Arc::default(),
            reason: watch::Sender::new("starting".to_owned()),
            behind: Mutex::default(),
            draining: AtomicBool::new(false),
            scans: Arc::new(Semaphore::new(SCANS_MAX)),
            scans_for_peers: Arc::new(Semaphore::new(SCANS_MAX)),
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
            opened: OnceLock::new(),
            _lock: lock,
        }))
    }

    /// The cluster, or why this node serves none.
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

    /// Waits until this node knows that it was removed, and says so in words. It is to be
    /// stopped then.
    pub async fn removed(&self) -> String {
        let cluster = self.member.wait().await;
        let mut views = cluster.subscribe();
        drop(views.wait_for(|view| view.topology.state(cluster.me) == Some(State::Removed)).await);
        self.not_ready_reason().unwrap_or_default()
    }

    /// Why a member does not serve: a backup is going in (Y3), or its id ends.
    fn not_ready_reason(&self) -> Option<String> {
        let cluster = self.member.get()?;
        let topology = cluster.topology();
        let verb = match topology.state(cluster.me)? {
            State::Active | State::Draining => {
                return Some(format!(
                    "backup {} is being restored; if `rdb restore` has ended, run it again",
                    topology.restoring?
                ));
            }
            State::Leaving => "is being removed",
            State::Removed => "was removed",
        };
        Some(format!(
            "{} (node {}) {verb} from cluster {}. Its data directory is left as it is; to join \
             again, start it on an empty one",
            self.options.name, cluster.me, cluster.id
        ))
    }

    /// Takes other seeds than it started with.
    pub fn set_seeds(&self, seeds: BTreeMap<String, String>) {
        self.peers.set_seeds(seeds);
    }

    /// Says in its status why it is not ready, and in the log if that is news.
    pub(crate) fn waits_for(&self, why: String) {
        if *self.reason.borrow() != why {
            tracing::info!("{why}");
            self.reason.send_replace(why);
        }
    }

    /// Storage is broken: ends the process, and returns what the request is told. A node that
    /// stops closes its states under their readers, and that is no fault.
    pub fn fault(&self, fault: &Fault) -> Unavailable {
        if !self.stop.is_cancelled() {
            self.world.on_fault()(fault);
        }
        Unavailable::Stopping
    }

    /// The checks behind `/readyz`. Never "has a leader": one election would
    /// take every node out of the proxy.
    #[must_use]
    pub fn readiness(&self) -> Vec<Check> {
        let check = |name, failure| Check { name, failure };
        let not_ready_reason = self.not_ready_reason();
        let has_cluster = self.groups.cluster().is_some() && not_ready_reason.is_none();
        let reason = not_ready_reason.unwrap_or_else(|| self.reason.borrow().clone());
        let behind = self.behind.lock();
        let groups = || behind.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let lagging = (has_cluster && !behind.is_empty())
            .then(|| format!("groups {} have not caught up since the start", groups()));
        let no_room = self.space.own().err().map(|refusal| refusal.to_string());
        let draining = self.draining.load(Ordering::Relaxed).then(|| "stopping".to_owned());
        vec![
            check("cluster", (!has_cluster).then_some(reason.clone())),
            check("caught-up", if has_cluster { lagging } else { Some(reason) }),
            check("storage-writable", no_room),
            check("not-draining", draining),
        ]
    }

    /// This machine's wall clock.
    #[must_use]
    pub fn wall_ms(&self) -> u64 {
        self.clock.wall_ms()
    }

    /// Marks every group here for a snapshot of what is applied now.
    pub fn ask_snapshots(&self) -> Result<SnapshotRequested, Unavailable> {
        let cluster = self.cluster()?;
        if self.draining.load(Ordering::Relaxed) {
            return Err(Unavailable::Stopping);
        }
        let node = self.options.name.clone();
        Ok(SnapshotRequested { node, groups: self.asked.mark_all(&cluster.view()) })
    }

    /// Whether its disk was lately much slower than those of the others.
    pub fn has_slow_disk(&self) -> bool {
        self.slow_at.lock().is_some_and(|at| at.elapsed() < SLOW_KEPT)
    }

    /// Takes the topology of the meta group's state, once that has nodes.
    pub async fn learn_from(&self, cluster: &Cluster, meta: &MetaView) -> Result<(), Unavailable> {
        if meta.cluster().is_none() {
            return Err(Unavailable::NotReady {
                reason: "the cluster is being founded".to_owned(),
            });
        }
        self.learn(cluster, Arc::clone(&meta.topology)).await
    }

    /// Takes a committed topology, if it is news.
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
            .write(|registry| registry.note(keep))
            .await
            .map_err(|_| Unavailable::Stopping)?;
        CrashPoint::TopologySaved.reached();
        cluster.update(|view| {
            if topology.version > view.topology.version {
                view.topology = topology;
            }
        });
        Ok(())
    }

    /// Records that a group has caught up since the start. The node is ready once all have.
    pub fn set_caught_up(&self, gid: GroupId) {
        let mut behind = self.behind.lock();
        if behind.remove(&gid) && behind.is_empty() {
            tracing::info!("ready: all groups have caught up");
            self.reason.send_replace(String::new());
        }
    }
}

/// The log, and the cluster whose groups are in it.
pub(crate) struct Opened {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) wal: wal::Wal,
    /// How large the log's map and each state's are opened.
    pub(crate) map_bytes: usize,
    /// The last group of that time, and the size for those after it.
    pub(crate) later: (GroupId, usize),
}

impl Drop for Opened {
    /// The view holds the groups, and they hold the cluster.
    fn drop(&mut self) {
        self.cluster.update(|view| {
            view.groups.clear();
            view.remotes.clear();
        });
    }
}
