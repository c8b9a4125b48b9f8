//! Decides whether a stalled node is at fault, which means that its group can do better without it.
//!
//! Overload, elections and long entries delay every replica. So a wait counts only as far as it
//! exceeds the waits of the other voters, and only for the time in which they could work.

use std::collections::BTreeMap;
use std::time::Duration;

use api::majority::{self, Voters};
use api::stall::Stage;
use api::{GroupId, NodeId};

use crate::limits::{Limits, TICK};
use crate::report::{ProgressReport, Wait};

/// The other voters of one group whose reports are recent.
#[derive(Default)]
pub(crate) struct Witnesses(BTreeMap<NodeId, Witness>);

#[derive(Clone, Copy, Default)]
struct Witness {
    /// For how long it could have worked with another leader.
    able_for: Duration,
    /// For how long it has worked with the present leader.
    served_for: Duration,
    /// Its longest wait for storage, running or recent.
    storage_wait: Duration,
}

impl Witnesses {
    /// Takes the reports of one tick.
    pub(crate) fn sample<'r>(
        &mut self,
        group: GroupId,
        reports: impl Iterator<Item = (NodeId, &'r ProgressReport)>,
        limits: &Limits,
    ) {
        let disables = |wait: &Wait| match wait.stage {
            Stage::Network => true,
            Stage::Contact => wait.waited >= limits.election,
            _ => false,
        };
        let extend = |time, holds| if holds { time + TICK } else { Duration::ZERO };

        let witnesses = reports.map(|(id, report)| {
            // A replica that is closed or condemned has no waits, and yet does no work.
            let takes_part = report.serves(group) || report.waits_in(group).any(|it| it.at_fault);
            let is_able = takes_part && !report.waits_in(group).any(disables);

            let before = self.0.get(&id).copied().unwrap_or_default();
            let mut running = report.waits_in(group).filter(|wait| !wait.has_ended);
            let is_served = takes_part && running.all(|wait| wait.stage.is_storage());
            let storage = report.waits_in(group).filter(|wait| wait.stage.is_storage());
            let witness = Witness {
                able_for: extend(before.able_for, is_able),
                served_for: extend(before.served_for, is_served),
                storage_wait: storage.map(|wait| wait.waited).max().unwrap_or_default(),
            };
            (id, witness)
        });
        self.0 = witnesses.collect();
    }

    /// Whether the node `me` has waited at this stage for `margin` more than twice as long as a
    /// majority of the others.
    pub(crate) fn blame(
        &self,
        me: NodeId,
        voters: &Voters,
        stage: Stage,
        waited: Duration,
        margin: Duration,
    ) -> bool {
        let is_ahead = |witness: &Witness| {
            let worked_for =
                if stage.depends_on_leader() { witness.served_for } else { witness.able_for };
            worked_for >= margin && waited >= margin + 2 * witness.storage_wait
        };
        match stage {
            // The cause may as well be overload, or the followers. See `tenure`.
            Stage::Commit | Stage::Write => false,
            // A voter with a working leader also vouches for those that this node does not hear.
            _ if stage.depends_on_leader() => {
                self.0.values().any(is_ahead)
                    && majority::agrees(voters, |id| {
                        id != me && self.0.get(&id).is_none_or(is_ahead)
                    })
            }
            _ => majority::agrees(voters, |id| self.0.get(&id).is_some_and(is_ahead)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(1);
    const TIMEOUT: Duration = Duration::from_secs(2);
    const SOUND: Option<&[(Stage, u64)]> = Some(&[]);

    /// Lets nodes 2 and 3 report these waits, in seconds, for `ticks`.
    fn witnesses(others: [Option<&[(Stage, u64)]>; 2], ticks: u32) -> Witnesses {
        let wait = |&(stage, seconds): &(Stage, u64)| {
            let waited = Duration::from_secs(seconds);
            Wait { group: GROUP, stage, waited, at_fault: false, has_ended: false }
        };
        let reports = others.map(|waits| {
            let waits = waits?.iter().map(wait).collect();
            Some(ProgressReport { waits, horizons_ms: [(GROUP, 0)].into(), ..Default::default() })
        });
        let mut witnesses = Witnesses::default();
        for _ in 0..ticks {
            let named = reports.iter().zip(2..);
            let heard = named.filter_map(|(report, id)| Some((NodeId(id), report.as_ref()?)));
            witnesses.sample(GROUP, heard, &Limits::with_stall(TIMEOUT));
        }
        witnesses
    }

    fn blames(witnesses: &Witnesses, stage: Stage, seconds: u64) -> bool {
        let voters = [[1, 2, 3].map(NodeId).into()];
        witnesses.blame(NodeId(1), &voters, stage, Duration::from_secs(seconds), TIMEOUT)
    }

    #[test]
    fn a_stall_is_a_fault_only_if_the_others_form_a_majority() {
        assert!(blames(&witnesses([SOUND, SOUND], 99), Stage::Sync, 2));
        assert!(!blames(&witnesses([SOUND, SOUND], 99), Stage::Sync, 1));
        assert!(!blames(&witnesses([SOUND, None], 99), Stage::Sync, 60));
        assert!(!blames(&witnesses([SOUND, Some(&[(Stage::Network, 1)])], 99), Stage::Sync, 60));
    }

    #[test]
    fn a_replica_may_take_twice_as_long_as_the_others() {
        let slow = witnesses([SOUND, Some(&[(Stage::Apply, 20)])], 99);
        assert!(!blames(&slow, Stage::Apply, 41));
        assert!(blames(&slow, Stage::Apply, 42));
    }

    #[test]
    fn the_time_before_the_others_started_does_not_count() {
        assert!(!blames(&witnesses([SOUND, SOUND], 9), Stage::Contact, 60));
        assert!(blames(&witnesses([SOUND, SOUND], 10), Stage::Contact, 60));
    }

    #[test]
    fn followers_that_wait_for_a_leader_excuse_each_other_but_not_the_leader() {
        let waiting = witnesses([Some(&[(Stage::Forwarding, 60)]); 2], 99);
        assert!(!blames(&waiting, Stage::Forwarding, 60));
        assert!(blames(&waiting, Stage::Network, 2));
    }

    #[test]
    fn a_stalled_node_is_needed_again_if_the_others_elect_no_leader() {
        assert!(blames(&witnesses([Some(&[(Stage::Contact, 3)]); 2], 99), Stage::Apply, 60));
        assert!(!blames(&witnesses([Some(&[(Stage::Contact, 4)]); 2], 99), Stage::Apply, 60));
    }

    #[test]
    fn one_voter_with_a_leader_shows_that_the_group_works() {
        assert!(blames(&witnesses([SOUND, None], 99), Stage::Contact, 2));
        assert!(!blames(&witnesses([None, None], 99), Stage::Contact, 60));
    }
}
