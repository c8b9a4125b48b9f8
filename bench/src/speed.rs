//! Tracks the machine's CPU speed during a measurement.
//!
//! A machine on shared hardware can lose a third of its speed for a minute. Timing a fixed
//! reference task periodically distinguishes that from a change in the system under test.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use tokio::time::sleep;

/// The pause between runs of the task, which keeps its cost below 1% of a CPU.
const PAUSE: Duration = Duration::from_millis(500);
/// Building a map of this many strings takes about half a millisecond. It exercises memory, caches
/// and branch prediction as a database does; plain arithmetic hardly notices a noisy neighbour.
const ENTRIES: u32 = 5_000;

/// Runs `load`. Returns its result and the mean CPU time of the reference task meanwhile.
pub(crate) async fn beside<T>(load: impl Future<Output = T>) -> Result<(T, Duration), String> {
    tokio::pin!(load);
    let (mut total, mut times) = (Duration::ZERO, 0);
    loop {
        tokio::select! {
            result = &mut load => return Ok((result, total / times.max(1))),
            () = sleep(PAUSE) => {
                total += work()?;
                times += 1;
            }
        }
    }
}

/// Runs the reference task and returns its CPU time, which excludes time spent waiting for a CPU.
fn work() -> Result<Duration, String> {
    let now = || clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map(Duration::from);
    let describe = |error| format!("read the thread's CPU time: {error}");
    let begun = now().map_err(describe)?;
    let entries = (0..ENTRIES).map(|entry| (entry.to_string(), entry));
    drop(black_box(entries.collect::<BTreeMap<_, _>>()));
    Ok(now().map_err(describe)? - begun)
}
