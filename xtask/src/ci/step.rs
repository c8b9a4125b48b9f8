//! Describes one step of CI: its command, what it needs, and when it runs.

use std::path::Path;

use crate::cargo;
use crate::setup::Toolset;

/// The number of days within which every step of CI has its turn. It is not a week, or some steps
/// would always fall on a weekend without commits.
pub(super) const TURNS: u64 = 8;

/// One shell command.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub name: &'static str,
    /// What the step checks.
    pub about: &'static str,
    pub lane: Lane,
    pub command: &'static str,
    /// A step that takes longer is taken to hang, and fails.
    pub timeout_minutes: u32,
    pub when: When,
    /// The step fails if `cargo xtask setup` has not installed these.
    pub tools: &'static [Toolset],
    /// The step is skipped on a machine that lacks this.
    pub need: Option<Need>,
}

/// A sequence of steps. After the first lane, the others run side by side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Runs alone.
    First,
    /// The steps with real processes. Their loads take all CPU time that they can get, so two of
    /// them take longer side by side than one after the other.
    Clusters,
    /// Runs on CPU time that the clusters leave idle.
    Lints,
    /// Runs on idle CPU time too.
    Simulations,
}

/// Which runs include a step that is not named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum When {
    Always,
    /// On one of [`TURNS`] days, and after a change to a path with one of these prefixes.
    InTurn {
        turn: u64,
        paths: &'static [&'static str],
    },
    /// Only the release check.
    Release,
}

/// A capability of the machine, which setup cannot install.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Need {
    pub what: &'static str,
    /// A shell command that succeeds if the machine has it.
    pub probe: &'static str,
}

impl Step {
    pub(super) const fn new(lane: Lane, name: &'static str, command: &'static str) -> Self {
        // A step at idle priority may have to wait for all others.
        let timeout_minutes = match lane {
            Lane::First | Lane::Lints | Lane::Simulations => 90,
            Lane::Clusters => 30,
        };
        let when = When::Always;
        Self { name, about: "", lane, command, timeout_minutes, when, tools: &[], need: None }
    }

    pub(super) const fn about(self, about: &'static str) -> Self {
        Self { about, ..self }
    }

    pub(super) const fn timeout_minutes(self, timeout_minutes: u32) -> Self {
        Self { timeout_minutes, ..self }
    }

    pub(super) const fn tools(self, tools: &'static [Toolset]) -> Self {
        Self { tools, ..self }
    }

    pub(super) const fn needing(self, need: Need) -> Self {
        Self { need: Some(need), ..self }
    }

    pub(super) const fn in_turn(self, turn: u64, paths: &'static [&'static str]) -> Self {
        Self { when: When::InTurn { turn, paths }, ..self }
    }

    pub(super) const fn for_release(self) -> Self {
        Self { when: When::Release, timeout_minutes: 120, ..self }
    }

    /// Whether only some runs of CI include the step.
    pub(super) fn takes_turns(&self) -> bool {
        matches!(self.when, When::InTurn { .. })
    }

    /// Returns what this machine lacks to run the step, if anything.
    pub(super) fn unmet_need(&self, root: &Path) -> Option<&'static str> {
        let need = self.need?;
        let probed = cargo::command(root, "sh").args(["-c", need.probe]).output();
        (!probed.is_ok_and(|output| output.status.success())).then_some(need.what)
    }
}
