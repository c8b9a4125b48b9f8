//! Decides when a group's next write batch or read round may start.
//!
//! On a local network, one round runs at a time, which makes rounds large and so saves CPU time.
//! Over a long distance, a request would then wait half a round trip on average before its round
//! even starts. So rounds overlap there, and start at short intervals.
//!
//! Overlapping rounds may overtake each other. Nothing depends on their order: none of their
//! requests has a response yet, and every check that matters runs when an entry is applied.
//!
//! # Limits
//!
//! No round overlaps another once [`DEPTH_MAX`] are in flight. Large batches count several times.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::batching::GroupCommit;
use crate::transport::peers::DEPTH_MAX;

/// How many rounds start per round trip, unless the timers' resolution of a millisecond allows
/// fewer. A follower's round takes two round trips, so its rounds stay below [`DEPTH_MAX`].
const ROUNDS_PER_TRIP: u32 = 30;

/// A batch counts as one more round for each this many bytes, which bounds the bytes in flight.
const ROUND_BYTES: usize = 128 << 10;

/// How long a round without a result blocks the next one. This is long enough for any healthy
/// round. After it, a group that lost its quorum rejects new requests quickly, instead of letting
/// each wait out its deadline.
pub(super) const BLOCKED_MAX: Duration = Duration::from_secs(2);

/// The rounds of one writer or reader.
#[derive(Debug)]
pub(super) struct Pipeline {
    pub(super) group_commit: GroupCommit,
    depth: Arc<AtomicUsize>,
}

/// The size of a round.
#[derive(Clone, Copy, Debug)]
pub(super) struct Size {
    pub(super) requests: usize,
    pub(super) bytes: usize,
}

impl Pipeline {
    pub(super) fn new(group_commit: GroupCommit) -> Self {
        Self { group_commit, depth: Arc::default() }
    }

    /// Runs `round`, and returns when the next one may start. A round that has not ended by then
    /// continues in a task of its own. `distance` is the round trip that it has to wait for, and
    /// zero on a local network.
    pub(super) async fn start(
        &self,
        round: impl Future<Output = ()> + Send + 'static,
        size: Size,
        distance: Duration,
    ) {
        let started = Instant::now();
        let weight = 1 + size.bytes / ROUND_BYTES;
        let depth = Arc::clone(&self.depth);
        let has_room = depth.fetch_add(weight, Ordering::Relaxed) + weight < DEPTH_MAX;
        let mut running = Box::pin(async move {
            round.await;
            depth.fetch_sub(weight, Ordering::Relaxed);
        });

        let overlaps = has_room && !distance.is_zero();
        let limit = if overlaps { distance / ROUNDS_PER_TRIP } else { BLOCKED_MAX };
        if timeout(limit, &mut running).await.is_err() {
            tokio::spawn(running);
        }
        if !overlaps {
            self.group_commit.linger(size.requests, started.elapsed()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Returns how many rounds of this duration start before the first one ends.
    async fn overlapping(duration: Duration, bytes: usize, distance: Duration) -> usize {
        let (pipeline, end) = (Pipeline::new(GroupCommit::new(2)), Instant::now() + duration);
        let mut started = 0;
        while Instant::now() < end {
            pipeline.start(sleep(duration), Size { requests: 1, bytes }, distance).await;
            started += 1;
        }
        sleep(duration + MS).await;
        assert_eq!(pipeline.depth.load(Ordering::Relaxed), 0);
        started
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_do_not_overlap_on_a_local_network_however_long_they_take() {
        assert_eq!(overlapping(100 * MS, 0, Duration::ZERO).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_followers_rounds_overlap_without_filling_the_pipeline_at_any_distance() {
        for (distance, expected) in [(5, 10), (30, 60), (150, 60), (480, 60)] {
            let distance = distance * MS;
            assert_eq!(overlapping(2 * distance, 0, distance).await, expected, "{distance:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_rounds_and_large_batches_stop_the_overlap() {
        assert_eq!(overlapping(1_000 * MS, 0, 30 * MS).await, DEPTH_MAX);
        assert_eq!(overlapping(1_000 * MS, 1 << 20, 30 * MS).await, 8);
    }
}
