//! Speed: how fast are the processors while something is measured?
//!
//! Machines that share hardware lose a third of their speed for a minute, and get it back.
//! A piece of work that is always the same, done beside a load now and then, tells that
//! from what the load itself has become.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use tokio::time::sleep;

/// Between two pieces of work, which then take less than a hundredth of a processor.
const PAUSE: Duration = Duration::from_millis(500);
/// In a map of strings, they take about half a millisecond. To make it uses memory, caches and
/// guesses of branches as a database does; plain arithmetic hardly notices a neighbour.
const ENTRIES: u32 = 5_000;

/// What came of `load`, and the mean processor time of the work while it lasted.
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

/// Processor time of one piece: waiting for a processor does not count.
fn work() -> Result<Duration, String> {
    let now = || clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map(Duration::from);
    let told = |error| format!("ask for the thread's processor time: {error}");
    let begun = now().map_err(told)?;
    let entries = (0..ENTRIES).map(|entry| (entry.to_string(), entry));
    drop(black_box(entries.collect::<BTreeMap<_, _>>()));
    Ok(now().map_err(told)? - begun)
}
