//! Records since when one kind of connection to a peer has failed, across reconnects.
//!
//! A new connection proves little: with a wrong MTU, it works until its first full-sized packet.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The failures of one channel since it last worked. The lock is held only to read or set them.
#[derive(Default)]
pub struct Blockage(Mutex<Option<Failures>>);

#[derive(Clone, Copy)]
struct Failures {
    since: Instant,
    last: Instant,
}

impl Blockage {
    /// Records that nothing has passed since this time. Returns whether that starts a blockage.
    pub(super) fn record(&self, since: Instant) -> bool {
        let mut failures = self.0.lock();
        let since = failures.map_or(since, |earlier| earlier.since);
        failures.replace(Failures { since, last: Instant::now() }).is_none()
    }

    /// Ends the blockage, unless the channel has failed within this time.
    pub fn clear_unless_failed_within(&self, time: Duration) {
        self.0.lock().take_if(|failures| failures.last.elapsed() >= time);
    }

    /// Ends the blockage.
    pub fn clear(&self) {
        *self.0.lock() = None;
    }

    /// Returns for how long the channel has been blocked, if it is.
    pub fn duration(&self) -> Option<Duration> {
        self.0.lock().map(|failures| failures.since.elapsed())
    }
}
