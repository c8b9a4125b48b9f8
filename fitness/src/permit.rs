//! Has the last word on the remedies that the rules propose (HEAL-1 to HEAL-3).
//!
//! Closing a replica and restarting are costly, so the nodes take turns. A node claims the turn in
//! its reports, and has it once no other claim has appeared for a while. A lock in the meta group
//! would be strict, but needs a majority just when one may be missing.

use std::collections::BTreeMap;
use std::time::Duration;

use api::majority;
use api::stall::Stage;
use api::{GroupId, NodeId};
use failpoints::InjectedBug;

use crate::life::{Cause, Life};
use crate::limits::{TICK, TURN_MAX};
use crate::readiness::Readiness;
use crate::step::{Action, Output, Tick};
use crate::tracker::Tracker;

/// This node's turn.
#[derive(Default)]
pub(crate) struct Permit {
    /// For how long this node has been the only one to claim it.
    alone_for: Duration,
    /// For how long a costly remedy has been running here.
    busy_for: Duration,
    is_restarting: bool,
}

impl Permit {
    /// Adds the permitted remedies to `output`.
    pub(crate) fn apply(
        &mut self,
        tick: &Tick<'_>,
        groups: &BTreeMap<GroupId, Tracker>,
        readiness: &mut Readiness,
        output: &mut Output,
    ) {
        if most_are_at_fault(tick) {
            readiness.excuse();
        }
        readiness.add_verdicts(output);

        let repairs = groups.iter().filter_map(|(gid, group)| group.repair(*gid));
        let repairs: Vec<_> =
            repairs.filter(|repair| spares_majorities(tick, groups, *repair)).collect();
        let is_replacing = groups.values().any(|group| matches!(group.life, Life::Replacing(_)));

        let is_claimed = self.claim(tick, !repairs.is_empty(), is_replacing || self.is_restarting);
        output.report.claims_turn = is_claimed;
        if self.alone_for >= tick.limits.turn_claim || InjectedBug::RepairOutOfTurn.is_active() {
            self.is_restarting |=
                repairs.iter().any(|repair| matches!(repair, Action::Restart(..)));
            output.actions.extend(repairs);
        }
    }

    /// Returns whether this node claims the turn. Of two that only want it, the lower id keeps its
    /// claim (HEAL-2).
    fn claim(&mut self, tick: &Tick<'_>, is_wanted: bool, is_busy: bool) -> bool {
        let claims = |id: &NodeId| tick.links.report(*id).is_some_and(|report| report.claims_turn);
        let rival = tick.input.peers.keys().copied().find(claims);

        self.busy_for = if is_busy { self.busy_for + TICK } else { Duration::ZERO };
        let holds = is_busy && self.busy_for < TURN_MAX;
        let is_claimed = holds || (is_wanted && rival.is_none_or(|rival| tick.input.me < rival));

        let is_alone = is_claimed && rival.is_none();
        self.alone_for = if is_alone { self.alone_for + TICK } else { Duration::ZERO };
        is_claimed
    }
}

/// Whether most nodes are at fault if this one is. Each may then still serve other groups (HEAL-3).
fn most_are_at_fault(tick: &Tick<'_>) -> bool {
    let others = tick.links.reports().filter(|report| report.has_fault()).count();
    2 * (others + 1) > tick.input.peers.len() + 1 && !InjectedBug::MostNodesUnready.is_active()
}

/// Whether every group that works now also works during this repair (HEAL-1).
fn spares_majorities(tick: &Tick<'_>, groups: &BTreeMap<GroupId, Tracker>, repair: Action) -> bool {
    let need = |gid| groups.get(&gid).map_or(Need::None, |group| need(tick, gid, group));
    let is_spared = match repair {
        // A pause of the other groups is the lesser harm if only the restart brings this one back.
        Action::Restart(gid, _) => {
            need(gid) == Need::Repair || groups.keys().all(|gid| need(*gid) != Need::Replica)
        }
        Action::Replace(gid, _) => need(gid) != Need::Replica,
        _ => true,
    };
    is_spared || InjectedBug::RepairTakesMajority.is_active()
}

/// What a group needs from this node.
#[derive(PartialEq, Eq)]
enum Need {
    /// Nothing, or nothing that waiting would change.
    None,
    /// It works, but only while this node's replica is open.
    Replica,
    /// It does not work, neither with the replica as it is nor without it.
    Repair,
}

fn need(tick: &Tick<'_>, gid: GroupId, tracker: &Tracker) -> Need {
    let me = tick.input.me;
    let Some(group) = tick.input.groups.get(&gid) else { return Need::None };
    let serves = |id| tick.links.report(id).is_some_and(|report| report.serves(gid));

    let votes = group.replica().is_some() && majority::ids(&group.voters).contains(&me);
    let could_be_spared = majority::agrees(&group.voters, |id| id != me);
    if !votes || !could_be_spared || majority::agrees(&group.voters, serves) {
        return Need::None;
    }

    let is_down = tracker.life == Life::Condemned(Cause::Contradicted)
        || tracker.waited(Stage::Contact) >= tick.limits.election;
    if is_down { Need::Repair } else { Need::Replica }
}
