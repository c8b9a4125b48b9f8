//! The target's side of a move: the leader of the receiving group copies the shards part by part.
//!
//! The source serves the shards until the copy has caught up. Their clients then wait for four
//! entries: the freeze, the last part, the meta group's commit, and the activation.

use std::time::Duration;

use failpoints::CrashPoint;
use tokio::time::{Instant, sleep, timeout};

use api::limits::CLOCK_TOLERANCE_MS;
use api::moves::{MoveOp as MoveStep, Part};
use api::reshard::{Reshard, Size};
use api::service::RequestError;
use api::wire::peer::pull_request::Mode;
use api::{Content, GroupId, MoveId};
use state::MetaState;
use state::data::export::Export;
use state::data::moves::{Side, Stage};

use super::source::Pull;
use super::{Mover, Pause, THROTTLE_PERCENT, is_taken, lifecycle};
use crate::control_loop::{Step, StepResult, throttle};
use raft::group::outbound::PART_TRIPS;
use raft::request::INTERNAL_CALL;

// These limits assume a local network. The code extends them by the round trips of the parts that
// they must allow for.

/// How long the target waits for a part before it aborts the move. It allows for several elections.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause after a failed pull.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// If the copy gains no ground on the source for this long, the source throttles its writers.
const THROTTLE_AFTER: Duration = Duration::from_millis(500);

/// If the copy gains no ground on the source for this long, the move is aborted.
const ABORT_AFTER: Duration = Duration::from_secs(60);

/// A part that takes longer than this suggests that a freeze would also be slow.
const QUICK_PART: Duration = Duration::from_millis(12);

/// Once caught up, the copy waits this long for a quick part before it freezes the shards, to keep
/// the pause of their clients short.
const QUICK_PART_TIMEOUT: Duration = Duration::from_millis(300);

/// How a copy ends.
enum Copied {
    /// The target has imported all data, of this size.
    Complete(Size),
    /// The move must be aborted for this reason.
    Failed(String),
    /// Another leader advanced the copy, or the move was decided. The state must be read again.
    Superseded,
}

impl Mover<'_> {
    /// Advances the oldest undecided move into this group, until it can be committed or aborted.
    pub(super) async fn receive(&self, pause: &Pause) -> StepResult {
        let meta = self.cluster.meta()?;
        let group = self.group;
        let Some((id, transfer)) =
            meta.sharding.undecided().find(|(_, transfer)| transfer.to == group.gid)
        else {
            return Ok(Step::Idle);
        };

        // The copy resumes at the cursor in the state, so earlier imports must be applied first.
        group.catch_up(INTERNAL_CALL.timeout).await?;
        let Some(Side { stage, shards, cursor }) = group.read(|state| state.side(id))? else {
            lifecycle::prepare(group, &meta).await?;
            // This step has no effect while an aborted move of these shards is being cleared.
            let results =
                group.take_step(Content::Move(id, MoveStep::Receive(transfer.shards))).await?;
            return Ok(Step::after(is_taken(&results, CrashPoint::MoveReceiving)));
        };

        let mut views = self.cluster.watch_meta()?;
        let is_decided = |meta: &MetaState| meta.sharding.undecided().all(|(other, _)| other != id);
        let pull = Pull { id, cursor, mode: Mode::Serve };
        let copied = match stage {
            Stage::Receiving => tokio::select! {
                biased;
                _ = views.wait_for(|meta| is_decided(meta)) => Copied::Superseded,
                copied = self.copy(transfer.from, pull, pause) => copied?,
            },
            Stage::Complete => Copied::Complete(group.read(|state| state.size(shards))?),
            Stage::Failed => Copied::Failed("the copy differs from its source".to_owned()),
            Stage::Sending | Stage::Frozen | Stage::Clearing => return Ok(Step::Idle),
        };

        match copied {
            Copied::Complete(size) => {
                self.propose_meta(Reshard::Commit { id, size }, CrashPoint::MoveCommitted).await
            }
            Copied::Failed(why) => self.abort(id, why).await,
            Copied::Superseded => Ok(Step::Again),
        }
    }

    /// Pulls and imports parts until the copy ends. After each part, it decides whether the source
    /// should keep serving the shards, throttle their writers or freeze them.
    async fn copy(
        &self,
        source: GroupId,
        mut pull: Pull,
        pause: &Pause,
    ) -> Result<Copied, RequestError> {
        let mut closest = u64::MAX;
        let mut closest_at = Instant::now();
        let mut meta_at = None::<Instant>;
        let mut first_part_ms = None;
        loop {
            let begun = Instant::now();
            let latency = PART_TRIPS * self.cluster.round_trip();
            let source_timeout = SOURCE_TIMEOUT + 3 * latency;
            let pulled_ms = self.group.now_ms();
            let Ok(Export { mut part, behind }) =
                timeout(source_timeout, self.pull(source, &pull)).await
            else {
                return Ok(Copied::Failed(format!("group {source} did not respond")));
            };

            let began_ms = *first_part_ms.get_or_insert(part.time_ms);
            let has_advanced = part.next.has_advanced(&pull.cursor, began_ms);
            pull.cursor = part.next.clone();
            self.align_time(&mut part, pulled_ms).await?;
            if let Some(end) = self.import(pull.id, part).await? {
                return Ok(end);
            }

            if has_advanced || behind.is_some_and(|behind| behind < closest) {
                closest = behind.unwrap_or(closest);
                closest_at = Instant::now();
            }
            match behind {
                _ if pull.mode == Mode::Freeze => {}
                // The first pass over the rows and dedup items is still running.
                None if closest_at.elapsed() < SOURCE_TIMEOUT + 20 * latency => {
                    throttle(begun, THROTTLE_PERCENT).await
                }
                Some(0)
                    if begun.elapsed() > QUICK_PART + latency
                        && closest_at.elapsed() < QUICK_PART_TIMEOUT
                        && meta_at.is_some() => {}
                Some(0) if meta_at.is_some_and(|at| at.elapsed() < source_timeout) => {
                    pull.mode = Mode::Freeze;
                    *pause.lock() = Some((pull.id, Instant::now()));
                }
                // Before freezing, check that the meta group is available to decide the move. One
                // more part then copies what changed during the check.
                Some(0) => {
                    self.router.catch_up_with_meta(self.cluster, INTERNAL_CALL).await?;
                    meta_at = Some(Instant::now());
                }
                _ if closest_at.elapsed() > ABORT_AFTER + 200 * latency => {
                    return Ok(Copied::Failed("writers outran the copy".to_owned()));
                }
                _ if closest_at.elapsed() > THROTTLE_AFTER + 2 * latency => {
                    pull.mode = Mode::Throttle
                }
                _ => {}
            }
        }
    }

    async fn pull(&self, source: GroupId, pull: &Pull) -> Export {
        loop {
            match pull.call(&self.router.node, source).await {
                Some(export) => return export,
                None => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Keeps the time of all shards unchanged if the two groups have different times (TTL-3).
    ///
    /// The source read its time between `pulled_ms` and now, so a slow pull is never mistaken for a
    /// difference.
    async fn align_time(&self, part: &mut Part, pulled_ms: u64) -> Result<(), RequestError> {
        let source_ms = part.time_ms;
        if source_ms.saturating_sub(self.group.now_ms()) > CLOCK_TOLERANCE_MS {
            // The import would advance group time too, but expire this group's own rows.
            self.group.take_step(Content::SkipTime { to_ms: source_ms }).await?;
        } else if pulled_ms.saturating_sub(source_ms) > CLOCK_TOLERANCE_MS
            && let Some(end) = &mut part.end
        {
            let shards = end.sequences.iter().map(|(shard, _)| *shard);
            end.times_ms =
                shards.map(|shard| (shard, end.time_ms(shard).unwrap_or(source_ms))).collect();
        }
        Ok(())
    }

    /// Imports one part. Returns `None` if more parts follow.
    async fn import(&self, id: MoveId, part: Part) -> Result<Option<Copied>, RequestError> {
        let group = self.group;
        let bytes = group.store.used_bytes().unwrap_or(0) + part.bytes() as u64;
        if let Err(why) = group.admit_background(bytes) {
            return Ok(Some(Copied::Failed(format!("group {} is out of space: {why}", group.gid))));
        }

        let size = part.end.as_ref().map(|end| end.counts.iter().map(|(_, size, _)| *size).sum());
        let point =
            if size.is_some() { CrashPoint::MoveComplete } else { CrashPoint::MoveImported };
        let results = group.propose(Content::Move(id, MoveStep::Import(Box::new(part)))).await?;
        Ok(if is_taken(&results, point) {
            size.map(Copied::Complete)
        } else {
            Some(Copied::Superseded)
        })
    }
}
