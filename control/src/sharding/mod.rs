//! Chooses the group that owns each shard, and moves shards between groups.
//!
//! A move takes a set of shards from a source group to a target group; [`api::moves`] lists its log
//! entries. The meta group begins the move, and commits or aborts it. The leaders of the two groups
//! do everything else.
//!
//! * `planner` runs on the meta group's leader, and begins the moves that `policy` computes. It
//!   also adds the groups that `growth` asks for.
//! * `target` pulls the shards from `source` while the source still serves them. It then has the
//!   source freeze them, pulls the rest, and asks the meta group to commit. The source's in-memory
//!   state is in [`raft::group::outbound`].
//! * `conclusion` applies the decision in both groups, and deletes the rows that they do not own.
//! * `lifecycle` opens new groups, and closes the last ones.
//!
//! `admin` executes admin operations, and `progress` reports moves and shard maps to operators.

pub(crate) mod admin;
mod conclusion;
pub(crate) mod growth;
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
use node::Router;
use raft::group::Group;
use raft::group::view::Cluster;
use raft::request::INTERNAL_CALL;

/// Copying and deleting pause for this percentage of each step's duration, to leave time for
/// clients.
const THROTTLE_PERCENT: u32 = 120;

/// The last move for which this node requested a freeze, and when. It is used to log how long
/// clients were paused.
type Pause = parking_lot::Mutex<Option<(MoveId, tokio::time::Instant)>>;

/// Runs one group's side of shard moves on this node.
#[derive(Clone, Copy)]
pub(crate) struct Mover<'a> {
    pub(crate) router: &'a Router,
    pub(crate) cluster: &'a Cluster,
    pub(crate) group: &'a Arc<Group>,
}

impl Mover<'_> {
    /// Runs the loops whenever this node leads the group.
    pub(crate) async fn run(self) {
        let Self { cluster, group, .. } = self;
        let on_leader = || ControlLoop::on_leader(cluster, group);
        if group.gid == GroupId::META {
            let state = planner::PlannerState::default();
            return on_leader().run(|| self.plan(&state)).await;
        }

        let term = AtomicU64::new(0);
        let pause = Pause::default();
        let decide =
            || async { self.open_or_close().await?.or_else(self.conclude(&term, &pause)).await };
        tokio::join!(
            biased;
            on_leader().run(decide),
            on_leader().run(|| self.receive(&pause)),
            on_leader().throttled(THROTTLE_PERCENT).run(|| self.clear()),
        );
    }

    /// Proposes a change to the meta group, and waits until this node has applied it. If the change
    /// took effect, this reaches the crash point, if any, and returns [`Step::Again`].
    async fn propose_meta(
        &self,
        change: Reshard,
        point: impl Into<Option<CrashPoint>>,
    ) -> StepResult {
        let Self { router, cluster, .. } = *self;
        let (outcome, _) = router.meta_write(cluster, INTERNAL_CALL, change).await?;
        let is_made = outcome.verdict == Verdict::Done;
        if is_made && let Some(point) = point.into() {
            point.reached();
        }
        cluster.meta_from(outcome.config.0, INTERNAL_CALL.timeout).await?;
        Ok(Step::after(is_made))
    }

    async fn abort(&self, id: MoveId, why: String) -> StepResult {
        tracing::warn!(group = %self.group.gid, %id, why, "aborting a move");
        self.propose_meta(Reshard::Abort { id, why }, CrashPoint::MoveAborted).await
    }
}

/// Returns whether a step of a move took effect, and reaches the crash point if it did.
fn is_taken(results: &CommandResults, point: CrashPoint) -> bool {
    let [CommandResult::Executed { outcome, .. }] = &results.0[..] else { return false };
    let is_taken = outcome.verdict == Verdict::Done;
    if is_taken {
        point.reached();
    }
    is_taken
}
