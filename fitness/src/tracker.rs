//! Follows one group from tick to tick: when this node becomes at fault, and when it returns.

use std::time::Duration;

use api::GroupId;
use api::majority::{self, Voters};
use api::stall::Stage;
use failpoints::InjectedBug;

use crate::blame::Witnesses;
use crate::horizon::Horizon;
use crate::input::{GroupSample, ReplicaSample};
use crate::life::{Cause, Life};
use crate::limits::{Limits, OVERGROWN_FOR, TICK};
use crate::report::{ProgressReport, Wait};
use crate::slowness::Slowness;
use crate::stages::{Stages, Waits};
use crate::standing::Standing;
use crate::step::{Action, Tick};
use crate::successors::Room;
use crate::tenure::{Observation, Tenure};

/// This node's progress in one group.
#[derive(Default)]
pub(crate) struct Tracker {
    stages: Stages,
    waits: Waits,
    witnesses: Witnesses,
    /// The stage at which this node is at fault, with or without a replica.
    pub(crate) fault: Option<Stage>,
    /// The index that the replica must apply before it returns from a fault.
    returns_at: Option<u64>,
    /// For how long there has been a reason to replace the replica's state.
    found_for: Duration,
    pub(crate) life: Life,
    leads: bool,
    pub(crate) hears_majority: bool,
    horizon: Horizon,
    tenure: Tenure,
}

impl Tracker {
    /// Takes one tick's sample.
    pub(crate) fn sample(
        &mut self,
        tick: &Tick<'_>,
        gid: GroupId,
        group: &GroupSample,
        slowness: &mut Slowness,
        actions: &mut Vec<Action>,
    ) {
        let voters = &*group.voters;
        let replica = group.replica();
        self.leads = group.led_by(tick.input.me).is_some();
        self.waits = self.stages.sample(tick, group);
        self.hears_majority = tick.links.hears_majority(voters, tick.limits.stall);
        let reports =
            majority::ids(voters).into_iter().filter_map(|id| Some((id, tick.links.report(id)?)));
        self.witnesses.sample(gid, reports, tick.limits);

        if replica.is_some_and(|replica| self.serves_renewals(tick, gid, replica)) {
            actions.push(Action::WindClock(gid));
        }

        self.fault = self.next_fault(tick, gid, group);
        if self.returns_at.is_some() && self.fault.is_some() {
            actions.push(Action::Freshen(gid));
        }
        if self.leads && self.fault.is_some_and(|stage| !stage.depends_on_leader()) {
            slowness.record_fault(tick.now);
        }

        let verdict = self.verdict(gid, group.finding);
        self.life = self.life.next(&group.presence, self.fault, verdict);
        self.horizon.sample(replica.filter(|_| self.life.serves()).map(|it| it.applied_ms));

        if !self.leads {
            self.tenure = Tenure::default();
        } else if self.tenure.sample(
            tick.input.me,
            self.observe_writes(tick, gid, voters),
            tick.limits,
        ) {
            slowness.record_resignation(tick.now);
        }
    }

    fn next_fault(&mut self, tick: &Tick<'_>, gid: GroupId, group: &GroupSample) -> Option<Stage> {
        // This node's own defect must not excuse the next node that has one.
        if self.fault.is_some() {
            self.stages.forget_recent();
        }

        // A joining node has no other route to the meta group, and is not ready anyway.
        let is_joining = gid == GroupId::META && group.replica().is_none();
        let blamed = self.blamed_stage(tick, &group.voters).filter(|_| !is_joining);
        // A new fault voids the index at which the replica would have returned.
        if blamed.is_some() {
            self.returns_at = None;
        }
        blamed.or_else(|| {
            self.catches_up(tick, &group.voters, group.replica()?).then_some(Stage::Replication)
        })
    }

    /// Returns the first stage at which this node is stalled, and the others are not.
    fn blamed_stage(&self, tick: &Tick<'_>, voters: &Voters) -> Option<Stage> {
        let blamed = self.waits.iter().find(|&(&stage, &waited)| {
            let margin = match stage {
                Stage::Forwarding => tick.limits.forwarding,
                Stage::Replication => tick.limits.lag,
                _ => tick.limits.stall,
            };
            // The follower that would vouch for the others may only be following this leader.
            let needs_majority = self.leads && !self.hears_majority;
            !needs_majority && self.witnesses.blame(tick.input.me, voters, stage, waited, margin)
        });
        blamed.map(|(stage, _)| *stage)
    }

    /// Whether a replica whose fault has ended still lacks what the others did meanwhile.
    fn catches_up(&mut self, tick: &Tick<'_>, voters: &Voters, replica: &ReplicaSample) -> bool {
        let Limits { stall, reported, .. } = *tick.limits;
        let others_serve =
            || self.witnesses.blame(tick.input.me, voters, Stage::Replication, stall, TICK);
        if self.fault.is_none() || self.leads || !others_serve() {
            return false;
        }
        // Only a message from the leader tells how far the group has come.
        if self.waited(Stage::Contact) >= reported {
            return true;
        }

        replica.applied < *self.returns_at.get_or_insert(replica.leader_committed)
    }

    /// Returns why the replica's state must be replaced, once that is certain.
    fn verdict(&mut self, gid: GroupId, finding: Option<Cause>) -> Option<Cause> {
        // A replica is bypassed only while the others serve, so that one of them has a copy.
        let is_bypassed = self.fault.is_some_and(|stage| Standing::is_bypassed_at(gid, stage));
        let finding = finding.filter(|cause| *cause != Cause::Overgrown || is_bypassed);

        self.found_for = if finding.is_some() { self.found_for + TICK } else { Duration::ZERO };
        finding.filter(|cause| *cause != Cause::Overgrown || self.found_for >= OVERGROWN_FOR)
    }

    /// Returns the narrowest remedy for a condemned replica (HEAL-4).
    pub(crate) fn repair(&self, gid: GroupId) -> Option<Action> {
        let Life::Condemned(cause) = self.life else { return None };

        // The meta group cannot be closed, and only a start can keep a contradicted replica's log.
        let needs_restart = gid == GroupId::META
            || cause == Cause::Contradicted
            || InjectedBug::RestartForOneReplica.is_active();
        Some(if needs_restart { Action::Restart(gid, cause) } else { Action::Replace(gid, cause) })
    }

    /// Collects the waits of the group's writes on all nodes, and whether another could lead.
    fn observe_writes(&self, tick: &Tick<'_>, gid: GroupId, voters: &Voters) -> Observation {
        let waits_of =
            |id| tick.links.report(id).into_iter().flat_map(|report| report.waits_in(gid));
        let reported = tick.input.peers.keys().filter_map(|&id| {
            let write = waits_of(id).find(|wait| wait.stage == Stage::Write && !wait.has_ended)?;
            Some((id, write.waited))
        });

        let mut seen = Observation::default();
        for (id, waited) in reported.chain([(tick.input.me, self.waited(Stage::Write))]) {
            seen.longest_wait = seen.longest_wait.max(waited);
            seen.waiting.extend((waited >= tick.limits.reported).then_some(id));
        }

        // A slow sync delays every write, whereas a checkpoint runs in the background.
        let is_slow = |wait: &Wait| {
            wait.stage == Stage::Sync
                || (wait.stage <= Stage::Network && wait.waited >= tick.limits.stall)
        };
        let keeps_up = |id| {
            let candidate = tick.input.peers.get(&id).and_then(|peer| peer.candidate);
            tick.links.report(id).is_some()
                && !waits_of(id).any(is_slow)
                && candidate.is_none_or(|candidate| candidate.room < Room::Short)
        };
        let reports = majority::ids(voters).into_iter().filter_map(|id| tick.links.report(id));
        let (resigned, untried): (Vec<_>, Vec<_>) =
            reports.partition(|report| report.has_just_resigned);
        seen.has_successor = !untried.is_empty() && majority::agrees(voters, keeps_up);
        seen.follows_a_slow_leader = !resigned.is_empty();
        seen
    }

    /// Whether renewals wait neither here nor on the leader, so that the time counts for leases.
    fn serves_renewals(&self, tick: &Tick<'_>, gid: GroupId, replica: &ReplicaSample) -> bool {
        let holds_renewals = |stage: Stage, waited: Duration| match stage {
            // A leader that has not stepped aside by then stays, and serves some clients.
            Stage::Network => waited < tick.limits.forwarding,
            _ => stage.is_storage() || matches!(stage, Stage::Contact | Stage::Commit),
        };
        let waits_here = self.waits.iter().any(|(stage, waited)| {
            holds_renewals(*stage, *waited) && *waited > tick.limits.renewal
        });

        let Some(leader) = replica.leader else { return false };
        let mut reported =
            tick.links.report(leader).into_iter().flat_map(|report| report.waits_in(gid));
        let waits_on_leader =
            reported.any(|wait| holds_renewals(wait.stage, wait.waited) && !wait.has_ended);

        !waits_here && !waits_on_leader
    }

    pub(crate) fn waited(&self, stage: Stage) -> Duration {
        self.waits.get(&stage).copied().unwrap_or_default()
    }

    pub(crate) fn add_verdicts(&self, gid: GroupId, limits: &Limits, standing: &mut Standing) {
        standing.replicas.insert(gid, self.life);
        standing.faults.extend(self.fault.map(|stage| (gid, stage)));

        // A condemned leader first tries a transfer, which pauses the group least.
        let must_leave =
            standing.is_condemned(gid) && (!self.leads || self.found_for >= limits.stall);
        standing.resigning.extend((self.tenure.yields() || must_leave).then_some(gid));

        let is_bypassed = standing.bypasses(gid);
        let unled =
            if is_bypassed { self.stages.unled.waited } else { self.waited(Stage::Contact) };
        if unled >= limits.stall || !self.hears_majority || standing.rejects(gid) {
            standing.leaderless.insert(gid);
        }
    }

    /// Adds the waits that other nodes should know of, and the horizon.
    pub(crate) fn add_report(&self, group: GroupId, limits: &Limits, report: &mut ProgressReport) {
        let running = self.waits.iter().map(|(&stage, &waited)| Wait {
            group,
            stage,
            waited,
            at_fault: self.fault == Some(stage),
            has_ended: false,
        });
        let ended = self.stages.recent().map(|(stage, waited)| Wait {
            group,
            stage,
            waited,
            at_fault: false,
            has_ended: true,
        });

        let is_notable = |wait: &Wait| wait.at_fault || wait.waited >= limits.reported;
        report.waits.extend(running.chain(ended).filter(is_notable));
        report.horizons_ms.extend(self.horizon.time_ms().map(|time_ms| (group, time_ms)));
    }
}
