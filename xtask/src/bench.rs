//! Bench: builds the benchmarks and rdb as it is deployed, and runs them.

use std::path::Path;
use std::process::Command;

use crate::{cargo, metadata};

const BUILD: [&str; 8] =
    ["build", "--profile", "dist", "--locked", "--package", "rdb", "--package", "bench"];

/// Builds `rdb` and `bench` and runs the latter with these arguments;
/// whether it ended well.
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
