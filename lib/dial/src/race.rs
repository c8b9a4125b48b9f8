//! Runs attempts in parallel, a moment apart, until one succeeds.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::sleep;

/// How long an address may take before the next one is tried beside it.
pub const STAGGER: Duration = Duration::from_millis(250);

/// Returns the result of the first attempt that succeeds, and adds earlier errors to `failures`.
///
/// An attempt starts when the one before it has run for `stagger`, or when any has failed. Once
/// one succeeds, the others are dropped without another poll.
pub async fn race<T, E>(
    attempts: Vec<impl Future<Output = Result<T, E>>>,
    stagger: Duration,
    failures: &mut Vec<E>,
) -> Option<T> {
    let mut unstarted = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    loop {
        running.extend(unstarted.next());

        let ended = tokio::select! {
            biased;
            ended = running.next() => ended?,
            () = sleep(stagger), if unstarted.len() > 0 => continue,
        };
        match ended {
            Ok(winner) => return Some(winner),
            Err(failure) => failures.push(failure),
        }
    }
}
