//! The commands `ci`, `setup` and `release-check`, which all work on the table in [`steps`].
//!
//! A failed step does not stop the others, so one run shows everything that needs repair.

mod commit;
mod plan;
pub(crate) mod release;
mod runner;
mod selection;
mod step;
mod steps;

use std::path::Path;

use crate::setup;
use commit::Commit;
use plan::Plan;
use runner::{Outcome, Runner};
use selection::Selection;
use step::{Lane, Step, When};
use steps::STEPS;

/// Runs the steps that these arguments select, and returns whether none failed.
pub(crate) fn run(root: &Path, arguments: &[&str]) -> Result<bool, String> {
    let selection = Selection::parse(arguments)?;
    let commit = Commit::read(root)?;
    let changed = commit.changed_files(root, selection.since.as_deref())?;
    let Selection { spent, setup, list, .. } = selection;
    let plan = Plan { selection, day: commit.day(), changed };
    let required = plan.required();

    if list {
        let optional = plan.optional(spent + plan::usual_time(&required));
        required.iter().chain(&optional).for_each(|step| println!("{}", step.name));
        return Ok(true);
    }

    let runner = Runner::new(root, &commit)?;
    let run_part = |steps: &[&Step]| {
        run_steps(&runner, steps, || {
            // A step whose tools are missing fails, so the run can go on.
            if setup && let Err(why) = install_tools_of(root, steps) {
                eprintln!("setup: {why}");
            }
        });
    };
    run_part(&required);
    let optional = plan.optional(spent + runner.elapsed());
    run_part(&optional);

    let finished = runner.summarize();
    for line in plan.left_out(&[required, optional].concat()) {
        println!("{line}");
    }
    Ok(!finished.iter().any(|step| matches!(step.outcome, Outcome::Failed(_))))
}

/// Installs the tools of the named steps, or of all steps, as far as this machine can run them.
pub(crate) fn install_tools(root: &Path, step_names: &[&str]) -> Result<(), String> {
    let mut chosen = selection::find_all(step_names)?;
    if chosen.is_empty() {
        chosen.extend(STEPS);
    }
    install_tools_of(root, &chosen)?;
    println!("setup: the tools are installed");
    Ok(())
}

fn install_tools_of(root: &Path, steps: &[&Step]) -> Result<(), String> {
    let mut toolsets = Vec::new();
    for step in steps {
        match step.unmet_need(root) {
            Some(need) => println!("setup skips the step {}, which needs {need}", step.name),
            None => toolsets.extend(step.tools),
        }
    }
    setup::install(root, &toolsets)
}

/// Prints what `ci --all` checks in addition to the basic tests.
pub(crate) fn print_other_steps() {
    let is_other = |step: &&Step| step.lane != Lane::First && step.when != When::Release;
    for step in STEPS.iter().filter(is_other) {
        println!("  {:<18} {}", step.name, step.about);
    }
}

/// Runs the steps in their lanes. `setup` runs before all steps that need tools.
fn run_steps(runner: &Runner, steps: &[&Step], setup: impl FnOnce()) {
    let run_lane = |lane| {
        steps.iter().filter(|step| step.lane == lane).for_each(|step| runner.run(step));
    };

    std::thread::scope(|scope| {
        // Setup mostly waits for downloads, so the build runs beside it.
        let first = scope.spawn(|| run_lane(Lane::First));
        setup();
        scope.spawn(|| run_lane(Lane::Lints));
        first.join().expect("a step reports its failure as its outcome");

        scope.spawn(|| run_lane(Lane::Simulations));
        run_lane(Lane::Clusters);
    });
}

fn names(steps: &[&Step]) -> String {
    steps.iter().map(|step| step.name).collect::<Vec<_>>().join(" ")
}
