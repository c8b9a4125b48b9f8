//! Group commit: delays a round briefly so that more requests can share it.
//!
//! Clients send their next request soon after they get a response. If the next round started at
//! once, it would catch only some of them, and the others would wait for two rounds. So after a
//! round with many requests, the next one lingers until as many are queued again. Each group's
//! writer and reader apply this rule independently, and no group waits for another.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A round lingers for at most half the duration of the previous one, within these bounds. Clients
/// behind a proxy need two milliseconds to send their next request.
pub(crate) const LINGER_MIN: Duration = Duration::from_millis(2);
const LINGER_MAX: Duration = Duration::from_millis(5);

/// The group commit state of one queue.
#[derive(Debug, Default)]
pub(super) struct GroupCommit {
    /// After a round with fewer requests, lingering costs more than it saves.
    requests_min: usize,
    counts: Mutex<Counts>,
    filled: Notify,
}

#[derive(Debug, Default)]
struct Counts {
    queued: usize,
    /// The queue length that a lingering round waits for.
    wanted: Option<usize>,
}

impl GroupCommit {
    pub(crate) fn new(requests_min: usize) -> Self {
        Self { requests_min, ..Self::default() }
    }

    /// Records the current queue length, and wakes a lingering round if it is long enough.
    pub(crate) fn set_queued(&self, queued: usize) {
        let mut counts = self.counts.lock();
        counts.queued = queued;
        if counts.wanted.take_if(|wanted| queued >= *wanted).is_some() {
            self.filled.notify_waiters();
        }
    }

    /// Waits before the next round, given how many requests the last one completed and how long it
    /// took.
    pub(super) async fn linger(&self, completed: usize, took: Duration) {
        if completed < self.requests_min {
            // Let the completed callers run, or every second round would hold a single request.
            return tokio::task::yield_now().await;
        }
        let filled = self.filled.notified();
        {
            let mut counts = self.counts.lock();
            if counts.queued >= completed {
                return;
            }
            counts.wanted = Some(completed);
        }
        let _late = tokio::time::timeout((took / 2).clamp(LINGER_MIN, LINGER_MAX), filled).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    const LONG: Duration = Duration::from_secs(1);
    const MS: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn a_round_lingers_until_as_many_are_back_and_not_for_long() {
        let rule = GroupCommit::new(4);
        let start = Instant::now();
        rule.linger(3, LONG).await;
        rule.set_queued(4);
        rule.linger(4, LONG).await;
        rule.set_queued(0);
        assert_eq!(start.elapsed(), Duration::ZERO, "a small round, and a queue that is full");
        rule.linger(4, LONG).await;
        assert_eq!(start.elapsed(), LINGER_MAX);
        rule.linger(4, 6 * MS).await;
        assert_eq!(start.elapsed(), LINGER_MAX + 3 * MS);
        let start = Instant::now();
        let come = async {
            sleep(LINGER_MIN).await;
            rule.set_queued(3);
            sleep(LINGER_MIN).await;
            rule.set_queued(4);
        };
        tokio::join!(rule.linger(4, LONG), come);
        assert_eq!(start.elapsed(), 2 * LINGER_MIN);
    }
}
