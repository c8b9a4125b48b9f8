//! Conclusion: source and target do what the meta group has decided of a move.
//!
//! A view of the meta group shows only what is committed there, so an old view only delays.
//!
//! # Invariants
//!
//! * O1: a shard is served by at most one group, and only as the meta log says. No timeout thaws
//!   it: a source that has waited too long asks the meta group to abort.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use failpoints::CrashPoint;
use tokio::time::timeout;

use api::moves::Step as MoveStep;
use api::reshard::Reshard;
use api::{Content, MoveId, Unavailable};
use state::MetaState;
use state::data::moves::{Side, Stage};
use state::meta::sharding::Move;

use super::{Mover, Pause, is_taken};
use crate::control_loop::{Step, StepResult};
use raft::group::outbound::FROZEN_FOR;
use raft::request::INTERNAL_CALL;

/// How long frozen shards wait for their target: an election, and less than a request waits.
const FROZEN_PATIENCE: Duration = Duration::from_secs(2);

/// How long a source that still serves them waits.
const SENDING_PATIENCE: Duration = Duration::from_secs(10);

/// Both grow by the round trips from a pull until the source hears of the commit.
const COMMIT_TRIPS: u32 = 6;

/// Rows that one step deletes.
const CLEARED_ROWS: u32 = 2_000;

impl Mover<'_> {
    /// Takes the next step that clients may be waiting for. `caught_up` is the term in which
    /// this node last made sure that it sees what earlier leaders did.
    pub(super) async fn conclude(&self, caught_up: &AtomicU64, pause: &Pause) -> StepResult {
        let (meta, group) = (self.cluster.meta()?, self.group);
        // The moves of a group that has ended are forgotten, not aborted.
        if !meta.groups.contains(&group.gid) {
            return Ok(Step::Idle);
        }
        for (&id, it) in meta.sharding.moves.iter().filter(|(_, it)| it.occupies(group.gid)) {
            let (Some(epoch), false) = (it.committed, self.has_heard(it)?) else { continue };
            if it.from == group.gid {
                return self.take(id, MoveStep::Release(epoch), CrashPoint::MoveReleased).await;
            }
            let step = self.take(id, MoveStep::Activate(epoch), CrashPoint::MoveActivated).await?;
            let frozen = pause.lock().filter(|(frozen, _)| *frozen == id);
            let paused_ms = frozen.and_then(|(_, at)| u64::try_from(at.elapsed().as_millis()).ok());
            let Move { from, to, shards, .. } = it;
            tracing::info!(%id, %from, %to, %shards, paused_ms, "shards moved");
            return Ok(step);
        }
        let term = group.leadership.borrow().term;
        if caught_up.load(Ordering::Relaxed) != term {
            group.catch_up(INTERNAL_CALL.timeout).await?;
            group.outbound.reset();
            caught_up.store(term, Ordering::Relaxed);
        }
        for (id, side) in group.read(state::View::sides)? {
            if side.stage != Stage::Clearing && is_aborted(&meta, id) {
                return self.take(id, MoveStep::Cancel, CrashPoint::MoveCancelled).await;
            }
        }
        self.watch_target(&meta).await
    }

    /// Gives up a move from this group whose target has fallen silent.
    async fn watch_target(&self, meta: &MetaState) -> StepResult {
        let group = self.group;
        let Some((id, it)) = meta.sharding.undecided().find(|(_, it)| it.from == group.gid) else {
            return Ok(Step::Idle);
        };
        let mut patience = SENDING_PATIENCE;
        if group.read(|state| state.side(id))?.is_some_and(|side| side.stage == Stage::Frozen) {
            group.outbound.set_frozen(it.shards);
            patience = FROZEN_PATIENCE;
        }
        if group.outbound.progress(id, 0) < patience + COMMIT_TRIPS * self.cluster.round_trip() {
            return Ok(Step::Idle);
        }
        // In time to renew the refusal, although the meta group may have no majority.
        let abort = self.abort(id, format!("group {} did not go on", it.to));
        timeout(FROZEN_FOR / 2, abort).await.unwrap_or(Ok(Step::Again))
    }

    /// Reports a committed move that this group is done with, or deletes some of what one left.
    pub(super) async fn clear(&self) -> StepResult {
        let (meta, group) = (self.cluster.meta()?, self.group);
        let mut applied = group.applied.clone();
        applied.mark_unchanged();
        let sides = group.read(state::View::sides)?;
        for (&id, it) in meta.sharding.moves.iter().filter(|(_, it)| it.occupies(group.gid)) {
            if self.has_heard(it)? && group.read(|state| state.side(id))?.is_none() {
                let finish = Reshard::Finish { id, group: group.gid };
                return self.tell_meta(finish, CrashPoint::MoveFinished).await;
            }
        }
        if let Some(&(id, _)) = sides.iter().find(|(_, side)| side.stage == Stage::Clearing) {
            let answers = group.take_step(Content::Move(id, MoveStep::Clear(CLEARED_ROWS))).await?;
            return Ok(Step::after(is_taken(&answers, CrashPoint::MoveCleared)));
        }
        // What is decided is about to be concluded.
        let is_decided = |(id, _): &(MoveId, Side)| {
            id.0 <= meta.config.0 && meta.sharding.undecided().all(|(its, _)| its != *id)
        };
        if sides.iter().any(is_decided) {
            let changed = timeout(FROZEN_PATIENCE, applied.changed()).await;
            return Ok(Step::after(matches!(changed, Ok(Ok(())))));
        }
        Ok(Step::Idle)
    }

    /// Whether the move is committed, and this group's state shows that.
    fn has_heard(&self, it: &Move) -> Result<bool, Unavailable> {
        let Some((epoch, shard)) = it.committed.zip(it.shards.iter().next()) else {
            return Ok(false);
        };
        Ok(self.group.read(|state| state.epoch(shard))? >= epoch)
    }

    async fn take(&self, id: MoveId, step: MoveStep, point: CrashPoint) -> StepResult {
        let answers = self.group.take_step(Content::Move(id, step)).await?;
        self.group.outbound.concluded(id);
        Ok(Step::after(is_taken(&answers, point)))
    }
}

/// A committed move stays on record until both groups are done with it.
fn is_aborted(meta: &MetaState, id: MoveId) -> bool {
    id.0 <= meta.config.0 && !meta.sharding.moves.contains_key(&id)
}
