//! Tracks the attempts of one request, until it has a result or its deadline passes.
//!
//! Every attempt carries the same request id. This module remembers whether any of them may have
//! taken effect, so that an error correctly reports `not applied` or `unknown`.
//!
//! # Invariants
//!
//! * U5: once an attempt may have run, or may still run, every retry keeps its issue time. A newer
//!   one could be accepted after the dedup record has expired, and apply twice. Group time can
//!   jump, for example when a leader with a slow clock dies or this machine is paused. A request
//!   whose id came from outside may have run through another node, so it keeps its issue time too.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use failpoints::InjectedBug;
use rand::RngExt;
use tokio::sync::watch;
use tokio::time::Instant;

use api::auth::audit::Actor;
use api::limits::{PROXY_CLOCK_LEAD_MAX, PROXY_REQUEST_AGE_MAX};
use api::service::{Call, OutsideId, RequestError, Tenant};
use api::{
    Applied, ApplyError, CollectionId, CommandResult, Fingerprint, GroupId, Header, Outcome,
    RequestClass, RequestId, ShardId, Unavailable,
};
use state::MetaView;

use crate::consensus::runtime::Random;
use crate::group::Leadership;
use crate::group::access::Access;
use crate::group::time::UNKNOWN_MS;
use crate::group::writer::Origin;

/// The pause between attempts. It is long enough not to burn CPU during an election, and short
/// enough to add little to the outage.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The pause between attempts on a shard that is frozen or throttled. It outlasts one rejection
/// period of the throttle, and is randomized so that retries do not always miss the periods in
/// which writes are served.
const FROZEN_PAUSE_MS: Range<u64> = 41..70;

/// For this long after a group has run out of space, writes wait for trimming and snapshots to free
/// some. A burst of writes is then slowed down instead of rejected.
const SPACE_WAIT_MAX: Duration = Duration::from_secs(4);

/// A write stops waiting for space this long before its deadline, so that its last attempt still
/// gets a definite response.
const SPACE_WAIT_MARGIN: Duration = Duration::from_millis(500);

/// The pause between attempts of a delete that lacks space. Each attempt reads its rows.
const DELETE_PAUSE: Duration = Duration::from_millis(200);

/// Generates ids for requests that have none.
pub(super) struct RequestIds {
    nonce: u64,
    counter: AtomicU64,
}

impl RequestIds {
    /// Creates the generator. `nonce` must be random for each process start.
    pub(super) fn new(nonce: u64) -> Self {
        Self { nonce, counter: AtomicU64::new(0) }
    }

    fn next(&self) -> RequestId {
        RequestId::made_here(self.nonce, self.counter.fetch_add(1, Ordering::Relaxed))
    }
}

/// A request in progress: its id, its deadline, and whether it may have taken effect.
#[derive(Clone)]
pub(super) struct Attempts {
    id: RequestId,
    /// Another id that the request may have run under. While this is set, attempts only look it up
    /// and cannot run.
    pub(super) alias: Option<RequestId>,
    pub(super) actor: Option<Arc<Actor>>,
    pub(super) tenant: Tenant,
    pub(super) class: RequestClass,
    /// Whether the id came with the request, in which case other nodes may have tried it before.
    is_from_outside: bool,
    /// When the proxy or a stream's client first sent it, by the sender's clock.
    sent_at_ms: Option<u64>,
    started: Instant,
    /// When the client stops waiting.
    pub(super) deadline: Instant,
    /// Whether some attempt may have taken effect.
    pub(super) ambiguous: bool,
    /// The error of the last attempt.
    last: Option<Unavailable>,
}

impl Attempts {
    /// Starts tracking a request that begins now.
    pub(super) fn new(call: Call, ids: &RequestIds) -> Self {
        let is_from_outside = call.request_id.is_some();
        let mut alias = None;
        let (id, class, sent_at_ms) = match call.request_id {
            Some(OutsideId::Renamed { id, former, sent_at_ms }) => {
                alias = Some(former);
                (
                    id,
                    sent_at_ms.map_or(RequestClass::Client, |_| RequestClass::Internal),
                    sent_at_ms,
                )
            }
            Some(OutsideId::Client(id)) => (id, RequestClass::Client, None),
            Some(OutsideId::Dated { id, sent_at_ms }) => {
                (id, RequestClass::Internal, Some(sent_at_ms))
            }
            None => (ids.next(), RequestClass::Internal, None),
        };

        let started = Instant::now();
        Self {
            id,
            alias,
            actor: call.actor,
            tenant: call.tenant,
            class,
            is_from_outside,
            sent_at_ms,
            started,
            deadline: started + call.timeout,
            ambiguous: false,
            last: None,
        }
    }

    /// Returns the time left until the deadline.
    pub(super) fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Returns the error for a request that may have taken effect.
    pub(super) fn unknown(&self, group: GroupId) -> RequestError {
        Unavailable::Unknown { group, waited: self.started.elapsed() }.into()
    }

    /// Returns the error for a request whose deadline has passed (U3).
    fn out_of_time(&self, group: GroupId) -> RequestError {
        if self.ambiguous {
            return self.unknown(group);
        }
        match &self.last {
            Some(Unavailable::NotLeader { .. }) | None => Unavailable::NoLeader { group }.into(),
            Some(last) => last.clone().into(),
        }
    }

    /// Returns the request's issue time: the group time at which it first reached the cluster.
    ///
    /// A request that the proxy sends twice therefore has the same age on both nodes, and is never
    /// accepted after the dedup record of its first attempt has expired.
    pub(super) fn issue_time(&self, group_time_ms: u64, wall_ms: u64) -> u64 {
        let age_ms = self.age_ms(wall_ms).unwrap_or(0).max(0);
        group_time_ms.saturating_sub(age_ms.unsigned_abs())
    }

    /// Returns how long ago the proxy sent the request, comparing its clock with the cluster's.
    fn age_ms(&self, wall_ms: u64) -> Option<i64> {
        Some(wall_ms.cast_signed().wrapping_sub(self.sent_at_ms?.cast_signed()))
    }

    /// Checks that another attempt may still begin.
    ///
    /// Call this *after* the attempt got its issue time, because a node may be paused at any
    /// moment, for minutes. A pause before this check makes it fail. After a later pause, the issue
    /// time tells the replicas how old the attempt is (U4).
    fn in_time(&self, group: GroupId, wall_ms: u64) -> Result<(), RequestError> {
        if self.left().is_zero() {
            return Err(self.out_of_time(group));
        }
        let Some(age_ms) = self.age_ms(wall_ms) else { return Ok(()) };
        let millis = |limit: Duration| i64::try_from(limit.as_millis()).unwrap_or(i64::MAX);
        let taken = -millis(PROXY_CLOCK_LEAD_MAX)..=millis(PROXY_REQUEST_AGE_MAX);
        if taken.contains(&age_ms) {
            Ok(())
        } else if self.ambiguous {
            Err(self.unknown(group))
        } else {
            Err(RequestError::Untimely { age_ms })
        }
    }

    /// Handles an error from `group`. Returns `Ok` if the request should be retried after a pause,
    /// and otherwise its final error (U3).
    pub(super) fn handle_error(
        &mut self,
        group: GroupId,
        error: Unavailable,
    ) -> Result<(), RequestError> {
        self.ambiguous |= error.applied() == Applied::Unknown;
        let again = match &error {
            Unavailable::NoLeader { .. }
            | Unavailable::NotLeader { .. }
            | Unavailable::Unknown { .. } => true,
            // The client should back off from full queues, disks and maps. Retry only if an earlier
            // attempt is still unresolved.
            Unavailable::Busy { .. }
            | Unavailable::DiskFull { .. }
            | Unavailable::NoSpaceForRequest
            | Unavailable::MapFull { .. } => self.ambiguous,
            Unavailable::Expired { .. } | Unavailable::NotReady { .. } | Unavailable::Stopping => {
                false
            }
        };

        if InjectedBug::RetryWithoutId.is_active() && self.ambiguous {
            self.id = RequestId(self.id.0.map(|byte| byte.wrapping_add(1)));
        }
        if again {
            self.last = Some(error);
            return Ok(());
        }
        Err(self.give_up(group, error.into()))
    }

    /// Returns the final error of a request: `failure`, or unknown if an attempt may have taken
    /// effect (U3).
    pub(super) fn give_up(&self, group: GroupId, failure: RequestError) -> RequestError {
        if self.ambiguous { self.unknown(group) } else { failure }
    }

    /// Pauses a delete until earlier ones have freed space, or fails if it has waited enough.
    async fn wait_to_delete(&mut self, group: GroupId) -> Result<(), RequestError> {
        let error = Unavailable::NoSpaceForRequest;
        if self.started.elapsed() < SPACE_WAIT_MAX && self.left() > SPACE_WAIT_MARGIN {
            self.last = Some(error);
        } else {
            self.handle_error(group, error)?;
        }
        Box::pin(tokio::time::sleep(DELETE_PAUSE.min(self.left() / 2))).await;
        Ok(())
    }

    /// Waits after `group` did not serve the shard: until the shard's move is decided, or briefly
    /// while its new owner activates it.
    pub(super) async fn wait_for_shard(
        &self,
        mut maps: watch::Receiver<MetaView>,
        group: GroupId,
        shard: ShardId,
    ) -> Result<(), RequestError> {
        if self.left() <= RETRY_PAUSE {
            return Err(self.give_up(group, RequestError::ShardMoving { shard }));
        }

        let is_frozen = maps.borrow().sharding.is_undecided(shard);
        let pause = if is_frozen {
            Duration::from_millis(Random.random_range(FROZEN_PAUSE_MS))
        } else {
            RETRY_PAUSE.min(self.started.elapsed() / 32)
        };
        let pause = pause.min(self.left() / 2);

        let has_changed = |map: &MetaView| {
            map.owner(shard) != Some(group) || map.sharding.is_undecided(shard) != is_frozen
        };
        tokio::select! {
            biased;
            Ok(_) = maps.wait_for(has_changed) => {}
            () = tokio::time::sleep(pause.max(Duration::from_millis(1))) => {}
        }
        Ok(())
    }

    /// Waits for a leader change or a short pause before the next attempt. Fails if the deadline is
    /// too close, or if the group has stopped with its node.
    pub(super) async fn pause(&self, group: &Access) -> Result<(), RequestError> {
        if self.left() <= RETRY_PAUSE {
            return Err(self.out_of_time(group.gid()));
        }
        let mut leadership = group.leadership().clone();
        leadership.mark_unchanged();
        // The box keeps this rare wait out of the future of every request.
        if Box::pin(change_or_pause(&mut leadership)).await || group.is_outdated() {
            return Ok(());
        }
        Err(self.give_up(group.gid(), Unavailable::Stopping.into()))
    }
}

/// Waits for a leadership change or a short pause. Returns false if the group has stopped.
async fn change_or_pause(leadership: &mut watch::Receiver<Leadership>) -> bool {
    tokio::select! {
        biased;
        changed = leadership.changed() => changed.is_ok(),
        () = tokio::time::sleep(RETRY_PAUSE) => true,
    }
}

/// The result of one attempt.
pub(super) enum AttemptResult {
    Executed {
        outcome: Outcome,
        replay: bool,
    },
    /// The request has not run under its alias. Retry at once under its own id.
    New,
    /// The command was not executed, or its outcome is unknown. Retry with the same id.
    Again,
    /// This attempt was not executed, because the group does not serve the shard.
    Elsewhere,
    /// The command was certainly not executed, because its issue time was out of bounds. Holds the
    /// group's time.
    Restamp(u64),
    /// This attempt was not executed, because the collection is being dropped.
    Dropping,
}

/// Makes one attempt with a command that was issued at group time `issued_at_ms`. `wall_ms` must
/// have been read after the issue time was chosen.
pub(super) async fn attempt(
    group: &Access,
    command: Bytes,
    (issued_at_ms, wall_ms): (u64, u64),
    attempts: &mut Attempts,
) -> Result<AttemptResult, RequestError> {
    attempts.in_time(group.gid(), wall_ms)?;

    // A command without an issue time is too old for every replica. It only fetches the group's
    // time, and never runs.
    let may_run = issued_at_ms != UNKNOWN_MS && attempts.alias.is_none();
    let origin = if attempts.tenant == Tenant::Operator { Origin::Operator } else { Origin::Here };
    let result = group.writer().write(vec![command], origin, attempts.left()).await;

    let result = match result {
        Ok(results) => results.into_iter().next(),
        Err(Unavailable::Stopping | Unavailable::NotReady { .. }) if group.is_outdated() => {
            return Ok(AttemptResult::Again);
        }
        Err(error)
            if error.is_out_of_space()
                && group.writer().out_of_space_for() < SPACE_WAIT_MAX
                && attempts.left() > SPACE_WAIT_MARGIN =>
        {
            attempts.last = Some(error);
            return Ok(AttemptResult::Again);
        }
        Err(error) => {
            // The pause before another attempt may take the rest of the time.
            if attempts.left() <= 2 * RETRY_PAUSE {
                group.writer().record_timeout(attempts.started.elapsed());
            }

            let was_ambiguous = attempts.ambiguous;
            attempts.handle_error(group.gid(), error)?;
            // A probe never runs, so losing its response adds no doubt (U3).
            if !may_run {
                attempts.ambiguous = was_ambiguous;
            }
            return Ok(AttemptResult::Again);
        }
    };

    match result {
        Some(CommandResult::Executed { outcome, replay }) => {
            Ok(AttemptResult::Executed { outcome, replay })
        }
        // Other clients may have used the alias for requests of their own.
        Some(CommandResult::Rejected(ApplyError::IdReused)) if attempts.alias.take().is_some() => {
            Ok(AttemptResult::New)
        }
        Some(CommandResult::Rejected(rejection)) => {
            if let ApplyError::Stale { group_time_ms } | ApplyError::FromFuture { group_time_ms } =
                rejection
            {
                group.time().observe(group_time_ms);
                if attempts.alias.take().is_some() {
                    return Ok(AttemptResult::New);
                }
            }

            if matches!(rejection, ApplyError::Overloaded) {
                attempts.last = Some(Unavailable::Busy { group: group.gid() });
            }
            if matches!(rejection, ApplyError::NoSpace) {
                attempts.wait_to_delete(group.gid()).await?;
            }
            rejected(rejection, may_run, attempts)
        }
        None => {
            attempts.ambiguous |= may_run;
            Ok(AttemptResult::Again)
        }
    }
}

/// Decides how to continue after a rejection. `may_run` says whether the attempt had an issue time.
fn rejected(
    rejection: ApplyError,
    may_run: bool,
    attempts: &Attempts,
) -> Result<AttemptResult, RequestError> {
    match rejection {
        ApplyError::NotOwner { .. } => Ok(AttemptResult::Elsewhere),
        ApplyError::Dropping => Ok(AttemptResult::Dropping),
        ApplyError::Overloaded | ApplyError::NoSpace => Ok(AttemptResult::Again),
        ApplyError::IdReused => Err(RequestError::IdReused),
        // The group no longer remembers whether an earlier attempt ran, from this node or from
        // another that had the request before (U5).
        ApplyError::Stale { .. } if may_run && (attempts.ambiguous || attempts.is_from_outside) => {
            Err(RequestError::IdExpired)
        }
        // An earlier attempt may still be in flight, and run once group time reaches it (U5).
        ApplyError::FromFuture { .. } if attempts.ambiguous => Ok(AttemptResult::Again),
        // This node's estimate of the group's time was wrong.
        ApplyError::Stale { group_time_ms } | ApplyError::FromFuture { group_time_ms } => {
            Ok(AttemptResult::Restamp(group_time_ms))
        }
    }
}

pub(super) fn header(
    attempts: &Attempts,
    issued_at_ms: u64,
    fingerprint: Fingerprint,
    shard: ShardId,
    collection: CollectionId,
) -> Header {
    let (id, issued_at_ms) =
        attempts.alias.map_or((attempts.id, issued_at_ms), |id| (id, UNKNOWN_MS));
    Header { id, class: attempts.class, issued_at_ms, fingerprint, shard, collection }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(7);

    fn begun() -> Attempts {
        let call = Call::within(Duration::from_secs(5));
        Attempts::new(call, &RequestIds::new(1))
    }

    /// Returns a request with an earlier attempt that may have run.
    fn open() -> Attempts {
        let mut attempts = begun();
        let waited = Duration::ZERO;
        attempts.handle_error(GROUP, Unavailable::Unknown { group: GROUP, waited }).unwrap();
        attempts
    }

    fn all() -> [Unavailable; 8] {
        let (group, waited) = (GROUP, Duration::ZERO);
        [
            Unavailable::NoLeader { group },
            Unavailable::NotLeader { group, leader: None },
            Unavailable::Busy { group },
            Unavailable::Expired { group, waited },
            Unavailable::Unknown { group, waited },
            Unavailable::DiskFull { free_bytes: 0, reserve_bytes: 1 },
            Unavailable::NotReady { reason: String::new() },
            Unavailable::Stopping,
        ]
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_in_a_group_that_has_stopped_is_not_repeated() {
        let (sender, mut leadership) = watch::channel(Leadership::default());
        let start = Instant::now();
        sender.send_replace(Leadership { term: 1, leader: None });
        assert!(change_or_pause(&mut leadership).await);
        assert_eq!(start.elapsed(), Duration::ZERO);
        assert!(change_or_pause(&mut leadership).await);
        assert_eq!(start.elapsed(), RETRY_PAUSE);
        drop(sender);
        assert!(!change_or_pause(&mut leadership).await);
    }

    #[test]
    fn errors_report_unknown_once_an_attempt_may_have_run() {
        for error in all() {
            if let Err(end) = open().handle_error(GROUP, error.clone()) {
                assert_eq!(end.applied(), Applied::Unknown, "after {error:?}: {end:?}");
            }
        }
    }

    /// Group time can jump, which expires the dedup record of the first attempt. That happens when
    /// a leader with a slow clock is replaced by one with a correct clock, or when this machine and
    /// its timers were paused.
    #[test]
    fn an_attempt_that_may_have_run_is_not_repeated_with_a_younger_issue_time() {
        for group_time_ms in [60_002, 95_002, 3_600_000, u64::MAX] {
            let end = rejected(ApplyError::Stale { group_time_ms }, true, &open());
            assert_eq!(end.err().map(|end| end.applied()), Some(Applied::Unknown));
        }
        // The first attempt may still be in flight, and run once group time reaches it.
        let early = rejected(ApplyError::FromFuture { group_time_ms: 1 }, true, &open());
        assert!(matches!(early, Ok(AttemptResult::Again)));
    }

    #[test]
    fn a_wrong_estimate_of_the_groups_time_fails_no_request() {
        for (rejection, may_run) in [
            (ApplyError::Stale { group_time_ms: 95_002 }, true),
            (ApplyError::Stale { group_time_ms: 95_002 }, false),
            (ApplyError::FromFuture { group_time_ms: 95_002 }, true),
        ] {
            let tried = rejected(rejection, may_run, &begun());
            assert!(matches!(tried, Ok(AttemptResult::Restamp(95_002))));
        }
    }

    #[test]
    fn a_proxy_request_that_is_too_old_or_from_the_future_is_not_tried() {
        let now_ms = 1_000_000;
        let sent = |sent_at_ms| {
            let id = RequestId::from_proxy(b"r");
            let request_id = Some(OutsideId::Dated { id, sent_at_ms });
            let call = Call { request_id, ..Call::within(Duration::from_secs(5)) };
            Attempts::new(call, &RequestIds::new(1))
        };
        for taken in [now_ms, now_ms - 30_000, now_ms + 5_000] {
            assert_eq!(sent(taken).in_time(GROUP, now_ms), Ok(()));
        }
        for (untimely, age_ms) in [(now_ms - 30_001, 30_001), (now_ms + 5_001, -5_001)] {
            let end = Err(RequestError::Untimely { age_ms });
            assert_eq!(sent(untimely).in_time(GROUP, now_ms), end);
        }
        let mut later = sent(now_ms);
        later.ambiguous = true;
        let end = later.in_time(GROUP, now_ms + 40_000).unwrap_err();
        assert_eq!(end.applied(), Applied::Unknown);
    }

    #[test]
    fn a_request_from_the_proxy_keeps_its_age() {
        let request_id =
            Some(OutsideId::Dated { id: RequestId::from_proxy(b"r"), sent_at_ms: 900 });
        let call = Call { request_id, ..Call::within(Duration::from_secs(5)) };
        let attempts = Attempts::new(call, &RequestIds::new(1));
        assert_eq!(attempts.issue_time(70_000, 1_000), 69_900);
        assert_eq!(attempts.issue_time(70_000, 800), 70_000);
        assert_eq!(begun().issue_time(70_000, 1_000), 70_000);
        assert_eq!(attempts.issue_time(UNKNOWN_MS, 1_000), UNKNOWN_MS);
    }

    /// This node was paused while it had the request, and another node may have executed it
    /// meanwhile.
    #[test]
    fn an_id_from_outside_that_is_too_old_is_not_made_younger() {
        let dated = OutsideId::Dated { id: RequestId::from_proxy(b"r"), sent_at_ms: 900 };
        for id in [dated, OutsideId::Client(RequestId::from_idempotency_key(b"r"))] {
            let call = Call { request_id: Some(id), ..Call::within(Duration::from_secs(5)) };
            let attempts = Attempts::new(call, &RequestIds::new(1));
            let stale = || ApplyError::Stale { group_time_ms: 3_600_000 };
            assert!(matches!(rejected(stale(), true, &attempts), Err(RequestError::IdExpired)));
            // The attempt had no issue time, so this node has only fetched the group's time.
            assert!(matches!(
                rejected(stale(), false, &attempts),
                Ok(AttemptResult::Restamp(3_600_000))
            ));
        }
    }

    #[test]
    fn a_request_whose_time_is_up_is_not_tried() {
        let call = Call::within(Duration::ZERO);
        let late = Attempts::new(call, &RequestIds::new(1));
        assert!(late.in_time(GROUP, 0).is_err());
    }

    #[test]
    fn errors_report_not_applied_if_no_attempt_ran() {
        for error in all().into_iter().filter(|error| error.applied() == Applied::No) {
            let mut attempts = begun();
            if let Err(end) = attempts.handle_error(GROUP, error.clone()) {
                assert_eq!(end.applied(), Applied::No, "after {error:?}: {end:?}");
            }
            assert_eq!(attempts.out_of_time(GROUP).applied(), Applied::No);
        }
        assert_eq!(open().out_of_time(GROUP).applied(), Applied::Unknown);
    }
}
