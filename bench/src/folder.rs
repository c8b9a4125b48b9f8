//! Creates temporary directories.

use std::path::Path;

use tempfile::TempDir;

/// Creates a directory that is deleted on drop.
pub(crate) fn temporary() -> Result<TempDir, String> {
    let folder = tempfile::Builder::new().prefix("rdb-bench-").tempdir();
    folder.map_err(|error| format!("create a directory: {error}"))
}

/// Runs a benchmark with a directory for its logs, which stays if it fails or is interrupted.
pub(crate) async fn with_logs(
    benchmark: impl AsyncFnOnce(&Path) -> Result<(), String>,
) -> Result<(), String> {
    let mut logs = temporary()?;
    logs.disable_cleanup(true);
    eprintln!("bench: the logs are in {}", logs.path().display());
    let result = Box::pin(benchmark(logs.path())).await;
    logs.disable_cleanup(result.is_err());
    result.map_err(|why| format!("{why}; the logs are kept in {}", logs.path().display()))
}
