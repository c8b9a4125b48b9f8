//! Computes the time of each restored shard, so that its TTLs have run for the age of the backup.
//!
//! The groups of the old cluster may have had different times, and a new group gets shards from
//! all of them.

use std::collections::BTreeMap;

use api::backup::{Manifest, shard_time_ms};
use api::limits::CLOCK_TOLERANCE_MS;
use api::moves::Part;
use api::{ShardId, ShardSet};

/// The times in the parts of a backup that were read so far.
pub struct ShardTimes {
    taken_ms: u64,
    /// The highest group time. The new groups must reach it, because they take over dedup items.
    pub latest_ms: u64,
    saved: BTreeMap<ShardId, Saved>,
}

/// The times of a shard and of its group, at the same instant.
struct Saved {
    shard_ms: u64,
    group_ms: u64,
}

impl ShardTimes {
    /// Starts before the first part.
    pub fn new(manifest: &Manifest) -> Self {
        Self {
            taken_ms: manifest.taken_ms,
            latest_ms: manifest.watermark.time_ms,
            saved: BTreeMap::new(),
        }
    }

    /// Records the times in the next part.
    pub fn add(&mut self, part: &Part) {
        self.latest_ms = self.latest_ms.max(part.time_ms);
        for (shard, _) in part.end.iter().flat_map(|end| &end.sequences) {
            self.saved
                .insert(*shard, Saved { shard_ms: shard_time_ms(part), group_ms: part.time_ms });
        }
    }

    /// Returns the time of `shard` when the wall clocks say `now_ms`, or `None` before its last
    /// part.
    pub fn time_of(&self, shard: ShardId, now_ms: u64) -> Option<u64> {
        let age_ms = now_ms.saturating_sub(self.taken_ms);
        let saved = self.saved.get(&shard)?;
        // Group time is never behind the clocks. It only seems so in a backup that has the
        // time of an idle group's last entry, as those of older releases and of a recovery do.
        let passed_ms = age_ms.max(now_ms.saturating_sub(saved.group_ms));
        Some(saved.shard_ms.saturating_add(passed_ms))
    }

    /// Returns the times of those `shards` that cannot run on the time of their new group, when
    /// the wall clocks say `now_ms`.
    pub fn at(&self, now_ms: u64, shards: ShardSet) -> Vec<(ShardId, u64)> {
        let is_group_ahead = self.latest_ms.saturating_sub(now_ms) > CLOCK_TOLERANCE_MS;
        let time_of = |shard| {
            let time_ms = self.time_of(shard, now_ms)?;
            let differs = is_group_ahead || time_ms.abs_diff(now_ms) > CLOCK_TOLERANCE_MS;
            differs.then_some((shard, time_ms))
        };
        shards.iter().filter_map(time_of).collect()
    }
}

#[cfg(test)]
mod tests {
    use api::backup::final_part;
    use api::moves::End;

    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    /// Restores a backup of hour 10 at the hour `now`. Each shard is given as its group's hour and
    /// its own. Returns the hour of each shard that does not run on group time.
    fn restore(saved: &[(u64, Option<u64>)], now: u64) -> Vec<(u16, u64)> {
        let mut times =
            ShardTimes::new(&Manifest { taken_ms: 10 * HOUR_MS, ..Manifest::default() });
        for (shard, (group, own)) in (0..).map(ShardId).zip(saved) {
            let times_ms = Vec::from_iter(own.map(|own| (shard, own * HOUR_MS)));
            let end = End { sequences: vec![(shard, 0)], times_ms, ..End::default() };
            times.add(&final_part(group * HOUR_MS, end));
        }
        let restored = times.at(now * HOUR_MS, ShardSet::ALL);
        restored.iter().map(|(shard, time_ms)| (shard.0, time_ms / HOUR_MS)).collect()
    }

    #[test]
    fn shards_of_busy_and_idle_groups_with_correct_clocks_run_on_group_time() {
        assert_eq!(restore(&[(10, None), (3, None)], 11), []);
    }

    #[test]
    fn each_shard_advances_by_the_age_of_the_backup() {
        let saved = [(12, None), (10, None), (3, None), (12, Some(9))];
        assert_eq!(restore(&saved, 11), [(0, 13), (1, 11), (2, 11), (3, 10)]);
        assert_eq!(restore(&saved, 20), [(0, 22), (3, 19)]);
    }

    #[test]
    fn a_backup_dated_in_the_future_expires_nothing_early() {
        assert_eq!(restore(&[(10, None), (7, None)], 8), [(0, 10), (1, 8)]);
    }
}
