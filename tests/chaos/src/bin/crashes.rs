//! Kills nodes at every crash point, and judges what clients saw.
//!
//! Needs an `rdb` with failpoints; `cargo xtask crashes` builds it.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "its output is what it is for")]

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use chaos::deaths::{self, Died};
use chaos::evidence;
use chaos::moment::Moment;
use chaos::stand::Stand;
use clap::Parser;
use oracle::{Limits, Tally as Counts, judge};
use tests::program;

/// Clusters for a moment that does not come, for each round. Who founds and who leads is
/// not for the plan to say; the later clusters are only for what is left, some 10 s each.
const CLUSTERS_PER_ROUND: u64 = 8;

/// Kills nodes at every crash point, and judges what clients saw.
#[derive(Debug, Parser)]
struct Args {
    /// How often every point must come, in each of its scenes.
    #[arg(long, default_value_t = 1)]
    rounds: u64,
    /// Decides order, victims and visits.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Only these points, or these in one scene: `tail-cut`, `file-renamed/snapshot`.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Keeps what a cluster that was not clean leaves behind in this folder.
    #[arg(long, default_value = "target/crashes")]
    evidence: PathBuf,
}

/// What all clusters came to.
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
        eprintln!("crashes: no point is called {:?}", args.only);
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
        println!("violation: not seen often enough: {}", named(&left));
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

/// A few moments by name, many by number.
fn named(moments: &[Moment]) -> String {
    if moments.len() > 5 {
        return format!("{} moments", moments.len());
    }
    let names: Vec<_> = moments.iter().map(ToString::to_string).collect();
    names.join(", ")
}

/// One cluster, from its founding to its verdict.
async fn one(
    args: &Args,
    seed: u64,
    moments: &[Moment],
    start: Instant,
    tally: &mut Tally,
) -> Result<(), String> {
    let plan = deaths::plan(seed);
    let root = tempfile::Builder::new().prefix("rdb-crashes-").tempdir();
    let root = root.map_err(|error| format!("make a directory: {error}"))?;
    let stand = Stand::make(&plan, root.path())?;
    let say = |text: &str| eprintln!("crashes: {:>6.1}s {text}", start.elapsed().as_secs_f64());
    say(&format!("seed {seed}: {}", named(moments)));
    let Died { ran, hits, relapses } = match deaths::run(&plan, &stand, moments, say).await {
        Ok(died) => died,
        Err(why) => {
            let kept = root.keep();
            return Err(format!("not founded: {why}; see the logs in {}", kept.display()));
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
            Ok(kept) => eprintln!("crashes: evidence is in {}", kept.display()),
            Err(why) => eprintln!("crashes: evidence is lost: {why}"),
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
