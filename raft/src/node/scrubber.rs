//! Scrubber: is what lies on the disk still what was written, while nobody reads it?
//!
//! One task per node reads everything again, without end: the log, then each
//! group's state and snapshots. The steps of a pass ([`wal::scrub`],
//! [`state::scrub`]) are spread evenly over half of the window, so that a pass ends
//! within the window although what there is grows meanwhile. What is found stops
//! the node, as every storage fault does.
//!
//! # Invariants
//!
//! * S1: what a node holds is read and checked when it opens, and again within
//!   each window while it runs.
//!
//! # Limits
//!
//! One step at a time, on a thread of the runtime's pool.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use api::figures::ScrubFigures;
use api::meter::Counter;

use crate::node::clock::ClusterClock;
use crate::node::group::Group;
use crate::transport::switchboard::Running;

/// Between two steps at least, however short the window.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// A group whose state cannot be looked at, because a snapshot takes its place,
/// is tried again after this.
const RETRY: Duration = Duration::from_secs(1);

/// What was read, and when a pass ended last.
#[derive(Debug, Default)]
pub struct Progress {
    rows: Counter,
    passes: AtomicU64,
    last_pass_ms: Mutex<Option<u64>>,
}

impl Progress {
    /// The figures, as they stand.
    #[must_use]
    pub fn figures(&self) -> ScrubFigures {
        ScrubFigures {
            rows: self.rows.get(),
            passes: self.passes.load(Ordering::Relaxed),
            last_pass_ms: *self.last_pass_ms.lock(),
        }
    }
}

/// Reads a node's files again and again.
pub struct Scrubber {
    /// The groups.
    pub running: Arc<Running>,
    /// The log under them.
    pub wal: wal::Wal,
    /// Within it, everything was read again.
    pub window: Duration,
    /// What time a pass ended at.
    pub clock: Arc<ClusterClock>,
    /// Where to note what was done.
    pub progress: Arc<Progress>,
}

impl Scrubber {
    /// Scrubs until `stop`, or until damage is found.
    pub async fn run(self, stop: CancellationToken) {
        tokio::select! {
            biased;
            () = self.scrub() => {}
            () = stop.cancelled() => {}
        }
    }

    async fn scrub(&self) {
        loop {
            let started = Instant::now();
            let before = self.progress.rows.get();
            // Whoever met the fault has told of it.
            let Some(()) = self.pass().await else { return };
            let wall_ms = self.clock.wall_ms();
            *self.progress.last_pass_ms.lock() = Some(wall_ms);
            self.progress.passes.fetch_add(1, Ordering::Relaxed);
            let (rows, took) = (self.progress.rows.get() - before, started.elapsed());
            tracing::info!(rows, seconds = took.as_secs(), "scrubbed: everything is as it was");
        }
    }

    /// Reads everything once; `None` if that has no use any more.
    async fn pass(&self) -> Option<()> {
        let pause = pace(self.window, self.steps().await?);
        let mut pass = wal::scrub::Pass::default();
        while !pass.is_over() {
            sleep(pause).await;
            let wal = self.wal.clone();
            let step = move || {
                let read = wal.scrub(&mut pass);
                read.map(|read| (read, pass))
            };
            let (read, next) = disk::blocking::run(step).await.ok()?.ok()?;
            self.progress.rows.add_many(read);
            pass = next;
        }
        for group in self.running.groups.values() {
            self.group(group, pause).await?;
        }
        Some(())
    }

    async fn group(&self, group: &Arc<Group>, pause: Duration) -> Option<()> {
        let mut pass = state::scrub::Pass::default();
        while !pass.is_over() {
            sleep(pause).await;
            let group = Arc::clone(group);
            let step = move || {
                let read = group.store.scrub(&mut pass);
                read.map(|read| (read, pass))
            };
            let (read, next) = disk::blocking::run(step).await.ok()?.ok()?;
            self.progress.rows.add_many(read);
            pass = next;
        }
        Some(())
    }

    /// Steps of a whole pass, about.
    async fn steps(&self) -> Option<u64> {
        loop {
            let (wal, running) = (self.wal.clone(), Arc::clone(&self.running));
            let count = move || {
                let groups = running.groups.values();
                let states: Result<u64, _> = groups.map(|group| group.store.scrub_steps()).sum();
                states.map(|states| states + wal.scrub_steps())
            };
            match disk::blocking::run(count).await.ok()? {
                Ok(steps) => return Some(steps),
                Err(_closed) => sleep(RETRY).await,
            }
        }
    }
}

/// The pause between two of `steps`, so that they take half of the window.
fn pace(window: Duration, steps: u64) -> Duration {
    let steps = u32::try_from(steps.max(1)).unwrap_or(u32::MAX);
    (window / 2 / steps).max(PAUSE_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s1_the_steps_of_a_pass_fill_half_of_the_window() {
        let day = Duration::from_secs(86_400);
        for steps in [1, 7, 1_100, 50_000] {
            let spent = pace(day, steps) * u32::try_from(steps).unwrap();
            assert!(spent <= day / 2 && spent > day / 3, "{steps}: {spent:?}");
        }
        assert_eq!(pace(Duration::from_millis(5), 1_000), PAUSE_MIN);
        assert_eq!(pace(day, 0), day / 2);
    }
}
