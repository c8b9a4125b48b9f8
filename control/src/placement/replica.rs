//! Opens, closes and deletes this node's replica of a group, as the topology requires.
//!
//! # Invariants
//!
//! * C5: a new replica neither campaigns nor votes before it has caught up. The old memberships
//!   that it replays may list its node as a voter, but it has lost what it acknowledged back then.
//! * M9: a replica is deleted only while the meta group says that this replica id has left, or that
//!   its group has ended. Its vote is kept.

use std::time::Duration;

use failpoints::CrashPoint;
use tokio::sync::Notify;
use tokio::time::Instant;

use api::topology::{Phase, ReplicaRecord, TopologyChange};
use api::{GroupId, Unavailable};

use crate::control_loop::{ControlLoop, NODE_POLL_INTERVAL, Step, StepResult};
use node::Router;
use node::supervisor::opening::OpenError;
use raft::group::Group;
use raft::group::reader::ROUND_TRIPS;
use raft::group::view::Cluster;
use raft::request::INTERNAL_CALL;

/// A replica has caught up once it can apply everything committed so far within this time, plus the
/// round trips of a read.
const LAG_MAX: Duration = Duration::from_secs(1);

/// How long the copy of a leaderless group may keep the node from copying another group.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The reconciler of one group's replica on this node.
pub(crate) struct ReplicaReconciler<'a> {
    pub(crate) router: &'a Router,
    pub(crate) cluster: &'a Cluster,
    pub(crate) gid: GroupId,
}

impl ReplicaReconciler<'_> {
    /// Follows the replica's phase until the group ends, and then deletes the group's data.
    pub(crate) async fn run(self) {
        let ended = Notify::new();
        // Check for the end between steps, so that no step is cancelled halfway.
        let step = || async {
            if !self.cluster.topology().has_ended(self.gid) {
                return self.step().await;
            }
            ended.notify_one();
            Ok(Step::Idle)
        };
        tokio::select! {
            biased;
            () = ended.notified() => {}
            () = ControlLoop::on_view(self.cluster).run(step) => {}
        }

        let node = &self.router.node;
        node.close_group(self.gid).await;
        let _reported = node.delete_ended(self.gid).await.map_err(|error| self.fatal(error));
    }

    fn replica(&self) -> Option<ReplicaRecord> {
        self.cluster.topology().replica(self.gid, self.cluster.me)
    }

    async fn step(&self) -> StepResult {
        let node = &self.router.node;
        let replica = self.replica();
        if replica.is_some_and(|replica| replica.phase.is_member()) {
            match node.open_group(self.gid).await {
                Err(error) if error.is_repairing() => return Ok(Step::Again),
                opened => {
                    opened.map_err(|error| self.fatal(error))?;
                }
            }
        } else if self.gid != GroupId::META {
            node.close_group(self.gid).await;
        }

        let Some(replica) = replica else { return Ok(Step::Parked) };
        let to = match replica.phase {
            Phase::Copying => Some(self.copy(&*self.cluster.group(self.gid)?, replica).await),
            Phase::Ready => {
                self.cluster.group(self.gid)?.set_caught_up();
                return Ok(Step::Parked);
            }
            Phase::Left => {
                // This node's view may be stale, so it asks the meta group before it deletes (M9).
                self.router.topology(self.cluster, INTERNAL_CALL).await?;
                if self.replica() != Some(replica) {
                    return Ok(Step::Again);
                }
                node.delete_group(self.gid).await.map_err(|error| self.fatal(error))?;
                None
            }
            Phase::Waiting | Phase::Leaving => return Ok(Step::Idle),
        };

        if self.replica() != Some(replica) {
            return Ok(Step::Again);
        }
        let advance =
            TopologyChange::Advance { group: self.gid, node: self.cluster.me, id: replica.id, to };
        self.router.change(self.cluster, advance).await.map(Step::after)
    }

    /// Waits for the replica to catch up, and returns `Ready`. Returns `Waiting` instead if the
    /// copy stalls, or if the topology changes the replica meanwhile.
    async fn copy(&self, group: &Group, replica: ReplicaRecord) -> Phase {
        let mut progress_at = Instant::now();
        let mut applied = group.applied_index();
        let may_continue =
            |since: Instant| self.gid == GroupId::META || since.elapsed() < STALL_TIMEOUT;
        while self.replica() == Some(replica) && may_continue(progress_at) {
            let mut leadership = group.leadership.clone();
            leadership.mark_unchanged();
            let lag = LAG_MAX + ROUND_TRIPS * self.cluster.round_trip();
            if let Ok(read) = group.reader.read_index(false, lag).await {
                if group.wait_applied(read, Instant::now() + lag).await.is_ok() {
                    group.set_caught_up();
                    tracing::info!(group = %self.gid, "a new replica has caught up");
                    CrashPoint::ReplicaCaughtUp.reached();
                    return Phase::Ready;
                }
                progress_at = Instant::now();
            } else if group.arrival.available_permits() == 0 || group.applied_index() > applied {
                // The copy itself may keep the link too busy for a read.
                progress_at = Instant::now();
            }
            applied = group.applied_index();

            tokio::select! {
                biased;
                Ok(()) = leadership.changed() => {}
                () = tokio::time::sleep(NODE_POLL_INTERVAL) => {}
            }
        }
        Phase::Waiting
    }

    fn fatal(&self, error: OpenError) -> Unavailable {
        let node = &self.router.node;
        (node.world.on_fatal)(node.fatal_of(&error));
        Unavailable::Stopping
    }
}
