//! Decides which steps a run of CI includes.
//!
//! A run has two parts. The required steps run whatever the time. The optional ones are chosen
//! afterwards, for the time that is really left, so that a slow machine runs fewer of them.

use std::time::Duration;

use super::selection::{Selection, with_build};
use super::step::{Step, TURNS, When};
use super::steps::{HARNESS, STEPS};

/// A step that a change can affect runs if the run then ends within this time.
const USUAL_MINUTES: u64 = 50;

/// The limit for a step whose turn it is, or whose own files have changed. It is higher, because
/// the required steps can take all of the usual time, and such a step would then never run.
const MINUTES_MAX: u64 = 60;

/// Why an optional step should run. The more urgent reason comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    /// It goes first, or frequent changes to other steps' files could skip a step for good.
    Turn,
    OwnFiles,
    Affected,
}

/// What the choice of steps depends on, apart from time.
pub(super) struct Plan {
    pub selection: Selection,
    /// The day of the commit.
    pub day: u64,
    /// The files that have changed.
    pub changed: Vec<String>,
}

impl Plan {
    /// Returns the steps that run whatever the time.
    pub(super) fn required(&self) -> Vec<&'static Step> {
        // Without a base, the changed files are a guess, on which a required step must not depend.
        let may_have_changed = |prefixes: &[&str]| match self.selection.since {
            Some(_) => self.has_changed(prefixes),
            None => !prefixes.is_empty(),
        };
        let is_required = |step: &&Step| match step.when {
            When::Always => true,
            When::InTurn(_) => self.selection.all || may_have_changed(step.required_by),
            When::OnDemand | When::Release => false,
        };

        let mut chosen = self.selection.named.clone();
        if self.selection.all || chosen.is_empty() {
            chosen.extend(STEPS.iter().filter(is_required));
        }
        self.without_skipped(with_build(&chosen))
    }

    /// Returns the other steps that fit, if the required ones have ended after `spent`.
    pub(super) fn optional(&self, spent: Duration) -> Vec<&'static Step> {
        let required = self.required();
        let added = |chosen: &[&Step]| {
            let mut steps = self.without_skipped(with_build(chosen));
            steps.retain(|step| !required.contains(step));
            steps
        };

        let mut chosen = Vec::new();
        for (reason, step) in self.candidates() {
            let limit = if reason == Reason::Affected { USUAL_MINUTES } else { MINUTES_MAX };
            chosen.push(step);
            if spent + usual_time(&added(&chosen)) > Duration::from_secs(60 * limit) {
                chosen.pop();
            }
        }
        added(&chosen)
    }

    /// Returns the lines that name the steps of CI that are not among those that `ran`.
    pub(super) fn left_out(&self, ran: &[&Step]) -> Vec<String> {
        let mut late = Vec::new();
        let mut unaffected = Vec::new();
        for step in self.in_turns().into_iter().filter(|step| !ran.contains(step)) {
            match self.reason(step) {
                Some(_) => late.push(step.name),
                None => unaffected.push(step.name),
            }
        }

        let lists = [("for lack of time", late), ("because no change affects them", unaffected)];
        let lists = lists.into_iter().filter(|(_, names)| !names.is_empty());
        lists.map(|(why, names)| format!("left out {why}: {}", names.join(" "))).collect()
    }

    /// Returns the steps that take turns, unless the caller has chosen steps by name.
    fn in_turns(&self) -> Vec<&'static Step> {
        if !self.selection.named.is_empty() {
            return Vec::new();
        }
        let takes_turns = |step: &&Step| matches!(step.when, When::InTurn(_));
        self.without_skipped(STEPS.iter().filter(takes_turns).collect())
    }

    /// Returns the steps that should run if there is time, the most urgent first. Among equals,
    /// the one whose last turn is longest ago goes first.
    fn candidates(&self) -> Vec<(Reason, &'static Step)> {
        let with_reason = |step| Some((self.reason(step)?, step));
        let mut candidates: Vec<_> = self.in_turns().into_iter().filter_map(with_reason).collect();
        candidates.sort_by_key(|(reason, step)| (*reason, self.days_until_turn(step)));
        candidates
    }

    fn reason(&self, step: &Step) -> Option<Reason> {
        if self.days_until_turn(step) == Some(0) {
            Some(Reason::Turn)
        } else if self.has_changed(step.own_files) {
            Some(Reason::OwnFiles)
        } else {
            let has_new_harness = step.needs_build() && self.has_changed(HARNESS);
            (has_new_harness || self.has_changed(step.affected_by)).then_some(Reason::Affected)
        }
    }

    fn days_until_turn(&self, step: &Step) -> Option<u64> {
        let When::InTurn(turn) = step.when else { return None };
        Some((turn + TURNS - self.day % TURNS) % TURNS)
    }

    fn has_changed(&self, prefixes: &[&str]) -> bool {
        self.changed.iter().any(|path| prefixes.iter().any(|prefix| path.starts_with(prefix)))
    }

    fn without_skipped(&self, mut steps: Vec<&'static Step>) -> Vec<&'static Step> {
        steps.retain(|step| !self.selection.skipped.contains(step));
        steps
    }
}

/// Returns how long these steps take. Their lanes share the CPUs, so their times add up.
pub(super) fn usual_time(steps: &[&Step]) -> Duration {
    Duration::from_secs(60 * steps.iter().map(|step| step.minutes).sum::<u64>())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const SERVER_FILE: &str = "raft/src/lib.rs";
    const SINCE: &str = "--since HEAD^";

    fn plan(line: &str, day: u64, changed: &str) -> Plan {
        let arguments: Vec<_> = line.split_whitespace().collect();
        let selection = Selection::parse(&arguments).unwrap();
        Plan { selection, day, changed: vec![changed.to_owned()] }
    }

    fn names(steps: &[&'static Step]) -> BTreeSet<&'static str> {
        steps.iter().map(|step| step.name).collect()
    }

    fn minutes(count: u64) -> Duration {
        Duration::from_secs(60 * count)
    }

    /// Returns the steps of a run in which each takes its usual time.
    fn usual_run(plan: &Plan) -> Vec<&'static Step> {
        let required = plan.required();
        let optional = plan.optional(usual_time(&required));
        [required, optional].concat()
    }

    #[test]
    fn steps_are_chosen_and_skipped_by_name() {
        let run = |line| names(&usual_run(&plan(line, 0, SERVER_FILE)));

        assert_eq!(run("deny clippy --skip deny"), ["clippy"].into());
        assert_eq!(run("console"), ["build", "console"].into());
        assert_eq!(&run("--all") - &run("--all --skip test"), ["test"].into());
        assert!(!run("--all").contains("dist"));
    }

    #[test]
    fn a_change_to_a_server_crate_requires_the_cluster_and_upgrade_tests() {
        let always = BTreeSet::from(["test", "fmt", "tidy", "clippy"]);
        assert_eq!(names(&plan(SINCE, 0, "LICENSE").required()), always);

        let folders = [
            "api", "fitness", "raft", "node", "state", "wal", "control", "server", "lib/disk",
            "cmd/rdb",
        ];
        for folder in folders {
            let required = names(&plan(SINCE, 0, &format!("{folder}/src/lib.rs")).required());
            assert!(required.is_superset(&(&always | &["cluster", "upgrade"].into())), "{folder}");
        }
    }

    #[test]
    fn without_a_base_every_step_runs_that_a_change_could_require() {
        let required = names(&plan("", 0, "LICENSE").required());
        assert!(required.is_superset(&["cluster", "upgrade", "python-lint", "deny"].into()));
        assert!(!required.contains("chaos"));
    }

    #[test]
    fn consecutive_days_run_every_step_whatever_changes() {
        let all = names(&plan("--all", 0, "").required());
        for changed in ["LICENSE", SERVER_FILE, "docs/operations/upgrade.md"] {
            let runs = (100..100 + TURNS).map(|day| usual_run(&plan("", day, changed)));
            let runs: Vec<_> = runs.collect();

            assert_eq!(names(&runs.concat()), all, "{changed}");
            assert!(runs.iter().all(|run| usual_time(run) <= minutes(MINUTES_MAX)), "{changed}");
        }
    }

    #[test]
    fn a_change_to_its_own_files_runs_a_step_out_of_turn() {
        for day in 0..TURNS {
            let run = usual_run(&plan(SINCE, day, "deploy/helm/rdb/values.yaml"));
            assert!(names(&run).contains("helm"), "day {day}");
        }
    }

    #[test]
    fn affected_steps_fill_the_usual_time_and_the_others_are_named() {
        let plan = plan(SINCE, 0, SERVER_FILE);
        let early = plan.optional(minutes(20));
        let late = plan.optional(minutes(USUAL_MINUTES));

        assert!((minutes(25)..=minutes(USUAL_MINUTES - 20)).contains(&usual_time(&early)));
        assert!(!late.is_empty() && late.iter().all(|step| step.when == When::InTurn(0)));
        assert_eq!(plan.optional(minutes(MINUTES_MAX + 1)), [] as [&Step; 0]);

        let lines = plan.left_out(&plan.required());
        assert!(lines[0].contains("lack of time") && lines[0].contains(" crashes"), "{lines:?}");
        assert!(lines[1].contains("no change") && lines[1].contains(" actionlint"), "{lines:?}");
    }

    #[test]
    fn a_change_to_the_harness_affects_the_steps_that_start_nodes() {
        for changed in ["tests/cluster/src/compose.rs", "deploy/lib.sh", ".config/nextest.toml"] {
            let lines = plan(SINCE, 0, changed).left_out(&[]);
            assert!(
                lines[0].contains(" container-upgrade") && lines[0].contains(" s3"),
                "{lines:?}"
            );
        }
    }

    #[test]
    fn every_watched_path_exists() {
        for step in STEPS {
            for path in [step.required_by, step.own_files, step.affected_by, HARNESS].concat() {
                let (folder, start) = path.rsplit_once('/').unwrap_or(("", path));
                let entries = crate::tree::root().join(folder).read_dir().expect(path);
                let mut files = entries.map(|entry| entry.unwrap().file_name());
                assert!(files.any(|file| file.to_string_lossy().starts_with(start)), "{path}");
            }
        }
    }
}
