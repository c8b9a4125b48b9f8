//! Parses the arguments of `ci`, and finds steps by name.

use std::time::Duration;

use super::step::Step;
use super::steps::STEPS;

/// The arguments of `ci`.
#[derive(Debug, Default)]
pub(super) struct Selection {
    pub named: Vec<&'static Step>,
    pub skipped: Vec<&'static Step>,
    pub all: bool,
    /// The commit that the changed files are compared with.
    pub since: Option<String>,
    /// The part of the run's time that has passed before this command.
    pub spent: Duration,
    /// Installs the tools of the steps that run.
    pub setup: bool,
    /// Prints the steps instead of running them.
    pub list: bool,
}

impl Selection {
    /// Parses the arguments that `cargo xtask help` lists for `ci`.
    pub(super) fn parse(arguments: &[&str]) -> Result<Self, String> {
        let mut selection = Self::default();
        let mut arguments = arguments.iter().copied();
        while let Some(argument) = arguments.next() {
            match argument {
                "--all" => selection.all = true,
                "--list" => selection.list = true,
                "--setup" => selection.setup = true,
                "--skip" => selection.skipped.push(find(arguments.next().unwrap_or_default())?),
                "--since" => {
                    selection.since =
                        Some(arguments.next().ok_or("--since needs a commit")?.into());
                }
                "--spent" => {
                    let seconds = arguments.next().and_then(|text| text.parse().ok());
                    let seconds = seconds.ok_or("--spent needs a number of seconds")?;
                    selection.spent = Duration::from_secs(seconds);
                }
                name => selection.named.push(find(name)?),
            }
        }
        Ok(selection)
    }
}

/// Returns these steps in the table's order, and the step `build` if one of them needs it.
pub(super) fn with_build(chosen: &[&Step]) -> Vec<&'static Step> {
    let needs_build = chosen.iter().any(|step| step.needs_build());
    let is_included = |step: &&Step| chosen.contains(step) || (needs_build && step.name == "build");
    STEPS.iter().filter(is_included).collect()
}

/// Returns the steps with these names.
pub(super) fn find_all(names: &[&str]) -> Result<Vec<&'static Step>, String> {
    names.iter().map(|name| find(name)).collect()
}

fn find(name: &str) -> Result<&'static Step, String> {
    STEPS.iter().find(|step| step.name == name).ok_or_else(|| {
        let rows = STEPS.iter().map(|step| format!("  {:<18} {}", step.name, step.about));
        format!("no step `{name}`; the steps are:\n{}", rows.collect::<Vec<_>>().join("\n"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_step_is_rejected_with_the_list_of_steps() {
        for wrong in [&["clipy"][..], &["--skip"], &["--skip", "clipy"]] {
            assert!(Selection::parse(wrong).unwrap_err().contains("clippy"), "{wrong:?}");
        }
    }
}
