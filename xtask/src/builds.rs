//! The two builds that tests use. Both share their dependencies with the quick start (ADR 0032).

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::{cargo, metadata, setup};

/// The programs that the tests on real processes start.
pub(crate) const PRODUCT: &[&str] = &["rdb", "rdbctl", "dkv", "ravel_cluster_admin", "ravel_node"];

/// How our own crates are compiled. Both builds have assertions and failpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Build {
    /// What `cargo test` builds.
    Unoptimized,
    /// For the simulations, and for real clusters under load.
    Optimized,
}

impl Build {
    /// Returns the folder of this build's programs.
    pub(crate) fn folder(self, root: &Path) -> Result<PathBuf, String> {
        Ok(self.target_directory(&metadata::target_directory(root)?).join("debug"))
    }

    fn target_directory(self, shared: &Path) -> PathBuf {
        match self {
            Self::Unoptimized => shared.to_owned(),
            Self::Optimized => shared.join("optimized"),
        }
    }

    /// Returns a cargo command for this build. The caller adds the packages and targets.
    pub(crate) fn cargo(self, root: &Path, subcommand: &[&str]) -> Result<Command, String> {
        let shared = metadata::target_directory(root)?;
        let target = self.target_directory(&shared);
        let mut cargo = cargo::command(root, "cargo");
        cargo.args(subcommand).args(["--locked", "--package=features"]);
        cargo.env("PATH", setup::search_path(root)).env("BIN", target.join("debug"));

        if self == Self::Optimized {
            cargo.args(["--config=.cargo/optimized.toml", "--features=features/optimized"]);
            // Only the programs get their own folder, so that neither build replaces the other's.
            cargo.env("CARGO_TARGET_DIR", target).env("CARGO_BUILD_BUILD_DIR", shared);
        }
        Ok(cargo)
    }

    /// Builds these programs, and returns their folder.
    pub(crate) fn compile(self, root: &Path, programs: &[&str]) -> Result<PathBuf, String> {
        let mut cargo = self.cargo(root, &["build", "--profile=test"])?;
        let packages = ["chaos", "legacy", "rdb", "rdbctl", "sim"];
        cargo.args(packages.map(|name| format!("--package={name}")));
        cargo.args(programs.iter().map(|name| format!("--bin={name}")));

        if !cargo::succeeds(&mut cargo)? {
            return Err("the build failed".to_owned());
        }
        self.folder(root)
    }

    /// Builds the tests of one target, such as `--lib`, and returns their executable.
    pub(crate) fn test_executable(
        self,
        root: &Path,
        package: &str,
        target: &str,
    ) -> Result<PathBuf, String> {
        let mut cargo = self.cargo(root, &["test", "--no-run", "--package", package, target])?;
        cargo.arg("--message-format=json-render-diagnostics").stderr(Stdio::inherit());
        let output = cargo.output().map_err(|error| format!("start cargo: {error}"))?;

        let executable = test_executable_in(&String::from_utf8_lossy(&output.stdout));
        executable.filter(|_| output.status.success()).ok_or_else(|| "the build failed".to_owned())
    }
}

/// Finds the test among the artifacts that cargo reports, which include the package's programs.
fn test_executable_in(messages: &str) -> Option<PathBuf> {
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    messages
        .filter(|message| message.pointer("/profile/test") == Some(&Value::Bool(true)))
        .find_map(|message| message.get("executable")?.as_str().map(PathBuf::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_is_distinguished_from_libraries_and_programs() {
        let others = r#"{"profile": {"test": false}, "executable": null}
            {"profile": {"test": false}, "executable": "sim"}
            {"reason": "build-finished"}"#;
        let test = r#"{"profile": {"test": true}, "executable": "runs-1"}"#;

        assert_eq!(test_executable_in(others), None);
        assert_eq!(test_executable_in(&format!("{others}\n{test}")), Some("runs-1".into()));
    }
}
