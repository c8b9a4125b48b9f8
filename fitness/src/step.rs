//! Advances all rules by one tick.

use std::collections::BTreeMap;
use std::time::Duration;

use api::stall::CutOff;
use api::{GroupId, NodeId};

use crate::input::Input;
use crate::life::{Cause, Life};
use crate::limits::{Limits, TICK};
use crate::links::Links;
use crate::permit::Permit;
use crate::readiness::{self, Readiness};
use crate::report::ProgressReport;
use crate::slowness::Slowness;
use crate::standing::Standing;
use crate::tracker::Tracker;
use crate::yielding::Yielding;

/// What the rules of one node remember between ticks.
#[derive(Default)]
pub struct Fitness {
    /// The time since the node opened its groups, counted in ticks.
    now: Duration,
    links: Links,
    groups: BTreeMap<GroupId, Tracker>,
    readiness: Readiness,
    slowness: Slowness,
    yielding: Yielding,
    permit: Permit,
}

/// The result of one step.
#[derive(Debug, Default)]
pub struct Output {
    /// The verdicts.
    pub standing: Standing,
    /// What the node tells its peers.
    pub report: ProgressReport,
    /// What the node must start. It need not wait: an action that fails is decided again.
    pub actions: Vec<Action>,
}

impl Output {
    /// Leaves only what the node has observed. The simulation compares that with the remedies.
    pub fn drop_remedies(&mut self) {
        let leaderless = std::mem::take(&mut self.standing.leaderless);
        self.standing = Standing { leaderless, ..Standing::default() };
        self.report.failing_for = Duration::ZERO;
        self.report.waits.iter_mut().for_each(|wait| wait.at_fault = false);
        self.actions.retain(|action| matches!(action, Action::WindClock(_)));
    }
}

/// Something that the node must do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Transfer the leadership of a group to a node.
    Transfer(GroupId, NodeId),
    /// Close a replica, and replace its state.
    Replace(GroupId, Cause),
    /// Stop cleanly and start again, to replace a replica that cannot be closed alone.
    Restart(GroupId, Cause),
    /// Wind the clock that times a group's leases.
    WindClock(GroupId),
    /// Apply a replica's committed entries at once.
    Freshen(GroupId),
}

/// What all rules see at one tick.
pub(crate) struct Tick<'a> {
    pub(crate) now: Duration,
    pub(crate) limits: &'a Limits,
    pub(crate) input: &'a Input,
    pub(crate) links: &'a Links,
}

impl Fitness {
    /// Advances by one [`TICK`].
    pub fn step(&mut self, limits: &Limits, input: &Input) -> Output {
        self.now += TICK;
        self.links.sample(input);
        let tick = &Tick { now: self.now, limits, input, links: &self.links };
        let mut output = Output::default();

        self.groups.retain(|gid, _| input.groups.contains_key(gid));
        let replicas_before = self.replicas();
        for (&gid, group) in &input.groups {
            let tracker = self.groups.entry(gid).or_default();
            tracker.sample(tick, gid, group, &mut self.slowness, &mut output.actions);
            tracker.add_verdicts(gid, limits, &mut output.standing);
            tracker.add_report(gid, limits, &mut output.report);
        }

        let is_unheard = |(_, group): (_, &Tracker)| !group.hears_majority;
        let lacks_majority = self.groups.range(..=GroupId::META).any(is_unheard)
            && self.groups.range(GroupId(1)..).any(is_unheard);
        output.standing.cut_off = lacks_majority.then_some(CutOff::Majority);

        self.readiness.sample(readiness::evidence(tick, &self.groups), limits);
        self.readiness.end_catch_up(input);
        output.standing.yields = self.readiness.has_lasted;
        self.yielding.sample(tick, &mut self.slowness, &mut output);

        self.permit.apply(tick, &self.groups, &mut self.readiness, &mut output);

        // Without its replicas, a failing node has no work that would show its defect (HEAL-6).
        if output.standing.failing.is_some() && self.replicas() < replicas_before {
            self.slowness.record_fault(self.now);
        }

        let Output { standing, report, .. } = &mut output;
        let is_condemned = |life: &Life| matches!(life, Life::Condemned(_));
        standing.avoids_leading = self.slowness.avoids_leading(self.now)
            || !standing.faults.is_empty()
            || standing.replicas.values().any(is_condemned);
        standing.has_resigned = self.slowness.has_resigned(self.now);
        report.has_just_resigned = self.slowness.has_just_resigned(self.now);
        output
    }

    fn replicas(&self) -> usize {
        self.groups.values().filter(|tracker| tracker.life != Life::Absent).count()
    }
}
