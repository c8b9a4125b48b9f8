//! The `fuzz` command: runs the decoders' fuzz targets for longer than CI does.
//!
//! The targets are tests whose names begin with `fuzz_`. The crate `fuzz` reads the duration from
//! the environment. The optimized test build tries many inputs, and checks for arithmetic overflow.

use std::path::Path;

use crate::builds::Build;
use crate::cargo;
use crate::suite::locate;

const SECONDS_DEFAULT: u64 = 60;

/// The command's arguments.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// How long each target runs.
    seconds: u64,
    /// Runs the targets whose names contain this text.
    targets: String,
}

impl Plan {
    /// Reads `[--seconds N] [NAME]`.
    pub(crate) fn parse(arguments: impl IntoIterator<Item = String>) -> Option<Self> {
        let mut plan = Self { seconds: SECONDS_DEFAULT, targets: "fuzz_".to_owned() };
        let mut arguments = arguments.into_iter();
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--seconds" => {
                    plan.seconds = arguments.next()?.parse().ok().filter(|seconds| *seconds > 0)?;
                }
                name if name.starts_with('-') => return None,
                name => plan.targets = format!("fuzz_{}", name.trim_start_matches("fuzz_")),
            }
        }
        Some(plan)
    }

    /// Runs the targets, and returns whether all passed.
    pub(crate) fn run(&self, root: &Path) -> Result<bool, String> {
        let targets = locate::targets(root, &[&self.targets])?;
        if targets.is_empty() {
            return Err(format!("no test has `{}` in its name", self.targets));
        }

        let mut cargo = Build::Optimized.cargo(root, &["test", "--lib"])?;
        for target in targets {
            cargo.args(["--package", &target.package]);
        }
        cargo.args(["--", &self.targets, "--nocapture"]);
        cargo::succeeds(cargo.env("RDB_FUZZ_SECONDS", self.seconds.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Option<(u64, String)> {
        let plan = Plan::parse(line.split_whitespace().map(str::to_owned))?;
        Some((plan.seconds, plan.targets))
    }

    #[test]
    fn time_and_name_are_optional() {
        assert_eq!(parse(""), Some((SECONDS_DEFAULT, "fuzz_".to_owned())));
        assert_eq!(parse("--seconds 5 rows"), Some((5, "fuzz_rows".to_owned())));
        assert_eq!(parse("fuzz_rows"), Some((SECONDS_DEFAULT, "fuzz_rows".to_owned())));
        for wrong in ["--seconds", "--seconds 0", "--seconds x", "--minutes 5"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
