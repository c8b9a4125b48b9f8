//! Runs CI steps side by side, keeps their output in `target/ci`, and reports their results.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::commit::Commit;
use super::step::Step;
use crate::builds::Build;
use crate::{cargo, metadata, setup};

/// The number of output lines shown after a step has passed, and after one has failed.
const LINES_SHOWN: (usize, usize) = (5, 300);

/// The seeds change with the day of the commit, by more than CI simulates.
const SEEDS_PER_DAY: u64 = 100;

/// The exit code of `timeout` when the time is up.
const TIMED_OUT: i32 = 124;

/// A step prints this if the machine can run only a part of it.
const NOT_TESTED: &str = "NOT TESTED";

/// How a step ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Passed,
    Failed(String),
    /// The machine cannot run the step, or a part of it.
    Skipped(String),
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Passed => write!(f, "ok"),
            Self::Failed(why) => write!(f, "FAILED: {why}"),
            Self::Skipped(why) => write!(f, "**** {why} ****"),
        }
    }
}

/// A finished step.
pub(super) struct Finished {
    pub outcome: Outcome,
    name: &'static str,
    /// Since the start of the run.
    started: Duration,
    took: Duration,
}

/// Runs steps from any number of threads.
pub(super) struct Runner {
    root: PathBuf,
    logs: PathBuf,
    /// A folder that has a file for each step whose last run passed.
    records: Option<PathBuf>,
    environment: Vec<(&'static str, String)>,
    start: Instant,
    /// Also keeps the reports of two steps from interleaving.
    finished: Mutex<Vec<Finished>>,
}

impl Runner {
    pub(super) fn new(root: &Path, commit: &Commit) -> Result<Self, String> {
        let environment = vec![
            ("PATH", setup::search_path(root)),
            ("BIN", Build::Optimized.folder(root)?.display().to_string()),
            ("SEED", (commit.day() * SEEDS_PER_DAY).to_string()),
            ("TURN", commit.number.clone()),
        ];
        Self::with(root, metadata::target_directory(root)?.join("ci"), environment)
    }

    fn with(
        root: &Path,
        logs: PathBuf,
        environment: Vec<(&'static str, String)>,
    ) -> Result<Self, String> {
        fs::create_dir_all(&logs).map_err(|error| format!("create {}: {error}", logs.display()))?;
        let root = root.to_owned();
        let start = Instant::now();
        Ok(Self { root, logs, records: None, environment, start, finished: Mutex::default() })
    }

    /// Keeps the output of each step that passes in this folder, under the step's name.
    pub(super) fn recording_in(self, folder: &Path) -> Self {
        Self { records: Some(folder.to_owned()), ..self }
    }

    /// Returns the time since the run began.
    pub(super) fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Runs a step to its end, and prints its result and the end of its output.
    pub(super) fn run(&self, step: &Step) {
        let name = step.name;
        let started = self.start.elapsed();
        let log = self.logs.join(format!("{name}.log"));
        println!("[{:>5}s] {name}: started; output in {}", started.as_secs(), log.display());
        let outcome = self.execute_and_record(step, &log);
        let outcome = outcome.unwrap_or_else(|error| Outcome::Failed(error.to_string()));
        let now = self.start.elapsed();

        let output = read_text(&log).unwrap_or_default();
        let shown =
            if matches!(outcome, Outcome::Failed(_)) { LINES_SHOWN.1 } else { LINES_SHOWN.0 };
        let mut finished = self.finished.lock().unwrap_or_else(PoisonError::into_inner);
        println!("[{:>5}s] {name}: {outcome}", now.as_secs());
        for line in output.lines().skip(output.lines().count().saturating_sub(shown)) {
            println!("    {line}");
        }
        finished.push(Finished { name, started, took: now - started, outcome });
    }

    fn execute_and_record(&self, step: &Step, log: &Path) -> io::Result<Outcome> {
        let Some(records) = &self.records else { return self.execute(step, log) };
        let record = records.join(step.name);
        if record.exists() {
            fs::remove_file(&record)?;
        }

        let outcome = self.execute(step, log)?;
        if outcome == Outcome::Passed {
            fs::copy(log, record)?;
        }
        Ok(outcome)
    }

    fn execute(&self, step: &Step, log: &Path) -> io::Result<Outcome> {
        let output = File::create(log)?;
        if let Some(need) = step.unmet_need(&self.root) {
            return Ok(Outcome::Skipped(format!("{NOT_TESTED}: it needs {need}")));
        }
        setup::require(&self.root, step.tools).map_err(io::Error::other)?;

        // With `--foreground`, Ctrl-C reaches the step. With `exec`, the timeout's signal does.
        let mut shell = cargo::command(&self.root, "timeout");
        shell.args(["--foreground", &format!("{}m", step.timeout_minutes)]);
        shell.args(["sh", "-c", &format!("exec {}", step.command)]);
        shell.envs(self.environment.iter().cloned()).stdin(Stdio::null());
        let status = shell.stdout(output.try_clone()?).stderr(output).status()?;

        Ok(match status.code() {
            Some(0) => match read_text(log)?.lines().find(|line| line.contains(NOT_TESTED)) {
                Some(line) => Outcome::Skipped(line.trim_matches(['*', ' ']).to_owned()),
                None => Outcome::Passed,
            },
            Some(TIMED_OUT) => {
                Outcome::Failed(format!("timeout after {} min", step.timeout_minutes))
            }
            _ => Outcome::Failed(status.to_string()),
        })
    }

    /// Prints a table of all steps, and returns them.
    pub(super) fn summarize(self) -> Vec<Finished> {
        let mut finished = self.finished.into_inner().unwrap_or_else(PoisonError::into_inner);
        finished.sort_by_key(|step| step.started);

        println!("\nstep                start  seconds  result");
        for Finished { name, started, took, outcome } in &finished {
            println!("{name:<18} {:>6} {:>8}  {outcome}", started.as_secs(), took.as_secs());
        }
        println!("all steps took {} s", self.start.elapsed().as_secs());
        finished
    }
}

fn read_text(path: &Path) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&fs::read(path)?).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ci::step::{Lane, Need};

    #[test]
    fn only_a_step_that_ran_whole_and_succeeded_is_recorded_as_passed() {
        let folder = std::env::temp_dir().join(format!("rdb-ci-test-{}", std::process::id()));
        let run = |command, probe| {
            let environment = vec![("SEED", "7".to_owned())];
            let runner = Runner::with(&folder, folder.clone(), environment).unwrap();
            let runner = runner.recording_in(&folder);
            runner.run(&Step::new(Lane::First, "one", command).needing(Need { what: "x", probe }));
            (runner.summarize().remove(0).outcome, fs::read_to_string(folder.join("one")).ok())
        };

        assert_eq!(run("echo $SEED", "true"), (Outcome::Passed, Some("7\n".to_owned())));
        assert!(matches!(run("false", "true"), (Outcome::Failed(_), None)));
        assert!(matches!(run("false", "false"), (Outcome::Skipped(_), None)));
        assert!(matches!(run("echo a part is NOT TESTED", "true"), (Outcome::Skipped(_), None)));
        fs::remove_dir_all(folder).unwrap();
    }
}
