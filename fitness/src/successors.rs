//! Ranks the voters that could lead a group next.
//!
//! Failover, shutdown and changes of the membership may use the whole list. Yielding and balancing
//! are optional, so they use only the candidates that are [fit](Candidate::is_fit).

use api::{GroupId, NodeId};

use crate::limits::SUCCESSOR_LAG_MAX;

/// A node that could lead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Candidate {
    /// The node.
    pub id: NodeId,
    /// Whether it is at fault in some group.
    pub is_at_fault: bool,
    /// Its free disk space.
    pub room: Room,
    /// Whether it was recently too slow for a group that it led.
    pub avoids_leading: bool,
    /// The number of entries that it lacks. Only a leader knows it, and others pass 0.
    pub lag: u64,
}

/// How much free space a disk has, best first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Room {
    /// It is so far above its reserve that leadership would not bounce back.
    #[default]
    Ample,
    /// It is just above its reserve, or unknown.
    Tight,
    /// It is below its reserve, so writes are rejected.
    Short,
    /// It is below its floor, so the node takes no entries.
    Full,
}

impl Candidate {
    /// Whether it would take over promptly, and have no reason to give the group up again.
    pub fn is_fit(&self) -> bool {
        !self.is_at_fault && self.keeps_up() && self.room == Room::Ample && !self.avoids_leading
    }

    /// Whether it would lead better than `other`.
    pub fn outranks(&self, other: &Self) -> bool {
        self.rank() < other.rank()
    }

    pub(crate) fn keeps_up(&self) -> bool {
        self.lag <= SUCCESSOR_LAG_MAX
    }

    /// Lag comes before the reasons to yield, because a group has no leader during a transfer.
    fn rank(&self) -> impl Ord + use<> {
        let excess_lag = self.lag.saturating_sub(SUCCESSOR_LAG_MAX);
        (self.is_at_fault, !self.keeps_up(), self.room, self.avoids_leading, excess_lag)
    }
}

/// Returns the candidates, best first. Equal ones take turns by group, to spread the leaders.
pub fn successors(group: GroupId, candidates: impl Iterator<Item = Candidate>) -> Vec<Candidate> {
    let mut ranked: Vec<_> = candidates.collect();
    ranked.sort_by_key(|candidate| (candidate.rank(), candidate.id));

    for equals in ranked.chunk_by_mut(|one, next| !one.outranks(next)) {
        equals.rotate_left(group.0 as usize % equals.len());
    }
    ranked
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(group: u32, candidates: &[Candidate]) -> Vec<u64> {
        let numbered =
            candidates.iter().zip(1..).map(|(it, id)| Candidate { id: NodeId(id), ..*it });
        successors(GroupId(group), numbered).iter().map(|candidate| candidate.id.0).collect()
    }

    #[test]
    fn candidates_rank_by_fault_lag_space_and_slowness() {
        let sound = Candidate::default();
        let worst_first = [
            Candidate { is_at_fault: true, ..sound },
            Candidate { lag: 1_000, ..sound },
            Candidate { lag: 17, ..sound },
            Candidate { room: Room::Short, ..sound },
            Candidate { avoids_leading: true, ..sound },
            Candidate { lag: 16, ..sound },
        ];
        assert_eq!(order(1, &worst_first), [6, 5, 4, 3, 2, 1]);
        assert_eq!(worst_first.map(|it| it.is_fit()), [false, false, false, false, false, true]);
    }

    #[test]
    fn equal_candidates_take_turns_by_group() {
        let sound = Candidate::default();
        let candidates = [sound, Candidate { room: Room::Short, ..sound }, sound, sound];
        assert_eq!(order(0, &candidates), [1, 3, 4, 2]);
        assert_eq!(order(1, &candidates), [3, 4, 1, 2]);
        assert_eq!(order(2, &candidates), [4, 1, 3, 2]);
    }
}
