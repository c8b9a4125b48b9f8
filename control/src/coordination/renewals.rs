//! Holds frequent renewals back for a moment, so that they share log entries.
//!
//! Renewals arrive evenly spread, so each would get an entry of its own, and an entry costs far
//! more than a renewal. While many arrive, those of one [`WINDOW`] are proposed together at its
//! end. A renewal is acknowledged only after it was applied, so a lease still never expires early.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use api::{ShardId, shard};

/// The longest wait. A client that renews its leases one after another may wait this long for each.
const WINDOW: Duration = Duration::from_millis(5);

/// Renewals wait only if the previous window had at least this many.
const RENEWALS_MIN: u32 = 4;

/// A window ends early with this many. An etcd keepalive stream has twice as many in flight, so the
/// wait does not limit its rate.
const RENEWALS_MAX: u32 = 128;

/// A call with a shorter timeout never waits.
const TIMEOUT_MIN: Duration = WINDOW.saturating_mul(10);

/// How long no renewal waits after waiting has stopped their arrival. That happens if clients send
/// the next renewal only after the last response.
const BACKOFF: Duration = Duration::from_secs(2);

/// The current window of each shard. The lock is held only to count a renewal.
#[derive(Default)]
pub(crate) struct Renewals(Mutex<BTreeMap<ShardId, Window>>);

struct Window {
    end: Instant,
    renewals: u32,
    last_arrival: Instant,
    /// Ends the wait early. It is `None` if this window's renewals do not wait.
    full: Option<CancellationToken>,
    backoff_end: Instant,
}

impl Renewals {
    /// Returns when a renewal in this ordered collection should be proposed.
    pub(super) async fn gather(&self, collection: &str, timeout: Duration) {
        let shard = shard::for_key(collection, b"");
        let now = Instant::now();
        let wait = self.0.lock().entry(shard).or_insert_with(|| Window::new(now)).join(now);
        if let Some((end, full)) = wait.filter(|_| timeout >= TIMEOUT_MIN) {
            let _ended_or_full = timeout_at(end, full.cancelled()).await;
        }
    }
}

impl Window {
    fn new(now: Instant) -> Self {
        Self { end: now + WINDOW, renewals: 0, last_arrival: now, full: None, backoff_end: now }
    }

    /// Counts a renewal, and returns what it waits for.
    fn join(&mut self, now: Instant) -> Option<(Instant, CancellationToken)> {
        if now >= self.end {
            *self = self.next(now);
        }
        self.renewals += 1;
        self.last_arrival = now;
        let full = self.full.clone()?;
        if self.renewals >= RENEWALS_MAX {
            self.end = now;
            full.cancel();
        }
        Some((self.end, full))
    }

    fn next(&self, now: Instant) -> Self {
        let has_stalled = self.full.is_some() && self.last_arrival + WINDOW / 2 < self.end;
        let backoff_end = if has_stalled { now + BACKOFF } else { self.backoff_end };
        let is_busy = self.renewals >= RENEWALS_MIN && now < self.last_arrival + WINDOW / 2;
        let full = (is_busy && now >= backoff_end).then(CancellationToken::new);
        Self { full, backoff_end, ..Self::new(now) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Sends renewals at a fixed interval. Returns the number of distinct times at which they were
    /// proposed, and the longest wait.
    async fn spread(count: u32, interval: Duration, timeout: Duration) -> (usize, Duration) {
        let renewals = &Renewals::default();
        let renew = |number| async move {
            sleep(interval * number).await;
            let arrival = Instant::now();
            renewals.gather("jobs", timeout).await;
            (Instant::now(), arrival.elapsed())
        };
        let (times, waits): (BTreeSet<_>, BTreeSet<_>) =
            join_all((0..count).map(renew)).await.into_iter().unzip();
        (times.len(), *waits.last().unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn frequent_renewals_are_proposed_together_after_the_first_window() {
        assert_eq!(spread(1_000, MS, TIMEOUT_MIN).await, (5 + 199, WINDOW));
    }

    #[tokio::test(start_paused = true)]
    async fn a_sequential_client_keeps_a_high_rate_beside_frequent_renewals() {
        let renewals = &Renewals::default();
        let other = |number| async move {
            sleep(MS * number).await;
            renewals.gather("jobs", TIMEOUT_MIN).await;
        };
        let sequential = async {
            let start = Instant::now();
            for _ in 0..150 {
                renewals.gather("jobs", TIMEOUT_MIN).await;
                sleep(MS).await;
            }
            assert!(start.elapsed() < 1_000 * MS, "{:?}", start.elapsed());
        };
        tokio::join!(sequential, join_all((0..1_000).map(other)));
    }

    #[tokio::test(start_paused = true)]
    async fn rare_or_urgent_renewals_do_not_wait() {
        assert_eq!(spread(100, 20 * MS, TIMEOUT_MIN).await, (100, Duration::ZERO));
        assert_eq!(spread(500, MS, WINDOW).await, (500, Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn clients_that_wait_for_each_response_keep_their_rate() {
        for (clients, rounds) in [(1, 2_000), (20, 500), (256, 100)] {
            let (renewals, start) = (&Renewals::default(), Instant::now());
            let client = |_| async move {
                for _ in 0..rounds {
                    renewals.gather("jobs", TIMEOUT_MIN).await;
                    sleep(5 * MS).await;
                }
            };
            join_all((0..clients).map(client)).await;
            assert!(start.elapsed() <= 5 * MS * rounds * 21 / 20 + WINDOW, "{clients} clients");
        }
    }
}
