//! The commands `test` and `check`.
//!
//! The basic tests are those of `cargo test`, and need only Rust and a C compiler. The other suites
//! are profiles of cargo-nextest, which `.config/nextest.toml` defines.

pub(crate) mod locate;

use std::path::Path;
use std::time::Instant;

use crate::builds::{Build, PRODUCT};
use crate::setup::{self, Toolset};
use crate::{cargo, ci, report, tidy};
use locate::Target;

/// Many tests wait for timers or the disk, so even two CPUs can run this many at once.
const THREADS_MIN: usize = 6;

/// Parts of the names of the slowest basic tests, which `check` skips.
const SLOW: [&str; 3] = ["flips::", "fuzz_", "journal::journal_recovery_"];

/// Runs the basic tests, a suite, or the tests with these names, and returns whether they passed.
pub(crate) fn test(root: &Path, arguments: &[&str]) -> Result<bool, String> {
    match arguments {
        [] => Ok(test_basics(root)),
        ["--profile", profile, flags @ ..] => test_suite(root, profile, flags),
        _ => test_by_name(root, arguments),
    }
}

/// Checks the format and the house rules, then runs the quick tests.
pub(crate) fn check(root: &Path) -> bool {
    let is_formatted = cargo::run(root, &["fmt", "--all", "--check"], &[]);
    let is_tidy = report("tidy", tidy::check(root));
    is_formatted && is_tidy && cargo_test(root, SLOW.map(|name| ["--skip", name]).as_flattened())
}

fn test_basics(root: &Path) -> bool {
    let start = Instant::now();
    let passed = cargo_test(root, &[]);

    let result = if passed { "passed" } else { "FAILED" };
    println!(
        "\nThe basic tests {result} in {} s. These were left out:\n",
        start.elapsed().as_secs()
    );
    ci::print_other_steps();
    println!("\n`cargo xtask setup` installs their tools, and `cargo xtask ci --all` runs them.");
    passed
}

fn cargo_test(root: &Path, flags: &[&str]) -> bool {
    let arguments = [&["test", "--locked", "--no-fail-fast", "--", "--quiet"], flags].concat();
    let programs = Build::Unoptimized.folder(root).unwrap_or_default().display().to_string();
    cargo::run(root, &arguments, &[("RUST_TEST_THREADS", &threads()), ("BIN", &programs)])
}

fn threads() -> String {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    std::env::var("RUST_TEST_THREADS").unwrap_or_else(|_| cpus.max(THREADS_MIN).to_string())
}

fn test_suite(root: &Path, profile: &str, flags: &[&str]) -> Result<bool, String> {
    let mut nextest = Build::Optimized.cargo(root, &["nextest", "run", "--profile", profile])?;
    setup::require(root, &[Toolset::Nextest])?;
    if profile == "scenarios" {
        nextest.args(["--package=sim", "--test=runs"]);
    } else {
        setup::require(root, &[Toolset::Protoc])?;
        Build::Optimized.compile(root, PRODUCT)?;
        nextest.arg("--package=tests");
    }
    cargo::succeeds(nextest.args(flags))
}

/// Builds and runs only the targets that may have a test with one of the names.
fn test_by_name(root: &Path, arguments: &[&str]) -> Result<bool, String> {
    let names: Vec<_> =
        arguments.iter().copied().take_while(|word| !word.starts_with('-')).collect();
    if names.is_empty() {
        return Err("name the tests first, as in `cargo xtask test NAME --no-capture`".to_owned());
    }

    let mut results = Vec::new();
    for target in locate::targets(root, &names)? {
        results.extend(test_target(root, &target, arguments)?);
    }

    if results.is_empty() {
        return Err(format!("no test has `{}` in its name", names.join("` or `")));
    }
    Ok(results.iter().all(|passed| *passed))
}

/// Runs a target's matching tests. Returns whether they passed, or `None` if it has none.
fn test_target(root: &Path, target: &Target, arguments: &[&str]) -> Result<Option<bool>, String> {
    let (build, programs): (Build, &[&str]) = match (&*target.package, &*target.flag) {
        ("tests", "--lib") | ("sim", "--test=runs") => (Build::Optimized, &[]),
        ("tests", _) => (Build::Optimized, PRODUCT),
        ("smoke", _) => (Build::Unoptimized, &["rdb"]),
        _ => (Build::Unoptimized, &[]),
    };
    if target.package == "tests" {
        setup::require(root, &[Toolset::Protoc])?;
    }

    let executable = build.test_executable(root, &target.package, &target.flag)?;
    let listed = std::process::Command::new(executable).args(arguments).arg("--list").output();
    let listed = listed.map_err(|error| format!("list the tests: {error}"))?;
    if !listed.status.success() {
        return Err(String::from_utf8_lossy(&listed.stderr).trim().to_owned());
    }
    if !String::from_utf8_lossy(&listed.stdout).lines().any(|line| line.ends_with(": test")) {
        return Ok(None);
    }

    if !programs.is_empty() {
        build.compile(root, programs)?;
    }
    // The container tests use the same container names.
    let threads = if target.flag == "--test=compose" { "1".to_owned() } else { threads() };
    let mut cargo = build.cargo(root, &["test", "--package", &target.package, &target.flag])?;
    cargo.env("RUST_TEST_THREADS", threads).arg("--").args(arguments);
    cargo::succeeds(&mut cargo).map(Some)
}
