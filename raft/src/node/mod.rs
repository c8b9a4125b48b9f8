//! Node: one process of a cluster, from an empty directory to serving.
//!
//! A node opens its door to the other nodes first, finds or founds its
//! cluster, opens its groups, and looks after them until it is told to stop.
//! What it is doing, and why it is not ready, can be asked at any time.

pub mod binding;
pub mod claim;
pub mod clock;
pub mod codec;
pub(crate) mod control_loop;
pub mod disks;
pub mod group;
pub mod handle;
pub mod maps;
pub mod metrics;
pub mod opening;
pub mod runtime;
pub mod scrubber;
pub mod sizes;
pub mod space;
pub mod status;
mod steps;
pub mod storage;
mod tasks;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SetOnce, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use api::backup::BackupId;
use api::cluster::Settings;
use api::limits::SCANS_MAX;
use api::metrics::ScrubMetrics;
use api::service::Check;
use api::snapshot::SnapshotRequested;
use api::topology::State;
use api::{GroupId, Unavailable};
use disk::{DirectoryLock, Fault};

use crate::auth::Upkeep;
use crate::backup::spool::Spools;
use crate::campaign::handover;
use crate::membership::registry::Registry;
use crate::membership::view::Cluster;
use crate::node::claim::{Claim, StartError};
use crate::node::clock::{Clock, ClusterClock, Entropy};
use crate::node::maps::Maps;
use crate::node::opening::Opened;
use crate::node::space::Space;
use crate::node::storage::{Storage, StorageOptions};
use crate::snapshot::asked::Asked;
use crate::transport::Transport;
use crate::transport::peers::Peers;
use crate::transport::registry::GroupRegistry;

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

/// Timers of elections and heartbeats.
#[derive(Clone, Copy, Debug)]
pub struct Timers {
    /// A leader is heard at least this often.
    pub heartbeat: Duration,
    /// The shortest silence before a follower stands.
    pub election_min: Duration,
    /// The longest.
    pub election_max: Duration,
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
    fn on_fault(&self) -> impl Fn(&Fault) + Send + Sync + use<> {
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

/// One node.
pub struct Node {
    pub(crate) options: Options,
    pub(crate) world: World,
    /// The boot id of its machine.
    pub(crate) machine: String,
    /// Its cluster, from when it has an id. The switchboard has it while the groups are open.
    pub(crate) member: SetOnce<Arc<Cluster>>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) clock: Arc<ClusterClock>,
    pub(crate) space: Arc<Space>,
    pub(crate) sizes: Mutex<sizes::Sizes>,
    /// When its disk was last found much slower than those of the others.
    pub(crate) slow_at: Mutex<Option<tokio::time::Instant>>,
    pub(crate) auth: Upkeep,
    pub(crate) spools: Spools,
    asked: Arc<Asked>,
    scrubbed: Mutex<ScrubMetrics>,
    pub(crate) groups: Arc<GroupRegistry>,
    reason: watch::Sender<String>,
    /// Groups that have not caught up since the start.
    behind: Mutex<BTreeSet<GroupId>>,
    draining: AtomicBool,
    /// Scans at once: each holds a thread and a page of rows.
    pub(crate) scans: Arc<Semaphore>,
    /// The same for other nodes, which wait for their turn.
    pub(crate) scans_for_peers: Arc<Semaphore>,
    stop: CancellationToken,
    tasks: TaskTracker,
    opened: OnceLock<Opened>,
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
            auth: Upkeep::default(),
            spools: Spools::default(),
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
        if let Some(reason) = self.hindrance() {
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
        self.hindrance().unwrap_or_default()
    }

    /// Why a member does not serve: a backup is going in (Y3), or its id ends.
    fn hindrance(&self) -> Option<String> {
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
        let hindrance = self.hindrance();
        let has_cluster = self.groups.cluster().is_some() && hindrance.is_none();
        let reason = hindrance.unwrap_or_else(|| self.reason.borrow().clone());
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

    /// Not ready from here on, so that a proxy sends nothing new; others lead
    /// what this node led. It still serves.
    pub async fn retire(&self) {
        self.draining.store(true, Ordering::Relaxed);
        if let Some(cluster) = self.groups.cluster() {
            handover::hand_over(&cluster, &self.space).await;
        }
    }

    /// Retires, ends all tasks and closes the files.
    pub async fn stop(&self) {
        self.retire().await;
        self.stop.cancel();
        self.groups.0.store(None);
        self.tasks.close();
        if let Some(opened) = self.opened.get() {
            opened.close().await;
        }
        self.tasks.wait().await;
    }
}
