//! Takes each group's snapshots, and purges its log.
//!
//! A checkpoint is enough to purge the log. A snapshot file, with the log since then, is a second
//! copy of the state. A group keeps that copy if it is cheap, or if few other replicas exist, and
//! gives it up while the disk needs the space.
//!
//! A node builds one snapshot at a time, and requested ones first. Purging waits for no build.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use failpoints::bounds::or_tiny;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use api::{GroupId, majority};
use space::{Space, Work};
use state::SnapshotFile;

use super::purge::PurgeLimits;
use super::schedule::{STATE_BYTES_MAX, Sizes, TIGHT_DIVISOR, Turn, is_due};
use crate::group::Group;
use crate::group::view::Cluster;
use crate::host::storage::{SnapshotTrigger, StorageOptions};
use crate::snapshot::requests::SnapshotRequests;

/// How often each group is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long a group waits before the next attempt after its snapshot did not fit on the disk.
const BACKOFF: Duration = Duration::from_secs(10);

/// Divides the amount of log that a group keeps behind its snapshot when the shared log is long.
const LONG_DIVISOR: u64 = 4;

/// A snapshot of up to this size is not replaced or deleted only to free its space.
const SMALL_SNAPSHOT_BYTES: u64 = 2 << 20;

/// How long a disk may be below its reserve before it loses even the snapshots that its log
/// continues. Writes wait a little longer than this before they fail.
const SHORT_MAX: Duration = Duration::from_secs(2);

/// How long a large state keeps a snapshot that its log no longer continues, for whoever asked.
const OUTDATED_KEPT_FOR: Duration = Duration::from_secs(3_600);

/// Takes the snapshots of a node, and purges its logs.
pub struct Housekeeper {
    cluster: Arc<Cluster>,
    space: Arc<Space>,
    options: StorageOptions,
    requests: Arc<SnapshotRequests>,
    /// The groups whose last snapshot did not fit, and when each may try again. Both loops read it.
    backoffs: Mutex<BTreeMap<GroupId, Instant>>,
}

impl Housekeeper {
    /// Creates a housekeeper, which does nothing until [`Housekeeper::run`] is called.
    pub fn new(
        cluster: Arc<Cluster>,
        space: Arc<Space>,
        options: StorageOptions,
        requests: Arc<SnapshotRequests>,
    ) -> Self {
        Self { cluster, space, options, requests, backoffs: Mutex::default() }
    }

    /// Runs until it is dropped.
    pub async fn run(self) {
        tokio::join!(biased; self.run_snapshots(), self.run_purges());
    }

    async fn run_snapshots(&self) {
        let mut poll_at = Instant::now() + POLL_INTERVAL;
        loop {
            tokio::select! {
                biased;
                // This branch comes first, or frequent snapshot requests would starve it.
                () = sleep_until(poll_at) => {
                    self.take_due().await;
                    poll_at = Instant::now() + POLL_INTERVAL;
                }
                () = self.requests.marked() => self.take_requested().await,
            }
        }
    }

    async fn run_purges(&self) {
        loop {
            sleep(POLL_INTERVAL).await;
            for gid in self.cluster.gids() {
                let Ok(group) = &self.cluster.group(gid) else { continue };
                self.purge(group).await;
                self.remove_snapshots(group).await;
            }
        }
    }

    /// Deletes the snapshots whose space the disk needs, and old ones that no newer one will
    /// replace.
    async fn remove_snapshots(&self, group: &Group) {
        let short_for = self.space.short_for();
        let purged = group.log.purged_index();
        let is_outdated = !group.has_second_copy() && !self.takes_snapshots(group);
        if short_for.is_none() && !is_outdated {
            return;
        }

        let is_unwanted = move |file: &SnapshotFile| match short_for {
            _ if file.bytes() <= SMALL_SNAPSHOT_BYTES => false,
            Some(time) => time >= SHORT_MAX || file.header().last_index() < purged,
            None => age(file) >= Some(OUTDATED_KEPT_FOR) && file.header().last_index() < purged,
        };
        let store = group.store.clone();
        let _reported_by_the_store =
            disk::blocking::run(move || store.remove_snapshots(is_unwanted)).await;
    }

    /// Builds the requested snapshots. Visits each group once, so that frequent requests for one
    /// group cannot starve the others.
    async fn take_requested(&self) {
        for gid in self.cluster.gids() {
            let Some(goal) = self.requests.goal(gid) else { continue };
            let Ok(group) = &self.cluster.group(gid) else { continue };
            if group.newest_snapshot() < Some(goal) {
                self.build(group).await;
            }
            if let Some(kept) = group.newest_snapshot() {
                self.requests.reached(gid, kept);
            }
        }
    }

    async fn take_due(&self) {
        let longest = self.longest_log();
        for gid in self.cluster.gids() {
            let Ok(group) = &self.cluster.group(gid) else { continue };
            self.take_requested().await;
            if !self.takes_snapshots(group) {
                continue;
            }

            // Measuring touches the disk, which may stall.
            let measured = Arc::clone(group);
            let free_bytes = self.space.metrics().free_bytes;
            let trigger = self.share();
            let turn = Turn::for_group(&self.cluster, gid);
            let check = move || is_due(Sizes::measure(&measured, free_bytes), trigger, turn);
            let may_be_due = group.log_bytes_behind_snapshot() >= trigger.log_bytes / TIGHT_DIVISOR;
            let is_due = may_be_due && disk::blocking::run(check).await.unwrap_or(false);

            let frees_space = longest == Some(gid) || self.has_oversized_snapshot(group);
            if is_due || frees_space || !group.has_second_copy() {
                self.build(group).await;
            }
        }
    }

    async fn build(&self, group: &Group) {
        let has_new_entries = group.applied.borrow().index() > group.newest_snapshot();
        if !has_new_entries || self.backs_off(group.gid) {
            return;
        }

        // The last measurement may be from before the state was installed.
        let store = group.store.clone();
        let Ok(Ok(state_bytes)) = disk::blocking::run(move || store.used_bytes()).await else {
            return;
        };
        let is_requested = self.requests.goal(group.gid).is_some();
        if !is_requested && !self.takes_snapshots_at(group, state_bytes) {
            return;
        }

        // Only a request justifies a build that may fill the disk before it fails.
        let assumed_bytes = if is_requested { state_bytes / 4 } else { state_bytes };
        let expected_bytes =
            group.store.expected_snapshot_bytes(state_bytes).unwrap_or(assumed_bytes);
        let appended_bytes = group.appended_bytes();
        if !self.has_space_for_snapshot(expected_bytes, is_requested) {
            group.store.defer_snapshot();
        } else if group.store.take_snapshot().await.is_ok() {
            group.count_log_from(appended_bytes);
            return self.purge(group).await;
        }
        self.backoffs.lock().insert(group.gid, Instant::now() + BACKOFF);
    }

    /// Does nothing while a snapshot is being received, because that one replaces the log.
    async fn purge(&self, group: &Group) {
        let Ok(_permit) = group.arrival.try_acquire() else { return };
        let is_short = !self.space.allows(Work::Write);
        let needs_space = is_short || self.space.log_is_long();
        let takes_snapshots = self.takes_snapshots(group);
        let passes_snapshot = if takes_snapshots {
            needs_space && self.backs_off(group.gid)
        } else {
            needs_space || group.log_bytes_behind_snapshot() >= self.share().log_bytes
        };

        // A follower that needs the whole state costs far more space than the entries it lacks.
        let mut bytes_max = self.log_bytes_kept_in_map();
        if is_short {
            bytes_max = bytes_max.min(self.space.thresholds.step_bytes() / self.logs());
        }
        let limits = PurgeLimits {
            snapshot: group.newest_snapshot(),
            checkpoint: group.store.checkpoint_index().filter(|_| passes_snapshot),
            keep_entries: self.options.log_keep_entries,
            replicated: self.replicated_index(group, !takes_snapshots && !needs_space),
            archived: self.archived_index(group),
            for_disk: group.log.beyond(self.log_bytes_kept()),
            forced: group.log.beyond(bytes_max),
        };

        // A leader purges nothing until its followers have passed the goal, so that must not move.
        let purged = group.log.purged_index();
        let goal = group.store.purge_goal();
        let is_postponed = goal > purged && group.leader() == Some(self.cluster.me);
        let upto = if is_postponed { goal } else { goal.max(limits.upto()) };
        let Some(upto) = upto.filter(|_| upto > purged) else { return };

        group.store.set_purge_goal(upto);
        if group.handle.purge_log(upto).await.is_ok() && !takes_snapshots {
            let left_bytes = group.log.bytes_from(upto.saturating_add(limits.keep_entries));
            group.count_log_from(group.appended_bytes().saturating_sub(left_bytes));
        }
    }

    /// Returns the last index that no follower is expected to ask this node for. Beyond half of the
    /// state's size, a copy is cheaper than the log.
    fn replicated_index(&self, group: &Group, waits_for_absent: bool) -> Option<u64> {
        let followers = group.handle.metrics().replication.into_iter().flatten();
        let awaited =
            followers.filter(|(id, _)| waits_for_absent || self.cluster.is_reachable(*id));
        let lowest = awaited.map(|(_, matched)| matched.map(|entry| entry.index)).min();

        let bytes_max = (self.state_bytes(group) / 2).max(self.share().log_bytes);
        lowest.unwrap_or(Some(u64::MAX)).max(group.log.beyond(bytes_max))
    }

    fn archived_index(&self, group: &Group) -> Option<u64> {
        match &*self.cluster.unarchived.borrow() {
            Some(unarchived) => unarchived.get(&group.gid)?.checked_sub(1),
            None => Some(u64::MAX),
        }
    }

    /// Whether the group takes snapshots without a request.
    fn takes_snapshots(&self, group: &Group) -> bool {
        self.takes_snapshots_at(group, self.state_bytes(group))
    }

    fn takes_snapshots_at(&self, group: &Group, state_bytes: u64) -> bool {
        state_bytes <= or_tiny(STATE_BYTES_MAX, 0)
            || majority::ids(self.cluster.view().voters(group.gid)).len() < 3
    }

    /// Whether a snapshot would stay, instead of taking the disk so low that it is deleted. One
    /// that nobody has requested must also leave a margin, or it would be built again and again.
    fn has_space_for_snapshot(&self, bytes: u64, is_requested: bool) -> bool {
        let work = if is_requested { Work::Write } else { Work::Background };
        bytes <= SMALL_SNAPSHOT_BYTES || self.space.fits(work, bytes)
    }

    fn backs_off(&self, gid: GroupId) -> bool {
        self.backoffs.lock().get(&gid).is_some_and(|until| Instant::now() < *until)
    }

    /// Whether so much data was deleted since the group's last snapshot that a new one frees space.
    fn has_oversized_snapshot(&self, group: &Group) -> bool {
        let Some(last) = group.store.listed_snapshot() else { return false };
        let Some(state_bytes) = self.space.usage().state_bytes(group.gid) else { return false };
        last.bytes() > SMALL_SNAPSHOT_BYTES && state_bytes < last.header().raw_bytes / 2
    }

    fn state_bytes(&self, group: &Group) -> u64 {
        self.space.usage().state_bytes(group.gid).unwrap_or(0)
    }

    fn logs(&self) -> u64 {
        self.cluster.view().groups.len().max(1) as u64
    }

    /// Returns the thresholds for one group, given the number of groups on this node.
    fn share(&self) -> SnapshotTrigger {
        let log_bytes_max = (self.options.snapshot.log_bytes_max / self.logs()).max(1);
        let log_bytes = self.options.snapshot.log_bytes.min(log_bytes_max);
        SnapshotTrigger { log_bytes, log_bytes_max, ..self.options.snapshot }
    }

    /// Returns how many bytes of log a group may keep although a snapshot covers them.
    fn log_bytes_kept(&self) -> u64 {
        let on_disk = self.space.log_bytes_max() / LONG_DIVISOR / self.logs();
        on_disk.min(self.log_bytes_kept_in_map())
    }

    fn log_bytes_kept_in_map(&self) -> u64 {
        let divisor = if self.space.log_is_long() { LONG_DIVISOR } else { 1 };
        self.share().log_bytes_max / divisor
    }

    /// Returns the group whose snapshot would free the most log, if the log must be shortened.
    fn longest_log(&self) -> Option<GroupId> {
        if !self.space.log_is_long() {
            return None;
        }
        let view = self.cluster.view();
        let groups = view
            .groups
            .values()
            .filter(|group| self.takes_snapshots(group) && !self.backs_off(group.gid));
        let behind = groups.map(|group| {
            let next = group.newest_snapshot().map_or(0, |index| index + 1);
            (group.log.bytes_from(next), group.gid)
        });
        // The log may be long only because readers still hold purged pages.
        behind.max().filter(|(bytes, _)| *bytes > self.log_bytes_kept()).map(|(_, gid)| gid)
    }
}

fn age(file: &SnapshotFile) -> Option<Duration> {
    file.path().metadata().ok()?.modified().ok()?.elapsed().ok()
}
