//! Derives a node's budgets from one measurement of its disk, as a pure function.

use std::collections::BTreeMap;
use std::time::Duration;

use api::GroupId;
use api::metrics::DiskSpace;
use api::wire::peer::{GroupSpace, HelloResponse};

use crate::history;
use crate::shares::{STEP_PARTS, Thresholds, Work};
use crate::usage::{Histories, Usage};

/// Above the floor, a group may always delete this much at a time.
const DELETE_BYTES_MIN: u64 = 1 << 20;

/// A node's free space and budgets, which it also reports to its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskReport {
    /// The free space of the file system, and the reserve.
    pub space: DiskSpace,
    /// The free space below which the node takes no entries.
    pub floor_bytes: u64,
    /// The space that each group's deletes may take at a time.
    pub delete_bytes: BTreeMap<GroupId, u64>,
    /// The free pages in each state that count as free space for writes to that group.
    pub reusable_bytes: BTreeMap<GroupId, u64>,
    /// The part of the reserve that writes to any group may use, because rows were deleted.
    pub credit_bytes: u64,
    /// The most history that a collection may keep in one group, if the disk limits that.
    pub history_bytes_max: Option<u64>,
}

/// One measurement of a node's disk.
pub(crate) struct Measurement<'a> {
    pub(crate) free_bytes: u64,
    /// For how long the free space has been below the reserve.
    pub(crate) short_for: Duration,
    pub(crate) usage: &'a Usage,
    pub(crate) histories: &'a Histories,
    /// By how much the rows have shrunk while space was tight.
    pub(crate) deleted_bytes: u64,
    pub(crate) is_shrinking: bool,
}

impl DiskReport {
    /// Derives the budgets that follow these ones.
    pub(crate) fn next(&self, thresholds: Thresholds, measured: &Measurement<'_>) -> Self {
        let Measurement { free_bytes, usage, histories, .. } = *measured;
        // The end of a lease cannot be divided, so all writes stop that much earlier (SPACE-2).
        let reserve_bytes = thresholds.reserve_bytes.saturating_add(usage.lease_end_bytes);
        let space = DiskSpace { free_bytes, reserve_bytes };

        // Free pages may be too scattered for a long value, or be held by a reader.
        let reusable_max = thresholds.bytes_of_reserve(Work::WriteIntoFreePages);
        let states = usage.states.iter();
        let reusable = states.map(|(gid, state)| (*gid, state.reusable_bytes().min(reusable_max)));
        let reusable_bytes: BTreeMap<_, _> = reusable.collect();

        // Deleted rows count twice, because their request ids may have taken their size again.
        let most_reusable = reusable_bytes.values().copied().max().unwrap_or(0);
        let freed_bytes = most_reusable + 2 * measured.deleted_bytes;
        let credit_bytes = freed_bytes.min(thresholds.bytes_of_reserve(Work::WriteAfterDeletes));

        // At the end of a shrink, the old file's pages are briefly neither reusable nor free.
        let history_bytes_max = if measured.is_shrinking {
            self.history_bytes_max
        } else {
            history::limit_on_disk(space, usage, histories, measured.short_for)
        };

        let trimmed_to = if space.is_short() { history_bytes_max } else { None };
        Self {
            space,
            floor_bytes: thresholds.floor_bytes,
            delete_bytes: delete_steps(thresholds, measured, trimmed_to),
            reusable_bytes,
            credit_bytes,
            history_bytes_max,
        }
    }

    /// Reads the report in a hello response.
    pub fn from_hello(hello: &HelloResponse) -> Self {
        let HelloResponse { free_bytes, reserve_bytes, history_bytes_max, .. } = *hello;
        let by_group = |spaces: &[GroupSpace]| {
            spaces.iter().map(|space| (GroupId(space.group), space.bytes)).collect()
        };
        Self {
            space: DiskSpace { free_bytes, reserve_bytes },
            floor_bytes: hello.floor_bytes,
            delete_bytes: by_group(&hello.delete_budgets),
            reusable_bytes: by_group(&hello.reusable),
            credit_bytes: hello.credit_bytes,
            history_bytes_max,
        }
    }

    /// Adds the report to a hello response.
    pub fn add_to(self, hello: &mut HelloResponse) {
        hello.free_bytes = self.space.free_bytes;
        hello.reserve_bytes = self.space.reserve_bytes;
        hello.history_bytes_max = self.history_bytes_max;
        hello.floor_bytes = self.floor_bytes;
        hello.credit_bytes = self.credit_bytes;

        let space = |(GroupId(group), bytes)| GroupSpace { group, bytes };
        hello.reusable = self.reusable_bytes.into_iter().map(space).collect();
        hello.delete_budgets = self.delete_bytes.into_iter().map(space).collect();
    }

    /// Returns the node's floor, and its reserve as raised for leases.
    pub(crate) fn thresholds(&self) -> Thresholds {
        Thresholds { reserve_bytes: self.space.reserve_bytes, floor_bytes: self.floor_bytes }
    }

    /// Returns the free space above the limit of this work, or `None` if it must stop.
    pub(crate) fn spare_bytes(&self, work: Work) -> Option<u64> {
        self.space.free_bytes.checked_sub(self.thresholds().stops_at(work))
    }

    /// Returns the space that the group can use before the disk reaches its floor.
    pub(crate) fn bytes_above_floor(&self, group: GroupId) -> u64 {
        self.spare_bytes(Work::Delete).map_or(0, |bytes| bytes + self.reusable_in(group))
    }

    /// Returns the free pages of the group's state that count as free space.
    pub(crate) fn reusable_in(&self, group: GroupId) -> u64 {
        self.reusable_bytes.get(&group).copied().unwrap_or(0)
    }

    /// Returns what the group's deletes may take at a time. A node does not say before it has
    /// measured the group.
    pub(crate) fn delete_bytes(&self, group: GroupId) -> u64 {
        match self.delete_bytes.get(&group) {
            _ if self.spare_bytes(Work::Delete).is_none() => 0,
            Some(bytes) => *bytes,
            None => self.bytes_above_floor(group) / 8,
        }
    }

    /// Returns the space for writes to `group`, once `growth_bytes` more are used. The meta group
    /// hardly grows, and accepts writes whenever some data group does.
    pub(crate) fn space_for(&self, group: GroupId, growth_bytes: u64) -> DiskSpace {
        let reusable_bytes = match group {
            GroupId::META => self.reusable_bytes.values().max(),
            _ => self.reusable_bytes.get(&group),
        };
        let counted_bytes = self.credit_bytes.max(*reusable_bytes.unwrap_or(&0));
        let free_bytes = self.space.free_bytes.saturating_add(counted_bytes);
        DiskSpace { free_bytes: free_bytes.saturating_sub(growth_bytes), ..self.space }
    }
}

/// Returns what each data group's deletes may take at a time. They grow a state before they shrink
/// it, and its file keeps that size, so they slow down while history exceeds `trimmed_to`.
fn delete_steps(
    thresholds: Thresholds,
    measured: &Measurement<'_>,
    trimmed_to: Option<u64>,
) -> BTreeMap<GroupId, u64> {
    let above_reserve = measured.free_bytes.saturating_sub(thresholds.reserve_bytes);
    let within_reserve =
        (measured.free_bytes - above_reserve).saturating_sub(thresholds.floor_bytes);
    let states = measured.usage.states.iter().filter(|(gid, _)| **gid != GroupId::META);
    let groups = states.clone().count().max(1) as u64;
    let share_bytes = (above_reserve + within_reserve / STEP_PARTS) / groups;

    let steps = states.map(|(gid, state)| {
        let histories = measured.histories.get(gid).into_iter().flatten();
        let untrimmed = histories.map(|bytes| bytes.saturating_sub(trimmed_to.unwrap_or(u64::MAX)));
        // The newest free pages are not reusable yet.
        let usable_bytes = share_bytes + state.reusable_bytes() / 2;
        (*gid, usable_bytes.saturating_sub(2 * untrimmed.sum::<u64>()).max(DELETE_BYTES_MIN))
    });
    steps.collect()
}

#[cfg(test)]
mod tests {
    use disk::FileUsage;

    use super::*;

    const GROUP: GroupId = GroupId(1);

    /// Returns the step of one group with this history. All sizes are in MiB.
    fn step(free: u64, reusable: u64, history: u64) -> u64 {
        let state = FileUsage { file_bytes: reusable << 20, used_bytes: 0 };
        let measured = Measurement {
            free_bytes: free << 20,
            short_for: Duration::ZERO,
            usage: &Usage { states: [(GROUP, state)].into(), ..Usage::default() },
            histories: &[(GROUP, vec![history << 20])].into(),
            deleted_bytes: 0,
            is_shrinking: false,
        };
        let thresholds = Thresholds { reserve_bytes: 500 << 20, floor_bytes: 100 << 20 };
        delete_steps(thresholds, &measured, Some(0))[&GROUP] >> 20
    }

    #[test]
    fn deletes_get_all_space_above_the_reserve_and_a_quarter_of_the_rest() {
        assert_eq!([900, 500, 300, 100].map(|free| step(free, 0, 0)), [500, 100, 50, 1]);
    }

    #[test]
    fn untrimmed_history_slows_deletes_but_never_stops_them() {
        assert_eq!([0, 10, 1_000].map(|history| step(300, 20, history)), [60, 40, 1]);
    }

    #[test]
    fn a_report_survives_a_hello() {
        let sent = DiskReport {
            credit_bytes: 9,
            space: DiskSpace { free_bytes: 1_000, reserve_bytes: 800 },
            floor_bytes: 100,
            delete_bytes: [(GroupId(2), 5)].into(),
            reusable_bytes: [(GroupId(2), 7)].into(),
            history_bytes_max: Some(0),
        };
        let mut hello = HelloResponse::default();
        sent.clone().add_to(&mut hello);
        assert_eq!(DiskReport::from_hello(&hello), sent);
    }
}
