//! Builds the workspace's binaries and tests, and finds their executables.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::Value;

use crate::cargo;
use crate::metadata::{list, text};

/// The target name that stands for a crate's unit tests.
pub(crate) const UNITS: &str = "units";

/// All binaries and tests of the workspace, so that cargo chooses the same features of all crates
/// as for the tests, and nothing is built twice.
const BUILD: [&str; 7] = [
    "build",
    "--workspace",
    "--bins",
    "--tests",
    "--locked",
    "--message-format",
    "json-render-diagnostics",
];

/// The paths of the executables.
#[derive(Debug, Default)]
pub(crate) struct Built {
    binaries: BTreeMap<String, PathBuf>,
    /// Keyed by crate folder and target name.
    tests: BTreeMap<(PathBuf, String), PathBuf>,
}

impl Built {
    /// Builds what is not built yet.
    pub(crate) fn all(root: &Path) -> Result<Self, String> {
        println!("$ cargo {}", BUILD.join(" "));
        let failed = |error: io::Error| format!("start cargo: {error}");
        let mut cargo = cargo::command(root, "cargo");
        let output = cargo.args(BUILD).stderr(Stdio::inherit()).output().map_err(failed)?;
        if !output.status.success() {
            return Err("the build failed".to_owned());
        }
        let messages = String::from_utf8_lossy(&output.stdout);
        let mut built = Self::default();
        for message in messages.lines().filter_map(|line| serde_json::from_str(line).ok()) {
            let _about_something_else = built.take_in(&message);
        }
        Ok(built)
    }

    /// Records the executable that a cargo message names, if any.
    fn take_in(&mut self, message: &Value) -> Option<()> {
        let executable = PathBuf::from(message.get("executable")?.as_str()?);
        let target = message.get("target")?;
        let name = text(target, "name").to_owned();
        if message.get("profile")?.get("test")?.as_bool()? {
            let is_lib = list(target, "kind").iter().any(|kind| kind == "lib");
            let name = if is_lib { UNITS.to_owned() } else { name };
            let crate_folder = Path::new(text(message, "manifest_path")).parent()?;
            self.tests.insert((crate_folder.to_owned(), name), executable);
        } else {
            self.binaries.insert(name, executable);
        }
        Some(())
    }

    /// The path of the binary `name`.
    pub(crate) fn binary(&self, name: &str) -> Result<&Path, String> {
        let found = self.binaries.get(name).map(PathBuf::as_path);
        found.ok_or_else(|| format!("there is no binary `{name}`"))
    }

    /// The test target `name` of the crate in this folder.
    pub(crate) fn test(&self, crate_folder: &Path, name: &str) -> Result<&Path, String> {
        let found = self.tests.get(&(crate_folder.to_owned(), name.to_owned()));
        let found = found.map(PathBuf::as_path);
        found.ok_or_else(|| format!("{} has no test `{name}`", crate_folder.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_tests_are_distinguished_from_other_tests_and_binaries() {
        let mut built = Built::default();
        for (executable, kind, test) in
            [("units-1", "lib", true), ("wal-1", "test", true), ("sim", "bin", false)]
        {
            let message = serde_json::json!({
                "manifest_path": "/root/wal/Cargo.toml",
                "target": { "kind": [kind], "name": "wal" },
                "profile": { "test": test },
                "executable": executable,
            });
            assert_eq!(built.take_in(&message), Some(()));
        }
        assert_eq!(built.take_in(&serde_json::json!({ "reason": "build-finished" })), None);
        let folder = Path::new("/root/wal");
        assert_eq!(built.test(folder, UNITS), Ok(Path::new("units-1")));
        assert_eq!(built.test(folder, "wal"), Ok(Path::new("wal-1")));
        assert_eq!(built.binary("wal"), Ok(Path::new("sim")));
        assert!(built.binary("rdb").is_err());
    }
}
