//! Decides when a leader yields, because writes time out although its followers keep up.
//!
//! A slow link or CPU on the leader looks the same as overload, and only another leader can tell
//! them apart. So a leader yields once. If its successor is no better, the successor stays.

use std::collections::BTreeSet;
use std::time::Duration;

use api::NodeId;

use super::TICK;

/// A leader whose writes were prompt for this long has not inherited an overload.
const PROVEN_AFTER: Duration = Duration::from_secs(30);

/// What the leader of a group knows at one tick.
#[derive(Default)]
pub(super) struct Observation {
    /// The longest wait of a write, on any node.
    pub(super) longest_wait: Duration,
    /// The nodes on which writes wait longer than usual.
    pub(super) waiting: BTreeSet<NodeId>,
    /// Whether a majority without the leader keeps up, and has a voter that has not just yielded.
    pub(super) has_successor: bool,
    /// Whether another voter has just yielded for the same reason.
    pub(super) follows_a_slow_leader: bool,
}

/// The time since this node became the leader of one group.
#[derive(Default)]
pub(super) struct Tenure {
    /// For how long writes have been prompt. Once it reaches [`PROVEN_AFTER`], it stays.
    prompt_for: Duration,
    /// For how long writes have timed out since they were last prompt, and where they waited.
    late_for: Duration,
    waiting: BTreeSet<NodeId>,
    /// For how much longer the leader stays silent.
    silent_for: Duration,
}

impl Tenure {
    /// Takes one tick's sample on the leader `me`.
    pub(super) fn sample(
        &mut self,
        me: NodeId,
        seen: Observation,
        stall_timeout: Duration,
        request_timeout: Duration,
    ) {
        if self.yields() {
            self.silent_for = self.silent_for.saturating_sub(TICK);
            return;
        }
        if seen.longest_wait < stall_timeout {
            *self = Self { prompt_for: self.prompt_for + TICK, ..Self::default() };
            return;
        }

        let is_proven = self.prompt_for >= PROVEN_AFTER;
        if !is_proven {
            self.prompt_for = Duration::ZERO;
        }
        self.waiting.extend(seen.waiting);
        if seen.longest_wait >= request_timeout && seen.has_successor {
            self.late_for += TICK;
        }

        // Writes that wait on one follower alone may wait for that follower's link.
        let is_common_cause = self.waiting.contains(&me) || self.waiting.len() > 1;
        let may_help = is_proven || !seen.follows_a_slow_leader;
        if self.late_for >= stall_timeout && is_common_cause && may_help {
            // If the others elect nobody in this time, they need this leader.
            *self = Self { silent_for: 2 * stall_timeout, ..Self::default() };
        }
    }

    /// Whether the leader sends nothing, so that the others elect another one.
    pub(super) fn yields(&self) -> bool {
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
        (0..5 * seconds).any(|_| {
            tenure.sample(NodeId(1), seen(), 2 * SECOND, 5 * SECOND);
            tenure.yields()
        })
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
