//! The commands `ci`, `setup` and `release-check`, which all work on the table in [`steps`].
//!
//! A failed step does not stop the others, so one run shows everything that needs repair.

mod commit;
pub(crate) mod release;
mod runner;
mod selection;
mod step;
mod steps;

use std::path::Path;

use crate::setup;
use commit::Commit;
use runner::{Finished, Outcome, Runner};
use selection::Selection;
use step::{Lane, Step, When};
use steps::STEPS;

/// Runs the steps that these arguments select, and returns whether none failed.
pub(crate) fn run(root: &Path, arguments: &[&str]) -> Result<bool, String> {
    let selection = Selection::parse(arguments)?;
    let commit = Commit::read(root)?;
    let changed = commit.changed_files(root, selection.since.as_deref())?;
    let chosen = selection.steps(commit.day(), &changed);
    if selection.list {
        chosen.iter().for_each(|step| println!("{}", step.name));
        return Ok(true);
    }

    let runner = Runner::new(root, &commit)?.starting_within(selection.start_within);
    let finished = run_steps(runner, &chosen);
    let waiting = STEPS.iter().filter(|step| step.takes_turns());
    let waiting: Vec<_> = waiting.filter(|step| !chosen.contains(step)).collect();
    if selection.named.is_empty() && !waiting.is_empty() {
        println!("not in this run: {}; `--all` adds them", names(&waiting));
    }
    Ok(!finished.iter().any(|step| matches!(step.outcome, Outcome::Failed(_))))
}

/// Installs the tools of the named steps, or of all steps, as far as this machine can run them.
pub(crate) fn install_tools(root: &Path, step_names: &[&str]) -> Result<(), String> {
    let mut chosen = selection::find_all(step_names)?;
    if chosen.is_empty() {
        chosen.extend(STEPS);
    }

    let mut toolsets = Vec::new();
    for step in chosen {
        match step.unmet_need(root) {
            Some(need) => println!("setup skips the step {}, which needs {need}", step.name),
            None => toolsets.extend(step.tools),
        }
    }
    setup::install(root, &toolsets)?;
    println!("setup: the tools are installed");
    Ok(())
}

/// Prints what `ci --all` checks in addition to the basic tests.
pub(crate) fn print_other_steps() {
    let is_other = |step: &&Step| step.lane != Lane::First && step.when != When::Release;
    for step in STEPS.iter().filter(is_other) {
        println!("  {:<18} {}", step.name, step.about);
    }
}

/// Runs the steps in their lanes, and prints a table of their results.
fn run_steps(runner: Runner, steps: &[&Step]) -> Vec<Finished> {
    let run_lane = |lane| {
        let mut steps: Vec<_> = steps.iter().filter(|step| step.lane == lane).collect();
        // The steps of every run go first, because the others may run out of time.
        steps.sort_by_key(|step| step.takes_turns());
        steps.into_iter().for_each(|step| runner.run(step));
    };

    run_lane(Lane::First);
    std::thread::scope(|scope| {
        scope.spawn(|| run_lane(Lane::Lints));
        scope.spawn(|| run_lane(Lane::Simulations));
        run_lane(Lane::Clusters);
    });
    runner.summarize()
}

fn names(steps: &[&Step]) -> String {
    steps.iter().map(|step| step.name).collect::<Vec<_>>().join(" ")
}
