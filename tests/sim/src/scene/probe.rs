//! Measures the longest latency of a call that is repeated on a node. Any error fails the probe.

use std::sync::Arc;
use std::time::Duration;

use api::Condition;
use api::service::{Kv, WriteResult};
use control::Control;
use parking_lot::Mutex;
use tokio::sync::oneshot::Receiver;
use tokio::time::{Instant, sleep};

use crate::frontend::COLLECTION;
use crate::scene::calls::{LONG_CALL, get, put};
use crate::scene::{Checked, Scene, ensure, same};

const PAUSE: Duration = Duration::from_millis(5);

/// A running probe.
pub struct Probe {
    /// The longest latency so far. The probe stops when this is dropped.
    longest: Arc<Mutex<Duration>>,
    ended: Receiver<Checked<Duration>>,
}

impl Probe {
    /// The longest call so far.
    pub fn longest(&self) -> Duration {
        *self.longest.lock()
    }

    /// Stops the probe after its current call. Returns the longest latency, and fails if that
    /// exceeds `most`.
    pub fn end(self, scene: &mut Scene<'_, '_>, most: Duration) -> Checked<Duration> {
        drop(self.longest);
        let longest = scene.wait_for(self.ended)??;
        ensure(longest <= most, || format!("a call took {longest:?}, over {most:?}"))?;
        Ok(longest)
    }
}

impl Scene<'_, '_> {
    /// Repeats a call on node `n`.
    pub fn repeat(
        &self,
        n: usize,
        mut task: impl AsyncFnMut(&Control) -> Checked + Send + 'static,
    ) -> Probe {
        let longest = Arc::new(Mutex::new(Duration::ZERO));
        let (shared, mut own) = (Arc::downgrade(&longest), Duration::ZERO);
        let ended = self.testbed.node(n).call(async move |control| {
            loop {
                let begun = Instant::now();
                task(&control).await?;
                own = own.max(begun.elapsed());
                match shared.upgrade() {
                    Some(longest) => *longest.lock() = own,
                    None => return Ok(own),
                }
                sleep(PAUSE).await;
            }
        });
        Probe { longest, ended }
    }

    /// Reads and writes a row that has no other writer. Each read must return the last write, and
    /// each write, which would fail if it ran twice, must raise the version.
    pub fn probe(&self, n: usize, row: String) -> Probe {
        let (mut read, mut written) = (None, None);
        self.repeat(n, async move |control| {
            let Some(version) = read.take() else {
                let found = control.get(LONG_CALL, get(COLLECTION, &row)).await?;
                read = Some(found.row.map_or(0, |row| row.version));
                return same("a version", read, written.or(read));
            };
            let write = put(COLLECTION, &row, &format!("{version}"), Condition::version(version));
            let outcome = control.write(LONG_CALL, write).await?.result;
            written = Some(outcome.version());
            let is_next =
                matches!(outcome, WriteResult::Stored { .. }) && outcome.version() > version;
            ensure(is_next, || format!("{outcome:?} follows version {version}"))
        })
    }
}
