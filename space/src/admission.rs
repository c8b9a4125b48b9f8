//! Decides whether there is enough free space for a write, and what must give way if there is not.
//!
//! Free disk space is measured once a second, and compared with two thresholds. Below the reserve,
//! the node avoids leading groups, and new writes continue only while a majority of the voters has
//! free space (see [`peers`]). Below the floor, the node takes no more entries, and waits.
//!
//! Long before that, the space that is left limits the size of the history and of the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::majority::{self, Voters};
use api::metrics::DiskSpace;
use api::{GroupId, NodeId, Unavailable};
use disk::FileUsage;

use crate::cost::DeleteCost;
use crate::history;
use crate::maps::MapBound;
use crate::peers::{self, DiskReport, Disks};
use crate::shares::{self, SpaceBudget, Thresholds};
use crate::usage::{Deleted, Growth, Usage};

/// While a disk stays below its reserve, the budget for history is halved at this interval. The
/// pages that trimming frees in one state do not help the other files.
const HALVING_SECONDS: u64 = 4;

/// The log may take 1/n of the disk space that is left for it.
const LOG_PARTS: u64 = 4;

/// The log may always take this much, so that a full disk does not cause constant snapshots.
const LOG_BYTES_MIN: u64 = 16 << 20;

/// One checkpoint of every state may take 1/n of the space above the floor. A state has two layers
/// on their way, and cannot reuse the pages of the checkpoint before them.
const CHECKPOINT_PARTS: u64 = 6;

/// Smaller checkpoints would save hardly any space.
const CHECKPOINT_BYTES_MIN: u64 = 256 << 10;

/// The size of each collection's history, by group.
pub type Histories = BTreeMap<GroupId, Vec<u64>>;

/// The free space on this node's disk, on its peers' disks, and in its maps.
pub struct Space {
    thresholds: Thresholds,
    map: MapBound,
    /// Written after each measurement, and on the write path. Never held during I/O.
    measured: Mutex<Measured>,
    /// The size of the copy that a running shrink has written. It counts as free space, because the
    /// shrink is about to free more than that.
    pub copy_bytes: Arc<AtomicU64>,
    /// The disks of the other voters.
    pub disks: Disks,
}

#[derive(Default)]
struct Measured {
    disk: DiskReport,
    /// Since when the free space has been below the reserve.
    short_since: Option<Instant>,
    usage: Usage,
    growth: Growth,
    deleted: Deleted,
    /// The limit on each collection's history, in the states whose map needs one.
    map_history_limits: BTreeMap<GroupId, u64>,
}

impl Space {
    /// Starts from a first measurement of the free space. `map_bytes` is `storage.map_size`.
    pub fn new(thresholds: Thresholds, map_bytes: u64, free_bytes: u64) -> Self {
        let mut measured = Measured::default();
        measured.disk.space = DiskSpace { free_bytes, reserve_bytes: thresholds.reserve_bytes };
        measured.disk.floor_bytes = thresholds.floor_bytes;

        Self {
            thresholds,
            map: MapBound { map_bytes },
            measured: Mutex::new(measured),
            copy_bytes: Arc::default(),
            disks: Disks::default(),
        }
    }

    /// Records a measurement of the free space.
    pub fn record_free(&self, free_bytes: u64) {
        let free = free_bytes + self.copy_bytes.load(Ordering::Relaxed);
        let mut measured = self.measured.lock();
        measured.disk.space.free_bytes = free;
        let space = measured.disk.space;
        if space.is_short() == measured.short_since.is_some() {
            return;
        }
        measured.short_since = space.is_short().then(Instant::now);
        drop(measured);
        if space.is_short() {
            tracing::error!(free, reserve = space.reserve_bytes, "disk nearly full");
        } else {
            tracing::info!(free, "disk has enough free space again");
        }
    }

    /// Whether histories could exceed their budget, and so are worth measuring.
    pub fn may_limit_history(&self, usage: &Usage) -> bool {
        let total_bytes = usage.states.values().map(|state| state.used_bytes).sum();
        let spare_bytes = spare_bytes(self.metrics()).min(self.map.spare_bytes(total_bytes));
        history::budget(total_bytes, spare_bytes) < total_bytes
    }

    /// Records a measurement of the data files, and derives the limits on history.
    pub fn record_usage(&self, usage: Usage, histories: &Histories) {
        let used_bytes = fullest_bytes(&usage);
        let mut measured = self.measured.lock();
        let was_full = self.map.admit(fullest_bytes(&measured.usage)).is_err();

        measured.disk.space.reserve_bytes = self.thresholds.reserve_for(usage.lease_end_bytes);
        let reserve_bytes = measured.disk.space.reserve_bytes;
        let counted = |state: &FileUsage| self.counted_free_pages(*state, usage.log, reserve_bytes);
        measured.disk.reusable_bytes =
            usage.states.iter().map(|(gid, state)| (*gid, counted(state))).collect();

        let map_limit = |(gid, histories): (&GroupId, &Vec<u64>)| {
            let spare_bytes = self.map.spare_bytes(usage.state_bytes(*gid)?);
            let budget_bytes = history::budget(histories.iter().sum(), spare_bytes);
            Some((*gid, history::limit(histories.clone(), budget_bytes)?))
        };
        measured.map_history_limits = histories.iter().filter_map(map_limit).collect();

        measured.replace_usage(usage, self.thresholds);
        measured.growth.rotate();
        // At the end of a shrink, the old file's pages are briefly neither reusable nor free.
        if self.copy_bytes.load(Ordering::Relaxed) == 0 {
            measured.disk.history_bytes_max = measured.disk_history_limit(histories);
        }
        measured.disk.delete_bytes = measured.delete_budgets(self.thresholds, histories);
        drop(measured);

        let map_bytes = self.map.map_bytes;
        match (was_full, self.map.admit(used_bytes).is_err()) {
            (false, true) => tracing::error!(used_bytes, map_bytes, "map nearly full"),
            (true, false) => tracing::info!(used_bytes, map_bytes, "maps have capacity again"),
            _ => {}
        }
    }

    /// Returns how much of a state's free pages counts as free space. They may be too scattered for
    /// a long value, or still be held by a reader, so writes must stop well above the floor.
    fn counted_free_pages(
        &self,
        state: FileUsage,
        log: Option<FileUsage>,
        reserve_bytes: u64,
    ) -> u64 {
        let usable_bytes = reserve_bytes.saturating_sub(self.thresholds.floor_bytes);
        // The emptier a file is, the closer to the floor its pages count: 7/8 of the way if it is
        // half empty. Deletes may have grown it that far, and must still let writes resume.
        let free_eighths = 8 * state.reusable_bytes() / state.file_bytes.max(1);
        let cap_bytes = usable_bytes / 16 * (10 + free_eighths).clamp(12, 15);
        let counted_bytes = state.reusable_bytes().min(cap_bytes);

        // A log that stays long cannot use the state's free pages, and must not reach the floor.
        match log.filter(|log| log.used_bytes > usable_bytes / 2) {
            Some(log) => counted_bytes.min(log.reusable_bytes() + usable_bytes / 8),
            None => counted_bytes,
        }
    }

    /// Counts a group's new system rows, until a measurement must have seen them. The length of a
    /// command does not show their size: a short append copies the whole old value to the history.
    pub fn count_system_rows(&self, group: GroupId, bytes: u64) {
        self.measured.lock().growth.add_system_rows(group, bytes);
    }

    /// Fails if this node's own disk has no space for any group, or one of its maps is nearly full.
    pub fn own(&self) -> Result<(), Unavailable> {
        let measured = self.measured.lock();
        let disk = measured.disk.space_for(GroupId::META, 0);
        if disk.is_short() {
            let DiskSpace { free_bytes, reserve_bytes } = disk;
            return Err(Unavailable::DiskFull { free_bytes, reserve_bytes });
        }
        self.map.admit(fullest_bytes(&measured.usage))
    }

    /// Admits commands of `bytes` in total to a group that this node leads, or rejects them if its
    /// `voters` lack the space. Admitted bytes count against the disks and maps at once.
    pub fn admit(
        &self,
        group: GroupId,
        bytes: u64,
        me: NodeId,
        voters: &Voters,
    ) -> Result<(), Unavailable> {
        let Measured { disk, usage, growth, .. } = &mut *self.measured.lock();
        if is_exhausted(disk) {
            let DiskSpace { free_bytes, reserve_bytes } = disk.space;
            return Err(Unavailable::DiskFull { free_bytes, reserve_bytes });
        }

        let growth_bytes = growth.total_bytes();
        self.disks.admit(me, disk, voters, |disk| disk.space_for(group, growth_bytes))?;
        self.map.admit(usage.log_bytes() + growth.log_bytes())?;
        self.map.admit(usage.state_bytes(group).unwrap_or(0) + growth.state_bytes(group))?;
        growth.add_commands(group, bytes);
        Ok(())
    }

    /// Returns the budget of the `voters` in a group that this node leads.
    pub fn budget(&self, group: GroupId, me: NodeId, voters: &Voters) -> SpaceBudget {
        let Measured { disk, growth, .. } = &*self.measured.lock();
        if is_exhausted(disk) {
            return SpaceBudget::default();
        }
        // The leader applies each delete too, even if its disk is not among the majority's.
        let own_bytes = disk.space.free_bytes - disk.floor_bytes / 2 + disk.reusable_in(group);
        let on_majority = |bytes: fn(&DiskReport, GroupId) -> u64| {
            self.disks.on_majority(me, disk, voters, |disk| bytes(disk, group)).min(own_bytes)
        };
        SpaceBudget {
            step_bytes: on_majority(DiskReport::delete_bytes),
            whole_bytes: on_majority(DiskReport::bytes_above_floor),
            pending_bytes: growth.delete_bytes(group),
        }
    }

    /// Admits a delete if the group's `budget` still covers it. It then counts at once.
    pub fn admit_delete(&self, group: GroupId, budget: SpaceBudget, cost: DeleteCost) -> bool {
        let growth = &mut self.measured.lock().growth;
        let fits = SpaceBudget { pending_bytes: growth.delete_bytes(group), ..budget }.covers(cost);
        if fits {
            growth.add_deletes(group, cost.bytes);
        }
        fits
    }

    /// Returns the space that this node has for the entries of a group that it follows, if any.
    ///
    /// It stops at its floor. If the group needs it for a majority, it goes on to half of that, for
    /// the elections, renewals and trims that a leader still proposes.
    pub fn bytes_for_entries(&self, group: GroupId, me: NodeId, voters: &Voters) -> Option<u64> {
        let is_needed = !majority::agrees(voters, |id| id != me && self.disks.is_above_floor(id));
        let Measured { disk, growth, .. } = &*self.measured.lock();
        let kept_bytes = if is_needed { disk.floor_bytes / 2 } else { disk.floor_bytes };
        let free_bytes = disk.space.free_bytes.checked_sub(kept_bytes + growth.received_bytes())?;
        Some(free_bytes + disk.reusable_in(group))
    }

    /// Counts entries that this node has accepted, and the system rows that they add, until a
    /// measurement must have seen them.
    pub fn count_received(&self, bytes: u64, system_bytes: u64) {
        self.measured.lock().growth.add_received(bytes, system_bytes);
    }

    /// Whether the last measurement was below the floor.
    pub fn is_below_floor(&self) -> bool {
        self.measured.lock().disk.is_below_floor()
    }

    /// Returns how much a group may still grow: on the disks of a majority of its `voters`, and in
    /// this node's map.
    pub fn spare_for(&self, group: GroupId, me: NodeId, voters: &BTreeSet<NodeId>) -> u64 {
        let Measured { disk, usage, .. } = &*self.measured.lock();
        let own = disk.space_for(group, 0);
        let space_of =
            |id: &NodeId| if *id == me { Some(own) } else { self.disks.space_for(*id, group) };
        let mut disks: Vec<_> = voters.iter().filter_map(space_of).map(spare_bytes).collect();
        disks.sort_unstable();

        let on_majority = disks.iter().rev().take(voters.len() / 2 + 1).min();
        let in_map = self.map.spare_bytes(usage.state_bytes(group).unwrap_or(0));
        on_majority.map_or(in_map, |bytes| in_map.min(*bytes)).try_into().unwrap_or(0)
    }

    /// Returns the space that a majority of a group's `voters` has above its floor.
    pub fn bytes_above_floor(&self, group: GroupId, me: NodeId, voters: &Voters) -> u64 {
        let disk = &self.measured.lock().disk;
        self.disks.on_majority(me, disk, voters, |disk| disk.bytes_above_floor(group))
    }

    /// Returns by how much this node's rows have shrunk while space was tight.
    pub fn deleted_bytes(&self) -> u64 {
        self.measured.lock().deleted.bytes()
    }

    /// Admits a move that would grow a group's state to `state_bytes`, if it leaves enough space
    /// for clients' writes. Other states are ignored, because moving shards is how a full one is
    /// relieved.
    pub fn admit_move(
        &self,
        group: GroupId,
        state_bytes: u64,
        me: NodeId,
        voters: &Voters,
    ) -> Result<(), Unavailable> {
        let Measured { disk, usage, .. } = &*self.measured.lock();
        self.disks.admit(me, disk, voters, |disk| peers::with_margin(disk.space_for(group, 0)))?;
        self.map.admit_move(state_bytes.max(usage.log_bytes()))
    }

    /// Returns the most history that a collection may keep in a group that this node leads, if its
    /// map or the disk of any voter limits that.
    pub fn history_bytes_max(&self, group: GroupId, voters: &Voters) -> Option<u64> {
        let by_peers = self.disks.history_bytes_max(voters);
        let measured = self.measured.lock();
        let by_map = measured.map_history_limits.get(&group).copied();
        [by_peers, by_map, measured.disk.history_bytes_max].into_iter().flatten().min()
    }

    /// For how long the free space has been below the reserve, if it is.
    pub fn short_for(&self) -> Option<Duration> {
        self.measured.lock().short_since.map(|since| since.elapsed())
    }

    /// Whether the disk or a map is so full that writes may have to wait for the next measurement.
    pub fn is_tight(&self) -> bool {
        let Measured { disk, usage, map_history_limits, .. } = &*self.measured.lock();
        let fullest_bytes = fullest_bytes(usage);
        disk.space.free_bytes / 2 < disk.space.reserve_bytes
            || self.map.admit(fullest_bytes + fullest_bytes / 4).is_err()
            || disk.history_bytes_max.is_some()
            || !map_history_limits.is_empty()
    }

    /// Returns how much one checkpoint may write on a node with this many `groups`.
    pub fn checkpoint_bytes_max(&self, groups: usize) -> u64 {
        let usable_bytes = self.metrics().free_bytes.saturating_sub(self.thresholds.floor_bytes);
        let on_disk = usable_bytes / CHECKPOINT_PARTS / groups.max(1) as u64;
        // Admission leaves an eighth of the map, which both layers must fit.
        on_disk.min(self.map.map_bytes / 16).max(CHECKPOINT_BYTES_MIN)
    }

    /// Returns the size from which the log must be shortened, to leave space on the disk.
    pub fn log_bytes_max(&self) -> u64 {
        let Measured { disk, usage, .. } = &*self.measured.lock();
        let file_bytes = usage.log.map_or(0, |log| log.file_bytes);
        let spare_bytes = disk.space.free_bytes.checked_sub(disk.space.reserve_bytes);
        let share_bytes = spare_bytes.map_or(0, |spare| (spare + file_bytes) / LOG_PARTS);
        share_bytes.max(LOG_BYTES_MIN.min(disk.space.reserve_bytes / LOG_PARTS))
    }

    /// Whether the log must be shortened, because it takes half of its map or too much of the disk.
    pub fn log_is_long(&self) -> bool {
        let bytes_max = self.log_bytes_max().min(self.map.map_bytes / 2);
        self.measured.lock().usage.log_bytes() >= bytes_max
    }

    /// Returns the last measurement of the free space.
    pub fn metrics(&self) -> DiskSpace {
        self.measured.lock().disk.space
    }

    /// Returns the last measurement of the data files.
    pub fn usage(&self) -> Usage {
        self.measured.lock().usage.clone()
    }

    /// Returns what this node tells its peers about its disk.
    pub fn report(&self) -> DiskReport {
        self.measured.lock().disk.clone()
    }
}

impl Measured {
    fn replace_usage(&mut self, usage: Usage, thresholds: Thresholds) {
        self.deleted.update(&self.usage, &usage);
        self.usage = usage;

        // Deleted rows count twice, because their request ids may have taken their size again.
        let reusable_bytes = self.disk.reusable_bytes.values().copied().max().unwrap_or(0);
        let freed_bytes = reusable_bytes + 2 * self.deleted.bytes();
        self.disk.credit_bytes = thresholds.credit_for(freed_bytes, self.usage.lease_end_bytes);
    }

    fn delete_budgets(
        &self,
        thresholds: Thresholds,
        histories: &Histories,
    ) -> BTreeMap<GroupId, u64> {
        let states = self.usage.states.iter().filter(|(gid, _)| **gid != GroupId::META);
        let groups = states.clone().count().max(1) as u64;
        let share_bytes = thresholds.delete_bytes(self.disk.space.free_bytes) / groups;
        let history_limit = self.disk.history_bytes_max.filter(|_| self.disk.space.is_short());

        let budgets = states.map(|(gid, state)| {
            let sizes = histories.get(gid).into_iter().flatten();
            let untrimmed =
                sizes.map(|bytes| bytes.saturating_sub(history_limit.unwrap_or(u64::MAX)));
            let reusable_bytes = state.reusable_bytes();
            (*gid, shares::group_delete_bytes(share_bytes, reusable_bytes, untrimmed.sum()))
        });
        budgets.collect()
    }

    fn disk_history_limit(&self, histories: &Histories) -> Option<u64> {
        let histories: Vec<_> = histories.values().flatten().copied().collect();
        let reusable_bytes = self.usage.states.values().map(|state| state.reusable_bytes()).sum();
        let spare_bytes = spare_bytes(self.disk.space).saturating_add_unsigned(reusable_bytes);
        let budget_bytes = history::budget(histories.iter().sum(), spare_bytes);
        let short_seconds = self.short_since.map_or(0, |since| since.elapsed().as_secs());
        let halvings = u32::try_from(short_seconds / HALVING_SECONDS).unwrap_or(u32::MAX);
        history::limit(histories, budget_bytes.unbounded_shr(halvings))
    }
}

/// Whether a leader's own disk is so far below its floor that it admits nothing, whatever the other
/// voters have.
fn is_exhausted(disk: &DiskReport) -> bool {
    disk.space.free_bytes < disk.floor_bytes / 2
}

/// The free space above the reserve, which is negative below it.
fn spare_bytes(disk: DiskSpace) -> i64 {
    disk.free_bytes.cast_signed().saturating_sub_unsigned(disk.reserve_bytes)
}

fn fullest_bytes(usage: &Usage) -> u64 {
    usage.states.values().map(|state| state.used_bytes).fold(usage.log_bytes(), u64::max)
}

#[cfg(test)]
mod tests;
