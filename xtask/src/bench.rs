//! The `bench` command: builds rdb and the benchmarks with the `dist` profile, and runs them.

use std::path::Path;
use std::process::Command;

use crate::{cargo, metadata};

const BUILD: [&str; 6] =
    ["build", "--profile=dist", "--locked", "--package=rdb", "--package=rdbctl", "--package=bench"];

/// Builds the programs, runs `bench` with these arguments, and returns whether it succeeded.
pub(crate) fn run(root: &Path, arguments: impl Iterator<Item = String>) -> bool {
    if !cargo::run(root, &BUILD, &[]) {
        return false;
    }
    let ran = metadata::target_directory(root).and_then(|target| {
        let program = target.join("dist/bench");
        let status = Command::new(&program).current_dir(root).args(arguments).status();
        status.map_err(|error| format!("start {}: {error}", program.display()))
    });
    match ran {
        Ok(status) => status.success(),
        Err(why) => {
            eprintln!("bench: {why}");
            false
        }
    }
}
