//! Builds and runs a fault-injection program, such as `sim` or `chaos`.

use std::path::Path;
use std::process::Command;

use crate::built::Built;

/// Builds the workspace, runs `name` with these arguments, and returns whether it succeeded.
pub(crate) fn run(root: &Path, name: &str, arguments: impl Iterator<Item = String>) -> bool {
    let status = Built::all(root).and_then(|built| {
        let mut program = Command::new(built.binary(name)?);
        let status = program.current_dir(root).args(arguments).status();
        status.map_err(|error| format!("cannot start: {error}"))
    });
    match status {
        Ok(status) => status.success(),
        Err(why) => {
            eprintln!("{name}: {why}");
            false
        }
    }
}
