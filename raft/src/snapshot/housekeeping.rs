//! Decides when each group takes a snapshot and purges its log.
//!
//! One task per node builds snapshots, one at a time. A snapshot is due after a configured amount
//! of log, and no less than its own `weight`. That keeps the cost of snapshots proportional to the
//! write volume, however large the state is (Ongaro's dissertation, 5.1.3). The replicas of a group
//! stagger their snapshots.
//!
//! That amount is lower if log and state together are large compared with the free disk space
//! (rdbv2's rule). Requested snapshots ([`SnapshotRequests`]) have priority, and do not wait for
//! the next poll. If the log, which all groups share, takes too much of its map or of the disk, the
//! group with the most log takes a snapshot. So does a group whose last snapshot mostly holds data
//! that was deleted since.
//!
//! openraft purges the log behind a durable snapshot, except for the last entries. Those may be
//! large, so whatever exceeds a group's share of the map or the disk is purged here.
//!
//! A build that does not fit on the disk is abandoned, and the group backs off before the next
//! attempt.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout};

use api::{GroupId, majority};

use crate::group::Group;
use crate::group::view::Cluster;
use crate::host::space::Space;
use crate::host::storage::SnapshotTrigger;
use crate::node::snapshot_requests::SnapshotRequests;

/// How often each group is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long one snapshot may take before the next group gets its turn.
const BUILD_MAX: Duration = Duration::from_secs(600);

/// How often a running build is polled.
const BUILD_PAUSE: Duration = Duration::from_millis(50);

/// How long a group waits before the next attempt after its snapshot did not fit on the disk.
const BACKOFF: Duration = Duration::from_secs(10);

/// Divides the snapshot threshold when disk space is tight.
const TIGHT_DIVISOR: u64 = 8;

/// Divides the amount of log that a group keeps behind its snapshot when the shared log is long.
const LONG_DIVISOR: u64 = 4;

/// A state of up to this size is copied in a fraction of a second, so its size delays no snapshot.
const SMALL_STATE_BYTES: u64 = 16 << 20;

/// A snapshot of up to this size is not replaced only to free its space.
const SMALL_SNAPSHOT_BYTES: u64 = 2 << 20;

/// Takes the snapshots of a node.
pub struct Housekeeper {
    cluster: Arc<Cluster>,
    space: Arc<Space>,
    trigger: SnapshotTrigger,
    requests: Arc<SnapshotRequests>,
    backoffs: Backoffs,
}

impl Housekeeper {
    /// Creates a housekeeper, which does nothing until [`Housekeeper::run`] is called.
    pub fn new(
        cluster: Arc<Cluster>,
        space: Arc<Space>,
        trigger: SnapshotTrigger,
        requests: Arc<SnapshotRequests>,
    ) -> Self {
        Self { cluster, space, trigger, requests, backoffs: Backoffs::default() }
    }

    /// Takes snapshots when they are due or requested.
    pub async fn run(mut self) {
        let requests = Arc::clone(&self.requests);
        let mut poll_at = Instant::now() + POLL_INTERVAL;
        loop {
            tokio::select! {
                biased;
                // This branch comes first, or frequent snapshot requests would starve it.
                () = sleep_until(poll_at) => {
                    self.take_due().await;
                    poll_at = Instant::now() + POLL_INTERVAL;
                }
                () = requests.marked() => self.take_requested().await,
            }
        }
    }

    /// Builds the requested snapshots. Visits each group once, so that frequent requests for one
    /// group cannot starve the others.
    async fn take_requested(&mut self) {
        for gid in self.cluster.gids() {
            let Some(goal) = self.requests.goal(gid) else { continue };
            let Ok(group) = &self.cluster.group(gid) else { continue };
            if step(goal, &Indexes::of(group)) == Step::Build {
                self.build(group).await;
            }
            let kept = Indexes::of(group).kept;
            if let Some(kept) = kept {
                self.requests.reached(group.gid, kept);
            }
        }
    }

    async fn take_due(&mut self) {
        let longest = self.longest_log();
        for gid in self.cluster.gids() {
            let Ok(group) = &self.cluster.group(gid) else { continue };
            self.take_requested().await;
            // Measuring touches the disk, which may stall.
            let (measured, free_bytes) = (Arc::clone(group), self.space.metrics().free_bytes);
            let (trigger, turn) = (self.share(), Turn::of(&self.cluster, gid));
            let check = move || is_due(Sizes::of(&measured, free_bytes), trigger, turn);
            let may_be_due = group.log_bytes_behind_snapshot() >= trigger.log_bytes / TIGHT_DIVISOR;
            let is_due = may_be_due && disk::blocking::run(check).await.unwrap_or(false);
            let frees_space = longest == Some(gid) || self.has_oversized_snapshot(group);
            if (is_due || frees_space) && Indexes::of(group).has_new_entries() {
                self.build(group).await;
            }
            self.purge(group).await;
        }
    }

    /// Whether so much data was deleted since the group's last snapshot that a new one frees space.
    fn has_oversized_snapshot(&self, group: &Group) -> bool {
        let Some(last) = group.store.listed_snapshot() else { return false };
        let Some(state_bytes) = self.space.usage().state_bytes(group.gid) else { return false };
        let divisor = if self.space.metrics().is_short() { TIGHT_DIVISOR } else { 2 };
        let raw_bytes = last.header().raw_bytes;
        last.bytes() > SMALL_SNAPSHOT_BYTES && state_bytes < raw_bytes - raw_bytes / divisor
    }

    /// Purges entries that a snapshot covers and that exceed the group's share of the log. Does
    /// nothing while a snapshot is being received, because that one replaces the log.
    async fn purge(&self, group: &Group) {
        let Ok(_permit) = group.arrival.try_acquire() else { return };
        let mut for_disk = group.log.beyond(self.log_bytes_kept());
        // A follower that needs a snapshot costs far more disk space than the entries it lacks.
        if !self.space.metrics().is_short() {
            for_disk = for_disk.min(Some(self.replicated_index(group)));
        }
        let for_map = group.log.beyond(self.log_bytes_kept_in_map());
        let upto = for_disk.max(for_map).min(Indexes::of(group).covered());
        if let Some(upto) = upto.filter(|_| upto > group.log.purged_index()) {
            // This fails only if the group has stopped.
            let _stopped = group.handle.purge_log(upto).await;
        }
    }

    /// Returns the last index that all reachable followers have, if this node leads the group.
    fn replicated_index(&self, group: &Group) -> u64 {
        let followers = group.handle.metrics().replication.into_iter().flatten();
        let reachable = followers.filter(|(id, _)| self.cluster.is_reachable(*id));
        reachable.filter_map(|(_, matched)| Some(matched?.index)).min().unwrap_or(u64::MAX)
    }

    fn logs(&self) -> usize {
        self.cluster.view().groups.len().max(1)
    }

    /// Returns the thresholds for one group, given the number of groups on this node.
    fn share(&self) -> SnapshotTrigger {
        let log_bytes_max = (self.trigger.log_bytes_max / self.logs() as u64).max(1);
        let log_bytes = self.trigger.log_bytes.min(log_bytes_max);
        SnapshotTrigger { log_bytes, log_bytes_max, ..self.trigger }
    }

    /// Returns how many bytes of log a group may keep although a snapshot covers them.
    fn log_bytes_kept(&self) -> u64 {
        let on_disk = self.space.log_bytes_max() / LONG_DIVISOR / self.logs() as u64;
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
        let groups = view.groups.values().filter(|group| !self.backoffs.holds(group.gid));
        let behind = groups.map(|group| {
            let next = Indexes::of(group).covered().map_or(0, |index| index + 1);
            (group.log.bytes_from(next), group.gid)
        });
        // The log may be long only because readers still hold purged pages.
        behind.max().filter(|(bytes, _)| *bytes > self.log_bytes_kept()).map(|(_, gid)| gid)
    }

    async fn build(&mut self, group: &Group) {
        if !self.backoffs.holds(group.gid) && build(group).await == Built::Deferred {
            self.backoffs.begin(group.gid);
        }
    }
}

/// The groups whose last snapshot did not fit on the disk, and when each may try again.
#[derive(Default)]
struct Backoffs(BTreeMap<GroupId, Instant>);

impl Backoffs {
    fn begin(&mut self, group: GroupId) {
        self.0.insert(group, Instant::now() + BACKOFF);
    }

    fn holds(&self, group: GroupId) -> bool {
        self.0.get(&group).is_some_and(|until| Instant::now() < *until)
    }
}

/// The last indexes of a replica and of its snapshots.
struct Indexes {
    /// The last index in the newest snapshot on disk.
    kept: Option<u64>,
    /// The last index in the newest snapshot that openraft knows. It ignores snapshots that are not
    /// ahead of this.
    known: Option<u64>,
    applied: Option<u64>,
}

impl Indexes {
    fn of(group: &Group) -> Self {
        Self {
            kept: group.newest_snapshot(),
            known: group.handle.metrics().snapshot.map(|at| at.index),
            applied: group.applied.borrow().index(),
        }
    }

    /// Returns the index up to which the log may be purged: a snapshot on disk covers it, and
    /// openraft knows that.
    fn covered(&self) -> Option<u64> {
        self.kept.min(self.known)
    }

    /// Whether a snapshot taken now would be newer than the one that openraft knows. Otherwise the
    /// end of its build could not be observed.
    fn has_new_entries(&self) -> bool {
        self.applied > self.known
    }
}

/// The next step for a group with a snapshot request.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// The newest snapshot already covers the requested index.
    Nothing,
    Build,
    /// Nothing new has been applied, so no snapshot can be built yet.
    Wait,
}

fn step(goal: u64, indexes: &Indexes) -> Step {
    if indexes.kept >= Some(goal) {
        Step::Nothing
    } else if indexes.has_new_entries() {
        Step::Build
    } else {
        Step::Wait
    }
}

/// The sizes that decide whether a group's snapshot is due, in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Sizes {
    /// The log since the last snapshot.
    log: u64,
    /// The state as it is now.
    state: u64,
    /// The file of the last snapshot.
    snapshot: u64,
    /// The free space on the disk.
    free: u64,
}

impl Sizes {
    fn of(group: &Group, free: u64) -> Self {
        Self {
            log: group.log_bytes_behind_snapshot(),
            state: group.store.used_bytes().unwrap_or(0),
            snapshot: group.store.listed_snapshot().map_or(0, |last| last.bytes()),
            free,
        }
    }

    /// Returns the amount of log that justifies the work of the next snapshot. A build reads and
    /// compresses the whole state, so the last file alone would underestimate it: the state may
    /// compress well, and with history it grows several times as fast as the log.
    fn weight(self) -> u64 {
        self.snapshot.max(self.state.saturating_sub(SMALL_STATE_BYTES) / 2)
    }
}

fn is_due(sizes: Sizes, trigger: SnapshotTrigger, turn: Turn) -> bool {
    sizes.log >= trigger.for_disk(sizes).for_weight(sizes.weight(), turn).log_bytes
}

impl SnapshotTrigger {
    /// Lowers the configured amount of log if the disk is tight. A large state still waits for its
    /// weight: copying it more often would take far more space than its log frees.
    fn for_disk(self, sizes: Sizes) -> Self {
        let allowed = u128::from(sizes.free) * u128::from(self.disk_millionths) / 1_000_000;
        let is_tight = u128::from(sizes.log + sizes.state) > allowed;
        let divisor = if is_tight { TIGHT_DIVISOR } else { 1 };
        Self { log_bytes: (self.log_bytes / divisor).max(1), ..self }
    }

    /// Returns the thresholds for a snapshot of this weight.
    fn for_weight(self, weight: u64, turn: Turn) -> Self {
        // Cap at half, so that replicas still stagger when the state exceeds their share of the
        // log.
        let first = weight.max(self.log_bytes).min(self.log_bytes_max / 2);
        let log_bytes = turn.delay(first).min(self.log_bytes_max).max(self.log_bytes);
        Self { log_bytes, ..self }
    }
}

/// This replica's rank among the replicas of its group.
///
/// All replicas have the same log, so they would build their snapshots at the same moment and all
/// be slow together. To keep a majority fast, each waits for a little more log than the one before
/// it.
#[derive(Clone, Copy, Debug)]
struct Turn {
    before: u64,
    replicas: u64,
}

impl Turn {
    fn of(cluster: &Cluster, group: GroupId) -> Self {
        let mut replicas = majority::ids(cluster.view().voters(group));
        replicas.insert(cluster.me);
        Self {
            before: replicas.range(..cluster.me).count() as u64,
            replicas: replicas.len() as u64,
        }
    }

    fn delay(self, log_bytes: u64) -> u64 {
        log_bytes + log_bytes / self.replicas * self.before
    }
}

/// The result of starting a build.
#[derive(Debug, PartialEq, Eq)]
enum Built {
    /// The snapshot is built, or is still being built.
    Begun,
    /// The snapshot does not fit on the disk.
    Deferred,
}

/// The values that are polled to detect the end of a build. Either result changes one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Progress {
    /// The newest snapshot that openraft knows.
    snapshot: Option<u64>,
    /// The number of builds that were deferred so far.
    deferred: u64,
}

/// Builds a snapshot of a group that has applied new entries, and waits for it.
async fn build(group: &Group) -> Built {
    let progress = || Progress {
        snapshot: group.handle.metrics().snapshot.map(|at| at.index),
        deferred: group.store.builds_deferred(),
    };
    let (before, appended_bytes) = (progress(), group.appended_bytes());
    if group.handle.build_snapshot().await.is_err() {
        return Built::Begun; // The group has stopped.
    }
    let built = tokio::select! {
        biased;
        built = end_of_build(before, progress) => built,
        () = group.stopped() => return Built::Begun,
    };
    match built {
        Some(Built::Deferred) => return Built::Deferred,
        Some(Built::Begun) => {}
        None => tracing::warn!(group = %group.gid, "building a snapshot is taking very long"),
    }
    group.count_log_from(appended_bytes);
    Built::Begun
}

/// Waits until the polled values differ from `before`. Returns `None` on timeout.
async fn end_of_build(before: Progress, progress: impl Fn() -> Progress) -> Option<Built> {
    let ended = async {
        loop {
            let now = progress();
            if now.snapshot != before.snapshot {
                return Built::Begun;
            }
            if now.deferred != before.deferred {
                return Built::Deferred;
            }
            sleep(BUILD_PAUSE).await;
        }
    };
    timeout(BUILD_MAX, ended).await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRIGGER: SnapshotTrigger =
        SnapshotTrigger { log_bytes: 800, log_bytes_max: 5_000, disk_millionths: 1_000 };

    fn due(log: u64, state: u64, free: u64) -> bool {
        is_due(Sizes { log, state, snapshot: 0, free }, TRIGGER, Turn { before: 0, replicas: 3 })
    }

    #[test]
    fn a_snapshot_is_due_after_its_bytes_of_log() {
        assert!(!due(799, 0, u64::MAX));
        assert!(due(800, 0, u64::MAX));
    }

    #[test]
    fn a_large_state_is_copied_after_as_much_log_within_bounds() {
        let turn = Turn { before: 0, replicas: 5 };
        let next_due = |weight| TRIGGER.for_weight(weight, turn).log_bytes;
        assert_eq!([0, 800, 2_000, 9_000].map(next_due), [800, 800, 2_000, 2_500]);
    }

    /// Writes `mib` of log with the default thresholds, into a state that grows `growth` times as
    /// fast until it reaches 4 GiB. Returns the sizes at each snapshot.
    fn snapshots(mib: u64, growth: u64, compression: u64) -> Vec<Sizes> {
        let trigger = SnapshotTrigger { log_bytes: 64 << 20, log_bytes_max: 5 << 30, ..TRIGGER };
        let (mut sizes, mut taken) = (Sizes { free: u64::MAX, ..Sizes::default() }, Vec::new());
        for _ in 0..mib {
            sizes.log += 1 << 20;
            sizes.state = (sizes.state + (growth << 20)).min(4 << 30);
            if is_due(sizes, trigger, Turn { before: 0, replicas: 3 }) {
                taken.push(sizes);
                (sizes.log, sizes.snapshot) = (0, sizes.state / compression);
            }
        }
        taken
    }

    #[test]
    fn a_snapshot_copies_about_twice_its_log_at_most_however_the_state_grows_and_compresses() {
        for growth in [1, 2, 5, 50] {
            for compression in [1, 2, 20, 200] {
                let taken = snapshots(20_000, growth, compression);
                assert!(taken.len() >= 4, "{taken:?}");
                for sizes in taken {
                    assert!(sizes.state <= 2 * sizes.log + SMALL_STATE_BYTES, "{sizes:?}");
                }
            }
        }
    }

    #[test]
    fn a_state_that_outgrows_its_log_takes_its_first_snapshot_when_the_log_has_caught_up() {
        let logs = Vec::from_iter(snapshots(3_000, 5, 20).iter().map(|sizes| sizes.log));
        assert_eq!(logs, [((4 << 30) - SMALL_STATE_BYTES) / 2]);
    }

    #[test]
    fn a_small_state_weighs_as_much_as_its_file() {
        let sizes = Sizes { snapshot: 3_000, state: SMALL_STATE_BYTES, ..Sizes::default() };
        assert_eq!(sizes.weight(), 3_000);
    }

    #[test]
    fn replicas_take_turns_to_copy_their_state() {
        let next_due = |weight| {
            [0, 1, 2, 3, 4]
                .map(|before| TRIGGER.for_weight(weight, Turn { before, replicas: 5 }).log_bytes)
        };
        assert_eq!(next_due(2_000), [2_000, 2_400, 2_800, 3_200, 3_600]);
        assert_eq!(next_due(9_000), [2_500, 3_000, 3_500, 4_000, 4_500]);
        assert_eq!(next_due(100), [800, 960, 1_120, 1_280, 1_440]);
    }

    #[test]
    fn a_tight_disk_makes_it_due_sooner() {
        assert!(!due(100, 900, 1_000_000));
        assert!(due(100, 901, 1_000_000));
    }

    #[test]
    fn a_tight_disk_does_not_copy_a_large_state_more_often() {
        let state = SMALL_STATE_BYTES + 4_000;
        assert!(!due(1_999, state, 1_000_000));
        assert!(due(2_000, state, 1_000_000));
    }

    #[test]
    fn an_idle_group_takes_none_however_tight_the_disk() {
        assert!(!due(0, SMALL_STATE_BYTES, 1));
    }

    #[test]
    fn a_requested_snapshot_is_built_only_if_it_would_be_new() {
        let step = |goal, kept, known, applied| step(goal, &Indexes { kept, known, applied });
        assert_eq!(step(9, None, None, Some(9)), Step::Build);
        assert_eq!(step(9, Some(8), Some(8), Some(12)), Step::Build);
        assert_eq!(step(9, Some(9), Some(9), Some(12)), Step::Nothing);
        // A snapshot that was built for a peer counts too, although openraft does not know it.
        assert_eq!(step(9, Some(10), Some(3), Some(12)), Step::Nothing);
        // The last snapshot's file is gone, and nothing was applied since.
        assert_eq!(step(9, Some(3), Some(9), Some(9)), Step::Wait);
        assert_eq!(step(9, None, None, None), Step::Wait);
    }

    #[tokio::test(start_paused = true)]
    async fn a_build_ends_with_a_snapshot_or_for_lack_of_space() {
        let before = Progress { snapshot: Some(3), deferred: 1 };
        let first_seen = Instant::now();
        let later =
            |after: Progress| move || if first_seen.elapsed() < BACKOFF { before } else { after };
        let built = Progress { snapshot: Some(9), deferred: 1 };
        assert_eq!(end_of_build(before, later(built)).await, Some(Built::Begun));
        let deferred = Progress { snapshot: Some(3), deferred: 2 };
        assert_eq!(end_of_build(before, later(deferred)).await, Some(Built::Deferred));
        assert_eq!(end_of_build(before, || before).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_group_without_space_backs_off_and_blocks_no_other() {
        let mut backoffs = Backoffs::default();
        backoffs.begin(GroupId(1));
        assert!(backoffs.holds(GroupId(1)) && !backoffs.holds(GroupId(2)));
        tokio::time::advance(BACKOFF).await;
        assert!(!backoffs.holds(GroupId(1)));
    }
}
