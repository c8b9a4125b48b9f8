//! The meta leader's loop that begins moves, ends leaving groups once they are empty, replaces new
//! groups that cannot form, and adds groups as nodes join.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use failpoints::CrashPoint;
use parking_lot::Mutex;
use tokio::time::Instant;

use api::reshard::{NewGroup, Reshard};
use api::topology::{GroupState, Topology};
use api::{GroupId, MoveId};
use state::meta::sharding::Sharding;

use super::growth::{self, GrowthTimer};
use super::{Mover, admin, policy};
use crate::control_loop::{Step, StepResult};
use crate::placement::health::Health;
use crate::placement::policy as placement;

/// The backoff after an aborted move. It doubles with each consecutive abort.
const BACKOFF: Duration = Duration::from_millis(250);

/// The maximum backoff.
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// How long an empty group stays, so that a continuous backup gets its last entries.
const ARCHIVE_WAIT: Duration = Duration::from_secs(15);

/// What the loop remembers between steps.
#[derive(Default)]
pub(super) struct PlannerState {
    backoff: Backoff,
    growth: GrowthTimer,
    /// When this node first saw that each leaving group was empty.
    emptied: Mutex<BTreeMap<GroupId, Instant>>,
    /// Whether the log already says why the next group cannot be added.
    has_warned: AtomicBool,
}

/// When this node first saw that each move was aborted.
#[derive(Default)]
struct Backoff(Mutex<BTreeMap<MoveId, Instant>>);

impl Backoff {
    /// Returns the pairs of source and target that are still backing off.
    fn paused(&self, sharding: &Sharding) -> Vec<(GroupId, GroupId)> {
        let mut seen = self.0.lock();
        seen.retain(|id, _| sharding.aborts.iter().any(|abort| abort.id == *id));
        let paused = sharding.aborts.iter().filter(|abort| {
            let pause = BACKOFF.saturating_mul(2_u32.saturating_pow(abort.times)) / 2;
            seen.entry(abort.id).or_insert_with(Instant::now).elapsed() < pause.min(BACKOFF_MAX)
        });
        paused.map(|abort| (abort.from, abort.to)).collect()
    }
}

impl Mover<'_> {
    pub(super) async fn plan(&self, state: &PlannerState) -> StepResult {
        let meta = self.cluster.meta()?;
        let topology = &*meta.topology;
        let has_stable_nodes = state.growth.observe(topology, Instant::now());
        let health = Health::observe(&self.router.node, self.cluster, topology);
        for (group, placement) in topology.data_groups() {
            let change = match placement.state {
                GroupState::Leaving if meta.owned_by(group).is_empty() => {
                    let since = *state.emptied.lock().entry(group).or_insert_with(Instant::now);
                    let is_archived = self.cluster.unarchived.borrow().is_some();
                    if is_archived && since.elapsed() < ARCHIVE_WAIT {
                        continue;
                    }
                    Reshard::EndGroup { group, watermark: None }
                }
                GroupState::Forming if health.has_lost(topology, &placement.voters) => {
                    let Some(voters) = placement::initial_voters(topology, &health, placement.size)
                    else {
                        continue;
                    };
                    Reshard::AddGroup(NewGroup {
                        voters,
                        size: placement.size,
                        replaces: Some(group),
                        ..NewGroup::default()
                    })
                }
                _ => continue,
            };
            tracing::info!(%group, state = ?placement.state, "ending a group");
            return self.propose_meta(change, CrashPoint::GroupEnded).await;
        }

        if has_stable_nodes && growth::is_due(&meta) {
            return self.grow(state, topology, &health).await;
        }

        let paused = state.backoff.paused(&meta.sharding);
        let can = |from, to| {
            !paused.contains(&(from, to))
                && [from, to].iter().all(|gid| health.serves(topology, *gid))
        };
        let Some(begin) = policy::next(&meta, &health.bytes, can) else { return Ok(Step::Idle) };
        self.propose_meta(begin, CrashPoint::MoveBegun).await
    }

    /// Adds one shared group, unless a node is unreachable or a replica is about to move.
    async fn grow(&self, state: &PlannerState, topology: &Topology, health: &Health) -> StepResult {
        let all_reachable = topology.members().all(|(id, _)| self.cluster.is_reachable(id));
        if !all_reachable || placement::next(topology, health).is_some() {
            return Ok(Step::Idle);
        }

        let voters = if admin::can_map(self.router, topology) {
            placement::initial_voters(topology, health, None).ok_or(admin::NO_VOTERS)
        } else {
            Err(admin::NO_ADDRESS_SPACE)
        };
        let has_warned = state.has_warned.swap(voters.is_err(), Ordering::Relaxed);
        if !has_warned && let Err(why) = voters {
            tracing::warn!(why, "auto_groups cannot add a group");
        }
        let Ok(voters) = voters else { return Ok(Step::Idle) };

        let last = topology.last_group();
        let group = NewGroup { voters, after: Some(last), ..NewGroup::default() };
        let step = self.propose_meta(Reshard::AddGroup(group), None).await?;
        if step == Step::Again {
            tracing::info!(group = last.0 + 1, "auto_groups added a group");
        }
        Ok(step)
    }
}
