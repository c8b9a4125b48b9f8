//! Follows one group from tick to tick: when this node becomes at fault, and when it returns.

use std::time::Duration;

use api::GroupId;
use api::majority::{self, Voters};
use api::stall::Stage;

use super::blame::Witnesses;
use super::horizon::Horizon;
use super::stages::{Stages, Waits};
use super::tenure::{Observation, Tenure};
use super::{TICK, Tick};
use crate::group::Group;
use crate::transport::report::Wait;

/// Waits below the stall timeout divided by this are normal, and are not reported.
const REPORTED_PARTS: u32 = 4;

/// This node's progress in one group.
#[derive(Default)]
pub(super) struct Tracker {
    stages: Stages,
    waits: Waits,
    witnesses: Witnesses,
    /// The stage at which this node is at fault.
    pub(super) fault: Option<Stage>,
    /// The index that the replica must apply before it returns from a fault.
    returns_at: Option<u64>,
    pub(super) hears_majority: bool,
    pub(super) horizon: Horizon,
    pub(super) tenure: Tenure,
}

impl Tracker {
    /// Takes one tick's sample. `settled_voters` stand in for the membership without a replica.
    pub(super) fn sample(&mut self, tick: &Tick<'_>, gid: GroupId, settled_voters: &Voters) {
        let replica = tick.view.groups.get(&gid).map(|group| &**group);
        let replica =
            replica.filter(|group| group.has_caught_up() && !tick.view.voters(gid).is_empty());
        let voters = if replica.is_some() { tick.view.voters(gid) } else { settled_voters };

        self.waits = self.stages.sample(tick, gid, voters, replica);
        self.hears_majority = tick.links.hears_majority(voters, tick.timeout);
        let reports =
            majority::ids(voters).into_iter().filter_map(|id| Some((id, tick.links.report(id)?)));
        self.witnesses.sample(gid, reports, tick.timeout);

        if let Some(group) = replica {
            self.wind_clock(tick, group);
        }

        // This node's own defect must not excuse the next node that has one.
        if self.fault.is_some() {
            self.stages.forget_recent();
        }
        // A joining node has no other route to the meta group, and is not ready anyway.
        let is_joining = gid == GroupId::META && replica.is_none();
        let blamed = self.blamed_stage(tick, voters).filter(|_| !is_joining);
        // A new fault voids the index at which the replica would have returned.
        if blamed.is_some() {
            self.returns_at = None;
        }
        self.fault = blamed
            .or_else(|| self.catches_up(tick, voters, replica?).then_some(Stage::Replication));

        let serving = replica.filter(|_| self.fault.is_none());
        self.horizon.sample(serving.map(|group| group.applied.borrow().group_time_ms));

        let leads = replica.is_some_and(|group| group.leader() == Some(tick.cluster.me));
        if leads && blamed.is_some_and(|stage| !stage.depends_on_leader()) {
            tick.node.slowness.lock().record_fault();
        }

        if leads {
            self.sample_tenure(tick, gid, voters);
        } else {
            self.tenure = Tenure::default();
        }
    }

    fn sample_tenure(&mut self, tick: &Tick<'_>, gid: GroupId, voters: &Voters) {
        let had_yielded = self.tenure.yields();
        let seen = self.observe_writes(tick, gid, voters);
        self.tenure.sample(tick.cluster.me, seen, tick.timeout, tick.node.options.request_timeout);

        if self.tenure.yields() && !had_yielded {
            tracing::warn!(
                group = %gid,
                "writes time out although the followers keep up; yielding leadership"
            );
            tick.node.slowness.lock().record_resignation();
        }
    }

    /// Collects the waits of the group's writes on all nodes, and whether another could lead.
    fn observe_writes(&self, tick: &Tick<'_>, gid: GroupId, voters: &Voters) -> Observation {
        let me = tick.cluster.me;
        let waits_of =
            |id| tick.links.report(id).into_iter().flat_map(|report| report.waits_in(gid));
        let reported = tick.view.peers.keys().filter_map(|&id| {
            let write = waits_of(id).find(|wait| wait.stage == Stage::Write && !wait.has_ended)?;
            Some((id, write.waited))
        });

        let mut seen = Observation::default();
        for (id, waited) in reported.chain([(me, self.waited(Stage::Write))]) {
            seen.longest_wait = seen.longest_wait.max(waited);
            seen.waiting.extend((waited >= tick.timeout / REPORTED_PARTS).then_some(id));
        }

        // A slow sync delays every write, whereas a checkpoint runs in the background.
        let is_slow = |wait: &Wait| {
            wait.stage == Stage::Sync
                || (wait.stage <= Stage::Network && wait.waited >= tick.timeout)
        };
        let keeps_up = |id| {
            tick.links.report(id).is_some()
                && !waits_of(id).any(is_slow)
                && !tick.node.space.disks.is_short(id)
        };
        let reports = majority::ids(voters).into_iter().filter_map(|id| tick.links.report(id));
        let (resigned, untried): (Vec<_>, Vec<_>) =
            reports.partition(|report| report.has_just_resigned);
        seen.has_successor = !untried.is_empty() && majority::agrees(voters, keeps_up);
        seen.follows_a_slow_leader = !resigned.is_empty();
        seen
    }

    /// Keeps the replica's working clock running, unless renewals wait here or on the leader.
    fn wind_clock(&self, tick: &Tick<'_>, group: &Group) {
        let runs_for = tick.node.options.timers.election_max + 2 * tick.cluster.round_trip();
        let holds_renewals = |stage: Stage, waited: Duration| match stage {
            // A leader that has not stepped aside by then stays, and serves some clients.
            Stage::Network => waited < 2 * tick.timeout,
            _ => stage.is_storage() || matches!(stage, Stage::Contact | Stage::Commit),
        };
        let normal = runs_for / 2 + tick.cluster.round_trip();
        let waits_here = self
            .waits
            .iter()
            .any(|(stage, waited)| holds_renewals(*stage, *waited) && *waited > normal);

        let Some(leader) = group.leader() else { return };
        let mut reported =
            tick.links.report(leader).into_iter().flat_map(|report| report.waits_in(group.gid));
        let waits_on_leader =
            reported.any(|wait| holds_renewals(wait.stage, wait.waited) && !wait.has_ended);

        if !waits_here && !waits_on_leader {
            group.working_clock.lock().wind(runs_for, tick.timeout);
        }
    }

    /// Returns the first stage at which this node is stalled, and the others are not.
    fn blamed_stage(&self, tick: &Tick<'_>, voters: &Voters) -> Option<Stage> {
        let blamed = self.waits.iter().find(|&(&stage, &waited)| {
            let margin = match stage {
                // Probes need this long to show whether the leader's other links are blocked too.
                Stage::Forwarding => 2 * tick.timeout,
                // A replica that lags by less still serves reads in time.
                Stage::Replication => tick.node.options.request_timeout.max(tick.timeout),
                _ => tick.timeout,
            };
            self.witnesses.blame(tick.cluster.me, voters, stage, waited, margin)
        });
        blamed.map(|(stage, _)| *stage)
    }

    /// Whether a replica whose fault has ended still lacks what the others did meanwhile.
    fn catches_up(&mut self, tick: &Tick<'_>, voters: &Voters, group: &Group) -> bool {
        let me = tick.cluster.me;
        let others_serve =
            || self.witnesses.blame(me, voters, Stage::Replication, tick.timeout, TICK);
        if self.fault.is_none() || group.leader() == Some(me) || !others_serve() {
            return false;
        }
        // Only a message from the leader tells how far the group has come.
        if self.waited(Stage::Contact) >= tick.timeout / REPORTED_PARTS {
            return true;
        }

        let index = *self.returns_at.get_or_insert(self.stages.leader_committed);
        group.freshen();
        group.applied_index() < index
    }

    fn waited(&self, stage: Stage) -> Duration {
        self.waits.get(&stage).copied().unwrap_or_default()
    }

    /// Returns for how long requests have had no leader, through the local replica or past it.
    pub(super) fn leaderless_for(&self, is_bypassed: bool) -> Duration {
        if is_bypassed { self.stages.unled.waited } else { self.waited(Stage::Contact) }
    }

    /// Returns the waits that other nodes should know of.
    pub(super) fn report(&self, group: GroupId, timeout: Duration) -> impl Iterator<Item = Wait> {
        let running = self.waits.iter().map(move |(&stage, &waited)| Wait {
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
        running
            .chain(ended)
            .filter(move |wait| wait.at_fault || wait.waited >= timeout / REPORTED_PARTS)
    }
}
