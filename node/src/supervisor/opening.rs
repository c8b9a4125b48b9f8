//! Opens a node's log and groups.
//!
//! The log is opened first, then each group's state, and then openraft is started on both. If they
//! do not match, the node fails with advice for the operator before it casts any vote.

use std::path::PathBuf;
use std::sync::Arc;

use failpoints::CrashPoint;
use futures::FutureExt;

use api::limits::GROUPS_MAX;
use api::topology::{GroupState, Phase, Topology};
use api::{GroupId, NodeId};
use disk::Fault;
use fitness::Cause;
use raft::group::Group;
use raft::group::view::Cluster;
use raft::host::storage::{LOG_FOLDER, STATE_FOLDER, blocking};
use raft::identity::Adopted;
use raft::start::{self, Surroundings, Watermark};
use raft::transport::BoxFuture;
use space::maps;

use super::verification;
use crate::repair;
use crate::repair::state::{RepairError, StateRepair};
use crate::shared::divergence::DivergedState;
use crate::shared::repairs::Part;
use crate::shared::{Fatal, MemoryShare, Node, Opened};

/// Why the data cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The log belongs to another cluster, or is damaged.
    #[error(transparent)]
    Log(#[from] wal::OpenError),
    /// A group's state is missing, damaged, or belongs elsewhere.
    #[error("group {group}: {error}")]
    State {
        /// The group.
        group: GroupId,
        /// The cause.
        error: state::OpenError,
    },
    /// A storage operation failed.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// A group's state is damaged, and was not replaced.
    #[error(transparent)]
    Repair(#[from] RepairError),
    /// openraft found the log and the state inconsistent.
    #[error("group {group} cannot start: {what}")]
    Consensus {
        /// The group.
        group: GroupId,
        /// openraft's error message.
        what: String,
    },
}

impl OpenError {
    /// Whether the replica only stays closed for its repair, which opening it again continues.
    pub fn is_repairing(&self) -> bool {
        matches!(self, Self::Repair(RepairError::Unfinished))
    }

    pub(super) fn fault(&self) -> Option<&Fault> {
        match self {
            Self::Fault(fault)
            | Self::Log(wal::OpenError::Fault(fault))
            | Self::State { error: state::OpenError::Fault(fault), .. }
            | Self::Repair(RepairError::Fault(fault)) => Some(fault),
            _ => None,
        }
    }
}

impl Node {
    /// Decides how the process ends after it has failed to open its data.
    pub fn fatal_of(&self, error: &OpenError) -> Fatal {
        match (error.fault(), error) {
            (Some(fault), _) => self.faults.fatal_of(fault),
            (None, OpenError::Consensus { .. } | OpenError::Repair(_)) => {
                Fatal::Fault(error.to_string())
            }
            (None, _) => Fatal::Refused(error.to_string()),
        }
    }

    /// Opens the log, the meta group, and the replicas that this node has.
    pub(crate) async fn open_all(
        &self,
        cluster: &Arc<Cluster>,
        adopted: &Adopted,
    ) -> Result<(), OpenError> {
        // There is one environment for each data group, the meta group and the log.
        let bound = self.options.storage.map_bytes;
        let addresses = disk::machine::addresses();
        let topology = cluster.topology();
        let environments = u32::try_from(topology.groups.len() + 1).unwrap_or(u32::MAX);
        let map_bytes = maps::opened_bytes(bound, environments, addresses);
        // Groups that are added later share a quarter of the address space.
        let later = (topology.last_group(), maps::opened_bytes(bound, 2 * GROUPS_MAX, addresses));
        let verified = verification::verified_groups(self).await;
        let open = |gid| self.open_replica(gid, verified.contains(&gid)).boxed();
        let wal = self.open_log(adopted, map_bytes).await?;
        if self.faults.repairs.is_pending(Part::Log) {
            self.verify_logs(&wal).await?;
        }
        self.opened.get_or_init(|| Opened { cluster: Arc::clone(cluster), wal, map_bytes, later });

        // Everything else needs the meta group, so the node waits for its repair.
        match open(GroupId::META).await {
            Err(error) if error.is_repairing() => self.open_group(GroupId::META).await?,
            opened => opened?,
        };
        self.behind.lock().insert(GroupId::META);
        let registry = Arc::clone(&self.registry);
        if blocking(move || registry.is_joining()).await?
            || awaits_first_replicas(&topology, cluster.me)
        {
            self.join_waits_for("waiting for the meta group to assign its replicas".to_owned());
        }
        // The replica reconciler opens new and damaged replicas. A joining node waits for new ones.
        for (gid, _) in
            topology.replicas_of(cluster.me).filter(|(_, replica)| replica.phase == Phase::Ready)
        {
            if self.closed_states.lock().contains_key(&gid) {
                continue;
            }
            match open(gid).await {
                Err(error) if error.is_repairing() => continue,
                opened => opened?.set_caught_up(),
            }
            self.behind
                .lock()
                .extend((topology.group_state(gid) != Some(GroupState::Forming)).then_some(gid));
        }
        self.groups.set(Some(Arc::clone(cluster)));
        Ok(())
    }

    async fn open_log(&self, adopted: &Adopted, map_bytes: usize) -> Result<wal::Wal, OpenError> {
        let incarnation = self.registry.identity().incarnation;
        let identity = wal::Identity { cluster: adopted.cluster_id, incarnation };
        let data = &self.options.data;
        let must_exist = adopted.has_log();
        let queue_bytes = self.options.memory.log_queue_bytes;
        let options =
            wal::Options { map_bytes, queue_bytes, must_exist, ..wal::Options::default() };

        let replication = data.join(LOG_FOLDER);
        let disk = Arc::clone(&self.world.disk);
        let on_fault = self.faults.reporter();
        let wal = blocking(move || {
            if !must_exist {
                wal::LmdbStore::forget_torn(&replication)?;
            }
            let store = disk.open_log(&replication, map_bytes)?;
            wal::Wal::on_store(store, identity, options, disk.log_driver(), on_fault)
        })
        .await?;
        self.world.disk.log_opened(&wal);

        let registry = Arc::clone(&self.registry);
        // From here on a missing log means that it was lost (I3).
        let recorded = blocking(move || registry.update(|adopted| adopted.started = true)).await;
        recorded.map_err(|what| Fault::internal("record that Raft has started", data, what))?;
        CrashPoint::RaftStartRecorded.reached();
        Ok(wal)
    }

    /// Reads the log of every group before any of them votes, because damage was reported in one.
    async fn verify_logs(&self, wal: &wal::Wal) -> Result<(), Fault> {
        let groups = self.stored_groups().await;
        let wal = wal.clone();
        let faults = Arc::clone(&self.faults);
        blocking(move || {
            groups.into_iter().try_for_each(|gid| start::open_log(&wal, gid).map(drop))?;
            faults.repairs.finish(Part::Log)
        })
        .await
    }

    /// Opens a group and adds it to the view. Returns the existing replica if it is already open.
    ///
    /// # Panics
    ///
    /// If the node has not opened its log yet.
    pub fn open_group(&self, gid: GroupId) -> BoxFuture<'_, Result<Arc<Group>, OpenError>> {
        // With the box, the caller's crate does not compile the repairs again.
        Box::pin(self.open_replica(gid, false))
    }

    async fn open_replica(&self, gid: GroupId, is_verified: bool) -> Result<Arc<Group>, OpenError> {
        let Opened { cluster, wal, later, .. } = self.opened.get().expect("the log is open");
        if let Ok(group) = cluster.group(gid) {
            return Ok(group);
        }
        self.released(wal, gid).await;
        self.replace_contradicted(cluster, wal, gid).await?;
        let closed_for = self.closed_states.lock().get(&gid).map(|closed| closed.cause);
        if closed_for == Some(Cause::Outvoted) {
            repair::diverged::prepare_replica(self, gid).await?;
        }

        let flushed = wal.flushed(gid);
        let may_lack_writes = wal.was_unclean() && gid <= later.0;
        let wal = wal.clone();
        let log = blocking(move || start::open_log(&wal, gid)).await?;
        let watermark = Arc::new(Watermark { flushed, log: Some(log.reader()) });
        let options = state::OpenOptions { is_verified, ..self.state_options(gid, watermark)? };
        let store = self.open_state(cluster, options).await?;

        // Starting openraft replays the log, which must stay within the budget too.
        store.limit_memory(self.memory_share(cluster, gid).state_bytes);
        store.limit_checkpoints(self.space.checkpoint_bytes_max(cluster.topology().groups.len()));

        let surroundings = Surroundings {
            cluster: Arc::clone(cluster),
            adopted: self.registry.adopted().await,
            space: Arc::clone(&self.space),
            clock: Arc::clone(&self.clock),
            timers: self.options.timers,
            may_lack_writes,
        };
        let group = start::replica(surroundings, log, store).await;
        let group =
            group.map_err(|why| OpenError::Consensus { group: gid, what: why.to_string() })?;
        self.divide_memory(cluster);
        Ok(group)
    }

    fn state_options(
        &self,
        gid: GroupId,
        log: Arc<Watermark>,
    ) -> Result<state::OpenOptions, Fault> {
        let Opened { cluster, map_bytes, later, .. } = self.opened.get().expect("the log is open");
        let disk = &self.world.disk;
        let incarnation = self.registry.identity().incarnation;
        Ok(state::OpenOptions {
            map_bytes: if gid > later.0 { later.1 } else { *map_bytes },
            thresholds: self.space.thresholds,
            driver: disk.state_driver(),
            flush: disk.flush(),
            on_fault: Arc::new(self.faults.reporter()),
            on_damaged_snapshot: self.faults.snapshot_reporter(gid),
            ..state::OpenOptions::new(cluster.id, gid, incarnation, disk.boot_id()?, log)
        })
    }

    pub(crate) fn state_folder(&self, gid: GroupId) -> PathBuf {
        self.options.data.join(STATE_FOLDER).join(gid.to_string())
    }

    /// Replaces the state of a replica that a leader has contradicted, and deletes its log. The
    /// replica stays a voter, because the new state has every entry that its log shared with the
    /// group. A crash repeats both steps.
    async fn replace_contradicted(
        &self,
        cluster: &Cluster,
        wal: &wal::Wal,
        gid: GroupId,
    ) -> Result<(), OpenError> {
        let folder = self.state_folder(gid);
        let diverged = blocking(move || DivergedState::read(&folder)).await?;
        let Some(state) = diverged.filter(DivergedState::may_lose_writes) else { return Ok(()) };

        let watermark = Arc::new(Watermark { flushed: wal.flushed(gid), log: None });
        let options = self.state_options(gid, watermark)?;
        let repair = StateRepair::new(self, cluster, self.state_folder(gid), options).await?;
        Box::pin(repair.run(Some(state.cause))).await?;

        let wal = wal.clone();
        blocking(move || wal.forget(gid)).await?;
        Ok(repair::state::finish(self, gid).await?)
    }

    /// Opens a group's state. If that finds damage, the next call repairs it first.
    async fn open_state(
        &self,
        cluster: &Cluster,
        options: state::OpenOptions,
    ) -> Result<state::Store, OpenError> {
        let gid = options.group;
        let folder = self.state_folder(gid);
        let closed = self.closed_states.lock().get(&gid).cloned();
        let is_replaced = closed.is_some();
        if let Some(closed) = closed {
            let repair = StateRepair::new(self, cluster, folder.clone(), options.clone()).await?;
            Box::pin(repair.run(closed.damage)).await?;
        }

        let error = match blocking(move || state::Store::open(&folder, options)).await {
            Ok(store) => return Ok(repair::state::finish(self, gid).await.map(|()| store)?),
            Err(error) => error,
        };
        Err(match repair::state::damage_of(self, &error) {
            None => OpenError::State { group: gid, error },
            Some(damage) if is_replaced => {
                let why = format!("the state of group {gid} is damaged after its repair: {damage}");
                RepairError::Impossible(why).into()
            }
            Some(damage) => repair::state::begin(self, gid, damage).await.into(),
        })
    }

    /// Gives each open group its share of the memory budget.
    pub(super) fn divide_memory(&self, cluster: &Cluster) {
        for group in cluster.view().groups.values() {
            let share = self.memory_share(cluster, group.gid);
            group.log.keep_in_memory(share.tail_bytes);
            group.store.limit_memory(share.state_bytes);
        }
    }

    /// Returns a group's share of the memory budget. Replicas that are not open yet count too.
    fn memory_share(&self, cluster: &Cluster, gid: GroupId) -> MemoryShare {
        let is_data = |gid: &GroupId| *gid != GroupId::META;
        let placed =
            cluster.topology().replicas_of(cluster.me).filter(|(gid, _)| is_data(gid)).count();
        let open = cluster.view().groups.keys().copied().filter(is_data).count();
        MemoryShare::for_group(self.options.memory.storage_bytes, gid, placed.max(open))
    }

    /// Waits until no request holds the closed replica any more.
    pub(super) async fn released(&self, wal: &wal::Wal, gid: GroupId) {
        while wal.is_open(gid) {
            let wal = wal.clone();
            blocking(move || wal.drain(gid)).await;
            tokio::time::sleep(self.options.timers.heartbeat).await;
        }
    }
}

/// Whether the node lacks a replica that it was given together with its id. This recognizes a join
/// that began under release 0.3.0 or earlier, which kept no record of it.
fn awaits_first_replicas(topology: &Topology, node: NodeId) -> bool {
    let registered_at = topology.replica(GroupId::META, node).map(|replica| replica.id);
    let mut replicas = topology.replicas_of(node);
    replicas.any(|(_, replica)| Some(replica.id) == registered_at && replica.phase < Phase::Ready)
}
