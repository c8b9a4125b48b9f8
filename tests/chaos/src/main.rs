//! Injects faults into a cluster of real processes and checks the clients' history.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "this program prints a report")]

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use chaos::faults::Kind;
use chaos::plan::Plan;
use chaos::run::{self, Coverage, RunOutcome};
use chaos::testbed::Testbed;
use chaos::{evidence, packet_delay, sandbox};
use clap::Parser;
use oracle::{Limits, Tally, check_history};
use tests::{program, released};

/// Why a machine may lack a fault.
const REQUIREMENTS: &str =
    "this machine lacks root, cgroup v1 or a tool that docs/internals/chaos.md names";

/// Inject faults into five real nodes and check the clients' history.
#[derive(Debug, Parser)]
struct Args {
    /// How long clients write. The fault schedule is sized to fit.
    #[arg(long, default_value_t = 300)]
    seconds: u64,
    /// Seed for the fault schedule, the settings and the workload.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Replicas of each group, from 3 to 5.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(3..=5))]
    replicas: u8,
    /// Begin with the previous release, and upgrade, go back and upgrade again between the faults.
    #[arg(long)]
    upgrade: bool,
    /// Save the history to this file.
    #[arg(long)]
    history: Option<PathBuf>,
    /// Directory for the history, logs and data of failed runs.
    #[arg(long, default_value = "target/chaos")]
    evidence: PathBuf,
    /// Inject only these kinds of faults.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Only delay packets, by a time between these two values in milliseconds.
    #[arg(long, hide = true, value_delimiter = ',', num_args = 1)]
    hold_packets: Vec<u64>,
    /// List the kinds of faults that this machine supports, and exit.
    #[arg(long)]
    list: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    if let [least, most] = *args.hold_packets {
        let ended = packet_delay::hold(Duration::from_millis(least), Duration::from_millis(most));
        eprintln!("chaos: stopped delaying packets: {ended:?}");
        return ExitCode::FAILURE;
    }
    let kinds = match kinds(&args.only) {
        Ok(kinds) => kinds,
        Err(why) => {
            eprintln!("chaos: {why}");
            return ExitCode::from(2);
        }
    };
    if args.list {
        kinds.iter().for_each(|kind| println!("{}", kind.name()));
        return ExitCode::SUCCESS;
    }
    if args.only.is_empty() && kinds.len() < Kind::ALL.len() {
        let omitted = Kind::ALL.iter().filter(|(kind, ..)| !kinds.contains(kind));
        let omitted = Vec::from_iter(omitted.map(|(kind, ..)| kind.name())).join(", ");
        println!("NOT TESTED: the faults {omitted}; {REQUIREMENTS}");
    }
    program::run("chaos", run_and_check(&args, &kinds))
}

fn kinds(only: &[String]) -> Result<Vec<Kind>, String> {
    let offered = sandbox::kinds();
    if only.is_empty() {
        return Ok(offered);
    }
    let known = |name: &String| {
        let kind =
            Kind::named(name).ok_or_else(|| format!("unknown fault `{name}`; see --list"))?;
        let why = || format!("NOT TESTED: the fault {name}; {REQUIREMENTS}");
        offered.contains(&kind).then_some(kind).ok_or_else(why)
    };
    only.iter().map(known).collect()
}

async fn run_and_check(args: &Args, kinds: &[Kind]) -> Result<ExitCode, String> {
    let length = Duration::from_secs(args.seconds);
    let mut plan = Plan::new(args.seed, length, kinds, args.replicas.into());
    if args.upgrade {
        plan.upgrade_from(released::binary(released::V0_6).await);
    }

    let root = tempfile::Builder::new().prefix("rdb-chaos-").tempdir();
    let root = root.map_err(|error| format!("create a directory: {error}"))?;
    let start = Instant::now();
    let testbed = Testbed::start(&plan, root.path())?;
    let progress = |text: &str| eprintln!("chaos: {:>6.1}s {text}", start.elapsed().as_secs_f64());
    let outcome = run::run(&plan, &testbed, progress).await;
    let (RunOutcome { history, violations }, Coverage { resharded, etcd }) = match outcome {
        Ok(outcome) => outcome,
        Err(why) => {
            let kept = root.keep();
            return Err(format!("bootstrap failed: {why}; see the logs in {}", kept.display()));
        }
    };
    progress(&format!("checking {} operations", history.operations.len()));
    let mut verdict = check_history(&history, &Limits::default());
    verdict.violations += violations.len();
    let mut report = String::new();
    for violation in &violations {
        report.push_str(&format!("violation: {violation}\n"));
    }
    for finding in &verdict.shown {
        report.push_str(&format!("{finding}\n"));
    }
    report.push_str(&format!("installed: {}\n", Tally::of_faults(&history)));
    report.push_str(&format!("resharded: {resharded}\n"));
    report.push_str(&format!("etcd: {etcd}\n"));
    let line = format!("chaos: seed={} seconds={} {verdict}", args.seed, args.seconds);
    report.push_str(&line);
    if let Some(path) = &args.history {
        history.save(path).map_err(|error| error.to_string())?;
    }
    progress("checked the history");
    if !verdict.is_clean() {
        match evidence::keep(&args.evidence, &plan, &testbed, (&history, &report)) {
            Ok(kept) => eprintln!("chaos: saved the evidence in {}", kept.display()),
            Err(why) => eprintln!("chaos: cannot save the evidence: {why}"),
        }
    }
    drop(testbed);
    println!("{report}");
    Ok(if verdict.is_clean() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
