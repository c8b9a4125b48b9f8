//! A node's only sources of wall-clock time and randomness.
//!
//! Both are traits, so that the simulation can replace them. [`ClusterClock`] bounds this node's
//! clock by those of its peers.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use tokio::time::Instant;

use api::NodeId;
use api::limits::CLOCK_LEAD_MAX;
use api::majority::{self, Voters};

/// Wall-clock time. Timers use tokio's monotonic clock instead.
pub trait Clock: Send + Sync + 'static {
    /// Returns the milliseconds since the Unix epoch, by this machine's clock.
    fn wall_ms(&self) -> u64;
}

/// A source of random numbers.
pub trait Entropy: Send + Sync + 'static {
    /// Fills `bytes` with random bytes.
    fn fill(&self, bytes: &mut [u8]);

    /// Returns sixteen random bytes, which is enough for a unique id.
    fn id(&self) -> [u8; 16] {
        let mut bytes = [0; 16];
        self.fill(&mut bytes);
        bytes
    }

    /// Returns a random number.
    fn number(&self) -> u64 {
        let mut bytes = [0; 8];
        self.fill(&mut bytes);
        u64::from_be_bytes(bytes)
    }
}

/// The machine's clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn wall_ms(&self) -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }
}

/// The operating system's random numbers.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemEntropy;

impl Entropy for SystemEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        rand::fill(bytes);
    }
}

/// Tracks the peers' clocks. Their median bounds how far a leader may advance group time, and how
/// far it may let it lag.
pub struct ClusterClock {
    own: Arc<dyn Clock>,
    /// Each peer's last reported wall time, with the monotonic instant of the report. This node's
    /// wall clock may jump just before a timestamp is made, and must still be checked against the
    /// others.
    reports: Mutex<BTreeMap<NodeId, (Instant, u64)>>,
}

impl ClusterClock {
    /// Creates a cluster clock that knows no peer's time yet.
    pub fn new(own: Arc<dyn Clock>) -> Self {
        Self { own, reports: Mutex::default() }
    }

    /// Records the wall time that a peer has just reported.
    pub fn record(&self, peer: NodeId, wall_ms: u64) {
        self.reports.lock().insert(peer, (Instant::now(), wall_ms));
    }

    /// Returns this node's own wall time, to send to peers.
    pub fn wall_ms(&self) -> u64 {
        self.own.wall_ms()
    }

    /// Returns the timestamp for an entry of a group with these voters. It is this node's wall
    /// time, unless that is behind the median or far ahead of it.
    pub fn stamp_ms(&self, me: NodeId, voters: &Voters) -> u64 {
        let own = self.own.wall_ms();
        let reports = self.reports.lock();
        let now = Instant::now();

        let time_of = |id| {
            let (at, wall_ms) = if id == me { (now, own) } else { *reports.get(&id)? };
            let since_ms = u64::try_from((now - at).as_millis()).unwrap_or(u64::MAX);
            Some(wall_ms.saturating_add(since_ms))
        };
        bounded(own, time_of, voters)
    }
}

/// Clamps `own_ms` between the time that a majority of the voters' clocks have reached and
/// [`CLOCK_LEAD_MAX`] after it. `time_of` returns the time on a clock that is known.
///
/// Voters with unknown clocks count as behind, because just after startup most of the known clocks
/// may be wrong ones.
fn bounded(own_ms: u64, time_of: impl Fn(NodeId) -> Option<u64>, voters: &Voters) -> u64 {
    let reached = voters.iter().map(|set| {
        let mut latest_first = Vec::from_iter(set.iter().map(|id| Reverse(time_of(*id))));
        latest_first.sort_unstable();
        latest_first.get(majority::size(set.len()) - 1)?.0
    });

    let Some(reached_ms) = reached.min().flatten() else { return own_ms };
    let lead_max = u64::try_from(CLOCK_LEAD_MAX.as_millis()).unwrap_or(u64::MAX);
    own_ms.clamp(reached_ms, reached_ms.saturating_add(lead_max))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    const DAY_MS: i64 = 86_400_000;

    /// A wall clock that the test sets.
    #[derive(Default)]
    struct Set(AtomicU64);

    impl Clock for Set {
        fn wall_ms(&self) -> u64 {
            self.0.load(Ordering::Relaxed)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_jumps_is_held_back_before_any_peer_reports_again() {
        let own = Arc::new(Set::default());
        let clock = ClusterClock::new(Arc::clone(&own) as Arc<dyn Clock>);
        let day = DAY_MS.unsigned_abs();
        own.0.store(day, Ordering::Relaxed);
        for peer in 1..=2 {
            clock.record(NodeId(peer), day);
        }
        assert_eq!(clock.stamp_ms(NodeId(0), &[(0..3).map(NodeId).collect()]), day);
        tokio::time::advance(Duration::from_millis(700)).await;
        own.0.store(3 * day, Ordering::Relaxed);
        assert_eq!(clock.stamp_ms(NodeId(0), &[(0..3).map(NodeId).collect()]), day + 700 + 5_000);
        own.0.store(day + 700, Ordering::Relaxed);
        assert_eq!(clock.stamp_ms(NodeId(0), &[(0..3).map(NodeId).collect()]), day + 700);
    }

    #[test]
    fn a_clock_near_the_median_is_believed() {
        assert_eq!(stamp(1_000_000, &[-20, 10, 3, -4], 5), 1_000_000);
        assert_eq!(stamp(1_000_000, &[-4_999; 4], 5), 1_000_000);
        assert_eq!(stamp(1_000_000, &[], 5), 1_000_000);
    }

    #[test]
    fn a_clock_a_day_ahead_is_held_back_to_the_median() {
        let own = 10 * DAY_MS.unsigned_abs();
        let stamped = stamp(own, &[-DAY_MS; 4], 5);
        assert_eq!(stamped, 9 * DAY_MS.unsigned_abs() + 5_000);
    }

    #[test]
    fn a_clock_that_is_behind_is_put_forward_to_the_median() {
        let own = 10 * DAY_MS.unsigned_abs();
        let right = own + DAY_MS.unsigned_abs();
        assert_eq!(stamp(own, &[DAY_MS; 4], 5), right);
        assert_eq!(stamp(own, &[DAY_MS, DAY_MS, 0, 2 * DAY_MS], 5), right);
        assert_eq!(stamp(own, &[DAY_MS; 2], 3), right);
    }

    /// This is the situation just after startup, and for as long as the other nodes are down.
    #[test]
    fn wrong_clocks_put_nothing_forward_before_a_majority_of_all_is_with_them() {
        let own = 10 * DAY_MS.unsigned_abs();
        assert_eq!(stamp(own, &[DAY_MS; 2], 5), own);
        assert_eq!(stamp(own, &[DAY_MS], 2), own);
        let right = own - DAY_MS.unsigned_abs();
        assert_eq!(stamp(own, &[0, -DAY_MS], 5), right + 5_000);
    }

    #[test]
    fn two_wrong_clocks_of_five_do_not_move_the_median() {
        let own = 10 * DAY_MS.unsigned_abs();
        assert_eq!(stamp(own, &[DAY_MS, DAY_MS, -3, -5], 5), own);
        assert_eq!(stamp(own, &[-DAY_MS, -DAY_MS, 3, 5], 5), own);
    }

    #[test]
    fn clocks_of_learners_do_not_count() {
        assert_eq!(stamp(1_000, &[0, DAY_MS, DAY_MS, DAY_MS], 3), 1_000);
    }

    /// Returns the timestamp at node 0, given the offsets of nodes 1 and up. The first `voters`
    /// nodes vote.
    fn stamp(own_ms: u64, others_ms: &[i64], voters: u64) -> u64 {
        let offsets = (0..).map(NodeId).zip([0].iter().chain(others_ms).copied());
        let offsets = BTreeMap::from_iter(offsets);
        let time_of = |id| Some(own_ms.saturating_add_signed(*offsets.get(&id)?));
        bounded(own_ms, time_of, &[(0..voters).map(NodeId).collect()])
    }
}
