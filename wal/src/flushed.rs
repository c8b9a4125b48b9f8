//! Tracks a group's watermark: the index up to which its log is durable.
//!
//! The writer raises the watermark after each commit. A truncation lowers it before any truncated
//! entry can be replaced, and starts a new epoch. Updates from an older epoch are ignored, because
//! their entries may have been truncated (W3).

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

/// A handle to one group's watermark. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Flushed {
    state: Arc<Mutex<FlushedState>>,
    changed: Arc<Condvar>,
}

/// The result of [`Flushed::wait_until`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitResult {
    /// The entry is durable.
    Flushed,
    /// The entry did not become durable in time.
    TimedOut,
    /// The log was closed or has failed, so the entry will not become durable.
    Stopped,
}

#[derive(Debug, Default)]
struct FlushedState {
    flushed: Option<u64>,
    epoch: u64,
    stopped: bool,
}

/// The watermark that an operation establishes once it is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reached {
    /// The epoch the operation was accepted in.
    pub(crate) epoch: u64,
    /// The last durable index.
    pub(crate) index: Option<u64>,
}

impl Flushed {
    /// Returns the index of the last durable entry, or of the last purged one if that is later.
    /// Returns `None` if there is neither, because 0 is a valid index.
    pub fn index(&self) -> Option<u64> {
        self.state.lock().flushed
    }

    /// Blocks the calling thread until the entry at `index` is durable. Do not call this on an
    /// async worker thread.
    pub fn wait_until(&self, index: u64, timeout: Duration) -> WaitResult {
        let deadline = Instant::now() + timeout;
        let mut state = self.state.lock();
        loop {
            if let Some(ended) = state.ended(index) {
                return ended;
            }
            if self.changed.wait_until(&mut state, deadline).timed_out() {
                return state.ended(index).unwrap_or(WaitResult::TimedOut);
            }
        }
    }

    /// Resets the watermark to `index` when the group's log is opened.
    pub(crate) fn restart(&self, index: Option<u64>) {
        self.change(|state| {
            *state = FlushedState { flushed: index, epoch: 0, stopped: state.stopped }
        });
    }

    /// Lowers the watermark for an accepted truncation, and starts the truncation's epoch.
    pub(crate) fn lower(&self, to: Reached) {
        self.change(|state| {
            assert!(to.epoch > state.epoch, "W3: epoch {} follows epoch {}", to.epoch, state.epoch);
            state.epoch = to.epoch;
            state.flushed = state.flushed.min(to.index);
        });
    }

    /// Raises the watermark for a durable operation, unless that belongs to an older epoch.
    pub(crate) fn raise(&self, to: Reached) {
        self.change(|state| {
            if to.epoch == state.epoch {
                state.flushed = state.flushed.max(to.index);
            }
        });
    }

    /// Wakes all waiters, because no further operation will become durable.
    pub(crate) fn stop(&self) {
        self.change(|state| state.stopped = true);
    }

    fn change(&self, change: impl FnOnce(&mut FlushedState)) {
        change(&mut self.state.lock());
        self.changed.notify_all();
    }
}

impl FlushedState {
    fn ended(&self, index: u64) -> Option<WaitResult> {
        if self.flushed >= Some(index) {
            return Some(WaitResult::Flushed);
        }
        self.stopped.then_some(WaitResult::Stopped)
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    fn reached(epoch: u64, index: Option<u64>) -> Reached {
        Reached { epoch, index }
    }

    #[test]
    fn a_late_report_of_truncated_entries_is_ignored() {
        let watermark = Flushed::default();
        watermark.restart(Some(79));
        // Entries 80-105 are queued for the disk when the log is truncated after 89.
        watermark.lower(reached(1, Some(89)));
        assert_eq!(watermark.index(), Some(79));
        watermark.raise(reached(0, Some(105)));
        assert_eq!(watermark.index(), Some(79));
        watermark.raise(reached(1, Some(89)));
        assert_eq!(watermark.index(), Some(89));
    }

    #[test]
    fn an_empty_log_has_no_mark_and_entry_zero_counts() {
        let watermark = Flushed::default();
        let flushed = watermark.clone();
        assert_eq!(flushed.wait_until(0, Duration::ZERO), WaitResult::TimedOut);
        watermark.raise(reached(0, Some(0)));
        assert_eq!(flushed.wait_until(0, Duration::ZERO), WaitResult::Flushed);
        assert_eq!(flushed.wait_until(1, Duration::ZERO), WaitResult::TimedOut);
    }

    #[test]
    fn a_thread_wakes_when_the_mark_passes_it_or_the_log_stops() {
        let watermark = Flushed::default();
        let flushed = watermark.clone();
        let wait = |index| {
            let flushed = flushed.clone();
            thread::spawn(move || flushed.wait_until(index, Duration::from_secs(60)))
        };
        let (near, far) = (wait(3), wait(9));
        watermark.raise(reached(0, Some(3)));
        assert_eq!(near.join().unwrap(), WaitResult::Flushed);
        watermark.stop();
        assert_eq!(far.join().unwrap(), WaitResult::Stopped);
    }

    #[tokio::test]
    async fn a_task_wakes_when_the_mark_passes_it() {
        let watermark = Flushed::default();
        let flushed = watermark.clone();
        let waiting =
            tokio::task::spawn_blocking(move || flushed.wait_until(3, Duration::from_secs(60)));
        tokio::task::yield_now().await;
        watermark.raise(reached(0, Some(3)));
        assert_eq!(waiting.await.unwrap(), WaitResult::Flushed);
    }
}
