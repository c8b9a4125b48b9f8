//! Decides when a group's log is long enough for a snapshot.
//!
//! A snapshot is due after a configured amount of log, and no less than its own `weight`. That
//! keeps the cost of snapshots proportional to the write volume, however large the state is
//! (Ongaro's dissertation, 5.1.3). The amount is lower if log and state together are large compared
//! with the free disk space (rdbv2's rule). The replicas of a group stagger their snapshots.

use api::{GroupId, majority};

use crate::group::Group;
use crate::group::view::Cluster;
use crate::host::storage::SnapshotTrigger;

/// Divides the snapshot threshold when disk space is tight.
pub(super) const TIGHT_DIVISOR: u64 = 8;

/// A state of up to this size is copied in a fraction of a second, so its size delays no snapshot.
const SMALL_STATE_BYTES: u64 = 16 << 20;

/// A larger state takes snapshots only on request, if its group has at least three voters.
pub(super) const STATE_BYTES_MAX: u64 = 256 << 20;

/// The sizes that decide whether a group's snapshot is due, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sizes {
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
    pub(super) fn measure(group: &Group, free: u64) -> Self {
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
    ///
    /// Up to [`STATE_BYTES_MAX`], the log must outgrow the state, so a state that is being filled
    /// takes few snapshots. Beyond that, or on a tight disk, half of the state saves space.
    fn weight(self, is_tight: bool) -> u64 {
        let state = self.state.saturating_sub(SMALL_STATE_BYTES);
        let whole_state = if is_tight { 0 } else { state.min(STATE_BYTES_MAX) };
        self.snapshot.max(whole_state).max(state / 2)
    }
}

pub(super) fn is_due(sizes: Sizes, trigger: SnapshotTrigger, turn: Turn) -> bool {
    let allowed = u128::from(sizes.free) * u128::from(trigger.disk_millionths) / 1_000_000;
    let is_tight = u128::from(sizes.log + sizes.state) > allowed;
    sizes.log >= trigger.for_disk(is_tight).for_weight(sizes.weight(is_tight), turn).log_bytes
}

impl SnapshotTrigger {
    /// Lowers the configured amount of log if the disk is tight. A large state still waits for its
    /// weight: copying it more often would take far more space than its log frees.
    fn for_disk(self, is_tight: bool) -> Self {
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
pub(super) struct Turn {
    before: u64,
    replicas: u64,
}

impl Turn {
    pub(super) fn for_group(cluster: &Cluster, group: GroupId) -> Self {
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
    fn a_state_that_is_being_filled_waits_until_its_log_outgrows_it() {
        let weight =
            |state| Sizes { state: SMALL_STATE_BYTES + state, ..Sizes::default() }.weight(false);
        let mib = [100, 256, 400, 1_000].map(|mib| weight(mib << 20) >> 20);
        assert_eq!(mib, [100, 256, 256, 500]);
    }

    #[test]
    fn a_small_state_weighs_as_much_as_its_file() {
        let sizes = Sizes { snapshot: 3_000, state: SMALL_STATE_BYTES, ..Sizes::default() };
        assert_eq!(sizes.weight(false), 3_000);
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
}
