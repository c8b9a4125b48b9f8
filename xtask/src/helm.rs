//! The command `helm`, which runs the tests in `tests/kubernetes`.

use std::path::Path;

use crate::built::Built;
use crate::{cargo, metadata, setup};

/// Runs all tests, or those that match one of the names, and returns whether they passed.
pub(crate) fn run(root: &Path, names: impl Iterator<Item = String>) -> Result<bool, String> {
    setup::helm::install(root)?;
    setup::s3::install(root);
    Built::all(root)?;
    let mut tests = cargo::command(root, "tests/kubernetes/test");
    tests.args(names).env("BIN", metadata::target_directory(root)?.join("debug"));
    let status = tests.status().map_err(|error| format!("start the tests: {error}"))?;
    Ok(status.success())
}
