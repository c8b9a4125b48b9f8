//! Sharding: which group owns a shard, and how do shards get there?
//!
//! A move takes some shards from one group to another; [`api::moves`] has its entries. The meta
//! group begins it and decides it. Everything else is a duty of the two groups' leaders.
//!
//! * `planner`, on the meta group's leader, begins the moves that `policy` asks for.
//! * `target` pulls the shards from `source` while that serves them, has it freeze them, pulls
//!   the rest, and asks the meta group to commit. `outbound` is what the source keeps in memory.
//! * `conclusion`: both groups act on the decision, and delete what they do not need.
//! * `lifecycle`: the first and the last steps of a group.
//!
//! `admin` are what operators ask for, and `progress` is what they see.

pub(crate) mod admin;
mod conclusion;
pub(crate) mod lifecycle;
mod planner;
mod policy;
pub(crate) mod progress;
pub(crate) mod source;
mod target;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use failpoints::CrashPoint;

use api::reshard::Reshard;
use api::{CommandResult, CommandResults, GroupId, MoveId, Verdict};

use crate::control_loop::{ControlLoop, Step, StepResult};
use raft::group::Group;
use raft::group::view::Cluster;
use raft::request::INTERNAL_CALL;
use raft::request::router::Router;

/// Copying and deleting rest for so many percent of each step's time, which clients get.
const THROTTLE_PERCENT: u32 = 120;

/// The move that this node last had a source freeze, and when.
type Pause = parking_lot::Mutex<Option<(MoveId, tokio::time::Instant)>>;

/// One group's share in moves, on one node.
#[derive(Clone, Copy)]
pub(crate) struct Mover<'a> {
    pub(crate) router: &'a Router,
    pub(crate) cluster: &'a Cluster,
    pub(crate) group: &'a Arc<Group>,
}

impl Mover<'_> {
    /// Acts whenever this node leads the group.
    pub(crate) async fn run(self) {
        let Self { cluster, group, .. } = self;
        let on_leader = || ControlLoop::on_leader(cluster, group);
        if group.gid == GroupId::META {
            let backoff = planner::Backoff::default();
            return on_leader().run(|| self.plan(&backoff)).await;
        }
        let (term, pause) = (AtomicU64::new(0), Pause::default());
        let decide =
            || async { self.open_or_close().await?.or_else(self.conclude(&term, &pause)).await };
        tokio::join!(
            biased;
            on_leader().run(decide),
            on_leader().run(|| self.receive(&pause)),
            on_leader().throttled(THROTTLE_PERCENT).run(|| self.clear()),
        );
    }

    /// Proposes a change to the meta group, and waits until the view shows what came of it.
    /// If it was made, `point` is reached and the loop continues.
    async fn tell_meta(&self, change: Reshard, point: CrashPoint) -> StepResult {
        let Self { router, cluster, .. } = *self;
        let (outcome, _) = router.meta_write(cluster, INTERNAL_CALL, change).await?;
        let is_made = outcome.verdict == Verdict::Done;
        if is_made {
            point.reached();
        }
        cluster.meta_from(outcome.config.0, INTERNAL_CALL.timeout).await?;
        Ok(Step::after(is_made))
    }

    async fn abort(&self, id: MoveId, why: String) -> StepResult {
        tracing::warn!(group = %self.group.gid, %id, why, "aborting a move");
        self.tell_meta(Reshard::Abort { id, why }, CrashPoint::MoveAborted).await
    }
}

/// Whether a step of a move was taken, in which case `point` is reached.
fn is_taken(answers: &CommandResults, point: CrashPoint) -> bool {
    let [CommandResult::Executed { outcome, .. }] = &answers.0[..] else { return false };
    let is_taken = outcome.verdict == Verdict::Done;
    if is_taken {
        point.reached();
    }
    is_taken
}
