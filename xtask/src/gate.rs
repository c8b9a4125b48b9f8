//! Gate: the checks a change must pass, in the order that fails fastest.
//!
//! [`ci`] runs every step even after one failed, so that one run shows all
//! there is to repair, and ends with a table of steps, results and times.

use std::path::Path;
use std::process::Command;
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use crate::{report, setup, tidy};

/// One finished step.
struct Step {
    name: &'static str,
    passed: bool,
    took: Duration,
}

/// The read-only gate. Returns whether every step passed.
pub(crate) fn ci(root: &Path) -> bool {
    let mut steps = Vec::new();
    let mut step = |name, run: &dyn Fn() -> bool| {
        println!("\n== {name}");
        let start = Instant::now();
        let passed = run();
        steps.push(Step { name, passed, took: start.elapsed() });
    };
    step("fmt", &|| cargo(root, &["fmt", "--all", "--check"], &[]));
    step("tidy", &|| report("tidy", tidy::check(root)));
    step("clippy", &|| cargo(root, &CLIPPY, &[]));
    step("test", &|| setup::run(root) && test(root, std::iter::empty()));
    step("doc", &|| cargo(root, &DOC, &[("RUSTDOCFLAGS", "-D warnings")]));
    step("deny", &|| deny(root));
    summary(&steps)
}

/// The mutating twin: formats, and lets clippy repair what it can.
pub(crate) fn fix(root: &Path) -> bool {
    let clippy =
        ["clippy", "--workspace", "--all-targets", "--fix", "--allow-dirty", "--allow-staged"];
    cargo(root, &clippy, &[]) && cargo(root, &["fmt", "--all"], &[])
}

const CLIPPY: [&str; 7] =
    ["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"];

const DOC: [&str; 4] = ["doc", "--workspace", "--no-deps", "--locked"];

/// The slow tests mostly wait, and `tests/cluster` has slots for this many clusters at once.
const TEST_THREADS_MIN: usize = 4;

/// All tests, or those that these arguments of `cargo test` choose.
pub(crate) fn test(root: &Path, arguments: impl Iterator<Item = String>) -> bool {
    // Cargo refuses a flag that is given twice.
    let chosen: Vec<String> = arguments.filter(|word| word != "--no-fail-fast").collect();
    let mut whole = vec!["test", "--workspace", "--locked", "--no-fail-fast"];
    whole.extend(chosen.iter().map(String::as_str));
    let threads = std::env::var("RUST_TEST_THREADS").unwrap_or_else(|_| {
        available_parallelism().map_or(1, usize::from).max(TEST_THREADS_MIN).to_string()
    });
    cargo(root, &whole, &[("RUST_TEST_THREADS", &threads)])
}

fn deny(root: &Path) -> bool {
    if !cargo(root, &["deny", "--version"], &[]) {
        eprintln!("install it: cargo install --locked cargo-deny");
        return false;
    }
    cargo(root, &["deny", "check", "bans", "licenses", "sources"], &[])
}

/// Cargo, as if called from a shell. What this process has from its own cargo is taken
/// away: build scripts that look at it (ring's does) would run again, and after them
/// everything that depends on them.
pub(crate) fn cargo_in(root: &Path) -> Command {
    let mut cargo = Command::new("cargo");
    cargo.current_dir(root);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    cargo
}

/// Runs cargo at the root; whether it ended well.
pub(crate) fn cargo(root: &Path, arguments: &[&str], environment: &[(&str, &str)]) -> bool {
    println!("$ cargo {}", arguments.join(" "));
    let status = cargo_in(root).args(arguments).envs(environment.iter().copied()).status();
    match status {
        Ok(status) => status.success(),
        Err(error) => {
            eprintln!("cannot start cargo: {error}");
            false
        }
    }
}

fn summary(steps: &[Step]) -> bool {
    println!("\nstep     result  seconds");
    for step in steps {
        let result = if step.passed { "ok" } else { "FAILED" };
        println!("{:<8} {result:<7} {:>7.1}", step.name, step.took.as_secs_f64());
    }
    steps.iter().all(|step| step.passed)
}
