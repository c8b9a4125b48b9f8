//! Runs cargo from within xtask.

use std::path::Path;
use std::process::Command;

/// The flags of `.cargo/config.toml`, which says why they are needed.
const OWN_FLAGS: [&str; 4] = ["--cfg", "tokio_unstable", "--cfg", "rdb_ring"];

/// The variables that replace those flags, each with the separator of its words.
const FLAG_VARIABLES: [(&str, &str); 2] = [("RUSTFLAGS", " "), ("CARGO_ENCODED_RUSTFLAGS", "\x1f")];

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

    for (name, separator) in FLAG_VARIABLES {
        if let Ok(flags) = std::env::var(name) {
            command.env(name, with_own_flags(&flags, separator));
        }
    }
    command
}

/// Appends our flags to the user's, unless an outer xtask has done so. Other flags would make
/// cargo compile everything again.
fn with_own_flags(flags: &str, separator: &str) -> String {
    let own = OWN_FLAGS.join(separator);
    match flags {
        "" => own,
        _ if flags.contains(&own) => flags.to_owned(),
        _ => format!("{flags}{separator}{own}"),
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_users_flags_are_kept_and_ours_are_added_once() {
        let added = with_own_flags("-C target-cpu=native", " ");
        assert_eq!(added, "-C target-cpu=native --cfg tokio_unstable --cfg rdb_ring");
        assert_eq!(with_own_flags(&added, " "), added);
        assert_eq!(with_own_flags("", "\x1f"), OWN_FLAGS.join("\x1f"));
    }
}
