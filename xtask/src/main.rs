//! The commands that contributors and CI run. [`USAGE`] lists them, and each has a module.
//!
//! # Not here
//!
//! No crate of the workspace depends on this one, and it depends on none of
//! them: xtask must still build when they do not.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "xtask is a command-line tool")]

mod bench;
mod bugs;
mod builds;
mod cargo;
mod ci;
mod course;
mod driver;
mod finding;
mod fuzz;
mod helm;
mod metadata;
mod package;
mod platforms;
mod setup;
mod suite;
mod tidy;
mod tree;

use std::path::Path;
use std::process::ExitCode;

use builds::{Build, PRODUCT};

const USAGE: &str = "usage: cargo xtask <command>

  check  format, house rules and the quick tests, for use while working
  test   the basic tests, which need only Rust and a C compiler
  test NAME... [FLAG...]
         build and run only the tests and scenarios with NAME in their name; takes the flags of
         Rust's test harness, such as --exact and --no-capture
  test --profile SUITE [FLAG...]
         run a suite of .config/nextest.toml, such as cluster; takes the flags of cargo-nextest
  setup [STEP...]
         install the tools of all steps of CI, or of the named ones
  ci [STEP...] [--all] [--skip STEP] [--since COMMIT] [--spent SECONDS] [--setup] [--list]
         run the steps of CI that are due and fit its time, all of them, or the named ones, such as
         clippy; --spent counts as time that has passed, and --setup runs setup for these steps
  release-check [STEP...]
         run all steps that have not yet passed on this commit, or the named ones; also builds the
         shipped programs and image, and fails if a step is skipped
  build  build the optimized programs that tests start, in target/optimized/debug
  fix    format, and apply clippy's own fixes
  tidy   check the house rules
  package [--binaries DIR | --pgo] [--out DIR]
         make a Debian package, a tarball, the Helm chart and their checksums (in target/debian);
         builds rdb and rdbctl unless given; --pgo builds them with profile-guided optimization
  platforms [macos|arm64]
         type-check rdb and rdbctl for macOS; build them for ARM64 Linux, and run them under qemu
  sim    run simulated clusters: --seed S, or --seeds N for N new ones
  course NAME
         run the equivalent of a test of the course MIT 6.5840, as `go test -run NAME` would
  chaos [--seconds N] [--seed S] [--replicas N] [--upgrade] [--only FAULT,...] [--history FILE]
         inject faults into five real nodes, and add and remove nodes
  crashes [--rounds N] [--seed S] [--only POINT,...]
         kill nodes at every crash point, N times each (default: 1)
  overload [--seconds N] [--memory LIMIT] [--short]
         overload three nodes in containers from one role, and check a second role
  helm [NAME...]
         run all tests of the Helm chart on a real Kubernetes, or those with NAME in their name
  soak [--rounds N]
         run the long container, Helm and large-store tests once, then simulations, chaos, crashes
         and overload N times with new seeds (default: 20)
  bench compare [--quick] [--only PATH/OP,...] [--json FILE]
         measure rdb, etcd (five members each) and the machine's limits in one run
  bench latency [--round-trips MS,...]
         compare the latency of rdb and etcd with distant members
  bench memory [--keys N]
         compare the memory of rdb and etcd
  bench scale-out [--nodes N,...]
         project how capacity grows with the number of nodes
  bench against [OTHER] [--other-groups N] [--other-keys N] [--other-age S,...] [--only PATH/OP,...]
         compare this rdb with another build, size or age, in alternating runs
  bench backup [--megabytes N]
         measure a scheduled backup, its effect on clients, and its restore
  bench features [--rows N] [--only WORD,...]
         time each feature through each interface, as ratios to a yardstick
  bench idle-nodes [--nodes N,...]
         measure the cost of an idle node in clusters of different sizes
  bench etcd compare|large|recovery
         measure the etcd API: its speed and recovery against etcd, or a large store
  fuzz [--seconds N] [NAME]
         fuzz every decoder, or those that match NAME, for N seconds each (default: 60)
  bugs [--only NAME] [--list] [--rotate N --turn T]
         check that tests catch every injected bug, or the N bugs of turn T";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let (command, arguments) = arguments.split_first().unwrap_or((&"", &[]));

    match run(&tree::root(), command, arguments) {
        Some(Ok(true)) => ExitCode::SUCCESS,
        Some(Ok(false)) => ExitCode::FAILURE,
        Some(Err(why)) => {
            eprintln!("{command}: {why}");
            ExitCode::FAILURE
        }
        None => {
            eprintln!("{USAGE}");
            ExitCode::from(2)
        }
    }
}

/// Runs a command. Returns whether it passed, why it could not run, or `None` to show the usage.
fn run(root: &Path, command: &str, arguments: &[&str]) -> Option<Result<bool, String>> {
    let owned = arguments.iter().map(ToString::to_string);
    Some(match command {
        "sim" | "chaos" | "crashes" | "overload" | "soak" => driver::run(root, command, arguments),
        "bench" => bench::run(root, owned),
        _ if arguments.contains(&"--help") => return None,
        "check" => Ok(suite::check(root)),
        "test" => suite::test(root, arguments),
        "setup" => ci::install_tools(root, arguments).map(|()| true),
        "ci" => ci::run(root, arguments),
        "release-check" => ci::release::check(root, arguments),
        "build" => Build::Optimized.compile(root, PRODUCT).map(|_| true),
        "fix" => Ok(cargo::fix(root)),
        "tidy" => Ok(report("tidy", tidy::check(root))),
        "package" => package::PackagePlan::parse(owned)?.run(root),
        "platforms" => Ok(platforms::run(root, arguments.first().copied())?),
        "fuzz" => fuzz::Plan::parse(owned)?.run(root),
        "helm" => helm::run(root, arguments),
        "course" => course::run(root, arguments.first()?),
        "bugs" => Ok(bugs::BugsPlan::parse(owned)?.run(root)),
        _ => return None,
    })
}

/// Prints a check's findings, and returns whether there were none.
fn report(check: &str, found: Result<Vec<finding::Finding>, String>) -> bool {
    match found {
        Ok(findings) if findings.is_empty() => {
            println!("{check}: ok");
            true
        }
        Ok(findings) => {
            for finding in &findings {
                println!("{finding}");
            }
            println!("{check}: {} findings", findings.len());
            false
        }
        Err(why) => {
            eprintln!("{check}: cannot run: {why}");
            false
        }
    }
}

/// Formats a path for a finding: relative to the root, with `/`.
fn relative(root: &Path, path: &Path) -> String {
    path.strip_prefix(root).unwrap_or(path).to_string_lossy().replace('\\', "/")
}
