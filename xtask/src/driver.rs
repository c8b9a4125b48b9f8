//! Builds and runs a fault-injection program, such as `sim` or `chaos`.

use std::path::Path;

use crate::builds::Build;
use crate::cargo;
use crate::setup::{self, Toolset};

/// Runs the program `name` with these arguments, and returns whether it succeeded.
pub(crate) fn run(root: &Path, name: &str, arguments: &[&str]) -> Result<bool, String> {
    let (programs, tools): (&[&str], &[Toolset]) = match name {
        "sim" => (&[name], &[]),
        "chaos" | "crashes" => (&[name, "rdb", "rdbctl"], &[Toolset::Faults]),
        "overload" => (&[name, "rdb", "rdbctl"], &[Toolset::Containers]),
        _ => (
            &[name, "rdb", "rdbctl", "sim", "chaos", "crashes", "overload"],
            &[Toolset::Faults, Toolset::Cluster, Toolset::Training],
        ),
    };
    setup::require(root, tools)?;
    let folder = Build::Optimized.compile(root, programs)?;

    let mut program = cargo::command(root, &folder.join(name).to_string_lossy());
    cargo::succeeds(program.args(arguments).env("PATH", setup::search_path(root)))
}
