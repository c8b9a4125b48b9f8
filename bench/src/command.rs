//! Runs the command-line tools of rdb and etcd.

use std::path::Path;

use tokio::process::Command;

/// A command for a program beside `rdb` or in PATH, without the caller's rdb and etcd settings.
pub(crate) fn tool(folder: &Path, name: &str) -> Command {
    let mut command = tests::shell::program(folder, name);
    tests::etcd::clear_settings(&mut command);
    command.into()
}

/// Runs a command to its end, and returns its stdout. An error includes its stderr.
pub(crate) async fn run(command: &mut Command) -> Result<String, String> {
    let output = command.kill_on_drop(true).output().await;
    let program = command.as_std().get_program().display();
    let output = output.map_err(|error| format!("start {program}: {error}"))?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{program} ended with {}: {}", output.status, why.trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
