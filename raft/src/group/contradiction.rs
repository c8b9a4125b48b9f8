//! Detects a leader whose log lacks entries that this replica has committed.
//!
//! Raft rules that out, unless a disk has lost synced writes and its node has then voted. openraft
//! would take the leader's entries for the committed ones, and the replicas would differ for good.
//!
//! # Invariants
//!
//! * S5: a replica accepts nothing more once a leader has contradicted its committed entry.

use super::Group;
use crate::consensus::{LeaderId, LogId, Vote};

/// A leader that lacks an entry which this replica has committed.
#[derive(Clone, Copy, Debug)]
pub struct Contradiction {
    pub leader: LeaderId,
    pub committed: LogId,
}

impl Group {
    /// Whether the replica may take a message in which the leader of `vote` names these entries.
    pub(crate) fn accepts_history(
        &self,
        vote: &Vote,
        mut ids: impl Iterator<Item = LogId>,
    ) -> bool {
        // The vote is read last, so that it is no older than the leader who committed the entry.
        let committed = self.committed().max(self.applied.borrow().last);
        let is_deposed = self.log.vote().is_some_and(|own| vote.leader_id < own.leader_id);

        // A deposed leader may well have other entries, and openraft rejects it.
        if let Some(committed) = committed
            && !is_deposed
            && ids.any(|id| !can_share_a_log(id, committed))
        {
            let _first =
                self.contradiction.set(Contradiction { leader: vote.leader_id, committed });
        }
        !self.contradiction.initialized()
    }
}

/// Within one log, the order of the entries' ids is that of their indexes.
///
/// This needs no earlier entry of this replica: a leader's stream either passes the committed
/// index, or ends before it with an entry of the leader's own, later term.
fn can_share_a_log(first: LogId, second: LogId) -> bool {
    first.cmp(&second) == first.index.cmp(&second.index)
}

#[cfg(test)]
mod tests {
    use api::NodeId;
    use state::membership::log_id;

    use super::*;

    fn fits(term: u64, index: u64) -> bool {
        can_share_a_log(log_id(term, NodeId(1), index), log_id(5, NodeId(1), 50))
    }

    #[test]
    fn entries_before_and_after_the_committed_one_fit() {
        for (term, index) in [(4, 10), (5, 49), (5, 50), (5, 51), (6, 51)] {
            assert!(fits(term, index), "term {term}, index {index}");
        }
    }

    #[test]
    fn a_later_term_up_to_the_committed_index_or_an_earlier_one_from_it_on_contradicts() {
        for (term, index) in [(6, 10), (6, 50), (4, 50), (4, 51)] {
            assert!(!fits(term, index), "term {term}, index {index}");
        }
    }
}
