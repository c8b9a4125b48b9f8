//! Runs CI steps side by side, keeps their output in `target/ci`, and reports their results.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::{cargo, metadata, setup};

/// The number of output lines shown after a step has passed, and after one has failed.
const LINES_SHOWN: (usize, usize) = (5, 300);

/// The seeds change with the day of the commit, by as many as CI simulates. So CI keeps trying new
/// ones, and the fix for a failure meets the same seeds again.
const SEEDS_PER_DAY: u64 = 100;

/// The exit code of `timeout` when the time is up.
const TIMED_OUT: i32 = 124;

/// One shell command.
#[derive(Debug)]
pub(super) struct Step {
    pub name: &'static str,
    command: &'static str,
    /// A step that takes longer is taken to hang, and fails.
    timeout_minutes: u32,
    environment: &'static [(&'static str, &'static str)],
    /// What the machine must have, and a command that succeeds if it does.
    needs: Option<(&'static str, &'static str)>,
}

impl Step {
    pub(super) const fn new(
        name: &'static str,
        command: &'static str,
        timeout_minutes: u32,
    ) -> Self {
        Self { name, command, timeout_minutes, environment: &[], needs: None }
    }

    pub(super) const fn with_environment(self, environment: &'static [(&str, &str)]) -> Self {
        Self { environment, ..self }
    }

    /// Skips the step, with a warning, on a machine where `probe` fails.
    pub(super) const fn needing(self, what: &'static str, probe: &'static str) -> Self {
        Self { needs: Some((what, probe)), ..self }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Passed,
    Failed(String),
    /// The machine lacks this.
    Skipped(&'static str),
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Passed => write!(f, "ok"),
            Self::Failed(why) => write!(f, "FAILED: {why}"),
            Self::Skipped(what) => write!(f, "**** NOT TESTED: it needs {what} ****"),
        }
    }
}

/// A finished step.
struct Finished {
    name: &'static str,
    /// Since the start of the run.
    started: Duration,
    took: Duration,
    outcome: Outcome,
}

/// Runs steps from any number of threads.
pub(super) struct Runner {
    root: PathBuf,
    logs: PathBuf,
    environment: Vec<(&'static str, String)>,
    start: Instant,
    /// Also keeps the reports of two steps from interleaving.
    finished: Mutex<Vec<Finished>>,
}

impl Runner {
    pub(super) fn new(root: &Path) -> Result<Self, String> {
        let target = metadata::target_directory(root)?;
        let committed_at = git(root, &["log", "-1", "--format=%ct"])?.parse::<u64>();
        let day = committed_at.map_err(|error| format!("the commit's time: {error}"))? / 86_400;
        let environment = vec![
            ("PATH", setup::search_path(root)),
            ("BIN", target.join("debug").display().to_string()),
            ("SEED", (day * SEEDS_PER_DAY).to_string()),
            ("TURN", git(root, &["rev-list", "--count", "HEAD"])?),
        ];
        Self::with(root, target.join("ci"), environment)
    }

    fn with(
        root: &Path,
        logs: PathBuf,
        environment: Vec<(&'static str, String)>,
    ) -> Result<Self, String> {
        fs::create_dir_all(&logs).map_err(|error| format!("create {}: {error}", logs.display()))?;
        let (root, start) = (root.to_owned(), Instant::now());
        Ok(Self { root, logs, environment, start, finished: Mutex::default() })
    }

    /// Runs a step to its end, and prints its result and the end of its output.
    pub(super) fn run(&self, step: &Step) {
        let (name, started) = (step.name, self.start.elapsed());
        let log = self.logs.join(format!("{name}.log"));
        println!("[{:>5}s] {name}: started; output in {}", started.as_secs(), log.display());
        let outcome = self.execute(step, &log);
        let outcome = outcome.unwrap_or_else(|error| Outcome::Failed(error.to_string()));
        let now = self.start.elapsed();

        let output = fs::read(&log).unwrap_or_default();
        let output = String::from_utf8_lossy(&output);
        let shown = if outcome == Outcome::Passed { LINES_SHOWN.0 } else { LINES_SHOWN.1 };
        let mut finished = self.finished.lock().unwrap_or_else(PoisonError::into_inner);
        println!("[{:>5}s] {name}: {outcome}", now.as_secs());
        for line in output.lines().skip(output.lines().count().saturating_sub(shown)) {
            println!("    {line}");
        }
        finished.push(Finished { name, started, took: now - started, outcome });
    }

    fn execute(&self, step: &Step, log: &Path) -> io::Result<Outcome> {
        let log = File::create(log)?;
        let shell = |line: &str| {
            // With `--foreground`, Ctrl-C reaches the step.
            let mut shell = cargo::command(&self.root, "timeout");
            shell.args(["--foreground", &format!("{}m", step.timeout_minutes)]);
            shell.args(["sh", "-c", line]);
            shell.envs(self.environment.iter().cloned()).envs(step.environment.iter().copied());
            shell.stdin(Stdio::null());
            shell.stdout(log.try_clone()?).stderr(log.try_clone()?).status()
        };
        if let Some((what, probe)) = step.needs
            && !shell(probe)?.success()
        {
            return Ok(Outcome::Skipped(what));
        }
        // With `exec`, the timeout's signal reaches the program and not just the shell.
        let status = shell(&format!("exec {}", step.command))?;
        Ok(match status.code() {
            Some(0) => Outcome::Passed,
            Some(TIMED_OUT) => {
                Outcome::Failed(format!("timeout after {} min", step.timeout_minutes))
            }
            _ => Outcome::Failed(status.to_string()),
        })
    }

    /// Prints a table of all steps, and returns whether none failed.
    pub(super) fn summarize(self) -> bool {
        let mut finished = self.finished.into_inner().unwrap_or_else(PoisonError::into_inner);
        finished.sort_by_key(|step| step.started);
        println!("\nstep        start  seconds  result");
        for Finished { name, started, took, outcome } in &finished {
            println!("{name:<10} {:>6} {:>8}  {outcome}", started.as_secs(), took.as_secs());
        }
        println!("all steps took {} s", self.start.elapsed().as_secs());
        !finished.iter().any(|step| matches!(step.outcome, Outcome::Failed(_)))
    }
}

fn git(root: &Path, arguments: &[&str]) -> Result<String, String> {
    let output = cargo::command(root, "git").args(arguments).output();
    let output = output.map_err(|error| format!("start git: {error}"))?;
    if !output.status.success() {
        return Err(format!("git: {}", String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_step_fails_the_run_and_a_skipped_one_does_not() {
        let folder = std::env::temp_dir().join(format!("rdb-ci-test-{}", std::process::id()));
        let run = |steps: &[Step]| {
            let environment = vec![("SEED", "7".to_owned())];
            let runner = Runner::with(&folder, folder.clone(), environment).unwrap();
            steps.iter().for_each(|step| runner.run(step));
            runner.summarize()
        };
        let echo = || Step::new("echo", "echo $SEED", 1).needing("truth", "true");
        assert!(run(&[Step::new("fail", "false", 1).needing("luck", "false"), echo()]));
        fs::remove_file(folder.join("echo.log")).unwrap();
        assert!(!run(&[Step::new("fail", "false", 1), echo()]));
        assert_eq!(fs::read_to_string(folder.join("echo.log")).unwrap(), "7\n");
        fs::remove_dir_all(folder).unwrap();
    }
}
