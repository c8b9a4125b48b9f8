//! The command `release-check`, which requires every step to pass on one commit.
//!
//! It takes hours, so it records each step that passes, and a later run continues with the others.

use std::fs;
use std::path::Path;

use super::commit::Commit;
use super::runner::{Outcome, Runner};
use super::step::Step;
use super::steps::STEPS;
use super::{names, run_steps, selection};
use crate::metadata;

/// Runs the named steps, or all that remain. Returns whether they passed and none was skipped.
pub(crate) fn check(root: &Path, step_names: &[&str]) -> Result<bool, String> {
    let named = selection::find_all(step_names)?;
    let commit = Commit::read(root)?;
    if commit.is_modified {
        return Err("the working tree has changes; commit or remove them first".to_owned());
    }
    let records = metadata::target_directory(root)?.join("release-check").join(&commit.id);
    let cannot_write = |error| format!("write to {}: {error}", records.display());
    fs::create_dir_all(&records).map_err(cannot_write)?;

    let chosen = if named.is_empty() { remaining(&records) } else { named };
    let runner = Runner::new(root, &commit)?.recording_in(&records);
    run_steps(&runner, &selection::with_build(&chosen), || ());
    let finished = runner.summarize();

    let afterwards = Commit::read(root)?;
    if afterwards.is_modified || afterwards.id != commit.id {
        fs::remove_dir_all(&records).map_err(cannot_write)?;
        return Err("the working tree changed meanwhile, so the results do not count".to_owned());
    }
    match remaining(&records).as_slice() {
        [] => println!("release-check: every step has passed on {}", commit.id),
        steps => println!("release-check: NOT COMPLETE; these must still pass: {}", names(steps)),
    }
    Ok(finished.iter().all(|step| step.outcome == Outcome::Passed))
}

fn remaining(records: &Path) -> Vec<&'static Step> {
    STEPS.iter().filter(|step| !records.join(step.name).exists()).collect()
}
