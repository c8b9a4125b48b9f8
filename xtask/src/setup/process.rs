//! Runs commands with the installed tools in `PATH`.

use std::io;
use std::path::Path;
use std::process::Command;

use super::search_path;
use crate::cargo;

/// Returns a command at the workspace root, whose output is not translated.
pub(crate) fn command(root: &Path, program: &str) -> Command {
    let mut command = cargo::command(root, program);
    command.env("PATH", search_path(root)).env("LC_ALL", "C");
    command
}

/// Runs the command, and returns its output. The error contains what the command printed.
pub(crate) fn run(command: &mut Command) -> io::Result<String> {
    let program = command.get_program().display().to_string();
    let output = command
        .output()
        .map_err(|error| io::Error::other(format!("cannot start {program}: {error}")))?;

    let stdout = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("{program} failed:\n{stdout}{}", stderr.trim_end())));
    }
    Ok(stdout.into_owned())
}

/// Runs a line of shell, and returns its output.
pub(super) fn shell(root: &Path, line: &str) -> io::Result<String> {
    run(command(root, "sh").args(["-c", line]))
}

/// Whether the program is under `target/tools` or in `PATH`.
pub(crate) fn exists(root: &Path, program: &str) -> bool {
    std::env::split_paths(&search_path(root)).any(|folder| folder.join(program).is_file())
}

/// Whether this process runs as the superuser.
pub(super) fn is_root(root: &Path) -> bool {
    shell(root, "id -u").is_ok_and(|id| id.trim() == "0")
}
