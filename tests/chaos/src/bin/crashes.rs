//! Crashes nodes at every crash point and checks the clients' history.
//!
//! Needs an `rdb` with failpoints; `cargo xtask crashes` builds it.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "this program prints a report")]

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use chaos::crash_case::Moment;
use chaos::crashes::{self, Died};
use chaos::evidence;
use chaos::testbed::Stand;
use clap::Parser;
use oracle::{Limits, Tally as Counts, judge};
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
    hits: BTreeMap<Moment, u64>,
    installed: Counts,
    relapses: u64,
    operations: usize,
    violations: usize,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let moments = chosen(&args.only);
    if moments.is_empty() {
        eprintln!("crashes: unknown crash point: {:?}", args.only);
        return ExitCode::from(2);
    }
    program::run("crashes", whole(&args, &moments))
}

fn chosen(only: &[String]) -> Vec<Moment> {
    let is_meant = |moment: &Moment| {
        let names = [moment.to_string(), moment.point.name().to_owned()];
        only.is_empty() || names.iter().any(|name| only.contains(name))
    };
    Moment::all().into_iter().filter(is_meant).collect()
}

async fn whole(args: &Args, moments: &[Moment]) -> Result<ExitCode, String> {
    let start = Instant::now();
    let mut tally = Tally::default();
    let missing = |tally: &Tally, wanted: u64| -> Vec<Moment> {
        let came = |moment: &&Moment| tally.hits.get(moment).is_some_and(|hits| *hits >= wanted);
        moments.iter().filter(|moment| !came(moment)).copied().collect()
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
    for moment in moments {
        println!("{:>5} {moment}", tally.hits.get(moment).copied().unwrap_or(0));
    }
    let left = missing(&tally, args.rounds);
    if !left.is_empty() {
        println!("violation: crash cases not hit often enough: {}", named(&left));
    }
    let violations = tally.violations + left.len();
    let came = |moment: &&Moment| tally.hits.contains_key(moment);
    println!("installed: {}", tally.installed);
    println!(
        "crashes: points={} hit={} deaths={} violations={violations} recovering={} ops={} \
         seconds={}",
        moments.len(),
        moments.iter().filter(came).count(),
        tally.hits.values().sum::<u64>(),
        tally.relapses,
        tally.operations,
        start.elapsed().as_secs(),
    );
    Ok(if violations == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Lists the cases by name, or only counts them if there are more than five.
fn named(moments: &[Moment]) -> String {
    if moments.len() > 5 {
        return format!("{} crash cases", moments.len());
    }
    let names: Vec<_> = moments.iter().map(ToString::to_string).collect();
    names.join(", ")
}

/// Bootstraps one cluster, crashes its nodes, and checks its history.
async fn one(
    args: &Args,
    seed: u64,
    moments: &[Moment],
    start: Instant,
    tally: &mut Tally,
) -> Result<(), String> {
    let plan = crashes::plan(seed);
    let root = tempfile::Builder::new().prefix("rdb-crashes-").tempdir();
    let root = root.map_err(|error| format!("create a directory: {error}"))?;
    let stand = Stand::make(&plan, root.path())?;
    let say = |text: &str| eprintln!("crashes: {:>6.1}s {text}", start.elapsed().as_secs_f64());
    say(&format!("seed {seed}: {}", named(moments)));
    let Died { ran, hits, relapses } = match crashes::run(&plan, &stand, moments, say).await {
        Ok(died) => died,
        Err(why) => {
            let kept = root.keep();
            return Err(format!("bootstrap failed: {why}; see the logs in {}", kept.display()));
        }
    };
    let verdict = judge(&ran.history, &Limits::default());
    let mut report = String::new();
    for violation in &ran.violations {
        report.push_str(&format!("violation: {violation}\n"));
    }
    for finding in &verdict.shown {
        report.push_str(&format!("{finding}\n"));
    }
    report.push_str(&format!("seed={seed} {verdict}\n"));
    if !verdict.is_clean() || !ran.violations.is_empty() {
        match evidence::keep(&args.evidence, &plan, &stand, (&ran.history, &report)) {
            Ok(kept) => eprintln!("crashes: saved the evidence in {}", kept.display()),
            Err(why) => eprintln!("crashes: cannot save the evidence: {why}"),
        }
    }
    print!("{report}");
    for (moment, count) in hits {
        *tally.hits.entry(moment).or_default() += count;
    }
    tally.installed.add_all(&Counts::of_faults(&ran.history));
    tally.relapses += relapses;
    tally.operations += verdict.ops;
    let counts = [verdict.violations, verdict.lost, verdict.double, verdict.undecided];
    tally.violations += counts.iter().sum::<usize>() + verdict.unexplained + ran.violations.len();
    Ok(())
}
