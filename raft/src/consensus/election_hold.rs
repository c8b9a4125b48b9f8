//! Gives an election the time that its votes need on a slow disk.
//!
//! An election takes four syncs in a row: the candidate and the voters save the vote, and then they
//! save it again as committed. If that takes longer than the election timeout, each election is cut
//! short by the next. So a replica whose vote was slow to save neither requests nor grants a
//! pre-vote for a multiple of that time. An election is slow only if each majority has such a
//! replica, and then no other election can begin.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{LeaderId, LogId, Timers};

/// Three more syncs pass until a voter hears from the winner, and each may wait for another one.
const SYNCS_HELD: u32 = 6;

/// Suits syncs of 2 s. A disk that has hung for long says nothing about the next sync.
pub(crate) const HOLD_MAX: Duration = Duration::from_secs(12);

/// Keeps one replica out of new elections while its last one may still succeed.
pub(crate) struct ElectionHold {
    election_min: Duration,
    /// The candidate of the last vote, and when its time ends. Held only to read or replace it.
    held: Mutex<Option<(LeaderId, Instant)>>,
}

impl ElectionHold {
    pub(crate) fn new(timers: Timers) -> Self {
        Self { election_min: timers.election_min, held: Mutex::default() }
    }

    /// Records that a vote for `candidate` has just been saved, and how long that `took`.
    pub(super) fn record(&self, candidate: LeaderId, took: Duration) {
        let needed = (SYNCS_HELD * took).min(HOLD_MAX);
        // On a sound disk, the election timeout is enough.
        let is_slow = needed > self.election_min;
        *self.held.lock() = is_slow.then(|| (candidate, Instant::now() + needed));
    }

    /// Whether the hold lasts. It ends early once the winner has `committed` an entry.
    pub(crate) fn is_active(&self, committed: Option<LogId>) -> bool {
        let Some((candidate, until)) = *self.held.lock() else { return false };
        let has_won = committed.is_some_and(|entry| entry.leader_id >= candidate);
        !has_won && Instant::now() < until
    }
}

#[cfg(test)]
mod tests {
    use api::NodeId;
    use state::membership::log_id;
    use tokio::time::advance;

    use super::*;

    const MILLI: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn a_slow_vote_holds_for_a_limited_time_or_until_its_candidate_commits() {
        let hold = ElectionHold { election_min: 400 * MILLI, held: Mutex::default() };
        let earlier = Some(log_id(1, NodeId(1), 7));
        let won = log_id(2, NodeId(2), 8);

        hold.record(won.leader_id, 50 * MILLI);
        assert!(!hold.is_active(earlier));

        for (took_ms, held_ms) in [(400, 2_400), (60_000, 12_000)] {
            hold.record(won.leader_id, took_ms * MILLI);
            advance((held_ms - 1) * MILLI).await;
            assert!(hold.is_active(earlier));
            assert!(!hold.is_active(Some(won)));

            advance(MILLI).await;
            assert!(!hold.is_active(earlier));
        }
    }
}
