//! Runs one seed in this process and prints the result.

#![allow(clippy::print_stdout, reason = "the simulator reports on stdout")]

use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use api::ShardSet;
use api::collection::Layout;
use oracle::{History, Kind, Limits, Tally, Verdict, check_history};
use tracing_subscriber::fmt::format;
use tracing_subscriber::fmt::time::FormatTime;

use crate::faults::ZONE_LOSSES;
use crate::frontend::COLLECTION;
use crate::plan::Plan;
use crate::run::{self, RunResult};
use crate::scenario::Scenario;
use crate::{trace, twin};

/// Never reached. The step limit bounds a search instead, so verdicts do not depend on CPU load.
const SEARCH_MAX: Duration = Duration::from_secs(3_600);

/// The options of one run. A thread can execute only one run.
#[derive(Debug)]
pub struct One {
    /// The scenario to run, or `None` for a random run.
    pub scenario: Option<&'static Scenario>,
    /// The seed that determines the whole run.
    pub seed: u64,
    /// Milliseconds of fault injection.
    pub ticks: u32,
    /// Whether this is the twin of another run.
    pub is_twin: bool,
    /// Where the history is kept.
    pub history: Option<PathBuf>,
    /// Where the trace is kept.
    pub trace: Option<PathBuf>,
    /// The filter for the nodes' logs.
    pub log: Option<String>,
}

impl One {
    /// Executes the run and prints the result. Returns whether it was clean.
    pub fn run(&self) -> bool {
        if let Some(filter) = &self.log {
            let log = tracing_subscriber::fmt().with_env_filter(filter).with_timer(SimTime);
            log.with_writer(io::stderr).with_ansi(false).init();
        }
        let data = data_folder();
        let plan = Plan::new(self.seed, self.ticks);
        if self.is_twin {
            let served = run::run_twin(&plan, data.path());
            return served.inspect(|served| println!("{}", twin::line(served))).is_some();
        }

        let start = Instant::now();
        let mut result = match self.scenario {
            Some(scenario) => scenario.run(self.seed, data.path()),
            None => run::run(&plan, data.path()),
        };
        let took = start.elapsed();
        if let Some(served) = &result.served {
            result.violations.extend(twin::compare(self.seed, self.ticks, served));
        }
        self.report(result, took)
    }

    fn report(&self, result: RunResult, took: Duration) -> bool {
        if let Some(path) = &self.history {
            result.history.save(path).expect("write the history");
        }
        if let Some(path) = &self.trace {
            fs::write(path, result.trace.join("\n") + "\n").expect("write the trace");
        }
        let limits = Limits { time_max: SEARCH_MAX, ..Limits::default() };
        let verdict = check_history(&result.history, &limits);
        for finding in &verdict.shown {
            println!("finding: {finding}");
        }
        for violation in &result.violations {
            println!("violation: {violation}");
        }
        let installed = Tally::of_faults(&result.history);
        println!("installed: {installed}");
        let zone_losses: u64 = ZONE_LOSSES.iter().map(|kind| installed.get(kind)).sum();
        let ticks = result.simulated.as_millis();
        let per_second = ticks * 1000 / took.as_millis().max(1);
        let trace = trace::digest(&result.trace);
        let broken = result.violations.len();
        let is_excused = !result.shards_with_losses.is_empty()
            && follows_from_a_loss(&verdict)
            && is_clean_outside(result.history, result.shards_with_losses, &limits);
        if is_excused {
            println!("excused: health says that acknowledged writes may be lost");
        }
        let is_clean = result.violations.is_empty() && (verdict.is_clean() || is_excused);
        if let Some(Scenario { name, .. }) = self.scenario
            && !is_clean
        {
            let seed = self.seed;
            println!("to reproduce: cargo xtask sim --scenario {name} --seed {seed} --log info");
        }
        let what = self.scenario.map_or("sim:".to_owned(), |it| format!("scenario: {}", it.name));
        println!(
            "{what} seed={} ticks={ticks} per_second={per_second} {verdict} broken={broken} \
             zone_losses={zone_losses} trace={trace:016x}",
            self.seed
        );
        is_clean
    }
}

fn data_folder() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
    let data = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    data.expect("make a directory for the nodes")
}

/// Whether lost writes can explain all findings. Replicas must end equal even then.
fn follows_from_a_loss(verdict: &Verdict) -> bool {
    verdict.shown.iter().all(|finding| {
        finding.kind != Kind::Unexplained && !["convergence", "coverage"].contains(&finding.checker)
    })
}

/// Whether the rows of all other shards are free of findings. The coordination workload has none,
/// because its checks span all shards.
fn is_clean_outside(mut history: History, excused: ShardSet, limits: &Limits) -> bool {
    let is_excused = |key: &str| excused.contains(Layout::Hashed.shard(COLLECTION, key.as_bytes()));
    history.operations.retain(|recorded| !is_excused(&recorded.operation.key));
    history.exchanges.clear();

    // The rest of a history need not meet the plan.
    check_history(&history, limits).shown.iter().all(|finding| finding.checker == "coverage")
}

/// Timestamps the nodes' logs with simulated time.
struct SimTime;

impl FormatTime for SimTime {
    fn format_time(&self, w: &mut format::Writer<'_>) -> fmt::Result {
        write!(w, "{:>9.3?}", turmoil::sim_elapsed().unwrap_or_default())
    }
}
