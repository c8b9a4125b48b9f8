//! One simulated node, across its starts and crashes.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use api::GroupId;
use api::cluster::{self, AdminRequest, Overview};
use api::schedule::NodeBackups;
use api::service::{Admin, Call, Monitor, RequestError};
use api::status::{Diagnostics, Status};
use failpoints::bounds::or_tiny;
use node::{Claim, Fatal, Node, Options, World};
use parking_lot::Mutex;
use raft::group::Group;
use raft::host::clock::{Clock, Entropy};
use raft::host::storage::STATE_FOLDER;
use raft::{SnapshotTrigger, StorageOptions, Timers};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use runtime::memory::{LIMIT_BYTES_DEFAULT, NodeMemory};
use state::MetaState;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};

use crate::disk::{self, Backup, SimDisk};
use crate::frontend;
use crate::net::{SimTransport, Up};
use crate::wire::Wire;
use control::Control;

/// The port for other nodes.
pub const PEER_PORT: u16 = 7402;
/// The port for clients.
pub const CLIENT_PORT: u16 = 8080;

/// How large a log file or a state file of a node may grow.
pub(crate) const MAP_BYTES: usize = 64 << 20;

/// The memory limit in a run with tiny bounds.
const TINY_MEMORY_BYTES: usize = 1 << 20;
/// The wall clock at the simulation's start, milliseconds since 1970.
pub const EPOCH_MS: u64 = 1_800_000_000_000;

/// Long against a run, so that runs with and without the scrubber are the same.
const SCRUB_WINDOW: Duration = Duration::from_secs(86_400);

/// How long an empty node waits for existing members before it bootstraps, as in production.
const BOOTSTRAP_DELAY: Duration = Duration::from_secs(3);

/// The timeout of an admin operation.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(3);

/// A node's response to an admin operation.
pub type AdminResult = Result<cluster::Plan, RequestError>;

/// An async function to run against a node's router.
pub trait Task<T>: AsyncFnOnce(Arc<Control>) -> T + Send + 'static {}

impl<T, F: AsyncFnOnce(Arc<Control>) -> T + Send + 'static> Task<T> for F {}

type QueuedTask = Box<dyn FnOnce(Arc<Control>) + Send>;

/// The settings that all nodes of a cluster share.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Data groups.
    pub groups: u32,
    /// The initial cluster settings.
    pub cluster: cluster::Settings,
    /// Elections and heartbeats.
    pub timers: Timers,
    /// A snapshot is taken after this much log, or at least as much as the last one has.
    pub snapshot_log_bytes: u64,
    /// The limit for all logs of a node. A group takes a snapshot when it reaches its share.
    pub snapshot_log_bytes_max: u64,
    /// Entries kept behind a snapshot.
    pub log_keep_entries: u64,
    /// The free disk space below which writes are rejected.
    pub disk_reserve_bytes: u64,
    /// Free disk below which a node takes no entries.
    pub disk_floor_bytes: u64,
}

/// One node: the state that survives a crash, and a handle to the running instance.
pub struct SimNode {
    /// Its name, which is its host's.
    pub name: String,
    /// Its disk.
    pub disk: SimDisk,
    /// How far its wall clock is off, milliseconds; wraps below zero.
    skew_ms: AtomicU64,
    /// Calls that wait to be made on the node's own host.
    tasks: Mutex<Vec<QueuedTask>>,
    has_tasks: Notify,
    /// Whether the node has stopped in its current run because it was removed.
    removed: AtomicBool,
    /// Whether the node has finished a graceful shutdown in its current run.
    stopped: AtomicBool,
    /// Triggers a graceful shutdown.
    pub stop: Notify,
    up: Up,
    wire: Wire,
    settings: Settings,
    seeds: Mutex<Vec<String>>,
    zone: Mutex<Option<&'static str>>,
    data: PathBuf,
    seed: u64,
    incarnations: AtomicU64,
    running: Mutex<Option<Running>>,
    fatal: Arc<Mutex<Option<Fatal>>>,
}

/// One run of a node.
#[derive(Clone)]
struct Running {
    control: Arc<Control>,
    /// The runtime of its host, which has the simulated clock.
    runtime: Handle,
}

impl SimNode {
    /// A node that has never run. `names` are its seeds.
    pub fn new(
        (name, names): (&str, &[String]),
        (up, wire): (Up, Wire),
        data: PathBuf,
        settings: Settings,
        seed: u64,
    ) -> Self {
        Self {
            name: name.to_owned(),
            disk: SimDisk::default(),
            skew_ms: AtomicU64::new(0),
            tasks: Mutex::default(),
            has_tasks: Notify::new(),
            removed: AtomicBool::new(false),
            stopped: AtomicBool::new(false),
            stop: Notify::new(),
            up,
            wire,
            settings,
            seeds: Mutex::new(names.to_vec()),
            zone: Mutex::default(),
            data,
            seed,
            incarnations: AtomicU64::new(0),
            running: Mutex::default(),
            fatal: Arc::default(),
        }
    }

    /// Runs the node until its host dies.
    pub async fn run(self: Arc<Self>) -> turmoil::Result {
        let incarnation = self.incarnations.fetch_add(1, Ordering::Relaxed);
        let entropy =
            Arc::new(SeededEntropy::new(self.seed ^ incarnation.wrapping_mul(0x9e37_79b9)));
        let transport =
            SimTransport::listen(&self.name, self.up.clone(), self.wire.clone()).await?;
        let claim = Claim::take(self.options(incarnation), &*entropy)?;
        let nonce = entropy.number();
        let fatal = Arc::clone(&self.fatal);
        let world = World {
            transport: Arc::new(transport),
            clock: Arc::new(SimClock(Arc::clone(&self))),
            entropy,
            disk: Arc::new(self.disk.clone()),
            on_fatal: Arc::new(move |why| {
                tracing::warn!(?why, "node reported a fatal error");
                fatal.lock().get_or_insert(why);
            }),
        };
        let node = Node::open(claim, world)?;
        let control = Control::new(Arc::clone(&node), nonce);
        *self.running.lock() =
            Some(Running { control: Arc::clone(&control), runtime: Handle::current() });
        control.start();
        let mut restart = None;
        let removed = tokio::select! {
            biased;
            () = self.stop.notified() => false,
            _ = node.removed() => true,
            why = node.needs_restart() => {
                restart = Some(Fatal::Restart(why.to_owned()));
                false
            }
            () = self.run_tasks(&control) => false,
            served = frontend::serve(Arc::clone(&control)) => return Ok(served?),
        };
        self.up.set(&self.name, false);
        node.stop().await;
        self.removed.store(removed, Ordering::Relaxed);
        self.stopped.store(true, Ordering::Relaxed);
        if restart.is_some() {
            *self.fatal.lock() = restart;
        }
        // The host keeps running after the node stops, as a machine does.
        std::future::pending().await
    }

    /// Sends an admin operation to the node.
    pub fn administer(&self, request: impl Into<AdminRequest>) -> oneshot::Receiver<AdminResult> {
        let request = request.into();
        let call = Call::within(ADMIN_TIMEOUT);
        self.call(async move |control| Ok(control.administer(call, request, false).await?.plan))
    }

    /// Runs a task against the node's router, bypassing the front end and the history. The receiver
    /// is closed without a result if the node crashes.
    pub fn call<T: Send + 'static>(&self, task: impl Task<T>) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        self.tasks.lock().push(Box::new(move |control| {
            tokio::task::spawn_local(async move { drop(sender.send(task(control).await)) });
        }));
        self.has_tasks.notify_one();
        receiver
    }

    async fn run_tasks(&self, control: &Arc<Control>) {
        loop {
            self.has_tasks.notified().await;
            self.tasks.lock().drain(..).for_each(|queued| queued(Arc::clone(control)));
        }
    }

    /// Sets the seed nodes, other than this node, for the next start.
    pub fn set_seeds(&self, names: Vec<String>) {
        *self.seeds.lock() = names;
    }

    /// Sets `node.zone` for the next start.
    pub fn set_zone(&self, zone: Option<&'static str>) {
        *self.zone.lock() = zone;
    }

    /// Returns the configured zone, which the cluster may not have recorded yet.
    pub fn zone(&self) -> Option<&'static str> {
        *self.zone.lock()
    }

    /// Copies the directory of the node, which is down.
    pub fn back_up(&self) -> Backup {
        self.disk.back_up(&self.data).expect("the simulated disks' files can be read")
    }

    /// Replaces the node's directory with a copy.
    pub fn restore(&self, backup: &Backup) {
        self.disk.restore(&self.data, backup).expect("the simulated disks' files can be written");
    }

    /// Garbles the state of a group, and deletes its snapshots. The node must be down.
    pub fn damage_state(&self, gid: GroupId) {
        let folder = self.data.join(STATE_FOLDER).join(gid.to_string());
        disk::damage_state(&folder).expect("the simulated disks' files can be written");
    }

    /// Whether the node's directory has a state for the group.
    pub fn stores(&self, gid: GroupId) -> bool {
        self.data.join(STATE_FOLDER).join(gid.to_string()).exists()
    }

    /// Its replica of a group, while that is open.
    pub fn replica(&self, gid: GroupId) -> Option<Arc<Group>> {
        self.running()?.cluster().ok()?.group(gid).ok()
    }

    /// Its view of the meta group, while it serves.
    pub fn meta(&self) -> Option<Arc<MetaState>> {
        self.running()?.cluster().ok()?.meta().ok()
    }

    /// Reads from the running node, by its simulated clock. Outside of its host, the node would
    /// compare its timestamps with real time, and a run would depend on the speed of the CPU.
    pub fn inspect<T>(&self, read: impl FnOnce(&Control) -> T) -> Option<T> {
        let Running { control, runtime } = self.running.lock().clone()?;
        let _entered = runtime.enter();
        Some(read(&control))
    }

    /// Its status, while it runs.
    pub fn status(&self) -> Option<Status> {
        self.inspect(Control::status)
    }

    /// The state of the node's scheduled backups, while it takes any.
    pub fn backups(&self) -> Option<NodeBackups> {
        self.diagnostics()?.backups
    }

    /// The node's diagnostics, while it runs.
    pub fn diagnostics(&self) -> Option<Diagnostics> {
        self.inspect(Control::diagnostics)
    }

    /// The node's view of nodes and replicas, while it serves.
    pub fn overview(&self) -> Option<Overview> {
        self.running()?.cluster().ok()?;
        self.status()?.cluster
    }

    /// Whether it has stopped because it is removed.
    pub fn is_removed(&self) -> bool {
        self.removed.load(Ordering::Relaxed)
    }

    /// Whether it has finished a graceful shutdown.
    pub fn has_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Simulates a power loss. The node must be down.
    pub fn lose_power(&self, seed: u64) {
        self.disk.lose_power(&self.data, seed).expect("the simulated disks' files can be torn");
    }

    /// The node, while it runs. Whatever depends on time needs [`Self::inspect`] instead.
    pub fn running(&self) -> Option<Arc<Node>> {
        self.running.lock().as_ref().map(|running| Arc::clone(running.control.node()))
    }

    /// Sets how far its wall clock is off.
    pub fn set_skew_ms(&self, skew_ms: i64) {
        self.skew_ms.store(skew_ms.cast_unsigned(), Ordering::Relaxed);
    }

    /// Drops the running instance, because its host is about to crash.
    pub fn dies(&self) {
        self.up.set(&self.name, false);
        *self.running.lock() = None;
        self.tasks.lock().clear();
        self.removed.store(false, Ordering::Relaxed);
        self.stopped.store(false, Ordering::Relaxed);
    }

    /// Takes the fatal error that the node reported, if any.
    pub fn take_fatal(&self) -> Option<Fatal> {
        self.fatal.lock().take()
    }

    /// Whether the node has reported a fatal error.
    pub fn is_ending(&self) -> bool {
        self.fatal.lock().is_some()
    }

    fn options(&self, incarnation: u64) -> Options {
        let names = self.seeds.lock().clone().into_iter().chain([self.name.clone()]);
        let settings = &self.settings;
        Options {
            name: self.name.clone(),
            data: self.data.clone(),
            seeds: names.map(|name| (name.clone(), format!("{name}:{PEER_PORT}"))).collect(),
            settings: settings.cluster,
            etcd_stores: Vec::new(),
            request_timeout: api::limits::REQUEST_TIMEOUT_DEFAULT,
            founding_delay: if incarnation == 0 { Duration::ZERO } else { BOOTSTRAP_DELAY },
            finish_upgrade_after: Some(Duration::ZERO),
            rejoin: false,
            initial_members: Vec::new(),
            restoring: None,
            bootstrap_veto: None,
            controller: false,
            zone: self.zone().map(|zone| zone.parse().expect("plans have valid zones")),
            groups: settings.groups,
            timers: settings.timers,
            memory: NodeMemory::new(or_tiny(LIMIT_BYTES_DEFAULT, TINY_MEMORY_BYTES)),
            storage: StorageOptions {
                map_bytes: MAP_BYTES,
                log_keep_entries: settings.log_keep_entries,
                snapshot: SnapshotTrigger {
                    log_bytes: settings.snapshot_log_bytes,
                    log_bytes_max: settings.snapshot_log_bytes_max,
                    disk_millionths: u64::MAX,
                },
                disk_reserve_bytes: settings.disk_reserve_bytes,
                disk_floor_bytes: settings.disk_floor_bytes,
                on_disk_floor: raft::OnDiskFloor::Wait,
                auto_repair: true,
                // The record of a clean stop depends on the real clock.
                always_verify: true,
                scrub_window: SCRUB_WINDOW,
            },
        }
    }
}

/// Simulated time since the start, plus how far the node's clock is off.
struct SimClock(Arc<SimNode>);

impl Clock for SimClock {
    fn wall_ms(&self) -> u64 {
        let skew_ms = self.0.skew_ms.load(Ordering::Relaxed);
        (EPOCH_MS + millis(turmoil::sim_elapsed().unwrap_or_default())).wrapping_add(skew_ms)
    }
}

/// Random numbers that follow from a seed.
pub struct SeededEntropy(Mutex<SmallRng>);

impl SeededEntropy {
    /// Creates a generator from `seed`.
    pub fn new(seed: u64) -> Self {
        Self(Mutex::new(SmallRng::seed_from_u64(seed)))
    }
}

impl Entropy for SeededEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        self.0.lock().fill_bytes(bytes);
    }
}

/// Whole milliseconds.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
