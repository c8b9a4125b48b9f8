//! Runs simulated clusters: one seed, or many, each in a process of its own.

#![allow(clippy::print_stderr, reason = "usage and build errors go to stderr")]
#![allow(clippy::print_stdout, reason = "--list-scenarios prints to stdout")]

use std::path::PathBuf;
use std::process::ExitCode;
use std::thread::available_parallelism;

use clap::Parser;
use sim::many::Many;
use sim::one::One;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs a simulated cluster under faults, and checks what its clients observed.
#[derive(Debug, Parser)]
struct Args {
    /// Runs the scenario with this name.
    #[arg(long, conflicts_with_all = ["seeds", "ticks"])]
    scenario: Option<String>,
    /// Lists the scenarios, each with a description.
    #[arg(long, exclusive = true)]
    list_scenarios: bool,
    /// The seed that determines the whole run.
    #[arg(long, default_value_t = 1, conflicts_with = "seeds")]
    seed: u64,
    /// Milliseconds of simulated time during which faults are injected.
    #[arg(long, default_value_t = 30_000)]
    ticks: u32,
    /// Switches the remedies off when the lasting fault begins, and prints what was served.
    #[arg(long, conflicts_with_all = ["seeds", "scenario"])]
    twin: bool,
    /// Writes the history to this file.
    #[arg(long, conflicts_with = "seeds")]
    history: Option<PathBuf>,
    /// Writes the trace, which is identical in every run of a seed, to this file.
    #[arg(long, conflicts_with = "seeds")]
    trace: Option<PathBuf>,
    /// Prints the nodes' logs, with a filter such as `info` or `raft=debug`.
    #[arg(long, conflicts_with = "seeds")]
    log: Option<String>,
    /// Runs all regression seeds, then this many new ones.
    #[arg(long)]
    seeds: Option<u32>,
    /// The first new seed. By default it is chosen at random and printed.
    #[arg(long, requires = "seeds")]
    base: Option<u64>,
    /// The number of parallel processes. Defaults to the number of CPUs.
    #[arg(long, requires = "seeds")]
    jobs: Option<usize>,
    /// Continues after a failure.
    #[arg(long, requires = "seeds")]
    keep_going: bool,
    /// The directory for the histories and output of failed runs.
    #[arg(long, requires = "seeds", default_value = "target/sim")]
    keep: PathBuf,
}

fn main() -> ExitCode {
    let args = Args::parse();
    if !cfg!(tokio_unstable) {
        eprintln!("sim: add `--cfg tokio_unstable` to RUSTFLAGS, or run this with `cargo xtask`");
        return ExitCode::FAILURE;
    }
    if args.list_scenarios {
        for scenario in sim::scenario::all() {
            println!("{:<32}  {}", scenario.name, scenario.description);
        }
        return ExitCode::SUCCESS;
    }
    let scenario = match args.scenario.as_deref().map(|name| (name, sim::scenario::find(name))) {
        Some((name, None)) => {
            eprintln!("sim: unknown scenario {name}; see --list-scenarios");
            return ExitCode::FAILURE;
        }
        found => found.and_then(|(_, scenario)| scenario),
    };
    let Args { seed, ticks, twin: is_twin, history, trace, log, .. } = args;
    let is_clean = match args.seeds {
        None => One { scenario, seed, ticks, is_twin, history, trace, log }.run(),
        Some(seeds) => {
            let cpus = || available_parallelism().map_or(1, usize::from);
            let many = Many {
                seeds,
                base: args.base.unwrap_or_else(|| u64::from(rand::random::<u32>())),
                ticks,
                jobs: args.jobs.unwrap_or_else(cpus),
                keep_going: args.keep_going,
                keep: args.keep,
            };
            many.run()
        }
    };
    if is_clean { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
