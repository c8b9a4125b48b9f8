//! Rebuilds the state of one closed replica, while the node's other replicas run.
//!
//! The replica keeps its log and its vote, so it stays the same voter. Any other replica can be the
//! source, with or without a majority, because a state holds only committed entries. A
//! replica that has diverged cannot use its own files, and prefers the majority
//! that it differed from.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use api::{GroupId, NodeId};
use disk::Fault;
use fitness::Cause;
use raft::consensus::LeaderId;
use raft::group::view::Cluster;
use raft::host::storage::blocking;
use raft::snapshot::{self, Wanted};
use state::{OpenError, OpenOptions, Repair};

use super::{RETRY_PAUSE, works_without_this_node};
use crate::shared::divergence::{DivergedState, Divergence};
use crate::shared::repairs::Part;
use crate::shared::{ClosedState, Node, kept_files};

/// A snapshot is assumed to need this many times its size, with its unpacked file.
const UNPACKED_TIMES: u64 = 4;

/// A start that finds no state leaves an empty one, which is smaller than this.
const EMPTY_STATE_BYTES_MAX: u64 = 1 << 20;

/// The pause between attempts to unpack a snapshot, each of which fills the disk for a moment.
const UNPACK_PAUSE: Duration = Duration::from_secs(30);

/// Why a state was not replaced.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// The replica stays closed for now. Opening it again continues its repair.
    #[error("the state is being repaired")]
    Unfinished,
    /// The node must stop, with this message.
    #[error("{0}")]
    Impossible(String),
    /// A disk operation failed.
    #[error(transparent)]
    Fault(#[from] Fault),
}

/// Returns the damage that an error shows, if this node repairs it.
pub(crate) fn damage_of(node: &Node, error: &OpenError) -> Option<String> {
    match error {
        OpenError::Fault(fault) => {
            node.faults.repairable_part(fault).map(|_| fault.without_advice())
        }
        OpenError::Lost(_) if node.options.storage.auto_repair => {
            Some("it is missing, and its log is purged".to_owned())
        }
        _ => None,
    }
}

/// Records the damage, so that the next attempt to open the replica repairs it.
pub(crate) async fn begin(node: &Node, gid: GroupId, damage: String) -> RepairError {
    let part = Part::State(gid);
    tracing::error!(damage, "{part} is damaged; repairing it");
    let faults = Arc::clone(&node.faults);
    let cause = damage.clone();
    if let Err(why) = blocking(move || faults.begin_repair(part, cause)).await {
        return RepairError::Impossible(why);
    }

    let closed = ClosedState::new(gid, Cause::Damaged, Some(damage));
    node.closed_states.lock().insert(gid, closed);
    RepairError::Unfinished
}

/// Records that the replica has a sound state, or needs none any more.
pub(crate) async fn finish(node: &Node, gid: GroupId) -> Result<(), Fault> {
    if node.closed_states.lock().remove(&gid).is_some() {
        let folder = node.state_folder(gid);
        blocking(move || DivergedState::remove(&folder)).await?;
    }

    let part = Part::State(gid);
    if !node.faults.repairs.is_pending(part) {
        return Ok(());
    }
    let faults = Arc::clone(&node.faults);
    blocking(move || faults.repairs.finish(part)).await
}

/// The replacement of one replica's state.
pub(crate) struct StateRepair<'a> {
    node: &'a Node,
    cluster: &'a Cluster,
    gid: GroupId,
    files: Arc<Repair>,
    /// The sources whose last copy could not be installed.
    suspects: BTreeSet<NodeId>,
    diverged: Option<DivergedState>,
}

impl<'a> StateRepair<'a> {
    pub(crate) async fn new(
        node: &'a Node,
        cluster: &'a Cluster,
        folder: PathBuf,
        options: OpenOptions,
    ) -> Result<Self, Fault> {
        let gid = options.group;
        let begin = move || -> Result<_, Fault> {
            Ok((Repair::begin(&folder, options)?, DivergedState::read(&folder)?))
        };
        let (files, diverged) = blocking(begin).await?;
        Ok(Self { node, cluster, gid, files: Arc::new(files), suspects: BTreeSet::new(), diverged })
    }

    /// Returns once the state can be opened. One without `damage` may stay as it is.
    pub(crate) async fn run(mut self, damage: Option<String>) -> Result<(), RepairError> {
        let gid = self.gid;
        if damage.is_some() && self.diverged.is_none() && self.use_own_copy().await? {
            return Ok(());
        }

        while self.is_wanted() {
            let sources = self.sources();
            if let Some(damage) = damage.as_ref().filter(|_| sources.is_empty()) {
                return Err(RepairError::Impossible(format!(
                    "the state of group {gid} is damaged: {damage}; it has no other replica and no \
                     usable snapshot, so restore a backup"
                )));
            }

            let Err(errors) = self.copy_from_any(sources).await else { return Ok(()) };
            if damage.is_none() && self.on_disk(Repair::file_bytes).await > 0 {
                tracing::warn!(group = %gid, errors, "cannot replace the state; keeping it");
                return Ok(());
            }
            self.report(format!("waiting for a copy of the state of group {gid}: {errors}"));
            sleep(RETRY_PAUSE).await;
        }
        Err(RepairError::Unfinished)
    }

    /// Rebuilds the state from this node's own files, if it can. The only replica waits for space.
    async fn use_own_copy(&self) -> Result<bool, Fault> {
        loop {
            match self.on_disk(Repair::use_own_copy).await {
                Err(fault) if fault.is_disk_full() => {}
                result => return result,
            }
            if !self.sources().is_empty() {
                return Ok(false);
            }

            self.report(format!(
                "waiting for disk space to unpack a snapshot of group {}",
                self.gid
            ));
            sleep(UNPACK_PAUSE).await;
        }
    }

    fn is_wanted(&self) -> bool {
        let replica = self.cluster.topology().replica(self.gid, self.cluster.me);
        self.gid == GroupId::META || replica.is_some_and(|replica| replica.phase.is_member())
    }

    /// Returns the other nodes that have the state, the leader first.
    fn sources(&self) -> Vec<NodeId> {
        let leader = self.cluster.leader(self.gid);
        let mut sources: Vec<_> = self.cluster.view().holders(self.gid).into_iter().collect();
        sources.retain(|id| *id != self.cluster.me);
        sources.sort_by_key(|id| Some(*id) != leader);

        // If the whole majority has left the group since, the replicas that took its place count.
        if let Some(Divergence::Outvoted { majority }) = self.divergence()
            && sources.iter().any(|id| majority.contains(id))
        {
            sources.retain(|id| majority.contains(id));
        }
        sources
    }

    fn divergence(&self) -> Option<Divergence> {
        self.diverged.as_ref().map(|state| state.divergence.clone())
    }

    /// Tries one source after another. The error names the failure of each.
    async fn copy_from_any(&mut self, sources: Vec<NodeId>) -> Result<(), String> {
        let mut errors = Vec::new();
        for source in sources {
            let name = self.cluster.name(source);
            let Err(error) = self.copy_from(source).await else {
                tracing::info!(group = %self.gid, from = name, "replaced the state with a copy");
                return Ok(());
            };
            errors.push(format!("{name}: {error}"));
        }
        Err(errors.join("; "))
    }

    async fn copy_from(&mut self, source: NodeId) -> Result<(), String> {
        if !self.cluster.is_reachable(source) {
            return Err("not reachable".to_owned());
        }
        let at_least = self.files.purged_index().unwrap_or(0);
        let wanted =
            if self.suspects.remove(&source) { Wanted::VerifiedCopy } else { Wanted::Copy };
        let started = snapshot::fetch(self.cluster, self.gid, source, at_least, wanted).await;
        let (header, chunks) = started.map_err(|status| status.message().to_owned())?;

        let times = if header.file.is_empty() { 1 } else { UNPACKED_TIMES };
        self.make_space(header.bytes.saturating_mul(times)).await?;
        self.report(format!(
            "copying the state of group {} from {}",
            self.gid,
            self.cluster.name(source)
        ));

        let incoming = self.on_disk(move |files| files.incoming(&header.file, source)).await;
        let incoming = incoming.map_err(|bad| bad.to_string())?;
        let received = snapshot::receive(&incoming.path(), header.bytes, chunks).await;
        received.map_err(|status| status.message().to_owned())?;

        let divergence = self.divergence();
        let install = move |files: &Repair| match divergence {
            None => files.install(incoming),
            Some(Divergence::Outvoted { .. }) => files.install_over_diverged(incoming, None),
            Some(Divergence::Contradicted { term, leader }) => {
                files.install_over_diverged(incoming, Some(LeaderId { term, node_id: leader }))
            }
        };
        let installed = self.on_disk(install).await;
        if installed.as_ref().is_err_and(|bad| !matches!(bad, state::BadSnapshot::Fault(_))) {
            self.suspects.insert(source);
        }
        installed.map_err(|bad| bad.to_string())
    }

    /// Deletes the old state if the new one fits only in its place (S3).
    async fn make_space(&self, bytes: u64) -> Result<(), String> {
        let space = &self.node.space;
        let old_bytes = self.on_disk(Repair::file_bytes).await;
        let is_missing = old_bytes <= EMPTY_STATE_BYTES_MAX;
        if space.fits_copy(bytes, 0) || (is_missing && space.fits_missing_state(bytes)) {
            return Ok(());
        }

        if !space.fits_copy(bytes, old_bytes) {
            return Err("its copy does not fit on this node's disk".to_owned());
        }
        let data = &self.node.options.data;
        let kept = self.diverged.as_ref().map(|state| kept_files::folder(data, self.gid, state));
        let may_lose_writes = self.diverged.as_ref().is_some_and(DivergedState::may_lose_writes);
        if let Some(kept) = kept.as_ref().filter(|kept| may_lose_writes && kept.exists()) {
            return Err(format!("its copy does not fit beside {}", kept.display()));
        }
        if !works_without_this_node(self.cluster, self.gid).await {
            return Err(
                "its copy fits only in place of the old state, which stays until the group \
                        has a majority"
                    .to_owned(),
            );
        }

        let discard = move |files: &Repair| {
            // The kept files are links to the old state, and would keep its space.
            kept.iter().try_for_each(|folder| disk::file::remove_folder(folder))?;
            files.discard()
        };
        self.on_disk(discard).await.map_err(|fault| fault.to_string())
    }

    /// Shows the progress in the readiness checks, and logs it if it has changed.
    fn report(&self, progress: String) {
        let mut closed_states = self.node.closed_states.lock();
        let Some(closed) = closed_states.get_mut(&self.gid) else { return };
        if closed.progress == progress {
            return;
        }

        tracing::info!("{progress}");
        if self.gid == GroupId::META {
            self.node.reason.send_replace(progress.clone());
        }
        closed.progress = progress;
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Repair) -> T + Send + 'static,
    ) -> T {
        let files = Arc::clone(&self.files);
        blocking(move || work(&files)).await
    }
}
