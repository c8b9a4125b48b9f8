//! Installs the linters and the type checker that `console/lint` runs.

use std::fs;
use std::path::Path;

use super::{TOOLS, works};

/// Exact versions, because a newer linter has new rules and may format differently.
const PACKAGES: [&str; 3] = ["biome=2.4.10", "ruff=0.16.9", "typescript=5.9.3"];

/// Installs them unless these versions are there. If that fails, CI reports its step as not tested.
pub(super) fn install_linters(root: &Path) {
    let prefix = root.join(TOOLS).join("console");
    let (installed, wanted) = (prefix.join("versions"), PACKAGES.join(" "));
    if fs::read_to_string(&installed).is_ok_and(|versions| versions == wanted) {
        return;
    }
    let prefix = prefix.display().to_string();
    println!("installing {wanted} into {prefix}");
    let create = [&["create", "-y", "-p", &prefix, "-c", "conda-forge"], &PACKAGES[..]].concat();
    if !(works("micromamba", &create) && fs::write(installed, &wanted).is_ok()) {
        eprintln!("micromamba did not install {wanted}; put them in PATH");
    }
}
