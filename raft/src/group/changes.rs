//! Counts a group's leader changes, in total and within a recent window.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::status::ELECTIONS_WINDOW;
use runtime::meter::Counter;

/// The leader changes that a replica has observed.
#[derive(Default)]
pub(crate) struct LeaderChanges {
    total: Counter,
    /// The times of the latest changes, which span [`ELECTIONS_WINDOW`] at most. The leadership
    /// watch writes them, and status requests read them.
    times: Mutex<VecDeque<Instant>>,
}

impl LeaderChanges {
    /// Records a leader change at the current time.
    pub(crate) fn add(&self) {
        self.total.add();
        let mut times = self.times.lock();
        times.retain(is_recent);
        times.push_back(Instant::now());
    }

    /// The number of changes since the replica was opened.
    pub(crate) fn total(&self) -> u64 {
        self.total.get()
    }

    /// The number of changes within the last [`ELECTIONS_WINDOW`].
    pub(crate) fn recent(&self) -> u32 {
        self.times.lock().iter().filter(|at| is_recent(at)).count().try_into().unwrap_or(u32::MAX)
    }
}

fn is_recent(at: &Instant) -> bool {
    at.elapsed() < ELECTIONS_WINDOW
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn old_changes_count_in_the_total_only() {
        let changes = LeaderChanges::default();
        for _ in 0..3 {
            changes.add();
            tokio::time::advance(ELECTIONS_WINDOW * 2 / 5).await;
        }
        assert_eq!((changes.total(), changes.recent()), (3, 2));
    }
}
