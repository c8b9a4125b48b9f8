//! Node: one process of a cluster, from an empty directory to serving.
//!
//! A node opens its door to the other nodes first, finds or founds its
//! cluster, opens its groups, and looks after them until it is told to stop.
//! What it is doing, and why it is not ready, can be asked at any time.

pub mod binding;
pub mod claim;
pub mod clock;
pub mod codec;
pub mod disks;
pub mod figures;
pub mod group;
pub mod handle;
pub mod maps;
pub mod opening;
pub mod runtime;
pub mod scrubber;
pub mod sizes;
pub mod space;
pub mod status;
pub mod storage;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use api::figures::Figures;
use api::service::Check;
use api::snapshot::Noted;
use api::{GroupId, Refusal};
use disk::{DirectoryLock, Fault};

use crate::campaign::failover;
use crate::campaign::handover;
use crate::membership::founding::{self, Greeting};
use crate::membership::identity::Adopted;
use crate::membership::reconciler::Reconciler;
use crate::membership::registry::Registry;
use crate::node::claim::{Claim, StartError};
use crate::node::clock::{Clock, ClusterClock, Entropy};
use crate::node::group::Group;
use crate::node::maps::Maps;
use crate::node::opening::{OpenError, Opened};
use crate::node::scrubber::Scrubber;
use crate::node::sizes::Sizes;
use crate::node::space::Space;
use crate::node::storage::{Storage, StorageOptions};
use crate::request::router::Router;
use crate::snapshot::asked::Asked;
use crate::snapshot::housekeeping::Housekeeper;
use crate::transport::Transport;
use crate::transport::listener;
use crate::transport::peers::{Roster, Seeds};
use crate::transport::switchboard::{Running, Switchboard};

/// How often free space is measured.
const SPACE_EVERY: Duration = Duration::from_secs(1);

/// Scans at once on one node. Beyond: busy.
const SCANS_MAX: usize = 16;

/// What a node is told at its start.
#[derive(Clone, Debug)]
pub struct Options {
    /// Its name, as in its certificate.
    pub name: String,
    /// Where its data lies.
    pub data: PathBuf,
    /// Every expected node's name and peer address, this one included.
    pub seeds: BTreeMap<String, String>,
    /// Data groups, if this node founds the cluster.
    pub groups: u32,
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
    options: Options,
    world: World,
    registry: Arc<Registry>,
    pub(crate) seeds: Arc<Seeds>,
    clock: Arc<ClusterClock>,
    space: Arc<Space>,
    sizes: Arc<Sizes>,
    asked: Arc<Asked>,
    scrubbed: Arc<scrubber::Progress>,
    switchboard: Arc<Switchboard>,
    reason: watch::Sender<String>,
    /// Groups that have not caught up since the start.
    behind: Mutex<BTreeSet<GroupId>>,
    draining: AtomicBool,
    /// Scans at once: each holds a thread and a page of rows.
    pub(crate) scans: Arc<Semaphore>,
    stop: CancellationToken,
    tasks: TaskTracker,
    opened: Mutex<Option<Opened>>,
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
        let seeds = Seeds::new(&world.transport, &options.name, options.seeds.clone());
        let on_fatal = Arc::clone(&world.on_fatal);
        let on_fault = move |fault: &Fault| on_fatal(Fatal::Fault(fault.to_string()));
        let registry = Registry::new(data, identity, generations, on_fault);
        Ok(Arc::new(Self {
            clock: Arc::new(ClusterClock::new(Arc::clone(&world.clock))),
            options,
            world,
            registry,
            seeds: Arc::new(seeds),
            space: Arc::new(space),
            sizes: Arc::default(),
            asked: Arc::default(),
            scrubbed: Arc::default(),
            switchboard: Arc::default(),
            reason: watch::Sender::new("starting".to_owned()),
            behind: Mutex::default(),
            draining: AtomicBool::new(false),
            scans: Arc::new(Semaphore::new(SCANS_MAX)),
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
            opened: Mutex::default(),
            _lock: lock,
        }))
    }

    /// Starts the node's tasks. They run until [`Node::stop`].
    pub fn start(self: &Arc<Self>, router: Arc<Router>) {
        let greeting = Greeting {
            registry: Arc::clone(&self.registry),
            clock: Arc::clone(&self.clock),
            space: Arc::clone(&self.space),
            seeds: Arc::clone(&self.seeds),
            log: Arc::default(),
        };
        self.tasks.spawn(listener::serve(
            Arc::clone(&self.world.transport),
            Arc::clone(&self.switchboard),
            greeting.clone(),
            self.stop.clone(),
        ));
        self.tasks.spawn(Arc::clone(self).watch_space());
        let node = Arc::clone(self);
        self.tasks.spawn(async move {
            let stop = node.stop.clone();
            tokio::select! {
                biased;
                () = node.live(greeting, router) => {}
                () = stop.cancelled() => {}
            }
        });
    }

    /// Finds the cluster, opens the groups and looks after them.
    async fn live(self: Arc<Self>, greeting: Greeting, router: Arc<Router>) {
        let entropy = Arc::clone(&self.world.entropy);
        founding::search(&greeting, &*entropy, self.options.groups, &self.reason).await;
        let adopted = self.registry.adopted().await;
        let known = watch::Sender::new(0);
        let serve = self.serve(&adopted, known.subscribe(), router);
        tokio::select! {
            biased;
            why = founding::keep_in_touch(greeting, adopted.clone(), known) => {
                (self.world.on_fatal)(Fatal::Refused(why));
            }
            () = serve => {}
        }
    }

    /// Opens the groups, once enough others know this directory's generation (I6), and
    /// looks after them. Ends only if they cannot be opened.
    async fn serve(
        self: &Arc<Self>,
        adopted: &Adopted,
        mut known: watch::Receiver<usize>,
        router: Arc<Router>,
    ) {
        let needed = adopted.others_to_tell();
        self.reason.send_replace(format!("waiting for {needed} other nodes to note its start"));
        if known.wait_for(|known| *known >= needed).await.is_err() {
            return;
        }
        self.reason.send_replace("opening its data".to_owned());
        let running = match self.open_groups(adopted).await {
            Ok(running) => running,
            Err(error) => {
                tracing::error!(%error, "cannot open this node's data");
                (self.world.on_fatal)(error.into());
                return;
            }
        };
        self.switchboard.connect(Arc::clone(&running));
        self.reason.send_replace("catching up with the cluster".to_owned());
        self.look_after(&running, adopted, router);
        std::future::pending().await
    }

    async fn open_groups(&self, adopted: &Adopted) -> Result<Arc<Running>, OpenError> {
        let members = adopted.members().map(|(id, member)| (id, member.clone())).collect();
        let (cluster, me) = (adopted.cluster_id, adopted.node_id);
        let transport = &self.world.transport;
        let roster = Arc::new(Roster::new(cluster, me, members, transport, &self.seeds));
        let on_fatal = Arc::clone(&self.world.on_fatal);
        let site = opening::Site {
            data: self.options.data.clone(),
            timers: self.options.timers,
            storage: self.options.storage,
            roster: Arc::clone(&roster),
            clock: Arc::clone(&self.clock),
            space: Arc::clone(&self.space),
            disk: Arc::clone(&self.world.disk),
            registry: Arc::clone(&self.registry),
            on_fault: Arc::new(move |fault: &Fault| on_fatal(Fatal::Fault(fault.to_string()))),
        };
        let opened = opening::open(site, adopted.clone()).await?;
        let groups = opened.groups.clone();
        *self.behind.lock() = groups.keys().copied().collect();
        *self.opened.lock() = Some(opened);
        Ok(Arc::new(Running { roster, groups }))
    }

    /// Starts what each group needs beside consensus.
    fn look_after(
        self: &Arc<Self>,
        running: &Arc<Running>,
        adopted: &Adopted,
        router: Arc<Router>,
    ) {
        for group in running.groups.values() {
            let members = running.roster.members.clone();
            let rank = members.keys().position(|id| *id == running.roster.me).unwrap_or(0);
            let (group_, stop) = (Arc::clone(group), self.stop.clone());
            if !adopted.founded {
                self.tasks.spawn(opening::initialize(group_, members, rank, stop));
            }
            let reconciler = Reconciler {
                group: Arc::clone(group),
                running: Arc::clone(running),
                router: Arc::clone(&router),
                adopted: adopted.clone(),
            };
            self.tasks.spawn(reconciler.run(self.stop.clone()));
            self.tasks.spawn(Arc::clone(self).catch_up(Arc::clone(group)));
        }
        self.tasks.spawn(Arc::clone(self).note_founded(Arc::clone(running)));
        for (id, peer) in running.roster.peers() {
            let (peer, turn) = ((id, Arc::clone(peer)), self.options.timers.heartbeat);
            let here = (Arc::clone(running), Arc::clone(&self.space));
            self.tasks.spawn(failover::watch(here, peer, turn, self.stop.clone()));
        }
        let (here, space) = (Arc::clone(running), Arc::clone(&self.space));
        self.tasks.spawn(handover::make_way(here, space, self.stop.clone()));
        if let Some(wal) = self.wal() {
            let measured = (Arc::clone(&self.sizes), Arc::clone(&self.space));
            let (running, log) = (Arc::clone(running), wal.clone());
            let scrubber = Scrubber {
                running: Arc::clone(&running),
                wal,
                window: self.options.storage.scrub_window,
                clock: Arc::clone(&self.clock),
                progress: Arc::clone(&self.scrubbed),
            };
            self.tasks.spawn(scrubber.run(self.stop.clone()));
            self.tasks.spawn(sizes::follow(measured, running, log, self.stop.clone()));
        }
        let (space, trigger) = (Arc::clone(&self.space), self.options.storage.snapshot);
        let (running, asked) = (Arc::clone(running), Arc::clone(&self.asked));
        let housekeeper = Housekeeper::new(running, space, trigger, asked);
        self.tasks.spawn(housekeeper.run(self.stop.clone()));
    }

    /// Waits until the group has applied what was committed when it first asked.
    async fn catch_up(self: Arc<Self>, group: Arc<Group>) {
        const PATIENCE: Duration = Duration::from_secs(5);
        const PAUSE: Duration = Duration::from_millis(50);
        let caught_up = async {
            while let Err(_refused) = async {
                let read = group.reader.read_index(false, PATIENCE).await?;
                group.wait_applied(read, tokio::time::Instant::now() + PATIENCE).await
            }
            .await
            {
                tokio::time::sleep(PAUSE).await;
            }
        };
        // Before the founding is applied, nobody knows who owns a shard.
        let founded = async {
            if let Some(mut views) = group.store.meta() {
                let _closed = views.wait_for(|view| view.cluster().is_some()).await;
            }
        };
        tokio::select! {
            biased;
            () = async { caught_up.await; founded.await } => {}
            () = self.stop.cancelled() => return,
        }
        let mut behind = self.behind.lock();
        behind.remove(&group.gid);
        if behind.is_empty() {
            tracing::info!("ready: all groups have caught up");
            self.reason.send_replace(String::new());
        }
    }

    /// Notes durably that the cluster is founded, once it is.
    async fn note_founded(self: Arc<Self>, running: Arc<Running>) {
        let meta = running.groups.get(&GroupId::META);
        let Some(mut views) = meta.and_then(|meta| meta.store.meta()) else { return };
        let founded = views.wait_for(|view| view.cluster().is_some());
        tokio::select! {
            biased;
            founded = founded => if founded.is_err() { return },
            () = self.stop.cancelled() => return,
        }
        let registry = Arc::clone(&self.registry);
        let noted = disk::blocking::run(move || registry.note(|adopted| adopted.founded = true));
        if let Ok(Err(error)) = noted.await {
            tracing::error!(error, "cannot note that the cluster is founded");
        }
    }

    async fn watch_space(self: Arc<Self>) {
        loop {
            // A disk that stands still must not hold up the node's other tasks.
            let space = Arc::clone(&self.space);
            let Ok(measured) = disk::blocking::run(move || space.refresh()).await else {
                return;
            };
            match measured {
                Ok(Ok(())) => {}
                Ok(Err(free_bytes)) => (self.world.on_fatal)(Fatal::DiskFull { free_bytes }),
                Err(fault) => self.fault(&fault),
            }
            tokio::select! {
                biased;
                () = tokio::time::sleep(SPACE_EVERY) => {}
                () = self.stop.cancelled() => return,
            }
        }
    }

    /// The running groups, or why there are none to ask.
    pub fn running(&self) -> Result<Arc<Running>, Refusal> {
        if self.stop.is_cancelled() {
            return Err(Refusal::Stopping);
        }
        let reason = || Refusal::NotReady { reason: self.reason.borrow().clone() };
        self.switchboard.running().ok_or_else(reason)
    }

    /// Storage is broken: ends the process. Nothing is said of it when the node stops, which
    /// closes its states before whoever still reads them.
    pub fn fault(&self, fault: &Fault) {
        if !self.stop.is_cancelled() {
            (self.world.on_fatal)(Fatal::Fault(fault.to_string()));
        }
    }

    /// The checks behind `/readyz`. Never "has a leader": one election would
    /// take every node out of the proxy.
    #[must_use]
    pub fn readiness(&self) -> Vec<Check> {
        let check = |name, failure| Check { name, failure };
        let has_cluster = self.switchboard.running().is_some();
        let reason = self.reason.borrow().clone();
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
    pub fn ask_snapshots(&self) -> Result<Noted, Refusal> {
        let running = self.running()?;
        if self.draining.load(Ordering::Relaxed) {
            return Err(Refusal::Stopping);
        }
        let node = self.options.name.clone();
        Ok(Noted { node, groups: self.asked.mark_all(&running) })
    }

    /// What this node knows of the cluster.
    #[must_use]
    pub fn status(&self) -> api::status::Status {
        let reason = self.readiness().into_iter().find_map(|check| check.failure);
        let (name, space) = (&*self.options.name, self.space.figures());
        let own = status::Own { name, reason, sizes: &self.sizes, space };
        match self.switchboard.running() {
            Some(running) => status::of(own, &running),
            None => status::alone(own, &self.seeds, self.registry.membership().as_ref()),
        }
    }

    /// The log. Not used under the lock, which a stop takes from the runtime.
    fn wal(&self) -> Option<wal::Wal> {
        self.opened.lock().as_ref().map(|opened| opened.wal().clone())
    }

    /// What this node measures of itself. Blocks on the disk, briefly.
    #[must_use]
    pub fn figures(&self) -> Figures {
        let running = self.switchboard.running();
        Figures {
            groups: running.as_deref().map(figures::of_groups).unwrap_or_default(),
            log: self.wal().map(|wal| wal.figures()),
            space: Some(self.space.figures()),
            scrub: running.is_some().then(|| self.scrubbed.figures()),
            peers: self.seeds.others().map(|p| (p.name.clone(), p.is_reachable())).collect(),
        }
    }

    /// Not ready from here on, so that a proxy sends nothing new; others lead
    /// what this node led. It still serves.
    pub async fn retire(&self) {
        self.draining.store(true, Ordering::Relaxed);
        if let Some(running) = self.switchboard.running() {
            handover::hand_over(&running, &self.space).await;
        }
    }

    /// Retires, ends all tasks and closes the files.
    pub async fn stop(&self) {
        self.retire().await;
        self.stop.cancel();
        self.switchboard.disconnect();
        self.tasks.close();
        let opened = self.opened.lock().take();
        if let Some(opened) = opened {
            opened.close().await;
        }
        self.tasks.wait().await;
    }
}
