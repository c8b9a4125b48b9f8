//! Driver: a program that breaks clusters, built as the tests build it and run.

use std::path::Path;
use std::process::Command;

use crate::built::Built;

/// Builds everything and runs `name` with these arguments; whether it ended well.
pub(crate) fn run(root: &Path, name: &str, arguments: impl Iterator<Item = String>) -> bool {
    let status = Built::all(root).and_then(|built| {
        let mut program = Command::new(built.binary(name)?);
        let status = program.current_dir(root).args(arguments).status();
        status.map_err(|error| format!("start it: {error}"))
    });
    match status {
        Ok(status) => status.success(),
        Err(why) => {
            eprintln!("{name}: {why}");
            false
        }
    }
}
