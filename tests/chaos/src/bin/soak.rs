//! Runs the randomized tests repeatedly and sums up their results.
//!
//! The programs run one at a time, because five real nodes and their clients need all CPUs of a
//! small machine. Each run is a separate process with a new seed, and its output is saved. Totals
//! are printed after every round, so an interrupted soak test still has results.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "this program prints a report")]

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Instant;

use clap::Parser;
use oracle::Tally;

/// The counters that the summary lines of all programs share.
const COUNTED: [&str; 7] =
    ["ops", "violations", "lost", "double", "undecided", "unexplained", "broken"];

/// The programs that each round runs.
const PROGRAMS: [&str; 4] = ["sim", "chaos", "crashes", "overload"];

/// The tests that fill real file systems with random rows, as arguments of xtask.
const RANDOM_DISKS: &[&str] = &["test", "--profile", "namespaces", "random_rows_"];

/// The tests that damage loop devices and cut their power, as arguments of xtask.
const DEVICES: &[&str] = &["test", "--profile", "devices"];

/// Every bulk path on a store of about four times its node's memory, as arguments of xtask.
const LARGE_STORE: &[&str] =
    &["bench", "etcd", "large", "--objects", "300000", "--memory-mib", "256"];

/// Run the container, Helm and large-store tests, then repeat the simulation, chaos, crash,
/// overload, disk and device tests.
#[derive(Debug, Parser)]
struct Args {
    /// How many times to run each program.
    #[arg(long, default_value_t = 20)]
    rounds: u32,
    /// Simulated clusters per round.
    #[arg(long, default_value_t = 100)]
    seeds: u32,
    /// Seconds of chaos and of overload per round.
    #[arg(long, default_value_t = 300)]
    seconds: u64,
    /// Directory for output and evidence.
    #[arg(long, default_value = "target/soak")]
    keep: PathBuf,
}

/// Totals over all rounds of one program.
#[derive(Debug, Default)]
struct Totals {
    failed: u32,
    seconds: u64,
    counted: Tally,
    kinds: Tally,
}

fn main() -> ExitCode {
    let args = Args::parse();
    if let Err(error) = fs::create_dir_all(&args.keep) {
        eprintln!("soak: create {}: {error}", args.keep.display());
        return ExitCode::FAILURE;
    }
    let start = Instant::now();
    let mut sums: Vec<_> = PROGRAMS.map(|name| (name, Totals::default())).into();
    let mut suites: Vec<(&str, &[&str])> = Vec::new();
    if tests::compose::has_engine() {
        suites.push(("containers", &["test", "--profile", "containers-soak", "--no-capture"]));
    } else {
        println!("NOT TESTED: containers and overload, which need a container engine");
        sums.retain(|(name, _)| *name != "overload");
    }
    if can_run_kubernetes() {
        suites.push(("helm", &["helm"]));
    } else {
        println!("NOT TESTED: the Helm chart, because this machine cannot run its Kubernetes");
    }
    if nix::unistd::geteuid().is_root() {
        suites.push(("large-store", LARGE_STORE));
    } else {
        println!("NOT TESTED: a store that exceeds its node's memory, whose cgroup needs root");
    }
    let mut repeated = vec![("disks", RANDOM_DISKS)];
    if can_damage_devices() {
        repeated.push(("devices", DEVICES));
    } else {
        println!("NOT TESTED: damaged devices, which need root, loop devices and mkfs.btrfs");
    }
    let mut failed_suites = Vec::new();
    for (name, xtask) in suites {
        failed_suites.extend((!run_suite(&args, name, xtask)).then(|| name.to_owned()));
    }
    for round in 1..=args.rounds {
        for (name, totals) in &mut sums {
            totals.run_round(&args, name, round);
        }
        for (name, xtask) in &repeated {
            let name = format!("{name}-{round}");
            failed_suites.extend((!run_suite(&args, &name, xtask)).then_some(name));
        }
        print_totals(&sums, round, start);
    }
    for name in &failed_suites {
        println!("soak: {name} FAILED");
    }
    let failed = !failed_suites.is_empty() || sums.iter().any(|(_, totals)| totals.failed > 0);
    if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

fn can_run_kubernetes() -> bool {
    let script = tests::compose::root().join("tests/kubernetes/kubernetes.sh");
    Command::new(script).arg("check").status().is_ok_and(|status| status.success())
}

fn can_damage_devices() -> bool {
    let probe = "unshare -m true && losetup --find && mkfs.btrfs --version";
    Command::new("sh").args(["-c", probe]).output().is_ok_and(|output| output.status.success())
}

/// Runs a suite with these arguments of xtask and a new seed, and returns whether it passed.
fn run_suite(args: &Args, name: &str, xtask: &[&str]) -> bool {
    let output = args.keep.join(format!("{name}.out"));
    eprintln!("soak: {name}; output in {}", output.display());
    let mut run = Command::new("cargo");
    run.arg("xtask").args(xtask).env("RDB_TEST_SEED", new_seed());
    run.current_dir(tests::compose::root()).env_remove(tests::binary::VARIABLE);
    let ended = run_to_end(run, &output).inspect_err(|error| eprintln!("soak: {name}: {error}"));
    let (passed, text) = ended.unwrap_or_default();
    print_untested(name, &text);
    println!("{name}: {}", if passed { "ok" } else { "FAILED" });
    passed
}

/// Repeats the lines in which a program says what this machine cannot test.
fn print_untested(name: &str, output: &str) {
    for line in output.lines().filter(|line| line.contains("NOT TESTED")) {
        println!("{name}: {}", line.trim());
    }
}

/// Prints the totals of the rounds so far.
fn print_totals(sums: &[(&str, Totals)], rounds: u32, start: Instant) {
    for (name, Totals { failed, seconds, counted, kinds }) in sums {
        println!("{name}: faults: {kinds}");
        println!("{name}: rounds={rounds} failed={failed} seconds={seconds} {counted}");
    }
    let failed: u32 = sums.iter().map(|(_, totals)| totals.failed).sum();
    let ops: u64 = sums.iter().map(|(_, totals)| totals.counted.get("ops")).sum();
    let seconds = start.elapsed().as_secs();
    println!("soak: rounds={rounds} failed={failed} seconds={seconds} ops={ops}");
}

impl Args {
    /// Builds the command for a program that is in the same directory as this one.
    fn program(&self, name: &str, round: u32) -> Command {
        let own = std::env::current_exe().unwrap_or_default();
        let mut run = Command::new(own.parent().unwrap_or(Path::new("")).join(name));
        let kept = self.keep.join(format!("{name}-{round}"));
        let seconds = self.seconds.to_string();
        match name {
            "sim" => run.args(["--seeds", &self.seeds.to_string(), "--keep"]).arg(kept),
            "chaos" => {
                // The variable names a binary with crash points, which only `crashes` needs.
                run.env_remove(tests::binary::VARIABLE);
                run.args(["--replicas", if round.is_multiple_of(2) { "3" } else { "5" }]);
                run.args(["--seconds", &seconds, "--seed", &new_seed(), "--evidence"]).arg(kept)
            }
            "overload" => run.env_remove(tests::binary::VARIABLE).args(["--seconds", &seconds]),
            _ => run.args(["--seed", &new_seed(), "--evidence"]).arg(kept),
        };
        run
    }
}

impl Totals {
    /// Runs the program once and adds its summary to the totals.
    fn run_round(&mut self, args: &Args, name: &str, round: u32) {
        eprintln!("soak: round {round} of {}: {name}", args.rounds);
        let output = args.keep.join(format!("{name}-{round}.out"));
        let start = Instant::now();
        let run = args.program(name, round);
        let (clean, text) = run_to_end(run, &output).unwrap_or_else(|error| {
            eprintln!("soak: {name}: {error}");
            (false, String::new())
        });
        let took = start.elapsed().as_secs();
        self.seconds += took;
        let last = last_line(&text, &format!("{name}: "));
        let summary = Tally::read(last);
        for counted in COUNTED {
            self.counted.add(counted, summary.get(counted));
        }
        for line in ["installed: ", "resharded: ", "faults: "] {
            self.kinds.add_all(&Tally::read(last_line(&text, line)));
        }
        if !clean {
            self.failed += 1;
            println!("FAILED: {name} in round {round}: see {}", output.display());
        }
        print_untested(name, &text);
        println!("[{round}/{}] {name}, {took} s: {last}", args.rounds);
    }
}

/// Runs a command to completion. Returns whether it succeeded, and its output.
fn run_to_end(mut run: Command, output: &Path) -> io::Result<(bool, String)> {
    let file = File::create(output)?;
    let status = run.stdout(file.try_clone()?).stderr(file).status()?;
    Ok((status.success(), fs::read_to_string(output)?))
}

/// Returns the rest of the last line that begins with `start`.
fn last_line<'t>(text: &'t str, start: &str) -> &'t str {
    text.lines().rev().find_map(|line| line.strip_prefix(start)).unwrap_or_default()
}

fn new_seed() -> String {
    rand::random::<u32>().to_string()
}
