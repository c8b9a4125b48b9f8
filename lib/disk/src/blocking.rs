//! Runs blocking disk I/O off the async worker threads.
//!
//! Work normally runs on tokio's blocking pool, so that a slow disk cannot stall other tasks. The
//! cluster simulation is only deterministic on a single thread, so there the work runs inline.

use std::cell::Cell;

use tokio::task::JoinError;

thread_local! {
    static INLINE: Cell<bool> = const { Cell::new(false) };
}

/// Makes every later [`run`] on this thread execute its work inline.
pub fn inline_on_this_thread() {
    INLINE.set(true);
}

/// Whether work on this thread must not use other threads.
pub fn is_inline() -> bool {
    INLINE.get()
}

/// Runs `work` on the blocking pool. Dropping the returned future does not cancel the work.
///
/// Fails if `work` panicked, or if the runtime shut down before it started.
pub async fn run<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    if is_inline() {
        return Ok(work());
    }
    tokio::task::spawn_blocking(work).await
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[tokio::test]
    async fn work_leaves_the_thread_unless_that_is_all_there_is() {
        let here = thread::current().id();
        assert_ne!(run(|| thread::current().id()).await.unwrap(), here);
        inline_on_this_thread();
        assert_eq!(run(|| thread::current().id()).await.unwrap(), here);
    }
}
