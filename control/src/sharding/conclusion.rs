//! Applies the meta group's decision about a move in its source and its target.
//!
//! This node's meta state shows only committed decisions, so a stale state can only cause a delay.
//!
//! # Invariants
//!
//! * O1: a shard is served by at most one group, and only as the meta log says. No timeout
//!   unfreezes it: a source that has waited too long asks the meta group to abort the move.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use failpoints::CrashPoint;
use tokio::time::timeout;

use api::moves::MoveOp as MoveStep;
use api::reshard::Reshard;
use api::{Content, MoveId, Unavailable};
use state::MetaState;
use state::data::moves::{Side, Stage};
use state::meta::sharding::Move;

use super::{Mover, Pause, is_taken};
use crate::control_loop::{Step, StepResult};
use raft::group::outbound::FROZEN_FOR;
use raft::request::INTERNAL_CALL;

/// How long a source with frozen shards waits for the target to make progress. It allows for one
/// election, and is shorter than a request's timeout.
const FROZEN_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a source that still serves the shards waits for the target to make progress.
const SENDING_TIMEOUT: Duration = Duration::from_secs(10);

/// The round trips from a pull until the source learns of the commit. Both timeouts grow by them.
const COMMIT_TRIPS: u32 = 6;

/// How many rows one step deletes.
const CLEARED_ROWS: u32 = 2_000;

impl Mover<'_> {
    /// Takes the next step that clients may be waiting for: a release, activation or cancellation.
    /// `caught_up` is the last term in which this node caught up with earlier leaders' entries.
    pub(super) async fn conclude(&self, caught_up: &AtomicU64, pause: &Pause) -> StepResult {
        let meta = self.cluster.meta()?;
        let group = self.group;
        // The meta group forgets the moves of a group that has ended. They must not be mistaken for
        // aborted ones.
        if !meta.groups.contains(&group.gid) {
            return Ok(Step::Idle);
        }

        for (&id, transfer) in
            meta.sharding.moves.iter().filter(|(_, transfer)| transfer.occupies(group.gid))
        {
            let (Some(epoch), false) = (transfer.committed, self.has_applied_commit(transfer)?)
            else {
                continue;
            };
            if transfer.from == group.gid {
                return self.take(id, MoveStep::Release(epoch), CrashPoint::MoveReleased).await;
            }

            let step = self.take(id, MoveStep::Activate(epoch), CrashPoint::MoveActivated).await?;
            let frozen = pause.lock().filter(|(frozen, _)| *frozen == id);
            let paused_ms = frozen.and_then(|(_, at)| u64::try_from(at.elapsed().as_millis()).ok());
            let Move { from, to, shards, .. } = transfer;
            tracing::info!(%id, %from, %to, %shards, paused_ms, "shards moved");
            return Ok(step);
        }

        // A new leader must apply its predecessors' entries before it acts on the group's sides.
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

    /// Aborts a move out of this group if its target has stopped making progress.
    async fn watch_target(&self, meta: &MetaState) -> StepResult {
        let group = self.group;
        let Some((id, transfer)) =
            meta.sharding.undecided().find(|(_, transfer)| transfer.from == group.gid)
        else {
            return Ok(Step::Idle);
        };

        let mut limit = SENDING_TIMEOUT;
        if group.read(|state| state.side(id))?.is_some_and(|side| side.stage == Stage::Frozen) {
            group.outbound.set_frozen(transfer.shards);
            limit = FROZEN_TIMEOUT;
        }
        if group.outbound.progress(id, 0) < limit + COMMIT_TRIPS * self.cluster.round_trip() {
            return Ok(Step::Idle);
        }

        // The meta group may have no majority, so return in time to renew `set_frozen` before it
        // expires.
        let abort = self.abort(id, format!("group {} made no progress", transfer.to));
        timeout(FROZEN_FOR / 2, abort).await.unwrap_or(Ok(Step::Again))
    }

    /// Reports a committed move that this group has finished, or deletes some of the data that a
    /// move left behind.
    pub(super) async fn clear(&self) -> StepResult {
        let meta = self.cluster.meta()?;
        let group = self.group;
        let mut applied = group.applied.clone();
        applied.mark_unchanged();
        let sides = group.read(state::View::sides)?;

        for (&id, transfer) in
            meta.sharding.moves.iter().filter(|(_, transfer)| transfer.occupies(group.gid))
        {
            if self.has_applied_commit(transfer)? && group.read(|state| state.side(id))?.is_none() {
                let finish = Reshard::Finish { id, group: group.gid };
                return self.propose_meta(finish, CrashPoint::MoveFinished).await;
            }
        }

        if let Some(&(id, _)) = sides.iter().find(|(_, side)| side.stage == Stage::Clearing) {
            let results = group.take_step(Content::Move(id, MoveStep::Clear(CLEARED_ROWS))).await?;
            return Ok(Step::after(is_taken(&results, CrashPoint::MoveCleared)));
        }

        // A decided move is about to be concluded and will need clearing, so wait for that entry.
        let is_decided = |(id, _): &(MoveId, Side)| {
            id.0 <= meta.config.0 && meta.sharding.undecided().all(|(other, _)| other != *id)
        };
        if sides.iter().any(is_decided) {
            let changed = timeout(FROZEN_TIMEOUT, applied.changed()).await;
            return Ok(Step::after(matches!(changed, Ok(Ok(())))));
        }
        Ok(Step::Idle)
    }

    /// Returns whether the move is committed, and this group has applied that decision.
    fn has_applied_commit(&self, transfer: &Move) -> Result<bool, Unavailable> {
        let Some((epoch, shard)) = transfer.committed.zip(transfer.shards.iter().next()) else {
            return Ok(false);
        };
        Ok(self.group.read(|state| state.epoch(shard))? >= epoch)
    }

    async fn take(&self, id: MoveId, step: MoveStep, point: CrashPoint) -> StepResult {
        let results = self.group.take_step(Content::Move(id, step)).await?;
        self.group.outbound.concluded(id);
        Ok(Step::after(is_taken(&results, point)))
    }
}

/// A move that has begun and is missing from the meta state was aborted, because a committed move
/// stays there until both groups have finished it.
fn is_aborted(meta: &MetaState, id: MoveId) -> bool {
    id.0 <= meta.config.0 && !meta.sharding.moves.contains_key(&id)
}
