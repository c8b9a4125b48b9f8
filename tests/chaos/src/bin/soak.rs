//! Runs everything that is left to chance, again and again, and adds up what came of it.
//!
//! One after the other: five real nodes and their clients need all processors that a
//! small machine has. Each run is a process of its own with a new seed; what it says is
//! kept. Sums are told after every round, so that one that is cut short has some, too.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "its output is what it is for")]

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Instant;

use clap::Parser;
use oracle::Tally;

/// What the last lines of all runs count alike.
const COUNTED: [&str; 7] =
    ["ops", "violations", "lost", "double", "undecided", "unexplained", "broken"];

/// What a round runs.
const PROGRAMS: [&str; 3] = ["sim", "chaos", "crashes"];

/// Runs simulations, chaos and crashes, each many times with new seeds.
#[derive(Debug, Parser)]
struct Args {
    /// How often each is run.
    #[arg(long, default_value_t = 20)]
    rounds: u32,
    /// Simulated clusters in a round.
    #[arg(long, default_value_t = 100)]
    seeds: u32,
    /// Seconds of chaos in a round.
    #[arg(long, default_value_t = 300)]
    seconds: u64,
    /// Where outputs and evidence are kept.
    #[arg(long, default_value = "target/soak")]
    keep: PathBuf,
}

/// What came of all rounds of one program.
#[derive(Debug, Default)]
struct Came {
    failed: u32,
    seconds: u64,
    counted: Tally,
    kinds: Tally,
}

fn main() -> ExitCode {
    let args = Args::parse();
    if let Err(error) = fs::create_dir_all(&args.keep) {
        eprintln!("soak: make {}: {error}", args.keep.display());
        return ExitCode::FAILURE;
    }
    let start = Instant::now();
    let mut sums: Vec<_> = PROGRAMS.map(|name| (name, Came::default())).into();
    for round in 1..=args.rounds {
        for (name, came) in &mut sums {
            came.note(&args, name, round);
        }
        tell(&sums, round, start);
    }
    let failed = sums.iter().any(|(_, came)| came.failed > 0);
    if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

/// What all rounds so far came to.
fn tell(sums: &[(&str, Came)], rounds: u32, start: Instant) {
    for (name, Came { failed, seconds, counted, kinds }) in sums {
        println!("{name}: faults: {kinds}");
        println!("{name}: rounds={rounds} failed={failed} seconds={seconds} {counted}");
    }
    let failed: u32 = sums.iter().map(|(_, came)| came.failed).sum();
    let ops: u64 = sums.iter().map(|(_, came)| came.counted.get("ops")).sum();
    let seconds = start.elapsed().as_secs();
    println!("soak: rounds={rounds} failed={failed} seconds={seconds} ops={ops}");
}

impl Args {
    /// A run of a program that lies beside this one.
    fn program(&self, name: &str, round: u32) -> Command {
        let own = std::env::current_exe().unwrap_or_default();
        let mut run = Command::new(own.parent().unwrap_or(Path::new("")).join(name));
        let kept = self.keep.join(format!("{name}-{round}"));
        let seconds = self.seconds.to_string();
        match name {
            "sim" => run.args(["--seeds", &self.seeds.to_string(), "--keep"]).arg(kept),
            "chaos" => {
                // The binary that this names has crash points in it, and is for crashes.
                run.env_remove(tests::binary::VARIABLE);
                run.args(["--replicas", if round.is_multiple_of(2) { "3" } else { "5" }]);
                run.args(["--seconds", &seconds, "--seed", &new_seed(), "--evidence"]).arg(kept)
            }
            _ => run.args(["--seed", &new_seed(), "--evidence"]).arg(kept),
        };
        run
    }
}

impl Came {
    /// Runs it to its end, and takes in what it says of itself.
    fn note(&mut self, args: &Args, name: &str, round: u32) {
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
        let said = Tally::read(last);
        for counted in COUNTED {
            self.counted.add(counted, said.get(counted));
        }
        for line in ["installed: ", "resharded: ", "faults: "] {
            self.kinds.add_all(&Tally::read(last_line(&text, line)));
        }
        if !clean {
            self.failed += 1;
            println!("FAILED: {name} in round {round}: see {}", output.display());
        }
        println!("[{round}/{}] {name}, {took} s: {last}", args.rounds);
    }
}

/// Whether it ended well, and all that it said.
fn run_to_end(mut run: Command, output: &Path) -> io::Result<(bool, String)> {
    let file = File::create(output)?;
    let status = run.stdout(file.try_clone()?).stderr(file).status()?;
    Ok((status.success(), fs::read_to_string(output)?))
}

/// What stands behind `start` in the last line that begins so.
fn last_line<'t>(text: &'t str, start: &str) -> &'t str {
    text.lines().rev().find_map(|line| line.strip_prefix(start)).unwrap_or_default()
}

fn new_seed() -> String {
    rand::random::<u32>().to_string()
}
