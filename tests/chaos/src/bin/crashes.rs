//! Crashes nodes at every crash point and checks the clients' history.
//!
//! Needs an `rdb` with failpoints; `cargo xtask crashes` builds it.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "this program prints a report")]

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use chaos::crash_case::CrashCase;
use chaos::crashes::{self, CrashReport};
use chaos::evidence;
use chaos::testbed::Testbed;
use clap::Parser;
use oracle::{Limits, Tally as Counts, check_history};
use tests::program;

/// How many clusters each round may start to hit the remaining crash cases. The plan cannot control
/// which node bootstraps or leads. Later clusters run only the missing cases, and take about 10 s
/// each.
const CLUSTERS_PER_ROUND: u64 = 8;

/// Crash nodes at every crash point and check the clients' history.
#[derive(Debug, Parser)]
struct Args {
    /// How many times each crash point must be hit in each of its scenarios.
    #[arg(long, default_value_t = 1)]
    rounds: u64,
    /// Seed for the order of crash points, the victims, and the visit at which each crashes.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Run only these crash points, each with an optional scenario: `tail-cut`,
    /// `file-renamed/snapshot`.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Directory for the history, logs and data of failed runs.
    #[arg(long, default_value = "target/crashes")]
    evidence: PathBuf,
}

/// Totals over all clusters.
#[derive(Debug, Default)]
struct Tally {
    hits: BTreeMap<CrashCase, u64>,
    installed: Counts,
    recovery_kills: u64,
    operations: usize,
    violations: usize,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let cases = chosen(&args.only);
    if cases.is_empty() {
        eprintln!("crashes: unknown crash point: {:?}", args.only);
        return ExitCode::from(2);
    }
    program::run("crashes", run_and_check(&args, &cases))
}

fn chosen(only: &[String]) -> Vec<CrashCase> {
    let is_meant = |case: &CrashCase| {
        let names = [case.to_string(), case.point.name().to_owned()];
        only.is_empty() || names.iter().any(|name| only.contains(name))
    };
    CrashCase::all().into_iter().filter(is_meant).collect()
}

async fn run_and_check(args: &Args, cases: &[CrashCase]) -> Result<ExitCode, String> {
    let start = Instant::now();
    let mut tally = Tally::default();
    let missing = |tally: &Tally, wanted: u64| -> Vec<CrashCase> {
        let is_hit = |case: &&CrashCase| tally.hits.get(case).is_some_and(|hits| *hits >= wanted);
        cases.iter().filter(|case| !is_hit(case)).copied().collect()
    };
    for cluster in 0..args.rounds * CLUSTERS_PER_ROUND {
        let left = missing(&tally, args.rounds.min(cluster + 1));
        if left.is_empty() {
            if cluster >= args.rounds {
                break;
            }
            continue;
        }
        one(args, args.seed + cluster, &left, start, &mut tally).await?;
    }
    for case in cases {
        println!("{:>5} {case}", tally.hits.get(case).copied().unwrap_or(0));
    }
    let left = missing(&tally, args.rounds);
    if !left.is_empty() {
        println!("violation: crash cases not hit often enough: {}", named(&left));
    }
    let violations = tally.violations + left.len();
    let is_hit = |case: &&CrashCase| tally.hits.contains_key(case);
    println!("installed: {}", tally.installed);
    println!(
        "crashes: points={} hit={} deaths={} violations={violations} recovering={} ops={} \
         seconds={}",
        cases.len(),
        cases.iter().filter(is_hit).count(),
        tally.hits.values().sum::<u64>(),
        tally.recovery_kills,
        tally.operations,
        start.elapsed().as_secs(),
    );
    Ok(if violations == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Lists the cases by name, or only counts them if there are more than five.
fn named(cases: &[CrashCase]) -> String {
    if cases.len() > 5 {
        return format!("{} crash cases", cases.len());
    }
    let names: Vec<_> = cases.iter().map(ToString::to_string).collect();
    names.join(", ")
}

/// Bootstraps one cluster, crashes its nodes, and checks its history.
async fn one(
    args: &Args,
    seed: u64,
    cases: &[CrashCase],
    start: Instant,
    tally: &mut Tally,
) -> Result<(), String> {
    let plan = crashes::plan(seed);
    let root = tempfile::Builder::new().prefix("rdb-crashes-").tempdir();
    let root = root.map_err(|error| format!("create a directory: {error}"))?;
    let testbed = Testbed::make(&plan, root.path())?;
    let progress =
        |text: &str| eprintln!("crashes: {:>6.1}s {text}", start.elapsed().as_secs_f64());
    progress(&format!("seed {seed}: {}", named(cases)));
    let CrashReport { outcome, hits, recovery_kills } =
        match crashes::run(&plan, &testbed, cases, progress).await {
            Ok(crash_report) => crash_report,
            Err(why) => {
                let kept = root.keep();
                return Err(format!("bootstrap failed: {why}; see the logs in {}", kept.display()));
            }
        };
    let verdict = check_history(&outcome.history, &Limits::default());
    let mut report = String::new();
    for violation in &outcome.violations {
        report.push_str(&format!("violation: {violation}\n"));
    }
    for finding in &verdict.shown {
        report.push_str(&format!("{finding}\n"));
    }
    report.push_str(&format!("seed={seed} {verdict}\n"));
    if !verdict.is_clean() || !outcome.violations.is_empty() {
        match evidence::keep(&args.evidence, &plan, &testbed, (&outcome.history, &report)) {
            Ok(kept) => eprintln!("crashes: saved the evidence in {}", kept.display()),
            Err(why) => eprintln!("crashes: cannot save the evidence: {why}"),
        }
    }
    print!("{report}");
    for (case, count) in hits {
        *tally.hits.entry(case).or_default() += count;
    }
    tally.installed.add_all(&Counts::of_faults(&outcome.history));
    tally.recovery_kills += recovery_kills;
    tally.operations += verdict.ops;
    let counts = [verdict.violations, verdict.lost, verdict.double, verdict.undecided];
    tally.violations +=
        counts.iter().sum::<usize>() + verdict.unexplained + outcome.violations.len();
    Ok(())
}
