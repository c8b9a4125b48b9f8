//! Decides when a leader yields, because writes time out although its followers keep up.
//!
//! A slow link or CPU on the leader looks the same as overload, and only another leader can tell
//! them apart. So a leader yields once. If its successor is no better, the successor stays
//! (HEAL-6).

use std::collections::BTreeSet;
use std::time::Duration;

use api::NodeId;
use failpoints::InjectedBug;

use crate::limits::{Limits, PROVEN_AFTER, TICK};

/// What the leader of a group knows at one tick.
#[derive(Default)]
pub(crate) struct Observation {
    /// The longest wait of a write, on any node.
    pub(crate) longest_wait: Duration,
    /// The nodes on which writes wait longer than usual.
    pub(crate) waiting: BTreeSet<NodeId>,
    /// Whether a majority without the leader keeps up, and has a voter that has not just yielded.
    pub(crate) has_successor: bool,
    /// Whether another voter has just yielded for the same reason.
    pub(crate) follows_a_slow_leader: bool,
}

/// The time since this node became the leader of one group.
#[derive(Default)]
pub(crate) struct Tenure {
    /// For how long writes have been prompt. Once it reaches [`PROVEN_AFTER`], it stays.
    prompt_for: Duration,
    /// For how long writes have timed out since they were last prompt, and where they waited.
    late_for: Duration,
    waiting: BTreeSet<NodeId>,
    /// For how much longer the leader stays silent.
    silent_for: Duration,
}

impl Tenure {
    /// Takes one tick's sample on the leader `me`. Returns whether it begins to yield.
    pub(crate) fn sample(&mut self, me: NodeId, seen: Observation, limits: &Limits) -> bool {
        if self.yields() {
            self.silent_for = self.silent_for.saturating_sub(TICK);
            return false;
        }
        if seen.longest_wait < limits.stall {
            *self = Self { prompt_for: self.prompt_for + TICK, ..Self::default() };
            return false;
        }

        let is_proven = self.prompt_for >= PROVEN_AFTER;
        if !is_proven {
            self.prompt_for = Duration::ZERO;
        }
        self.waiting.extend(seen.waiting);
        if seen.longest_wait >= limits.request && seen.has_successor {
            self.late_for += TICK;
        }

        // Writes that wait on one follower alone may wait for that follower's link.
        let is_common_cause = self.waiting.contains(&me) || self.waiting.len() > 1;
        let may_help =
            is_proven || !seen.follows_a_slow_leader || InjectedBug::EveryLeaderYields.is_active();
        if self.late_for >= limits.stall && is_common_cause && may_help {
            // If the others elect nobody in this time, they need this leader.
            *self = Self { silent_for: limits.election, ..Self::default() };
        }
        self.yields()
    }

    /// Whether the leader sends nothing, so that the others elect another one.
    pub(crate) fn yields(&self) -> bool {
        !self.silent_for.is_zero()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Writes wait this many seconds on these nodes. Node 1 leads.
    fn writes(seconds: u32, nodes: &[u64]) -> Observation {
        let waiting = nodes.iter().copied().map(NodeId).collect();
        let longest_wait = seconds * SECOND;
        Observation { longest_wait, waiting, has_successor: true, follows_a_slow_leader: false }
    }

    /// Returns whether the leader yields within this many seconds.
    fn yields(tenure: &mut Tenure, seconds: u32, seen: impl Fn() -> Observation) -> bool {
        (0..5 * seconds).any(|_| tenure.sample(NodeId(1), seen(), &Limits::with_stall(2 * SECOND)))
    }

    #[test]
    fn a_leader_yields_only_if_writes_keep_timing_out_and_another_could_lead() {
        let mut tenure = Tenure::default();
        assert!(!yields(&mut tenure, 60, || writes(4, &[1])));
        let alone = || Observation { has_successor: false, ..writes(9, &[1]) };
        assert!(!yields(&mut tenure, 60, alone));
        assert!(!yields(&mut tenure, 1, || writes(5, &[1])));
        assert!(yields(&mut tenure, 1, || writes(5, &[1])));
    }

    #[test]
    fn one_follower_alone_does_not_depose_its_leader() {
        let mut tenure = Tenure::default();
        assert!(!yields(&mut tenure, 60, || writes(9, &[2])));
        assert!(yields(&mut tenure, 1, || writes(9, &[3])));
    }

    #[test]
    fn a_successor_yields_only_after_it_has_served_promptly() {
        let late = || Observation { follows_a_slow_leader: true, ..writes(9, &[1]) };
        let mut tenure = Tenure::default();
        assert!(!yields(&mut tenure, 29, || writes(0, &[])));
        assert!(!yields(&mut tenure, 600, late));
        assert!(!yields(&mut tenure, 30, || writes(0, &[])));
        assert!(yields(&mut tenure, 2, late));
    }
}
