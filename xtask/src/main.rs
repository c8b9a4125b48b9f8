//! xtask: everything a contributor or a build machine runs, in one place.
//!
//! * `cargo xtask ci`: the whole gate. Reads only; never edits a file.
//! * `cargo xtask test`: all tests, after installing what they start ([`setup`]).
//! * `cargo xtask fix`: formats, and applies what clippy can fix itself.
//! * `cargo xtask tidy`: the house rules that no compiler knows ([`tidy`]).
//! * `cargo xtask package`: the Debian package ([`package`]).
//! * `cargo xtask fuzz`: hostile bytes at every decoder, for long ([`fuzz`]).
//! * `cargo xtask sim`, `cargo xtask chaos`: break simulated clusters, or five real
//!   nodes for a while. `cargo xtask crashes`: kills nodes at every crash point.
//!   `cargo xtask soak`: all of that, for hours ([`driver`]).
//! * `cargo xtask bench compare`: rdb beside etcd and the machine's limits ([`mod@bench`]).
//! * `cargo xtask bugs`: do the tests catch every injected bug ([`bugs`])?
//! * `cargo xtask course`: runs a test of the course MIT 6.5840 by its name there ([`course`]).
//!
//! # Not here
//!
//! No crate of the workspace depends on this one, and it depends on none of
//! them: the gate must still build when they do not.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a command line tool talks")]

mod bench;
mod bugs;
mod built;
mod course;
mod driver;
mod finding;
mod fuzz;
mod gate;
mod metadata;
mod package;
mod setup;
mod tidy;
mod tree;

use std::path::Path;
use std::process::ExitCode;

const USAGE: &str = "usage: cargo xtask <command>

  ci     run the whole gate; changes nothing
  setup  install the programs that tests start, if any is missing
  test [ARGUMENT...]
         the same, then `cargo test --workspace` with these arguments
  fix    format, and apply clippy's own fixes
  tidy   check the house rules
  package [--binaries DIR] [--out DIR]
         make a Debian package (in target/debian); builds rdb and rdbctl unless given
  sim    run simulated clusters: --seed S, or --seeds N for N new ones
  course NAME
         run what stands for a test of the course MIT 6.5840, as `go test -run NAME` would
  chaos [--seconds N] [--seed S] [--replicas N] [--only FAULT,...] [--history FILE]
         break five real nodes for a while, and let nodes join and leave
  crashes [--rounds N] [--seed S] [--only POINT,...]
         kill nodes at every crash point, N times each (1)
  soak [--rounds N]
         simulations, chaos and crashes, N times (20) with new seeds
  bench compare [--quick] [--only PATH/OP,...] [--json FILE] [--chart FILE.svg]
         rdb beside etcd (five members each) and the machine's limits, in one run
  bench against [OTHER] [--other-groups N] [--other-keys N] [--other-age S,...] [--only PATH/OP,...]
         this rdb and one of another build, size or age, in turn: what does that make?
  bench heal [--keys N]
         how long a wiped node takes to be a full member again, and what others get meanwhile
  bench grow [--keys N] [--rounds N] [--kill]
         how fast rows move to a new group, and what clients get meanwhile
  bench idle
         what idle groups cost
  fuzz [--seconds N] [NAME]
         try every decoder, or those with NAME in theirs, N seconds each (60)
  bugs [--only NAME] [--list] [--rotate N --turn T]
         see that every injected bug is noticed, or N of them, others at each turn";

fn main() -> ExitCode {
    let root = tree::root();
    let mut arguments = std::env::args().skip(1);
    let command = arguments.next();
    let done = match command.as_deref() {
        Some("ci") => gate::ci(&root),
        Some("setup") => setup::run(&root),
        Some("test") => setup::run(&root) && gate::test(&root, arguments),
        Some("fix") => gate::fix(&root),
        Some("tidy") => report("tidy", tidy::check(&root)),
        Some("package") => match package::Plan::parse(arguments) {
            Some(plan) => plan.run(&root),
            None => return misused(),
        },
        Some("fuzz") => match fuzz::Plan::parse(arguments) {
            Some(plan) => plan.run(&root),
            None => return misused(),
        },
        Some(name @ ("sim" | "chaos" | "crashes" | "soak")) => driver::run(&root, name, arguments),
        Some("course") => match arguments.next() {
            Some(name) => course::run(&root, &name),
            None => return misused(),
        },
        Some("bench") => bench::run(&root, arguments),
        Some("bugs") => match bugs::Plan::parse(arguments) {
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

/// Prints what a check found and whether that is nothing.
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

/// Where a file lies, as findings name it: relative to the root, with `/`.
fn relative(root: &Path, path: &Path) -> String {
    path.strip_prefix(root).unwrap_or(path).to_string_lossy().replace('\\', "/")
}
