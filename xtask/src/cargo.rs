//! Runs cargo from within xtask.

use std::path::Path;
use std::process::Command;

/// A command at the workspace root, with the environment that it would have in a shell.
///
/// The variables that cargo set for xtask are removed. Build scripts that read them (ring's
/// does) would run again, and everything that depends on them would be rebuilt.
pub(crate) fn command(root: &Path, program: &str) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Runs a command to its end, and returns whether it succeeded.
pub(crate) fn succeeds(command: &mut Command) -> Result<bool, String> {
    let status = command.status();
    let program = command.get_program().display();
    Ok(status.map_err(|error| format!("cannot start {program}: {error}"))?.success())
}

/// Runs cargo at the workspace root, and returns whether it succeeded.
pub(crate) fn run(root: &Path, arguments: &[&str], environment: &[(&str, &str)]) -> bool {
    println!("$ cargo {}", arguments.join(" "));
    let mut cargo = command(root, "cargo");
    cargo.args(arguments).envs(environment.iter().copied());
    succeeds(&mut cargo).inspect_err(|why| eprintln!("{why}")).unwrap_or(false)
}

/// Applies clippy's automatic fixes, and formats the code.
pub(crate) fn fix(root: &Path) -> bool {
    let clippy =
        ["clippy", "--workspace", "--all-targets", "--fix", "--allow-dirty", "--allow-staged"];
    run(root, &clippy, &[]) && run(root, &["fmt", "--all"], &[])
}
