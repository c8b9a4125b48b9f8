//! Creates temporary directories.

use tempfile::TempDir;

/// Creates a directory that is deleted on drop.
pub(crate) fn temporary() -> Result<TempDir, String> {
    let folder = tempfile::Builder::new().prefix("rdb-bench-").tempdir();
    folder.map_err(|error| format!("create a directory: {error}"))
}
