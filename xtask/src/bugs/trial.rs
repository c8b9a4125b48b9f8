//! Runs a test or simulation with an injected bug, then without it as a control.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::thread::{available_parallelism, sleep};
use std::time::{Duration, Instant};

use super::expected::{Expected, Layer, SCENARIO_SEEDS, UNITS};
use crate::builds::Build;

/// The environment variable that activates a bug.
const VARIABLE: &str = "RDB_INJECTED_BUG";

/// A run that takes longer is killed. In CI, it may get no CPU time during a whole cluster step.
const RUN_MAX: Duration = Duration::from_secs(30 * 60);

/// How often a running process is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The number of characters of a finding that are printed.
const SHOWN_CHARS: usize = 110;

/// What every trial needs.
pub(crate) struct Fixture {
    root: PathBuf,
    /// The folder for the output of the runs.
    kept: PathBuf,
}

impl Fixture {
    /// Creates the folder for the output.
    pub(crate) fn open(root: &Path) -> Result<Self, String> {
        let kept = root.join("target/bugs");
        fs::create_dir_all(&kept).map_err(|error| format!("make {}: {error}", kept.display()))?;
        Ok(Self { root: root.to_owned(), kept })
    }
}

/// A bug that was noticed.
pub(crate) struct Caught {
    /// The test or seed that caught the bug.
    pub after: String,
    /// The finding or panic message.
    pub by: String,
}

/// Tries a bug. The inner result says what caught it, or why it survived. The outer error means
/// that the trial could not run.
pub(crate) fn run(
    fixture: &Fixture,
    expected: &Expected,
) -> Result<Result<Caught, String>, String> {
    match &expected.layer {
        Layer::Sim { seeds, ticks } => {
            simulate(fixture, expected, *seeds, ["--ticks", &ticks.to_string()])
        }
        Layer::Scenario(name) => simulate(fixture, expected, SCENARIO_SEEDS, ["--scenario", name]),
        Layer::Test { target, name } => test(fixture, expected, *target, name),
    }
}

/// Runs seeds, one per CPU at a time, until one catches the bug.
fn simulate(
    fixture: &Fixture,
    expected: &Expected,
    seeds: u64,
    what: [&str; 2],
) -> Result<Result<Caught, String>, String> {
    let program = Build::Optimized.compile(&fixture.root, &["sim"])?.join("sim");
    let start = |seed: u64, bug: Option<&str>| {
        let mut command = Command::new(&program);
        command.args(["--seed", &seed.to_string()]).args(what);
        Run::start(command, fixture, &format!("{}-{seed}", expected.bug), bug)
    };

    let at_once = available_parallelism().map_or(1, usize::from);
    let mut others = Vec::new();
    let all: Vec<u64> = (1..=seeds).collect();
    for some in all.chunks(at_once) {
        let runs = some.iter().map(|seed| Ok((*seed, start(*seed, Some(expected.bug))?)));
        let runs = runs.collect::<Result<Vec<_>, String>>()?;
        for (seed, run) in runs {
            let Ended { failed, text } = run.wait()?;
            let by = findings(&text).into_iter().find(|finding| expected.is_meant(finding));
            match by {
                Some(by) if failed => {
                    let control = start(seed, None)?.wait()?;
                    if control.failed {
                        return Ok(Err(format!("seed {seed} fails without the bug")));
                    }
                    return Ok(Ok(Caught { after: format!("sim, seed {seed}"), by: shown(&by) }));
                }
                _ if failed => others.extend(findings(&text).into_iter().next()),
                _ => {}
            }
        }
    }

    let other =
        others.first().map_or_else(String::new, |finding| format!("; instead: {}", shown(finding)));
    Ok(Err(format!("no matching finding in {seeds} seeds{other}")))
}

/// Runs one test.
fn test(
    fixture: &Fixture,
    expected: &Expected,
    (crate_folder, target): (&str, &str),
    name: &str,
) -> Result<Result<Caught, String>, String> {
    let folder = fixture.root.join(crate_folder);
    let flag = if target == UNITS { "--lib".to_owned() } else { format!("--test={target}") };
    let executable = Build::Unoptimized.test_executable(&fixture.root, crate_folder, &flag)?;
    let run = |bug: Option<&str>| {
        let mut command = Command::new(&executable);
        command.args([name, "--exact"]).current_dir(&folder);
        Run::start(command, fixture, expected.bug, bug)?.wait()
    };
    let Ended { text, .. } = run(Some(expected.bug))?;
    if !text.contains("test result: FAILED. 0 passed; 1 failed") {
        return Ok(Err(format!("{name} does not fail")));
    }
    let by = findings(&text).into_iter().find(|finding| expected.is_meant(finding));
    let Some(by) = by else { return Ok(Err(format!("{name} fails for another reason"))) };
    let control = run(None)?;
    if control.failed || !control.text.contains("test result: ok. 1 passed") {
        return Ok(Err(format!("{name} fails without the bug")));
    }
    Ok(Ok(Caught { after: format!("{crate_folder} {name}"), by: shown(&by) }))
}

impl Expected {
    /// Whether the finding is one that this bug is expected to cause.
    fn is_meant(&self, finding: &str) -> bool {
        self.says.iter().any(|says| finding.contains(says))
    }
}

/// The beginning of a finding, which may be long.
fn shown(finding: &str) -> String {
    finding.chars().take(SHOWN_CHARS).collect()
}

/// Extracts findings, violations, and panics with their locations from a run's output.
fn findings(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if line.starts_with("finding: ") || line.starts_with("violation: ") {
            found.push(line.to_owned());
        } else if line.starts_with("thread '") && line.contains("panicked at ") {
            let place = line.split("panicked at ").nth(1).unwrap_or_default();
            found.push(format!("panic at {place} {}", lines.next().unwrap_or_default()));
        }
    }
    found
}

/// A process whose output is kept.
struct Run {
    child: Child,
    output: PathBuf,
    since: Instant,
}

/// A process that has ended.
struct Ended {
    failed: bool,
    text: String,
}

impl Run {
    fn start(
        mut command: Command,
        fixture: &Fixture,
        name: &str,
        bug: Option<&str>,
    ) -> Result<Self, String> {
        let suffix = if bug.is_some() { "active" } else { "control" };
        let output = fixture.kept.join(format!("{name}-{suffix}.out"));
        command.env_remove(VARIABLE).env("RUST_BACKTRACE", "0");
        command.envs(bug.map(|bug| (VARIABLE, bug)));
        let child =
            spawn(&mut command, &output).map_err(|error| format!("start a run: {error}"))?;
        Ok(Self { child, output, since: Instant::now() })
    }

    fn wait(mut self) -> Result<Ended, String> {
        let failed = |error: std::io::Error| format!("wait for a run: {error}");
        let status = loop {
            if let Some(status) = self.child.try_wait().map_err(failed)? {
                break status;
            }
            if self.since.elapsed() > RUN_MAX {
                self.child.kill().map_err(failed)?;
                break self.child.wait().map_err(failed)?;
            }
            sleep(POLL_INTERVAL);
        };
        let text = fs::read(&self.output).map_err(failed)?;
        let text = String::from_utf8_lossy(&text).into_owned();
        Ok(Ended { failed: !status.success(), text })
    }
}

fn spawn(command: &mut Command, output: &Path) -> std::io::Result<Child> {
    let file = File::create(output)?;
    command.stdout(file.try_clone()?).stderr(file).spawn()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_extracted_from_other_output() {
        let text = "INFO finding nothing\nfinding: wgl: row k\nviolation: group 1 stopped\n\
                    thread 'main' (7) panicked at wal/src/failing.rs:49:9:\nW6: asked again\n\
                    sim: seed=1 violations=3\n";
        assert_eq!(
            findings(text),
            [
                "finding: wgl: row k",
                "violation: group 1 stopped",
                "panic at wal/src/failing.rs:49:9: W6: asked again"
            ]
        );
    }
}
