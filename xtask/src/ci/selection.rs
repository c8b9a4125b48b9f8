//! Decides which steps a run of CI includes.

use std::time::Duration;

use super::step::{Step, TURNS, When};
use super::steps::STEPS;

/// The arguments of `ci`.
#[derive(Debug, Default)]
pub(super) struct Selection {
    pub named: Vec<&'static Step>,
    /// The commit that the changed files are compared with.
    pub since: Option<String>,
    /// Prints the steps instead of running them.
    pub list: bool,
    /// Steps that take turns do not start later than this.
    pub start_within: Option<Duration>,
    all: bool,
    skipped: Vec<&'static Step>,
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
                "--skip" => selection.skipped.push(find(arguments.next().unwrap_or_default())?),
                "--since" => {
                    selection.since =
                        Some(arguments.next().ok_or("--since needs a commit")?.into());
                }
                "--start-within" => {
                    let seconds = arguments.next().and_then(|text| text.parse().ok());
                    let seconds = seconds.ok_or("--start-within needs a number of seconds")?;
                    selection.start_within = Some(Duration::from_secs(seconds));
                }
                name => selection.named.push(find(name)?),
            }
        }
        Ok(selection)
    }

    /// Returns the steps for a commit of this day that changed these files.
    pub(super) fn steps(&self, day: u64, changed: &[String]) -> Vec<&'static Step> {
        let has_changed = |prefix: &&str| changed.iter().any(|path| path.starts_with(prefix));
        let is_due = |step: &&Step| match step.when {
            When::Always => true,
            When::InTurn { turn, paths } => {
                self.all || turn == day % TURNS || paths.iter().any(has_changed)
            }
            When::Release => false,
        };

        let mut chosen = self.named.clone();
        if self.all || chosen.is_empty() {
            chosen.extend(STEPS.iter().filter(is_due));
        }
        chosen = with_build(&chosen);
        chosen.retain(|step| !self.skipped.contains(step));
        chosen
    }
}

/// Returns these steps in the table's order, and the step `build` if one of them needs it.
pub(super) fn with_build(chosen: &[&Step]) -> Vec<&'static Step> {
    let needs_build = chosen.iter().any(|step| step.command.contains("$BIN"));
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
    use std::collections::BTreeSet;

    use super::*;

    fn names(line: &str, day: u64, changed: &str) -> BTreeSet<&'static str> {
        let arguments: Vec<_> = line.split_whitespace().collect();
        let steps = Selection::parse(&arguments).unwrap().steps(day, &[changed.to_owned()]);
        steps.iter().map(|step| step.name).collect()
    }

    #[test]
    fn steps_are_chosen_and_skipped_by_name() {
        assert_eq!(names("chaos clippy --skip chaos", 0, ""), ["clippy"].into());
        assert_eq!(names("console", 0, ""), ["build", "console"].into());
        assert_eq!(&names("", 0, "") - &names("--skip test", 0, ""), ["test"].into());

        for wrong in [&["clipy"][..], &["--skip"], &["--skip", "clipy"]] {
            assert!(Selection::parse(wrong).unwrap_err().contains("clippy"), "{wrong:?}");
        }
    }

    #[test]
    fn consecutive_days_run_every_step_and_each_runs_the_essential_ones() {
        let essential =
            ["test", "clippy", "cluster", "scenarios", "sim", "crashes", "containers", "upgrade"];
        let days: Vec<_> = (100..100 + TURNS).map(|day| names("", day, "")).collect();
        let all = names("--all", 0, "");

        assert!(days.iter().all(|day| day.is_superset(&essential.into()) && *day != all));
        assert_eq!(days.into_iter().flatten().collect::<BTreeSet<_>>(), all);
        assert!(!all.contains("dist"));
    }

    #[test]
    fn a_changed_file_runs_its_step_out_of_turn() {
        for day in 0..TURNS {
            assert!(names("", day, "deploy/helm/rdb/values.yaml").contains("helm"));
        }
    }

    #[test]
    fn every_watched_path_exists() {
        for step in STEPS {
            let When::InTurn { paths, .. } = step.when else { continue };
            for path in paths {
                let (folder, start) = path.rsplit_once('/').unwrap();
                let entries = crate::tree::root().join(folder).read_dir().expect(path);
                let mut files = entries.map(|entry| entry.unwrap().file_name());
                assert!(files.any(|file| file.to_string_lossy().starts_with(start)), "{path}");
            }
        }
    }
}
