//! Every threshold of the rules, with its reason.

use std::time::Duration;

/// The time between two steps. A pause of the whole process counts as one tick.
pub const TICK: Duration = Duration::from_millis(200);

/// Nodes exchange their reports this often.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// How long readers get for the history once a change is visible.
pub(crate) const READ_TIME: Duration = Duration::from_secs(1);

/// A hang of an hour must not excuse another node for the next hour.
pub(crate) const REMEMBERED_MAX: Duration = Duration::from_secs(30);

/// A leader whose writes were prompt for this long has not inherited an overload.
pub(crate) const PROVEN_AFTER: Duration = Duration::from_secs(30);

/// How long a node avoids leading after it has given up a group for the first time.
pub(crate) const AVOIDED_MIN: Duration = Duration::from_secs(600);

/// Only leading shows whether a link or a CPU is still slow, and each such trial fails some writes.
/// So the period doubles up to this (HEAL-6).
pub(crate) const AVOIDED_MAX: Duration = Duration::from_secs(24 * 3_600);

/// How often a leader checks whether it should transfer its groups.
pub(crate) const YIELD_INTERVAL: Duration = Duration::from_secs(1);

/// How many of the last eight checks must find that the disk is a tick behind the commits.
pub(crate) const SLOW_CHECKS: u32 = 3;

/// The pause after a transfer, during which the node keeps any leadership that returns to it. This
/// stops groups from bouncing between nodes whose disks are all nearly full (HEAL-6).
pub(crate) const YIELD_PAUSE: Duration = Duration::from_secs(10);

/// The most entries that a follower may lag by and still take over promptly. It must receive them
/// first, and the group has no leader meanwhile.
pub(crate) const SUCCESSOR_LAG_MAX: u64 = 16;

/// How long a replica must stay overgrown. Another program may need the space only for a moment,
/// and a replica learns of new space only with its leader's next attempt.
pub(crate) const OVERGROWN_FOR: Duration = Duration::from_secs(10);

/// A turn lapses after this time, so that a repair which never ends does not block other nodes.
pub(crate) const TURN_MAX: Duration = Duration::from_secs(600);

/// The settings and measurements that the other thresholds follow.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// How long work may stand still. An election fits into this.
    pub stall_timeout: Duration,
    /// How long a node works on a client's request.
    pub request_timeout: Duration,
    /// The longest election timeout.
    pub election_max: Duration,
    /// The longest round trip between nodes.
    pub round_trip: Duration,
}

/// The thresholds that depend on the [`Timing`].
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Shorter waits are normal, and are not reported.
    pub(crate) reported: Duration,
    /// A renewal that waits longer stops the clock of the leases.
    pub(crate) renewal: Duration,
    /// How long that clock runs once it is wound.
    pub clock_runs_for: Duration,
    /// A wait this long is a stall. It is a fault if the others wait that much less.
    pub stall: Duration,
    /// How long a node claims the turn alone before it has it. Any other claim has arrived by then.
    pub(crate) turn_claim: Duration,
    /// The margin for a blocked link to the leader. Probes need this long to show whether the
    /// leader's other links are blocked too.
    pub(crate) forwarding: Duration,
    /// Voters that elect no leader for this long need every node, even a stalled one.
    pub(crate) election: Duration,
    /// A fault needs one stall timeout to be found again, so only this pause shows its end.
    pub(crate) recovery: Duration,
    /// A write that waits this long has timed out.
    pub(crate) request: Duration,
    /// The margin for lag. A replica that lags by less still serves reads in time.
    pub(crate) lag: Duration,
}

impl Limits {
    /// Derives the thresholds.
    pub fn new(timing: Timing) -> Self {
        let Timing { stall_timeout: stall, request_timeout: request, .. } = timing;
        let clock_runs_for = timing.election_max + 2 * timing.round_trip;
        Self {
            reported: stall / 4,
            renewal: clock_runs_for / 2 + timing.round_trip,
            clock_runs_for,
            stall,
            turn_claim: stall + REPORT_INTERVAL,
            forwarding: 2 * stall,
            election: 2 * stall,
            recovery: 2 * stall,
            request,
            lag: request.max(stall),
        }
    }
}

#[cfg(test)]
impl Limits {
    /// Returns the limits on a local network, where requests time out after 5 s.
    pub(crate) fn with_stall(stall_timeout: Duration) -> Self {
        Self::new(Timing {
            stall_timeout,
            request_timeout: Duration::from_secs(5),
            election_max: stall_timeout / 3,
            round_trip: Duration::ZERO,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_leaves_time_for_what_it_waits_for() {
        for stall_ms in [2_000, 2_400, 9_000] {
            let limits = Limits::with_stall(Duration::from_millis(stall_ms));
            for order in [
                [TICK, limits.reported, limits.stall, limits.forwarding],
                [TICK, limits.renewal, limits.clock_runs_for, limits.stall],
                [2 * REPORT_INTERVAL, limits.turn_claim, limits.election, TURN_MAX],
                [limits.stall, limits.recovery, PROVEN_AFTER, AVOIDED_MIN],
                [YIELD_INTERVAL, YIELD_PAUSE, AVOIDED_MIN, AVOIDED_MAX],
            ] {
                assert!(order.is_sorted_by(|less, more| less < more), "{order:?}");
            }
            assert!(limits.lag >= limits.stall.max(limits.request));
        }
    }
}
