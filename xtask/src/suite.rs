//! The commands `test` and `check`, which run tests with cargo-nextest.
//!
//! `.config/nextest.toml` decides which tests each profile runs, and how they overlap.

use std::path::Path;

use crate::built::Built;
use crate::{cargo, report, setup, tidy};

/// Runs the tests of the default profile and the doctests, and names the tests that remain.
pub(crate) fn test_all(root: &Path) -> bool {
    if !prepare(root) {
        return false;
    }
    let passed = nextest(root, &[])
        & cargo::run(root, &["test", "--workspace", "--locked", "--doc", "-q"], &[]);
    println!(
        "\nNOT RUN: containers, namespaces, kube-apiserver, Helm, upgrades and examples.\n\
         `cargo xtask ci containers namespaces kubernetes helm releases examples` runs them."
    );
    passed
}

/// Runs the tests that these arguments of `cargo nextest run` select.
pub(crate) fn test(root: &Path, arguments: &[&str]) -> bool {
    prepare(root) && nextest(root, arguments)
}

/// Checks the format and the house rules, then runs the quick tests.
pub(crate) fn check(root: &Path) -> bool {
    let is_tidy =
        cargo::run(root, &["fmt", "--all", "--check"], &[]) & report("tidy", tidy::check(root));
    is_tidy && test(root, &["--profile", "check"])
}

/// Installs and builds the programs that tests start. Nextest alone would build only the
/// binaries of packages that have integration tests.
fn prepare(root: &Path) -> bool {
    setup::for_tests(root) && Built::all(root).inspect_err(|why| eprintln!("test: {why}")).is_ok()
}

fn nextest(root: &Path, arguments: &[&str]) -> bool {
    let all = [&["nextest", "run", "--workspace", "--locked"], arguments].concat();
    cargo::run(root, &all, &[("PATH", &setup::search_path(root))])
}
