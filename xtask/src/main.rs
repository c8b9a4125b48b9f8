//! The commands that contributors and CI run. [`USAGE`] lists them, and each has a module.
//!
//! # Not here
//!
//! No crate of the workspace depends on this one, and it depends on none of
//! them: xtask must still build when they do not.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "xtask is a command-line tool")]

mod bench;
mod bugs;
mod built;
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

const USAGE: &str = "usage: cargo xtask <command>

  check  format, house rules and the quick tests, for use while working
  test   every test that needs neither a container engine nor an older release
  test NAME... [FLAG...]
         the tests and scenarios with NAME in their name; takes the flags of `cargo nextest run`
  ci [STEP...] [--skip STEP]
         all steps of CI, or the named ones, such as clippy, containers and releases
  setup  install the programs that tests start, if any is missing
  fix    format, and apply clippy's own fixes
  tidy   check the house rules
  package [--binaries DIR] [--out DIR]
         make a Debian package, a tarball and their checksums (in target/debian);
         builds rdb and rdbctl unless given
  platforms [macos|arm64]
         type-check rdb and rdbctl for macOS; build them for ARM64 Linux, and run them under qemu
  sim    run simulated clusters: --seed S, or --seeds N for N new ones
  course NAME
         run the equivalent of a test of the course MIT 6.5840, as `go test -run NAME` would
  chaos [--seconds N] [--seed S] [--replicas N] [--only FAULT,...] [--history FILE]
         inject faults into five real nodes, and add and remove nodes
  crashes [--rounds N] [--seed S] [--only POINT,...]
         kill nodes at every crash point, N times each (default: 1)
  overload [--seconds N] [--memory LIMIT] [--short]
         overload three nodes in containers from one role, and check a second role
  helm [NAME...]
         run all tests of the Helm chart on a real Kubernetes, or those with NAME in their name
  soak [--rounds N]
         run the long container tests and the Helm tests once, then simulations, chaos, crashes and
         overload N times with new seeds (default: 20)
  bench compare [--quick] [--only PATH/OP,...] [--json FILE] [--chart FILE.svg]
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
  bench heal [--keys N]
         measure how long a wiped node takes to recover, and the effect on clients
  bench grow [--keys N] [--rounds N] [--kill]
         measure how fast rows move to a new group, and the effect on clients
  bench idle
         measure the cost of idle groups
  bench idle-nodes [--nodes N,...]
         measure the cost of an idle node in clusters of different sizes
  bench scale watchers|leases|lease-expiry|locks|expiry|history [--rounds N] [--set NAME=VALUE]
         measure how the cost grows from a tenth of the size to the full size
  bench etcd compare|large|churn
         measure the etcd API: against etcd, with a large store, or under constant overwrites
  fuzz [--seconds N] [NAME]
         fuzz every decoder, or those that match NAME, for N seconds each (default: 60)
  bugs [--only NAME] [--list] [--rotate N --turn T]
         check that tests catch every injected bug, or the N bugs of turn T";

fn main() -> ExitCode {
    let root = tree::root();
    let mut arguments = std::env::args().skip(1);
    let command = arguments.next();
    let done = match command.as_deref() {
        Some("check") => suite::check(&root),
        Some("test") => match Vec::from_iter(arguments).as_slice() {
            [] => suite::test_all(&root),
            chosen => suite::test(&root, &Vec::from_iter(chosen.iter().map(String::as_str))),
        },
        Some("ci") => {
            let passed = ci::CiPlan::parse(arguments).and_then(|plan| plan.run(&root));
            passed.inspect_err(|why| eprintln!("ci: {why}")).unwrap_or(false)
        }
        Some("setup") => setup::for_tests(&root),
        Some("fix") => cargo::fix(&root),
        Some("tidy") => report("tidy", tidy::check(&root)),
        Some("package") => match package::PackagePlan::parse(arguments) {
            Some(plan) => plan.run(&root),
            None => return misused(),
        },
        Some("platforms") => match platforms::run(&root, arguments.next().as_deref()) {
            Some(passed) => passed,
            None => return misused(),
        },
        Some("fuzz") => match fuzz::Plan::parse(arguments) {
            Some(plan) => plan.run(&root),
            None => return misused(),
        },
        Some(name @ ("sim" | "chaos" | "crashes" | "overload" | "soak")) => {
            driver::run(&root, name, arguments)
        }
        Some("helm") => {
            helm::run(&root, arguments).inspect_err(|why| eprintln!("helm: {why}")).unwrap_or(false)
        }
        Some("course") => match arguments.next() {
            Some(name) => course::run(&root, &name),
            None => return misused(),
        },
        Some("bench") => bench::run(&root, arguments),
        Some("bugs") => match bugs::BugsPlan::parse(arguments) {
            Some(plan) => plan.run(&root),
            None => return misused(),
        },
        _ => return misused(),
    };
    if done { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn misused() -> ExitCode {
    eprintln!("{USAGE}");
    ExitCode::from(2)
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
