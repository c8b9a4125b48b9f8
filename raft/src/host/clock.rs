//! Clock and entropy: the only places where a node asks what time it is or
//! draws random numbers. Both are traits, so that a simulation can own them.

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
    /// Milliseconds since 1970, as this machine believes.
    fn wall_ms(&self) -> u64;
}

/// Random numbers.
pub trait Entropy: Send + Sync + 'static {
    /// Fills `bytes` with random bytes.
    fn fill(&self, bytes: &mut [u8]);

    /// Sixteen random bytes, enough for an id that nobody else has.
    fn id(&self) -> [u8; 16] {
        let mut bytes = [0; 16];
        self.fill(&mut bytes);
        bytes
    }

    /// A random number.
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

/// What time the cluster has: the median of its nodes' clocks bounds how far one
/// leader may push group time forward, and how far it may leave it behind.
pub struct ClusterClock {
    own: Arc<dyn Clock>,
    /// What each peer's clock said, and when, by a clock that does not jump: our own
    /// wall clock may jump right before a stamp, and is judged by the others' all the
    /// same.
    heard: Mutex<BTreeMap<NodeId, (Instant, u64)>>,
}

impl ClusterClock {
    /// Knows nobody's clock but its own yet.
    #[must_use]
    pub fn new(own: Arc<dyn Clock>) -> Self {
        Self { own, heard: Mutex::default() }
    }

    /// A peer said its wall clock just now.
    pub fn heard(&self, peer: NodeId, wall_ms: u64) {
        self.heard.lock().insert(peer, (Instant::now(), wall_ms));
    }

    /// This node's own wall clock, for telling peers.
    #[must_use]
    pub fn wall_ms(&self) -> u64 {
        self.own.wall_ms()
    }

    /// The time for an entry of a group with these voters: ours, unless that is far
    /// ahead of the median, or behind it.
    #[must_use]
    pub fn stamp_ms(&self, me: NodeId, voters: &Voters) -> u64 {
        let own = self.own.wall_ms();
        let heard = self.heard.lock();
        let now_ms = |(at, wall_ms): &(Instant, u64)| {
            let since = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
            wall_ms.saturating_add(since).cast_signed().wrapping_sub(own.cast_signed())
        };
        let offsets = heard.iter().map(|(id, said)| (*id, now_ms(said))).chain([(me, 0)]);
        bounded(own, &offsets.collect(), voters)
    }
}

/// `own`, between what a majority of the voters' clocks have reached and
/// [`CLOCK_LEAD_MAX`] after it, where `offsets_ms` are those of the clocks that are known.
/// Voters that were not heard count as behind: right after a start the wrong clocks may
/// be the most of those that are known.
fn bounded(own_ms: u64, offsets_ms: &BTreeMap<NodeId, i64>, voters: &Voters) -> u64 {
    let is_reached = |ms: &&i64| majority::agrees(voters, |id| offsets_ms.get(&id) >= Some(ms));
    let reached = offsets_ms.values().filter(is_reached).max();
    let Some(ahead_ms) = reached else { return own_ms };
    let reached_ms = own_ms.saturating_add_signed(*ahead_ms);
    let lead_max = u64::try_from(CLOCK_LEAD_MAX.as_millis()).unwrap_or(u64::MAX);
    own_ms.clamp(reached_ms, reached_ms.saturating_add(lead_max))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    const DAY_MS: i64 = 86_400_000;

    /// A wall clock that somebody sets.
    #[derive(Default)]
    struct Set(AtomicU64);

    impl Clock for Set {
        fn wall_ms(&self) -> u64 {
            self.0.load(Ordering::Relaxed)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_jumps_is_held_back_before_anybody_is_heard_again() {
        let own = Arc::new(Set::default());
        let clock = ClusterClock::new(Arc::clone(&own) as Arc<dyn Clock>);
        let day = DAY_MS.unsigned_abs();
        own.0.store(day, Ordering::Relaxed);
        for peer in 1..=2 {
            clock.heard(NodeId(peer), day);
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

    /// Right after a start, and as long as the others are down.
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

    /// At node 0, which has heard the nodes from 1 on; the first `voters` nodes vote.
    fn stamp(own_ms: u64, others_ms: &[i64], voters: u64) -> u64 {
        let offsets = (0..).map(NodeId).zip([0].iter().chain(others_ms).copied());
        bounded(own_ms, &offsets.collect(), &[(0..voters).map(NodeId).collect()])
    }
}
