//! Estimates the round trip time and the clock offset to a peer from its hellos.
//!
//! Queues, a busy CPU and connection setup only ever add time, so the fastest of the last few
//! hellos is the best estimate of both, as in NTP's clock filter (RFC 5905, section 10).

use std::collections::VecDeque;
use std::time::Duration;

/// The number of hellos in the estimate. One is sent per second, so a change shows within this many
/// seconds.
const WINDOW: usize = 5;

/// The number of hellos that give the distance. It is larger, because an overloaded node must not
/// look distant: its rounds would then overlap, which costs even more CPU time.
const DISTANCE_WINDOW: usize = 60;

/// Every fixed timeout already allows for round trips shorter than this.
const NEGLIGIBLE: Duration = Duration::from_millis(5);

/// The longest supported round trip. It bounds what an overloaded peer can add to timeouts.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);

/// Returns how much a timeout must add per round trip, given the `measured` round trip time.
pub(super) fn allowance(measured: Duration) -> Duration {
    if measured < NEGLIGIBLE { Duration::ZERO } else { measured.min(ROUND_TRIP_MAX) }
}

/// The round trip time and the clock offset to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Latency {
    /// The time from a request to its response.
    pub round_trip: Duration,
    /// The peer's wall clock minus this node's, accurate to half the round trip.
    pub clock_offset_ms: i64,
}

impl Latency {
    /// Computes the latency of one hello, sent at `sent_ms` by this node's clock and handled at
    /// `peer_ms` by the peer's.
    pub fn from_hello(sent_ms: u64, round_trip: Duration, peer_ms: u64) -> Self {
        let one_way_ms = u64::try_from(round_trip.as_millis() / 2).unwrap_or(u64::MAX);
        let arrived_ms = sent_ms.saturating_add(one_way_ms);
        Self { round_trip, clock_offset_ms: peer_ms.wrapping_sub(arrived_ms).cast_signed() }
    }
}

/// The latencies of the latest hellos to one peer, newest first.
#[derive(Default)]
pub(super) struct Samples(VecDeque<Latency>);

impl Samples {
    pub(super) fn record(&mut self, sample: Latency) {
        self.0.truncate(DISTANCE_WINDOW - 1);
        self.0.push_front(sample);
    }

    /// Returns the fastest sample, or `None` before the second hello, because the first one
    /// includes connection setup.
    pub(super) fn estimate(&self) -> Option<Latency> {
        let fastest = self.0.iter().take(WINDOW).min_by_key(|sample| sample.round_trip);
        fastest.copied().filter(|_| self.0.len() > 1)
    }

    /// Returns the shortest round trip of the last minute, or zero if that is negligible or not
    /// known yet.
    pub(super) fn distance(&self) -> Duration {
        let shortest = self.0.iter().map(|sample| sample.round_trip).min();
        shortest.filter(|_| self.0.len() > 1).map_or(Duration::ZERO, allowance)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(round_trip_ms: u64, clock_offset_ms: i64) -> Latency {
        Latency { round_trip: Duration::from_millis(round_trip_ms), clock_offset_ms }
    }

    #[test]
    fn the_offset_is_signed_and_excludes_the_travel_time() {
        for (peer_ms, offset_ms) in [(10_075, 0), (13_075, 3_000), (75, -10_000)] {
            let measured = Latency::from_hello(10_000, Duration::from_millis(150), peer_ms);
            assert_eq!(measured, sample(150, offset_ms));
        }
    }

    #[test]
    fn timeouts_ignore_a_local_network_and_have_a_bound() {
        let allowed = [1, 150, 900].map(|ms| allowance(Duration::from_millis(ms)).as_millis());
        assert_eq!(allowed, [0, 150, 500]);
    }

    #[test]
    fn a_peer_is_distant_only_after_a_minute_without_a_fast_response() {
        let mut samples = Samples::default();
        samples.record(sample(1, 0));
        for _ in 0..DISTANCE_WINDOW {
            assert_eq!(samples.distance(), Duration::ZERO);
            samples.record(sample(30, 0));
        }
        assert_eq!(samples.distance(), Duration::from_millis(30));
    }

    #[test]
    fn slow_responses_are_ignored_until_they_fill_the_window() {
        let mut samples = Samples::default();
        samples.record(sample(30, 9));
        assert_eq!(samples.estimate(), None);
        samples.record(sample(1, 0));
        for _ in 1..WINDOW {
            samples.record(sample(150, 40));
            assert_eq!(samples.estimate(), Some(sample(1, 0)));
        }
        samples.record(sample(150, 41));
        assert_eq!(samples.estimate(), Some(sample(150, 41)));
        samples.record(sample(2, 1));
        assert_eq!(samples.estimate(), Some(sample(2, 1)));
    }
}
