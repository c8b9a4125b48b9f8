//! The read index: the entry that a replica must apply before it serves a linearizable read.
//!
//! The leader picks the last entry that it knows to be committed, but no earlier than the first
//! entry of its own term, which follows everything that earlier leaders committed (Raft thesis,
//! 6.4). That first entry may not be committed yet. It can be lost with its leader, and the next
//! leader's log may take a long time to reach the same index.
//!
//! # Invariants
//!
//! * R5: the entry was picked by the leader that the round confirmed, in the same term.
//! * R6: a read waits for its entry, or for any entry of a later leader, because that leader's log
//!   holds everything that was acknowledged before the read arrived.

use api::NodeId;
use api::majority::{self, Voters};
use state::Applied;

use crate::consensus::{LeaderId, LogId};

/// The entry that a read waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadIndex {
    /// The entry's index in the log.
    pub index: u64,
    /// The leader that appended the entry.
    pub leader: LeaderId,
}

impl From<LogId> for ReadIndex {
    fn from(entry: LogId) -> Self {
        Self { index: entry.index, leader: entry.leader_id }
    }
}

impl ReadIndex {
    /// Returns the entry that a leader `named`, if a majority `confirmed` that same leader (R5).
    pub(crate) fn if_confirmed(named: LogId, confirmed: LeaderId) -> Option<Self> {
        (named.leader_id == confirmed).then(|| named.into())
    }

    /// Returns the entry's log id.
    pub fn entry(&self) -> LogId {
        LogId { leader_id: self.leader, index: self.index }
    }

    /// Whether a replica at position `applied` may serve the read (R6).
    pub(crate) fn is_covered_by(&self, applied: &Applied) -> bool {
        let led_later = |last: LogId| last.leader_id > self.leader;
        applied.covers(self.index) || applied.last.is_some_and(led_later)
    }
}

/// Whether a leader and one follower can confirm a read without a third member.
pub(crate) fn are_majority(voters: &Voters, leader: NodeId, follower: NodeId) -> bool {
    majority::agrees(voters, |id| id == leader || id == follower)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use state::membership::log_id;

    use super::*;

    const LEADER: NodeId = NodeId(1);
    const NEXT: NodeId = NodeId(2);

    fn applied(last: LogId) -> Applied {
        Applied { last: Some(last), group_time_ms: 0 }
    }

    #[test]
    fn two_members_confirm_a_read_only_as_a_majority_of_each_voter_set() {
        let set = |ids: &[u64]| BTreeSet::from_iter(ids.iter().copied().map(NodeId));
        assert!(are_majority(&[set(&[1, 2, 3])], LEADER, NEXT));
        assert!(are_majority(&[set(&[1, 2, 3]), set(&[1, 2, 4])], LEADER, NEXT));
        assert!(!are_majority(&[set(&[1, 2, 3]), set(&[1, 3, 4])], LEADER, NEXT));
        assert!(!are_majority(&[set(&[1, 3, 4])], LEADER, NEXT), "the follower is a learner");
        assert!(!are_majority(&[set(&[1, 2, 3, 4])], LEADER, NEXT));
    }

    /// This node led in term 3, lost leadership to a node that accepted writes, and leads again.
    #[test]
    fn a_read_index_from_an_earlier_term_is_not_confirmed() {
        let named = log_id(3, LEADER, 7);
        assert_eq!(ReadIndex::if_confirmed(named, log_id(5, LEADER, 0).leader_id), None);
        assert_eq!(ReadIndex::if_confirmed(named, named.leader_id), Some(named.into()));
    }

    #[test]
    fn a_read_whose_entry_was_lost_waits_for_the_next_leaders_first_entry() {
        let read = ReadIndex::from(log_id(3, LEADER, 18));
        assert!(!read.is_covered_by(&Applied::default()));
        assert!(!read.is_covered_by(&applied(log_id(2, NEXT, 9))), "what was committed before");
        assert!(read.is_covered_by(&applied(log_id(4, NEXT, 10))));
        assert!(read.is_covered_by(&applied(log_id(3, LEADER, 18))));
    }
}
