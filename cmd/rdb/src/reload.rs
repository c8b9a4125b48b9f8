//! Polls files for changes while the process runs.
//!
//! It compares the parsed content, so an edit that changes no value has no effect. Certificates
//! detect their own changes, in `certificates::Reloading`.

use std::convert::Infallible;
use std::time::Duration;

/// How often the files are read.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// When a changed result is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Debounce {
    /// At once. This suits a file that is replaced by a rename.
    Off,
    /// After two equal reads in a row, because half of a file that is being written may be valid.
    On,
}

/// Calls `read` forever, and passes each new value or error to `on_change` once.
pub(crate) async fn poll<T: Clone + PartialEq + Send + 'static>(
    initial: T,
    debounce: Debounce,
    read: impl Fn() -> Result<T, String> + Clone + Send + 'static,
    mut on_change: impl FnMut(Result<T, String>),
) -> Infallible {
    let mut reported = Ok(initial);
    let mut previous = reported.clone();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        // A stalled disk must not block the other tasks.
        let current = disk::blocking::run(read.clone()).await;
        let current = current.unwrap_or_else(|error| Err(error.to_string()));
        if current != reported && (debounce == Debounce::Off || current == previous) {
            reported.clone_from(&current);
            on_change(current.clone());
        }
        previous = current;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_change_is_reported_once_and_debouncing_skips_a_partial_file() {
        for (debounce, expected) in [(Debounce::Off, "b,c,error"), (Debounce::On, "c,error")] {
            let reads = Arc::new(Mutex::new(["a", "b", "c", "c", "c"].into_iter()));
            let read = move || reads.lock().next().ok_or_else(|| "error".to_owned());
            let mut changes = Vec::new();
            let polling = poll("a", debounce, read, |change| {
                changes.push(change.map_or_else(|error| error, str::to_owned));
            });
            tokio::time::timeout(20 * POLL_INTERVAL, polling).await.unwrap_err();
            assert_eq!(changes.join(","), expected, "{debounce:?}");
        }
    }
}
