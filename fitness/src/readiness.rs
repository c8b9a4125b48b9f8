//! Decides what the faults of a node's replicas say about the node itself.
//!
//! That takes longer than stepping aside, because proxies then close the node's streams.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::GroupId;
use api::stall::{CutOff, Stage};
use failpoints::InjectedBug;

use crate::input::{GroupSample, Input};
use crate::limits::{Limits, TICK};
use crate::step::{Output, Tick};
use crate::tracker::Tracker;

/// What is wrong beyond a single replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// The node itself has a defect, which shows at this stage. It is not ready, and is replaced.
    Node(Stage),
    /// Its requests do not reach one leader, and the defect may be at either end. Proxies prefer
    /// other nodes, but it stays ready and keeps its replicas.
    Link,
}

/// Weighs the faults of one tick (HEAL-4, HEAL-5).
pub(crate) fn evidence(tick: &Tick<'_>, trackers: &BTreeMap<GroupId, Tracker>) -> Option<Evidence> {
    let receives_copy = tick.input.groups.values().any(GroupSample::receives_copy);
    let mut own = BTreeSet::new();
    let mut shared = BTreeSet::new();
    let mut leaders = BTreeSet::new();
    let mut fails_requests = false;

    for (tracker, group) in trackers.values().zip(tick.input.groups.values()) {
        let Some(stage) = tracker.fault else { continue };
        let replica = group.replica();
        let is_lag = stage == Stage::Replication;

        if !stage.depends_on_leader() || replica.is_some_and(|replica| replica.lacks_space) {
            own.insert(stage);
        } else if !(is_lag && receives_copy) {
            shared.insert(stage);
            leaders.extend(replica.and_then(|replica| replica.leader).or(group.leader));
            fails_requests |= !is_lag || tracker.waited(Stage::Write) >= tick.limits.request;
        }
    }

    if leaders.len() >= 2 || InjectedBug::OnePeerIsProof.is_active() {
        own.append(&mut shared);
    }
    own.first().copied().map(Evidence::Node).or(fails_requests.then_some(Evidence::Link))
}

/// Follows the evidence from tick to tick.
#[derive(Default)]
pub(crate) struct Readiness {
    at_fault_for: Duration,
    sound_for: Duration,
    /// Whether there has been evidence for a stall timeout, without a pause that shows its end.
    pub(crate) has_lasted: bool,
    /// The latest evidence, once it has lasted.
    verdict: Option<Evidence>,
    failing_for: Duration,
    /// Whether some replica had not caught up since the start, at the last tick.
    was_behind: bool,
}

impl Readiness {
    /// Takes the evidence of one tick.
    pub(crate) fn sample(&mut self, evidence: Option<Evidence>, limits: &Limits) {
        if evidence.is_some() {
            self.at_fault_for += TICK;
            self.sound_for = Duration::ZERO;
        } else {
            self.sound_for += TICK;
        }

        if self.sound_for >= limits.recovery {
            *self = Self { was_behind: self.was_behind, ..Self::default() };
        } else if self.at_fault_for > limits.stall {
            self.has_lasted = true;
            self.verdict = evidence.or(self.verdict);
        }
    }

    /// Starts afresh once the node has caught up after its start. That has a check of its own, and
    /// its end is no passing recovery.
    pub(crate) fn end_catch_up(&mut self, input: &Input) {
        let mut replicas = input.groups.values().filter_map(GroupSample::replica);
        let is_behind = replicas.any(|replica| replica.is_behind);
        if std::mem::replace(&mut self.was_behind, is_behind) && !is_behind {
            *self = Self::default();
        }
    }

    /// Drops the verdict until there is new evidence. The node still yields: two leaders with a
    /// broken link between them are both at fault until they do.
    pub(crate) fn excuse(&mut self) {
        self.verdict = None;
    }

    pub(crate) fn add_verdicts(&mut self, output: &mut Output) {
        match self.verdict {
            Some(Evidence::Node(stage)) => output.standing.failing = Some(stage),
            Some(Evidence::Link) => {
                output.standing.cut_off.get_or_insert(CutOff::Leader);
            }
            None => {}
        }

        let is_failing = output.standing.failing.is_some();
        self.failing_for = if is_failing { self.failing_for + TICK } else { Duration::ZERO };
        output.report.failing_for = self.failing_for;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lasting_or_recurring_evidence_becomes_a_verdict() {
        for (evidence, expected) in
            [("xx....xx", "........"), ("xxx.....", "..xxxx.."), ("x..x..x.", "......xx")]
        {
            let mut readiness = Readiness::default();
            let verdicts = evidence.chars().map(|sign| {
                let evidence = (sign == 'x').then_some(Evidence::Link);
                readiness.sample(evidence, &Limits::with_stall(2 * TICK));
                readiness.verdict.map_or('.', |_| 'x')
            });
            assert_eq!(String::from_iter(verdicts), expected);
        }
    }
}
