//! Finds the programs under test.
//!
//! They are in the folder `$BIN`, or else beside the test's executable, in `target/<profile>`.
//! `cargo xtask test` builds them.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;

/// The environment variable that names another binary.
pub const VARIABLE: &str = "TEST_RDB_BINARY";

/// The binary under test.
pub fn path() -> PathBuf {
    std::env::var_os(VARIABLE).map_or_else(|| built("rdb"), PathBuf::from)
}

/// One of the workspace's programs.
pub fn built(name: &str) -> PathBuf {
    let this = std::env::current_exe().expect("a running program has a path");
    let named = std::env::var_os("BIN").map(PathBuf::from);
    let folders = named.as_deref().into_iter().chain(this.ancestors().skip(1).take(2));
    folders.map(|folder| folder.join(name)).find(|path| path.is_file()).unwrap_or_else(|| {
        panic!("`{name}` is not built; run the tests with `cargo xtask test`, which builds it")
    })
}

/// A command that runs the binary without the caller's `RDB_*` settings.
pub fn command() -> Command {
    quiet(Command::new(path()))
}

/// Whether the `rdb` at `path` has a setting with this key; an earlier release may not.
pub(crate) fn has_setting(path: &Path, key: &str) -> bool {
    let example = quiet(Command::new(path)).args(["config", "example"]).output();
    let example = example.unwrap_or_else(|error| panic!("start {}: {error}", path.display()));
    String::from_utf8_lossy(&example.stdout).contains(key)
}

/// Removes all `RDB_*` variables from the command's environment.
pub(crate) fn quiet(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("RDB_") {
            command.env_remove(name);
        }
    }
    // Cargo sets it for the tests. The programs under test have their usual stacks.
    command.env_remove("RUST_MIN_STACK");
    command
}

/// Runs `rdb inspect DIRECTORY ARGS`.
pub fn inspect(directory: &Path, args: &[&str]) -> Output {
    command().arg("inspect").arg(directory).args(args).output().expect("start rdb inspect")
}

/// Runs `rdb inspect DIRECTORY VIEW -o json`, and parses its output.
pub fn inspect_json(directory: &Path, view: &str) -> Result<Value, String> {
    let output = inspect(directory, &[view, "-o", "json"]);
    let parsed = serde_json::from_slice(&output.stdout).ok().filter(|_| output.status.success());
    parsed.ok_or_else(|| format!("rdb inspect {view}: {output:?}"))
}
