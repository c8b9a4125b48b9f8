//! Keeps each shard's history in line with its collection's setting.
//!
//! The leader starts and stops the history of hashed collections, and trims the oldest changes of
//! any collection that exceeds its retention.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::action::Maintenance;
use api::collection::{Layout, Retention};
use api::limits::{CLIENT_ID_SKEW, CLIENT_ID_TTL, HISTORY_SHORT, SHARDS};
use api::{CollectionId, ConfigVersion, RowKind, ShardId, version};
use disk::Fault;
use state::summary::OldestChange;
use state::{MetaState, View};

use super::{COMMANDS_MAX, Maintainer, Partition, Served};
use crate::control_loop::{ControlLoop, Step, StepResult};

/// The most recent changes stay even beyond the size limit, unless space is low. Watchers and
/// transactions' results need them.
const RECENT_MS: u64 = 60_000;

/// Compacted changes stay until no retry of a transaction can ask for their results.
const COMPACTED_KEPT_MS: u64 = (CLIENT_ID_TTL.as_secs() + CLIENT_ID_SKEW.as_secs()) * 1_000;

/// Trimming is not urgent, so it leaves clients this much more time than it takes itself.
const THROTTLE_PERCENT: u32 = 100;

/// How long a collection is reported after its size limit last cut its history short.
const REPORTED_FOR: Duration = Duration::from_secs(60);

/// The collections whose size limit leaves them less history than [`HISTORY_SHORT`], as far as the
/// leaders on this node have seen.
#[derive(Default)]
pub(crate) struct ShortHistories(Mutex<BTreeMap<Arc<str>, Instant>>);

impl ShortHistories {
    pub(crate) fn names(&self) -> BTreeSet<String> {
        let mut seen = self.0.lock();
        seen.retain(|_, at| at.elapsed() < REPORTED_FOR);
        seen.keys().map(ToString::to_string).collect()
    }
}

/// The collections that keep history, as of one configuration.
#[derive(Default)]
struct Catalog {
    config: ConfigVersion,
    next_collection: CollectionId,
    kept: BTreeMap<CollectionId, (Arc<str>, Layout, Retention)>,
}

/// One collection's history in the shards that this group serves.
struct Stored {
    retention: Option<Retention>,
    /// The part of the size limit that falls to this group.
    bytes_max: u64,
    bytes: u64,
    oldest: Vec<(ShardId, OldestChange)>,
}

impl Maintainer<'_> {
    pub(super) async fn run_history(self) {
        let catalog = Mutex::new(Catalog::default());
        let control_loop = ControlLoop::on_leader(self.cluster, self.group);
        control_loop.throttled(THROTTLE_PERCENT).run(|| self.adjust_history(&catalog)).await;
    }

    async fn adjust_history(&self, catalog: &Mutex<Catalog>) -> StepResult {
        let meta = self.cluster.meta()?;
        if meta.topology.cluster_version < version::COORDINATION {
            return Ok(Step::Idle);
        }
        catalog.lock().update(&meta);
        let now_ms = self.group.stamp_ms(0);
        let due = || {
            let catalog = catalog.lock();
            self.group.read(|view| {
                let mut steps = catalog.switches(view)?;
                steps.extend(self.trims(view, &catalog, now_ms)?);
                Ok(steps)
            })
        };
        Ok(Step::after(self.propose(due()?).await? && !due()?.is_empty()))
    }

    /// The trims that are due, oldest change first.
    fn trims(
        &self,
        view: &View,
        catalog: &Catalog,
        now_ms: u64,
    ) -> Result<Vec<(Partition, Maintenance)>, Fault> {
        let mut trims = Vec::new();
        for (collection, stored) in catalog.stored(view)? {
            let is_low =
                || self.group.admit_bytes(0).is_err() || self.node.space.metrics().is_short();
            let before_ms = stored.cutoff_ms(now_ms, is_low());
            let is_cut = stored.bytes > stored.bytes_max
                && now_ms.saturating_sub(before_ms) < HISTORY_SHORT.as_secs() * 1_000;
            if let Some((name, ..)) = catalog.kept.get(&collection).filter(|_| is_cut) {
                self.short_histories.0.lock().insert(Arc::clone(name), Instant::now());
            }
            for (shard, oldest) in stored.oldest {
                let metadata = view.summary().metadata((shard, collection));
                let step = trim(oldest, metadata, before_ms, now_ms);
                trims.extend(step.map(|step| (oldest.time_ms, (shard, collection), step)));
            }
        }
        trims.sort_by_key(|(time_ms, ..)| *time_ms);
        Ok(trims
            .into_iter()
            .take(COMMANDS_MAX)
            .map(|(_, partition, step)| (partition, step))
            .collect())
    }
}

/// The trim that a partition needs, if its oldest change can go.
fn trim(
    oldest: OldestChange,
    metadata: Option<state::Metadata>,
    before_ms: u64,
    now_ms: u64,
) -> Option<Maintenance> {
    let (before_ms, through) = match metadata {
        // These changes are unreachable, and go whatever the bounds are.
        None => (0, 0),
        Some(it) if oldest.version <= it.trimmed => (0, 0),
        Some(it) if it.ordered && oldest.version >= it.revision => return None,
        Some(_) if oldest.time_ms < before_ms => (before_ms, u64::MAX),
        Some(it)
            if oldest.version < it.compacted && oldest.time_ms + COMPACTED_KEPT_MS < now_ms =>
        {
            (now_ms - COMPACTED_KEPT_MS, it.compacted - 1)
        }
        Some(_) => return None,
    };
    Some(Maintenance::Trim { before_ms, through })
}

impl Stored {
    /// The group time before which changes are trimmed.
    fn cutoff_ms(&self, now_ms: u64, is_space_low: bool) -> u64 {
        let max_age_ms = self.retention.and_then(|retention| retention.max_age_ms);
        let by_age = max_age_ms.map_or(0, |age| now_ms.saturating_sub(age));
        let oldest_ms =
            self.oldest.iter().map(|(_, change)| change.time_ms).min().unwrap_or(now_ms);
        let by_size = match self.bytes.saturating_sub(self.bytes_max) {
            0 => 0,
            // This assumes an even rate of writes. The next step corrects it if it was too little.
            excess => {
                let span = u128::from(now_ms.saturating_sub(oldest_ms));
                oldest_ms
                    + 1
                    + u64::try_from(span * u128::from(excess) / u128::from(self.bytes)).unwrap_or(0)
            }
        };
        by_age.max(by_size).min(if is_space_low {
            now_ms
        } else {
            now_ms.saturating_sub(RECENT_MS)
        })
    }
}

impl Catalog {
    fn update(&mut self, meta: &MetaState) {
        if self.config == meta.config {
            return;
        }
        let kept =
            meta.collections.iter().filter(|(_, it)| !it.dropping).filter_map(|(name, it)| {
                Some((it.id, (Arc::clone(name), it.settings.layout, it.settings.retention()?)))
            });
        *self = Self {
            config: meta.config,
            next_collection: meta.next_collection,
            kept: kept.collect(),
        };
    }

    /// The steps that start or stop the history of hashed collections.
    fn switches(&self, view: &View) -> Result<Vec<(Partition, Maintenance)>, Fault> {
        let (mut served, mut steps) = (Served::new(view), Vec::new());
        let hashed = Vec::from_iter(
            self.kept.iter().filter(|(_, it)| it.1 == Layout::Hashed).map(|it| *it.0),
        );
        let shards = if hashed.is_empty() { Vec::new() } else { view.owned_shards()? };
        let wanted =
            hashed.iter().flat_map(|id| shards.iter().map(move |(shard, _)| (*shard, *id)));
        let starts = wanted.filter(|partition| view.summary().metadata(*partition).is_none());
        let starts =
            starts.map(|partition| (partition, Maintenance::StartHistory { ordered: false }));
        // A shard may arrive with the history of a collection that this node has not heard of yet.
        let is_unwanted = |id| id < self.next_collection && !self.kept.contains_key(&id);
        let stops =
            view.summary().recording().filter(|((_, id), it)| !it.ordered && is_unwanted(*id));
        for (partition, step) in starts.chain(stops.map(|(it, _)| (it, Maintenance::StopHistory))) {
            if steps.len() == 2 * COMMANDS_MAX {
                break;
            } else if served.contains(partition)? {
                steps.push((partition, step));
            }
        }
        Ok(steps)
    }

    /// Sums up the history of each collection that has some here.
    fn stored(&self, view: &View) -> Result<BTreeMap<CollectionId, Stored>, Fault> {
        let (mut served, mut all, mut owned) = (Served::new(view), BTreeMap::new(), None);
        for ((shard, collection), oldest) in view.summary().oldest_changes() {
            if !served.contains((shard, collection))? {
                continue;
            }
            let owned = match owned {
                Some(owned) => owned,
                None => *owned.insert(view.owned_shards()?.len() as u64),
            };
            let kept = self.kept.get(&collection);
            let bytes_max = kept.map_or(u64::MAX, |(_, layout, retention)| match layout {
                Layout::Ordered => retention.max_bytes,
                Layout::Hashed => retention.max_bytes / u64::from(SHARDS) * owned,
            });
            let new =
                Stored { retention: kept.map(|it| it.2), bytes_max, bytes: 0, oldest: Vec::new() };
            let stored = all.entry(collection).or_insert(new);
            for kind in [RowKind::Change, RowKind::Undo] {
                stored.bytes += view.shard_counts(shard, collection.with_kind(kind))?.bytes;
            }
            stored.oldest.push((shard, oldest));
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use state::Metadata;

    use super::*;

    const NOW: u64 = 10_000_000;

    fn stored(bytes: u64, max_age_ms: Option<u64>, age_ms: u64) -> Stored {
        let oldest = vec![(ShardId(0), OldestChange { version: 1, time_ms: NOW - age_ms })];
        Stored {
            retention: Some(Retention { max_bytes: 100, max_age_ms }),
            bytes_max: 100,
            bytes,
            oldest,
        }
    }

    #[test]
    fn the_stricter_limit_decides_but_the_last_minute_stays_while_there_is_space() {
        assert_eq!(stored(100, None, 1_000_000).cutoff_ms(NOW, false), 0);
        assert_eq!(stored(100, Some(90_000), 1_000_000).cutoff_ms(NOW, false), NOW - 90_000);
        assert_eq!(stored(200, Some(900_000), 1_000_000).cutoff_ms(NOW, false), NOW - 499_999);
        assert_eq!(stored(200, None, 10_000).cutoff_ms(NOW, false), NOW - RECENT_MS);
        assert_eq!(stored(200, None, 10_000).cutoff_ms(NOW, true), NOW - 4_999);
    }

    #[test]
    fn the_newest_revision_stays_and_compacted_changes_outlast_retries() {
        let metadata = Some(Metadata {
            ordered: true,
            revision: 9,
            compacted: 5,
            trimmed: 2,
            ..Metadata::default()
        });
        let due = |version, age_ms, before_ms| {
            trim(OldestChange { version, time_ms: NOW - age_ms }, metadata, before_ms, NOW)
        };
        let step = |before_ms, through| Some(Maintenance::Trim { before_ms, through });
        assert_eq!((due(9, 1, NOW), due(8, 1, NOW)), (None, step(NOW, u64::MAX)));
        assert_eq!(due(2, 1, 0), step(0, 0));
        assert_eq!((due(4, COMPACTED_KEPT_MS, 0), due(5, NOW, 0)), (None, None));
        assert_eq!(due(4, COMPACTED_KEPT_MS + 1, 0), step(NOW - COMPACTED_KEPT_MS, 4));
    }
}
