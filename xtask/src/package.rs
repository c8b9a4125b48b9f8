//! The `package` command: packs the programs and the Helm chart with `deploy/debian/build.sh`.

mod pgo;

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{cargo, metadata};

const BUILD: [&str; 5] =
    ["build", "--profile=dist", "--locked", "--package=rdb", "--package=rdbctl"];

/// The command's arguments.
#[derive(Debug, Default)]
pub(crate) struct PackagePlan {
    programs: Programs,
    /// Where the packages go, if not to `target/debian`.
    out: Option<PathBuf>,
}

/// Where `rdb` and `rdbctl` come from.
#[derive(Debug, Default)]
enum Programs {
    #[default]
    Build,
    BuildWithPgo,
    Folder(PathBuf),
}

impl PackagePlan {
    /// Reads `[--binaries DIR | --pgo] [--out DIR]`.
    pub(crate) fn parse(mut arguments: impl Iterator<Item = String>) -> Option<Self> {
        let mut plan = Self::default();
        while let Some(argument) = arguments.next() {
            match (argument.as_str(), &plan.programs) {
                ("--binaries", Programs::Build) => {
                    plan.programs = Programs::Folder(arguments.next()?.into());
                }
                ("--pgo", Programs::Build) => plan.programs = Programs::BuildWithPgo,
                ("--out", _) => plan.out = Some(arguments.next()?.into()),
                _ => return None,
            }
        }
        Some(plan)
    }

    /// Builds the packages, and returns whether that succeeded.
    pub(crate) fn run(self, root: &Path) -> Result<bool, String> {
        let target = metadata::target_directory(root)?;
        let programs = match self.programs {
            Programs::Build => build(root, &[]).map(|()| target.join("dist"))?,
            Programs::BuildWithPgo => pgo::build(root, &target)?,
            Programs::Folder(folder) => folder,
        };

        let out = self.out.unwrap_or_else(|| target.join("debian"));
        cargo::succeeds(Command::new(root.join("deploy/debian/build.sh")).args([programs, out]))
    }
}

/// Builds both programs, with these additional flags for cargo.
fn build(root: &Path, flags: &[&str]) -> Result<(), String> {
    if !cargo::run(root, &[&BUILD, flags].concat(), &[]) {
        return Err("the build failed".to_owned());
    }
    Ok(())
}
