//! The meta leader's loop that begins moves, ends leaving groups once they are empty, and replaces
//! new groups that cannot form.

use std::collections::BTreeMap;
use std::time::Duration;

use failpoints::CrashPoint;
use parking_lot::Mutex;
use tokio::time::Instant;

use api::reshard::{NewGroup, Reshard};
use api::topology::GroupState;
use api::version;
use api::{GroupId, MoveId};
use state::meta::sharding::Sharding;

use super::{Mover, policy};
use crate::control_loop::{Step, StepResult};
use crate::placement::health::Health;
use crate::placement::policy as placement;

/// The backoff after an aborted move. It doubles with each consecutive abort.
const BACKOFF: Duration = Duration::from_millis(250);

/// The maximum backoff.
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// When this node first saw that each move was aborted.
#[derive(Default)]
pub(super) struct Backoff(Mutex<BTreeMap<MoveId, Instant>>);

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
    pub(super) async fn plan(&self, backoff: &Backoff) -> StepResult {
        let meta = self.cluster.meta()?;
        let topology = &*meta.topology;
        if topology.cluster_version < version::RESHARDING {
            return Ok(Step::Idle);
        }
        let health = Health::observe(&self.router.node, self.cluster, topology);
        for (group, it) in topology.data_groups() {
            let change = match it.state {
                GroupState::Leaving if meta.owned_by(group).is_empty() => {
                    Reshard::EndGroup { group, watermark: None }
                }
                GroupState::Forming if health.has_lost(topology, &it.voters) => {
                    let Some(voters) = placement::initial_voters(topology, &health, it.size) else {
                        continue;
                    };
                    Reshard::AddGroup(NewGroup {
                        voters,
                        size: it.size,
                        replaces: Some(group),
                        ..NewGroup::default()
                    })
                }
                _ => continue,
            };
            tracing::info!(%group, state = ?it.state, "ending a group");
            return self.propose_meta(change, CrashPoint::GroupEnded).await;
        }
        let paused = backoff.paused(&meta.sharding);
        let can = |from, to| {
            !paused.contains(&(from, to))
                && [from, to].iter().all(|gid| health.serves(topology, *gid))
        };
        let Some(begin) = policy::next(&meta, &health.bytes, can) else { return Ok(Step::Idle) };
        self.propose_meta(begin, CrashPoint::MoveBegun).await
    }
}
