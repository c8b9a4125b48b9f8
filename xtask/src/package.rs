//! The `package` command: packs the programs and the Helm chart with `deploy/debian/build.sh`.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{cargo, metadata};

const BUILD: [&str; 8] =
    ["build", "--profile", "dist", "--locked", "--package", "rdb", "--package", "rdbctl"];

/// The command's arguments.
#[derive(Debug, Default)]
pub(crate) struct PackagePlan {
    /// A folder with `rdb` and `rdbctl`; without one they are built.
    binaries: Option<PathBuf>,
    /// Where the packages go, if not to `target/debian`.
    out: Option<PathBuf>,
}

impl PackagePlan {
    /// Reads `[--binaries DIR] [--out DIR]`.
    pub(crate) fn parse(mut arguments: impl Iterator<Item = String>) -> Option<Self> {
        let mut plan = Self::default();
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--binaries" => plan.binaries = Some(arguments.next()?.into()),
                "--out" => plan.out = Some(arguments.next()?.into()),
                _ => return None,
            }
        }
        Some(plan)
    }

    /// Builds the packages, and returns whether that succeeded.
    pub(crate) fn run(self, root: &Path) -> bool {
        if self.binaries.is_none() && !cargo::run(root, &BUILD, &[]) {
            return false;
        }
        let status = metadata::target_directory(root).and_then(|target| {
            Command::new(root.join("deploy/debian/build.sh"))
                .arg(self.binaries.unwrap_or_else(|| target.join("dist")))
                .arg(self.out.unwrap_or_else(|| target.join("debian")))
                .status()
                .map_err(|error| format!("start deploy/debian/build.sh: {error}"))
        });
        status.inspect_err(|why| eprintln!("package: {why}")).is_ok_and(|status| status.success())
    }
}
