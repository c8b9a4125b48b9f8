//! The command `helm`, which runs the tests in `tests/kubernetes`.

use std::path::Path;

use crate::builds::Build;
use crate::cargo;
use crate::setup::{self, Toolset};

/// Runs all tests, or those that match one of the names, and returns whether they passed.
pub(crate) fn run(root: &Path, names: &[&str]) -> Result<bool, String> {
    if !cargo::succeeds(cargo::command(root, "tests/kubernetes/kubernetes.sh").arg("check"))? {
        return Err("this machine cannot run the tests' Kubernetes".to_owned());
    }
    setup::require(root, &[Toolset::Helm])?;
    let programs = Build::Optimized.compile(root, &["rdb", "rdbctl"])?;

    cargo::succeeds(cargo::command(root, "tests/kubernetes/test").args(names).env("BIN", programs))
}
