//! Polls for a condition until a deadline.

use std::future::Future;
use std::time::{Duration, Instant};

const PAUSE: Duration = Duration::from_millis(20);

/// Retries `attempt` until it succeeds, and returns its result.
pub async fn until<T, F>(what: &str, limit: Duration, mut attempt: impl FnMut() -> F) -> T
where
    F: Future<Output = Result<T, String>>,
{
    let start = Instant::now();
    loop {
        match attempt().await {
            Ok(done) => return done,
            Err(why) if start.elapsed() >= limit => {
                panic!("{what} did not happen within {limit:?}: {why}")
            }
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// Like [`until`], but for a synchronous attempt. Blocks the thread.
pub fn until_blocking<T>(
    what: &str,
    limit: Duration,
    mut attempt: impl FnMut() -> Result<T, String>,
) -> T {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(done) => return done,
            Err(why) if start.elapsed() >= limit => {
                panic!("{what} did not happen within {limit:?}: {why}")
            }
            Err(_) => std::thread::sleep(PAUSE),
        }
    }
}
