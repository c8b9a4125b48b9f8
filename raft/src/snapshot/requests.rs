//! Tracks the groups for which a snapshot was requested.
//!
//! A request only marks the group, and housekeeping builds the snapshot. So requests are cheap
//! however often they come, and never start a second build. A mark holds the index that the
//! snapshot must cover. A request for a lower index changes nothing.
//!
//! # Limits
//!
//! Each group has at most one mark.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::Notify;

use api::GroupId;
use api::snapshot::Goal;

use crate::group::view::View;

/// The pending snapshot requests of a node.
#[derive(Debug, Default)]
pub struct SnapshotRequests {
    /// The index that each marked group's snapshot must cover.
    goals: Mutex<BTreeMap<GroupId, u64>>,
    marked: Notify,
}

impl SnapshotRequests {
    /// Marks every group whose newest snapshot is behind its applied index, and returns each
    /// group's applied index as its goal. Groups that have applied nothing are skipped.
    pub fn mark_all(&self, view: &View) -> Vec<Goal> {
        let goals = view.groups.values().filter_map(|group| {
            let index = group.applied.borrow().index()?;
            if group.newest_snapshot() < Some(index) {
                self.mark(group.gid, index);
            }
            Some(Goal { gid: group.gid.0, index })
        });
        goals.collect()
    }

    /// Marks a group as needing a snapshot that covers `index`.
    fn mark(&self, group: GroupId, index: u64) {
        {
            let mut goals = self.goals.lock();
            let goal = goals.entry(group).or_insert(index);
            *goal = index.max(*goal);
        }
        self.marked.notify_one();
    }

    /// Waits until a group has been marked since the last call.
    pub async fn marked(&self) {
        self.marked.notified().await;
    }

    /// Returns the index that the group's snapshot must cover, if the group is marked.
    pub fn goal(&self, group: GroupId) -> Option<u64> {
        self.goals.lock().get(&group).copied()
    }

    /// Records that a snapshot covers `index`, and clears the group's mark if that satisfies it.
    pub fn reached(&self, group: GroupId, index: u64) {
        // The group may have been marked again meanwhile, with a higher goal.
        self.goals.lock().retain(|gid, goal| *gid != group || *goal > index);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const GROUP: GroupId = GroupId(1);

    #[test]
    fn a_mark_only_grows_and_goes_when_it_is_reached() {
        let requests = SnapshotRequests::default();
        assert_eq!(requests.goal(GROUP), None);
        for index in [5, 9, 7] {
            requests.mark(GROUP, index);
        }
        requests.mark(GroupId(2), 3);
        assert_eq!(requests.goal(GROUP), Some(9));
        requests.reached(GROUP, 8);
        assert_eq!(requests.goal(GROUP), Some(9));
        requests.reached(GROUP, 9);
        assert_eq!((requests.goal(GROUP), requests.goal(GroupId(2))), (None, Some(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn many_marks_give_one_notification_that_is_not_lost() {
        let requests = SnapshotRequests::default();
        requests.mark(GROUP, 1);
        requests.mark(GROUP, 2);
        requests.marked().await;
        let again = tokio::time::timeout(Duration::from_secs(1), requests.marked()).await;
        assert!(again.is_err(), "the notification was already consumed");
    }
}
