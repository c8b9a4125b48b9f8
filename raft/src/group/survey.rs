//! Decides for which logs a replica may vote after an unclean stop.
//!
//! A disk may have acknowledged writes and dropped them, which no local check can see. The replica
//! could then help to elect a leader that lacks an entry which was committed with its
//! acknowledgement. So until it hears a leader, it does not rely on its own log alone, but surveys
//! the logs of the other voters (`campaign/survey.rs`).
//!
//! # Invariants
//!
//! * C7: during its survey, a replica campaigns or votes only for a log as new as that of every
//!   voter that responds. It waits [`SILENCE_MAX`] for a silent voter.
//! * C8: a survey blocks elections for a bounded time, even if the voter with the newest log
//!   responds and never campaigns.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::NodeId;
use api::majority::{self, Voters};

use crate::consensus::election_hold::HOLD_MAX;
use crate::consensus::{LogId, Timers};

/// How long a replica waits for a voter that does not respond.
pub const SILENCE_MAX: Duration = Duration::from_secs(5);

/// How many stall timeouts the voter with the newest log gets to be elected, after its own wait for
/// silent voters and the hold of a slow vote. A stalled node needs up to three before it campaigns.
const STALL_TIMEOUTS: u32 = 3;

/// What one replica has learned about the logs of the others. The default restricts no vote.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// `None` unless the survey is running. Held only to record a response or to decide.
    running: Mutex<Option<Findings>>,
}

#[derive(Debug)]
struct Findings {
    me: NodeId,
    /// How long a newer log counts after the last voter has first responded (C8).
    election_timeout: Duration,
    responders: BTreeMap<NodeId, Responder>,
}

#[derive(Debug)]
struct Responder {
    last_log_id: Option<LogId>,
    first_at: Instant,
    latest_at: Instant,
}

impl Survey {
    /// Starts the survey. The replica must not have voted since it was opened.
    pub(crate) fn begin(&self, me: NodeId, timers: Timers) {
        let stalled_max = STALL_TIMEOUTS * timers.stall_timeout(Duration::ZERO);
        let election_timeout = SILENCE_MAX + HOLD_MAX + stalled_max;
        *self.running.lock() = Some(Findings { me, election_timeout, responders: BTreeMap::new() });
    }

    /// Ends the survey, because the group has a leader.
    pub(crate) fn end(&self) {
        *self.running.lock() = None;
    }

    /// Whether the survey has begun and not ended.
    pub(crate) fn is_running(&self) -> bool {
        self.running.lock().is_some()
    }

    /// Records the last log id that another member has named in a request or a response.
    pub(crate) fn record(&self, member: NodeId, last_log_id: Option<LogId>) {
        let mut running = self.running.lock();
        let Some(findings) = running.as_mut() else { return };
        let now = Instant::now();
        let first_at = findings.responders.get(&member).map_or(now, |known| known.first_at);
        findings.responders.insert(member, Responder { last_log_id, first_at, latest_at: now });
    }

    /// Whether the replica may vote for a candidate, itself included, with this last log id.
    pub(crate) fn allows(&self, candidate: Option<LogId>, voters: &Voters) -> bool {
        let running = self.running.lock();
        running.as_ref().is_none_or(|findings| findings.allow(candidate, voters, Instant::now()))
    }
}

impl Findings {
    fn allow(&self, candidate: Option<LogId>, voters: &Voters, now: Instant) -> bool {
        // Each member arrives once, so the waits cannot start again for ever (C8).
        let arrivals = self.responders.values().map(|responder| responder.first_at);
        let Some(last_arrival) = arrivals.clone().max() else { return false };
        if now >= last_arrival + self.election_timeout {
            return true;
        }

        // The time before an election was possible does not count as waiting.
        let majority_at = arrivals.filter(|at| self.had_majority(voters, *at)).min();
        let has_waited = now >= majority_at.unwrap_or(last_arrival) + SILENCE_MAX;
        let is_no_obstacle = |voter: NodeId| match self.responders.get(&voter) {
            Some(responder) => {
                responder.last_log_id <= candidate || now >= responder.latest_at + SILENCE_MAX
            }
            None => voter == self.me || has_waited,
        };

        // A log that has lost its membership does not know whom to wait for.
        (has_waited || !voters.is_empty()) && majority::ids(voters).into_iter().all(is_no_obstacle)
    }

    /// Whether this replica and the members that had responded by `at` are a majority.
    fn had_majority(&self, voters: &Voters, at: Instant) -> bool {
        let had_responded = |id| self.responders.get(&id).is_some_and(|known| known.first_at <= at);
        majority::agrees(voters, |id| id == self.me || had_responded(id))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const MOMENT: Duration = Duration::from_millis(1);

    fn log(index: u64) -> Option<LogId> {
        Some(state::membership::log_id(1, NodeId(2), index))
    }

    fn voters(count: u64) -> [BTreeSet<NodeId>; 1] {
        [(1..=count).map(NodeId).collect()]
    }

    /// Returns the survey of node 1, whose stall timeout is 2 s.
    fn begun() -> Survey {
        let timers =
            Timers { heartbeat: MOMENT, election_min: 2 * MOMENT, election_max: 4 * MOMENT };
        let survey = Survey::default();
        survey.begin(NodeId(1), timers);
        survey
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_running_survey_restricts_votes() {
        assert!(Survey::default().allows(None, &voters(3)));

        let survey = begun();
        survey.record(NodeId(2), log(9));
        assert!(!survey.allows(log(8), &voters(3)));
        survey.end();
        assert!(survey.allows(log(8), &voters(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_newest_log_is_allowed_at_once_when_all_voters_respond() {
        let survey = begun();
        survey.record(NodeId(2), log(8));
        assert!(!survey.allows(log(9), &voters(3)));

        survey.record(NodeId(3), log(9));
        // A learner can never be elected.
        survey.record(NodeId(4), log(10));
        assert!(survey.allows(log(9), &voters(3)));
        assert!(!survey.allows(log(8), &voters(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_silent_voters_starts_when_a_majority_has_responded() {
        let survey = begun();
        survey.record(NodeId(2), log(8));
        advance(60 * SECOND).await;
        survey.record(NodeId(3), log(8));
        advance(SILENCE_MAX - MOMENT).await;
        survey.record(NodeId(4), log(8));
        assert!(!survey.allows(log(8), &voters(5)));

        advance(MOMENT).await;
        assert!(survey.allows(log(8), &voters(5)));

        survey.record(NodeId(5), log(9));
        assert!(!survey.allows(log(8), &voters(5)), "a late response still counts");
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_that_hears_only_the_candidate_or_knows_no_voters_votes_after_the_wait() {
        for voters in [&voters(5)[..], &[]] {
            let survey = begun();
            survey.record(NodeId(2), log(8));
            assert!(!survey.allows(log(8), voters));
            advance(SILENCE_MAX).await;
            assert!(survey.allows(log(8), voters));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_newer_log_stops_counting_when_its_voter_falls_silent() {
        let survey = begun();
        survey.record(NodeId(2), log(8));
        survey.record(NodeId(3), log(9));
        advance(SILENCE_MAX - MOMENT).await;
        assert!(!survey.allows(log(8), &voters(3)));
        advance(MOMENT).await;
        assert!(survey.allows(log(8), &voters(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_newer_log_stops_counting_when_its_voter_responds_but_is_never_elected() {
        let survey = begun();
        for second in 0..=23 {
            survey.record(NodeId(2), log(8));
            survey.record(NodeId(3), log(9));
            assert_eq!(survey.allows(log(8), &voters(3)), second == 23, "after {second} s");
            advance(SECOND).await;
        }
    }
}
