//! Chooses the row version above which a restored cluster continues.
//!
//! A restore knows neither what the old cluster did after the backup, nor which other backups were
//! restored since. All those clusters share only the wall clock. So each starts at a floor that
//! rises with that clock, faster than a shard can assign versions.
//!
//! Lua prints numbers with 14 digits, so its clients of etcd's API miss changes at longer
//! revisions. The floor stays that short, except for a backup whose versions are longer already.
//!
//! # Invariants
//!
//! * Y4: with correct clocks and no bump, a restore starts above the versions of all earlier
//!   restores, unless theirs are long and the backup's are not.

use api::backup::Manifest;
use api::load::version_floor as long_floor;

/// The lowest version with 15 digits.
const LONG_VERSION_MIN: u64 = 10_u64.pow(14);

/// The least that a restore by any release has raised the versions to.
const RESTORED_VERSION_MIN: u64 = 1 << 40;

/// The short floor starts to rise at the beginning of 2026, and stops 30 years later.
const SHORT_EPOCH_MS: u64 = 1_767_225_600_000;
const SHORT_SPAN_MS: u64 = 30 * 365 * 86_400_000;

/// The short floor outruns 100,000 writes a second in one shard.
const SHORT_VERSIONS_PER_MS: u64 = 100;

/// A backup that is above its floor keeps its lead, rounded up to a multiple of this. A floor takes
/// over a year to rise so far, so backups of the restored cluster round to the same lead.
const SHORT_LEAD_STEP: u64 = 1 << 42;
const LONG_LEAD_STEP: u64 = 1 << 46;

/// Whether the cluster of a backup was itself restored. A restore leaves its jump in the watermark.
pub fn began_with_restore(manifest: &Manifest) -> bool {
    manifest.watermark.sequence >= RESTORED_VERSION_MIN
}

/// Returns the sequence of all shards for a restore at `now_ms`. `highest` is the highest version
/// in the backup, which only an import or a wrong clock can have put above the floor.
pub fn first_version(highest: u64, taken_ms: u64, now_ms: u64) -> u64 {
    let start = |floor: fn(u64) -> u64, step: u64| {
        let lead = highest.saturating_add(1).saturating_sub(floor(taken_ms.min(now_ms)));
        floor(now_ms).saturating_add(lead.div_ceil(step).saturating_mul(step))
    };

    if highest < LONG_VERSION_MIN {
        start(short_floor, SHORT_LEAD_STEP)
    } else {
        start(long_floor, LONG_LEAD_STEP)
    }
}

fn short_floor(time_ms: u64) -> u64 {
    let elapsed_ms = time_ms.saturating_sub(SHORT_EPOCH_MS).min(SHORT_SPAN_MS);
    RESTORED_VERSION_MIN + SHORT_VERSIONS_PER_MS * elapsed_ms
}

/// Returns the sequence for a restore with `--bump-revision`, which needs no clock, but gives up
/// Y4. It still marks the cluster as restored.
pub fn bumped_version(highest: u64, bump: u64) -> u64 {
    highest.max(RESTORED_VERSION_MIN).saturating_add(bump)
}

/// Returns a warning if a bump has not kept the revisions at the 14 digits that Lua prints.
pub fn bump_warning(revision: u64) -> Option<String> {
    (revision >= LONG_VERSION_MIN).then(|| {
        format!(
            "revisions continue at {revision}, which is too long for Lua clients, because a bump \
             never lowers them; see \"Versions after a restore\" in docs/operations/backup.md"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bump_warns_if_an_earlier_restore_has_made_the_versions_long() {
        let restored = long_floor(NOW_MS);
        assert!(bump_warning(bumped_version(restored, 1_000)).is_some());
        assert_eq!(bump_warning(bumped_version(7, 1_000_000_000)), None);
    }

    const NOW_MS: u64 = 1_800_000_000_000;
    const HOUR_MS: u64 = 3_600_000;

    /// Y4.
    #[test]
    fn every_sequence_of_restores_raises_the_versions() {
        // A new cluster, one that release 0.3.0 restored ten times, one that 0.6.0 restored, and a
        // huge imported revision.
        for origin in [7, 10 << 40, long_floor(NOW_MS) - 1, 1 << 52] {
            // Restore n picks one of n backups, so five restores have 120 sequences.
            for mut choices in 0..120 {
                let mut backups = vec![(origin, NOW_MS)];
                let mut highest = origin;
                for hours in [1, 3, 5, 7, 9] {
                    let now_ms = NOW_MS + hours * HOUR_MS;
                    let (saved, taken_ms) = backups[choices % backups.len()];
                    choices /= backups.len();
                    let first = first_version(saved, taken_ms, now_ms);
                    assert!(highest < first && first < 1 << 53, "{first} after {backups:?}");
                    assert_eq!(first < LONG_VERSION_MIN, origin < LONG_VERSION_MIN, "{first}");
                    backups.push((first + 99 * HOUR_MS, now_ms + HOUR_MS));
                    highest = first + 2 * 99 * HOUR_MS;
                }
            }
        }
    }

    #[test]
    fn a_wrong_clock_keeps_versions_above_the_backup_and_exact_in_json() {
        for highest in [7, short_floor(u64::MAX), long_floor(NOW_MS), long_floor(u64::MAX)] {
            for (taken_ms, now_ms) in [(NOW_MS, 0), (0, NOW_MS), (0, 0), (u64::MAX, u64::MAX)] {
                let first = first_version(highest, taken_ms, now_ms);
                assert!(highest < first && first < 1 << 53, "{highest} {taken_ms} {now_ms}");
            }
        }
    }

    #[test]
    fn versions_stay_short_at_any_time() {
        for now_ms in [0, NOW_MS, u64::MAX] {
            assert!(first_version(7, now_ms, now_ms) < LONG_VERSION_MIN, "{now_ms}");
        }
    }

    #[test]
    fn a_backup_dated_in_the_future_does_not_outrank_later_restores() {
        let first = first_version(7, NOW_MS + 2 * HOUR_MS, NOW_MS);
        assert!(first < first_version(7, NOW_MS - HOUR_MS, NOW_MS + 1));
    }
}
