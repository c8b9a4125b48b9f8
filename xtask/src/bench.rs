//! The `bench` command: builds rdb and the benchmarks with the `dist` profile, and runs them.

use std::path::Path;
use std::process::Command;

use crate::{cargo, metadata, setup};

const BUILD: [&str; 6] =
    ["build", "--profile=dist", "--locked", "--package=rdb", "--package=rdbctl", "--package=bench"];

/// Builds the programs, runs `bench` with these arguments, and returns whether it succeeded.
pub(crate) fn run(root: &Path, arguments: impl Iterator<Item = String>) -> Result<bool, String> {
    if !cargo::run(root, &BUILD, &[]) {
        return Ok(false);
    }

    let program = metadata::target_directory(root)?.join("dist/bench");
    let mut bench = Command::new(program);
    bench.current_dir(root).args(arguments).env("PATH", setup::search_path(root));
    cargo::succeeds(&mut bench)
}
