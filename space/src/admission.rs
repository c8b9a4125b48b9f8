//! Admits work while its budget lasts, and counts it until a measurement must have seen it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::majority::{self, Voters};
use api::metrics::DiskSpace;
use api::{GroupId, NodeId, Unavailable};

use crate::budgets::{DiskReport, Measurement};
use crate::cost::{DeleteCost, SpaceBudget, WriteCost};
use crate::history;
use crate::ids::IdBudget;
use crate::maps::MapBound;
use crate::peers::Disks;
use crate::shares::{STEP_PARTS, Thresholds, Work};
use crate::usage::{Deleted, Growth, Histories, Usage};

/// The log may always take this much, so that a full disk does not cause constant snapshots.
const LOG_BYTES_MIN: u64 = 16 << 20;

/// One checkpoint of every state may take 1/n of the space above the floor. A state has two layers
/// on their way, and cannot reuse the pages of the checkpoint before them.
const CHECKPOINT_PARTS: u64 = 6;

/// Smaller checkpoints would save hardly any space.
const CHECKPOINT_BYTES_MIN: u64 = 256 << 10;

/// A copy is worth replacing a file if it frees 1/n of that file, and at least this much.
const FREED_PARTS: u64 = 8;
const FREED_BYTES_MIN: u64 = 1 << 20;

/// The free space on this node's disk, on its peers' disks, and in its maps.
pub struct Space {
    /// The configured reserve and floor.
    pub thresholds: Thresholds,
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
        let spare_bytes =
            history::spare_bytes(self.metrics()).min(self.map.spare_bytes(total_bytes));
        history::budget(total_bytes, spare_bytes) < total_bytes
    }

    /// Records a measurement of the data files, and derives new budgets.
    pub fn record_usage(&self, usage: Usage, histories: &Histories) {
        let used_bytes = usage.fullest_bytes();
        let mut guard = self.measured.lock();
        let measured = &mut *guard;
        let was_full = self.map.admit(measured.usage.fullest_bytes()).is_err();

        let map_limit = |(gid, histories): (&GroupId, &Vec<u64>)| {
            let spare_bytes = self.map.spare_bytes(usage.state_bytes(*gid)?);
            let budget_bytes = history::budget(histories.iter().sum(), spare_bytes);
            Some((*gid, history::limit(histories.clone(), budget_bytes)?))
        };
        measured.map_history_limits = histories.iter().filter_map(map_limit).collect();

        measured.deleted.update(&measured.usage, &usage);
        let measurement = Measurement {
            free_bytes: measured.disk.space.free_bytes,
            short_for: measured.short_since.map(|since| since.elapsed()).unwrap_or_default(),
            usage: &usage,
            histories,
            deleted_bytes: measured.deleted.bytes(),
            is_shrinking: self.copy_bytes.load(Ordering::Relaxed) > 0,
        };
        measured.disk = measured.disk.next(self.thresholds, &measurement);
        measured.usage = usage;
        measured.growth.rotate();
        drop(guard);

        let map_bytes = self.map.map_bytes;
        match (was_full, self.map.admit(used_bytes).is_err()) {
            (false, true) => tracing::error!(used_bytes, map_bytes, "map nearly full"),
            (true, false) => tracing::info!(used_bytes, map_bytes, "maps have capacity again"),
            _ => {}
        }
    }

    /// Returns the free space that this work must leave.
    pub fn stops_at(&self, work: Work) -> u64 {
        self.measured.lock().disk.thresholds().stops_at(work)
    }

    /// Returns how much this work may take, or `None` if it must stop.
    pub fn spare_bytes(&self, work: Work) -> Option<u64> {
        self.measured.lock().disk.spare_bytes(work)
    }

    /// Whether this work may go on.
    pub fn allows(&self, work: Work) -> bool {
        self.spare_bytes(work).is_some()
    }

    /// Whether this work may take `bytes` more.
    pub fn fits(&self, work: Work, bytes: u64) -> bool {
        self.spare_bytes(work) >= Some(bytes)
    }

    /// Whether a copy of a state fits, once a file of `replaced_bytes` is deleted. One that frees
    /// space counts as maintenance, because only several together may lift a disk off its floor.
    pub fn fits_copy(&self, bytes: u64, replaced_bytes: u64) -> bool {
        let freed_bytes = replaced_bytes.saturating_sub(bytes);
        let frees_space = freed_bytes >= FREED_BYTES_MIN.max(replaced_bytes / FREED_PARTS);
        let work = if frees_space { Work::Maintenance } else { Work::Copy };
        let needed_bytes = bytes.saturating_add(self.thresholds.stops_at(work));
        needed_bytes <= self.metrics().free_bytes + replaced_bytes
    }

    /// Whether a copy fits for a replica that has no state. It passes wherever [`Self::fits_copy`]
    /// has let the old state go, so that an interrupted copy can be repeated.
    pub fn fits_missing_state(&self, bytes: u64) -> bool {
        self.fits(Work::Maintenance, bytes)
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
        self.map.admit(measured.usage.fullest_bytes())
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
        let growth_bytes = growth.total_bytes();

        // The leader stores each write too, even if its disk is not among the majority's (SPACE-1).
        if disk.spare_bytes(Work::Maintenance) < Some(growth_bytes + growth.received_bytes()) {
            let DiskSpace { free_bytes, reserve_bytes } = disk.space;
            return Err(Unavailable::DiskFull { free_bytes, reserve_bytes });
        }

        self.disks.admit(me, disk, voters, |disk| disk.space_for(group, growth_bytes))?;
        self.map.admit(usage.log_bytes() + growth.log_bytes())?;
        self.map.admit(usage.state_bytes(group).unwrap_or(0) + growth.state_bytes(group))?;
        growth.add_commands(group, bytes);
        Ok(())
    }

    /// Returns the budget of the `voters` in a group that this node leads.
    pub fn budget(&self, group: GroupId, me: NodeId, voters: &Voters) -> SpaceBudget {
        let Measured { disk, growth, .. } = &*self.measured.lock();
        // The leader applies each delete too, even if its disk is not among the majority's.
        let Some(own_bytes) = disk.spare_bytes(Work::Maintenance) else {
            return SpaceBudget::default();
        };
        let own_bytes = own_bytes + disk.reusable_in(group);

        let on_majority = |bytes: fn(&DiskReport, GroupId) -> u64| {
            self.disks.on_majority(me, disk, voters, |disk| bytes(disk, group)).min(own_bytes)
        };
        SpaceBudget {
            step_bytes: on_majority(DiskReport::delete_bytes),
            whole_bytes: on_majority(DiskReport::bytes_above_floor),
            pending_bytes: growth.delete_bytes(group),
        }
    }

    /// Admits a command if the group's `budget` still covers it. Its delete then counts at once.
    pub fn admit_cost(
        &self,
        group: GroupId,
        budget: SpaceBudget,
        write: WriteCost,
        delete: Option<DeleteCost>,
    ) -> bool {
        let growth = &mut self.measured.lock().growth;
        let budget = SpaceBudget { pending_bytes: growth.delete_bytes(group), ..budget };
        let fits = budget.covers_write(write) && delete.is_none_or(|cost| budget.covers(cost));
        if fits && let Some(cost) = delete {
            growth.add_deletes(group, cost.bytes);
        }
        fits
    }

    /// Returns the space that this node has for the entries of a group that it follows, if any.
    ///
    /// It stops at its floor. If the group needs it for a majority, it goes on for the maintenance
    /// that a leader still proposes.
    pub fn bytes_for_entries(&self, group: GroupId, me: NodeId, voters: &Voters) -> Option<u64> {
        let is_needed = !majority::agrees(voters, |id| id != me && self.disks.is_above_floor(id));
        let work = if is_needed { Work::Maintenance } else { Work::Delete };

        let Measured { disk, usage, growth, .. } = &*self.measured.lock();
        let free_bytes = disk.spare_bytes(work)?.checked_sub(growth.received_bytes())?;
        // Free pages count for more than on a leader, so that no admitted entry blocks its group.
        let reusable_bytes = usage.states.get(&group).map_or(0, |state| state.reusable_bytes());
        Some(free_bytes + reusable_bytes.min(disk.thresholds().bytes_of_reserve(Work::Delete)))
    }

    /// Admits entries whose estimated `cost` fits into `spare_bytes`. It then counts at once.
    pub fn admit_entries(&self, group: GroupId, spare_bytes: u64, cost: WriteCost) -> bool {
        let growth = &mut self.measured.lock().growth;
        let needed_bytes = growth.delete_bytes(group) + cost.added_bytes + cost.copied_bytes;
        let fits = cost.added_bytes == 0 || needed_bytes <= spare_bytes;
        if fits {
            growth.add_deletes(group, cost.added_bytes);
        }
        fits
    }

    /// Counts entries that this node has accepted, and the system rows that they add, until a
    /// measurement must have seen them.
    pub fn count_received(&self, bytes: u64, system_bytes: u64) {
        self.measured.lock().growth.add_received(bytes, system_bytes);
    }

    /// Returns the space that a majority of a group's `voters` has for request ids.
    pub fn id_budget(&self, group: GroupId, me: NodeId, voters: &Voters) -> IdBudget {
        let Measured { disk, usage, deleted, .. } = &*self.measured.lock();
        let on_disks = self.disks.on_majority(me, disk, voters, |disk| {
            let DiskSpace { free_bytes, reserve_bytes } = disk.space_for(group, 0);
            free_bytes.saturating_sub(reserve_bytes)
        });
        let in_map = self.map.spare_bytes(usage.state_bytes(group).unwrap_or(0));
        let above_floor = |disk: &DiskReport| disk.bytes_above_floor(group);

        IdBudget {
            spare_bytes: on_disks.min(in_map.try_into().unwrap_or(0)),
            above_floor_bytes: self.disks.on_majority(me, disk, voters, above_floor),
            deleted_bytes: deleted.bytes(),
        }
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
        self.disks.admit(me, disk, voters, |disk| DiskSpace {
            reserve_bytes: disk.thresholds().stops_at(Work::Background),
            ..disk.space_for(group, 0)
        })?;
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
        let fullest_bytes = usage.fullest_bytes();
        disk.space.free_bytes / 2 < disk.space.reserve_bytes
            || self.map.admit(fullest_bytes + fullest_bytes / 4).is_err()
            || disk.history_bytes_max.is_some()
            || !map_history_limits.is_empty()
    }

    /// Returns how much one checkpoint may write on a node with this many `groups`.
    pub fn checkpoint_bytes_max(&self, groups: usize) -> u64 {
        let usable_bytes = self.spare_bytes(Work::Delete).unwrap_or(0);
        let on_disk = usable_bytes / CHECKPOINT_PARTS / groups.max(1) as u64;
        // Admission leaves an eighth of the map, which both layers must fit.
        on_disk.min(self.map.map_bytes / 16).max(CHECKPOINT_BYTES_MIN)
    }

    /// Returns the size from which the log must be shortened, to leave space on the disk.
    pub fn log_bytes_max(&self) -> u64 {
        let Measured { disk, usage, .. } = &*self.measured.lock();
        let file_bytes = usage.log.map_or(0, |log| log.file_bytes);
        let usable_bytes = disk.spare_bytes(Work::Write).map_or(0, |spare| spare + file_bytes);
        (usable_bytes / STEP_PARTS).max(LOG_BYTES_MIN.min(self.thresholds.step_bytes()))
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

#[cfg(test)]
mod tests;
