//! Describes one step of CI: its command, what it needs, and when it runs.

use std::path::Path;

use crate::cargo;
use crate::setup::Toolset;

/// The number of days within which every step of CI has its turn. It is not a week, or some steps
/// would always fall on a weekend without commits.
pub(super) const TURNS: u64 = 12;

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
    /// The usual time on two cores of 2 GHz, which decides whether the step fits into a run.
    pub minutes: u64,
    pub when: When,
    /// A change to a path with one of these prefixes runs the step, whatever the time.
    pub required_by: &'static [&'static str],
    /// The files that few other steps check. After a change to one, the step goes early.
    pub own_files: &'static [&'static str],
    /// The other files whose change can make the step fail.
    pub affected_by: &'static [&'static str],
    /// The step fails if `cargo xtask setup` has not installed these.
    pub tools: &'static [Toolset],
    /// The step is skipped on a machine that lacks this.
    pub need: Option<Need>,
}

/// A sequence of steps. The lanes run side by side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Builds what other steps need, so the clusters and the simulations wait for it.
    First,
    /// The steps with real processes. Their loads take all CPU time that they can get, so two of
    /// them take longer side by side than one after the other.
    Clusters,
    /// Runs on CPU time that the other lanes leave idle.
    Lints,
    /// Runs on idle CPU time too.
    Simulations,
}

/// Which runs include a step that is not named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum When {
    Always,
    /// On this one of [`TURNS`] days, and after a change that can affect the step.
    InTurn(u64),
    /// Only before a step that needs it.
    OnDemand,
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
        Self {
            name,
            about: "",
            lane,
            command,
            timeout_minutes,
            minutes: 0,
            when: When::Always,
            required_by: &[],
            own_files: &[],
            affected_by: &[],
            tools: &[],
            need: None,
        }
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

    pub(super) const fn minutes(self, minutes: u64) -> Self {
        Self { minutes, ..self }
    }

    pub(super) const fn in_turn(self, turn: u64) -> Self {
        Self { when: When::InTurn(turn), ..self }
    }

    pub(super) const fn required_by(self, required_by: &'static [&'static str]) -> Self {
        Self { required_by, ..self }
    }

    pub(super) const fn own_files(self, own_files: &'static [&'static str]) -> Self {
        Self { own_files, ..self }
    }

    pub(super) const fn affected_by(self, affected_by: &'static [&'static str]) -> Self {
        Self { affected_by, ..self }
    }

    pub(super) const fn on_demand(self) -> Self {
        Self { when: When::OnDemand, ..self }
    }

    pub(super) const fn for_release(self) -> Self {
        Self { when: When::Release, timeout_minutes: 120, ..self }
    }

    /// Whether the step starts the optimized programs, or links the same crates.
    pub(super) fn needs_build(&self) -> bool {
        matches!(self.lane, Lane::Clusters | Lane::Simulations)
    }

    /// Returns what this machine lacks to run the step, if anything.
    pub(super) fn unmet_need(&self, root: &Path) -> Option<&'static str> {
        let need = self.need?;
        let probed = cargo::command(root, "sh").args(["-c", need.probe]).output();
        (!probed.is_ok_and(|output| output.status.success())).then_some(need.what)
    }
}
