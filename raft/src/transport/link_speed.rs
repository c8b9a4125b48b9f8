//! Detects a slow link from a peer, and measures its speed.
//!
//! A node writes each frame at once. So the time for which the receiver waits in the middle of a
//! frame is spent on the link, and neither on a disk nor in a queue of work.

use std::time::Duration;

use tokio::time::Instant;

use crate::transport::frames::FramePosition;

/// A link is saturated if frames were under way for half of this time.
const WINDOW: Duration = Duration::from_secs(4);

/// A longer wait is an outage or a pause, and must not fill the window alone.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// A snapshot saturates any link. One that then carries 100 Mbit/s is not slow.
const SLOW_BYTES_PER_SECOND: u64 = 10 << 20;

/// The speed at which a connection's bytes arrive.
pub(super) struct LinkSpeed {
    position: FramePosition,
    /// Since when the rest of a frame has been missing.
    waits_since: Option<Instant>,
    /// When the current window began, and its sums.
    started: Instant,
    waited: Duration,
    bytes: u64,
}

impl LinkSpeed {
    /// Starts measuring a connection whose incoming bytes begin at `position`.
    pub(super) fn new(position: FramePosition) -> Self {
        let started = Instant::now();
        Self { position, waits_since: None, started, waited: Duration::ZERO, bytes: 0 }
    }

    /// Records that a read has found nothing.
    pub(super) fn record_pending(&mut self) {
        if !self.position.is_between_frames() {
            self.waits_since.get_or_insert_with(Instant::now);
        }
    }

    /// Records a read. Returns the bytes per second, if it ends a window of a slow link.
    pub(super) fn record_read(&mut self, bytes: &[u8]) -> Option<u64> {
        self.position.advance(bytes);
        self.bytes += bytes.len() as u64;
        self.waited += self.waits_since.take()?.elapsed().min(WAIT_MAX);

        let elapsed = self.started.elapsed();
        if elapsed < WINDOW {
            return None;
        }
        let is_saturated = self.waited >= elapsed / 2;
        let speed = self.bytes * 1_000 / u64::try_from(elapsed.as_millis()).ok()?;
        *self = Self::new(std::mem::take(&mut self.position));
        (is_saturated && speed < SLOW_BYTES_PER_SECOND).then_some(speed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Receives a frame of 1,000 bytes every 100 ms, whose second half takes `delay_ms`.
    async fn speeds(delay_ms: u64) -> Vec<u64> {
        let mut frame = vec![0; 1_000];
        frame[1..3].copy_from_slice(&991_u16.to_be_bytes());
        let mut link = LinkSpeed::new(FramePosition::default());
        let mut speeds = Vec::new();

        for _ in 0..100 {
            for (half, wait_ms) in frame.chunks(500).zip([100 - delay_ms, delay_ms]) {
                link.record_pending();
                tokio::time::advance(Duration::from_millis(wait_ms)).await;
                speeds.extend(link.record_read(half));
            }
        }
        speeds
    }

    #[tokio::test(start_paused = true)]
    async fn only_waits_within_frames_make_a_link_slow() {
        assert_eq!(speeds(90).await, [10_000, 10_000]);
        assert!(speeds(10).await.is_empty());
    }
}
