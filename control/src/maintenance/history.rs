//! Keeps each shard's history in line with its collection's setting.
//!
//! The leader starts and stops the history of hashed collections, and trims the oldest changes of
//! any collection that exceeds its retention, or the limit from its quota or a low disk or map.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use parking_lot::Mutex;

use api::action::Maintenance;
use api::collection::{Layout, Retention};
use api::limits::{CLIENT_ID_SKEW, CLIENT_ID_TTL, HISTORY_SHORT, SHARDS};
use api::{CollectionId, ConfigVersion, Content, ShardId, ShardSet, Unavailable};
use disk::Fault;
use state::summary::OldestChange;
use state::{MetaState, Partition, View};

use super::lull::Lull;
use super::{COMMANDS_MAX, Maintainer, Served, encode};
use crate::control_loop::{ControlLoop, Step, StepResult};

/// The most recent changes stay even beyond the size limit, because watchers and transactions'
/// results need them. If space is low, they stay only until the replicas' readers have had them.
const RECENT_MS: u64 = 60_000;

/// Compacted changes stay until no retry of a transaction can ask for their results.
const COMPACTED_KEPT_MS: u64 = (CLIENT_ID_TTL.as_secs() + CLIENT_ID_SKEW.as_secs()) * 1_000;

/// Trimming is not urgent, so it leaves clients this much more time than it takes itself.
const THROTTLE_PERCENT: u32 = 100;

/// About how much history of small rows one entry trims.
const ENTRY_TRIM_BYTES: u64 = 256 << 10;

/// The most entries that one step proposes. The next step trims the rest.
const BACKLOG_ENTRIES_MAX: u64 = 64;

/// The collections that keep history, as of one configuration.
#[derive(Default)]
struct Catalog {
    config: ConfigVersion,
    next_collection: CollectionId,
    kept: BTreeMap<CollectionId, (Arc<str>, Layout, Retention)>,
    /// The served shards and the number of histories, if none had to start or stop with those.
    settled: Option<(ShardSet, usize)>,
}

/// One collection's history in the shards that this group serves.
struct Stored {
    retention: Option<Retention>,
    /// The part of the size limit that falls to this group.
    bytes_max: u64,
    bytes: u64,
    /// The part of the collection that falls to this group, out of [`SHARDS`].
    parts: u64,
    oldest: Vec<(ShardId, OldestChange)>,
}

impl Maintainer<'_> {
    pub(super) async fn run_history(self) {
        let catalog = Mutex::new(Catalog::default());
        let lull = Mutex::new(Lull::new());
        let control_loop = ControlLoop::on_leader(self.cluster, self.group);
        control_loop.throttled(THROTTLE_PERCENT).run(|| self.adjust_history(&catalog, &lull)).await;
    }

    async fn adjust_history(
        &self,
        catalog: &Mutex<Catalog>,
        lull: &Mutex<Lull<(ConfigVersion, u64)>>,
    ) -> StepResult {
        let meta = self.cluster.meta()?;
        let applied = self.group.read(View::applied_index)?;
        if !lull.lock().is_due((meta.config, applied)) && self.space_limit().is_none() {
            return Ok(Step::Idle);
        }

        catalog.lock().update(&meta);
        let now_ms = self.group.now_ms();
        if self.group.admit_bytes(0).is_err() {
            self.trim_backlog(catalog, now_ms).await?;
        }

        let due = || {
            self.group.read(|view| {
                let mut catalog = catalog.lock();
                let mut steps = catalog.switches(view)?;
                steps.extend(self.trims(view, &catalog, now_ms)?);
                Ok(steps)
            })
        };
        Ok(Step::after(self.propose(due()?).await? && !due()?.is_empty()))
    }

    /// Trims in many entries at once. Deletes continue in a group that is out of space, and one
    /// entry of them can write far more history than one entry trims.
    async fn trim_backlog(&self, catalog: &Mutex<Catalog>, now_ms: u64) -> Result<(), Unavailable> {
        let Some(limit) = self.space_limit() else { return Ok(()) };
        let trims = self.group.read(|view| self.trims(view, &catalog.lock(), now_ms))?;
        if trims.is_empty() {
            return Ok(());
        }
        let stored = self.group.read(|view| catalog.lock().stored(view))?;
        let excess_bytes: u64 = stored.values().map(|one| one.bytes.saturating_sub(limit)).sum();
        let entries = (excess_bytes / ENTRY_TRIM_BYTES).min(BACKLOG_ENTRIES_MAX);
        let commands = trims.into_iter().map(|(partition, step)| encode(partition, step));
        let content = Content::Commands(commands.collect());
        let proposed = join_all((0..entries).map(|_| self.group.take_step(content.clone()))).await;
        proposed.into_iter().try_for_each(|result| result.map(drop))
    }

    /// The most history that a collection may keep in this group, if space is low.
    fn space_limit(&self) -> Option<u64> {
        let gid = self.group.gid;
        self.router.node.space.history_bytes_max(gid, self.cluster.view().voters(gid))
    }

    /// The most history that a collection's quota leaves it in this group, if it has more.
    fn quota_limit(&self, name: &str, stored: &Stored) -> Option<u64> {
        let usage = self.router.quota_usage(&*self.cluster.meta().ok()?, name)?;
        let limit = usage.history_bytes_max() / u64::from(SHARDS) * stored.parts;
        // Both sizes must be from one measurement, or a delete would lose its own history.
        (usage.history_bytes > usage.history_bytes_max() && stored.bytes > limit).then_some(limit)
    }

    /// The trims that are due, oldest change first.
    fn trims(
        &self,
        view: &View,
        catalog: &Catalog,
        now_ms: u64,
    ) -> Result<Vec<(Partition, Maintenance)>, Fault> {
        let mut trims = Vec::new();
        let space_limit = self.space_limit();
        let horizon_ms = self.router.node.history_horizon_ms(self.group.gid).unwrap_or(0);

        for (collection, mut stored) in catalog.stored(view)? {
            let space_limit = space_limit.filter(|limit| stored.bytes > *limit);
            let name = catalog.kept.get(&collection).map(|(name, ..)| name);
            let quota_limit = name.and_then(|name| self.quota_limit(name, &stored));
            stored.bytes_max = stored.bytes_max.min(quota_limit.unwrap_or(u64::MAX));
            let hard_limit = space_limit.into_iter().chain(quota_limit).min();
            let before_ms = stored.cutoff_ms(now_ms, horizon_ms, hard_limit);
            if let Some(name) = name {
                self.warn(name, &stored, now_ms.saturating_sub(before_ms), space_limit);
            }

            let includes_newest = hard_limit.is_some();
            for (shard, oldest) in stored.oldest {
                let partition = Partition { shard, collection };
                let metadata = view.summary().metadata(partition);
                let step = trim(oldest, metadata, Cutoff { before_ms, includes_newest }, now_ms);
                trims.extend(step.map(|step| (oldest.time_ms, partition, step)));
            }
        }

        trims.sort_by_key(|(time_ms, ..)| *time_ms);
        Ok(trims
            .into_iter()
            .take(COMMANDS_MAX)
            .map(|(_, partition, step)| (partition, step))
            .collect())
    }

    /// Reports a collection that loses history early, and keeps only `kept_ms` of it.
    fn warn(&self, name: &Arc<str>, stored: &Stored, kept_ms: u64, space_limit: Option<u64>) {
        if let Some(bytes_max) = space_limit {
            if self.warnings.low_space.insert(name) {
                let collection = &**name;
                tracing::warn!(collection, bytes_max, "trimming history early: space is low");
            }
        } else if stored.bytes > stored.bytes_max && kept_ms < HISTORY_SHORT.as_secs() * 1_000 {
            self.warnings.short.insert(name);
        }
    }
}

/// Which changes of a collection must go.
#[derive(Clone, Copy)]
struct Cutoff {
    before_ms: u64,
    /// Whether that includes the newest revision of an ordered collection. After a large delete, it
    /// can hold the very space that the next revision needs.
    includes_newest: bool,
}

/// The trim that a partition needs, if its oldest change can go.
fn trim(
    oldest: OldestChange,
    metadata: Option<state::Metadata>,
    cutoff: Cutoff,
    now_ms: u64,
) -> Option<Maintenance> {
    let is_old = oldest.time_ms < cutoff.before_ms;
    let (before_ms, through) = match metadata {
        // These changes are unreachable, and go whatever the bounds are.
        None => (0, 0),
        Some(metadata) if oldest.version <= metadata.trimmed => (0, 0),
        Some(metadata) if metadata.ordered && oldest.version >= metadata.revision => {
            let is_due = is_old && cutoff.includes_newest;
            return is_due.then_some(Maintenance::DiscardHistory(metadata.revision));
        }
        Some(_) if is_old => (cutoff.before_ms, u64::MAX),
        Some(metadata)
            if oldest.version < metadata.compacted
                && oldest.time_ms + COMPACTED_KEPT_MS < now_ms =>
        {
            (now_ms - COMPACTED_KEPT_MS, metadata.compacted - 1)
        }
        Some(_) => return None,
    };
    Some(Maintenance::Trim { before_ms, through })
}

impl Stored {
    /// The group time before which changes are trimmed.
    fn cutoff_ms(&self, now_ms: u64, horizon_ms: u64, space_limit: Option<u64>) -> u64 {
        let max_age_ms = self.retention.and_then(|retention| retention.max_age_ms);
        let by_age = max_age_ms.map_or(0, |age| now_ms.saturating_sub(age));
        let bytes_max = self.bytes_max.min(space_limit.unwrap_or(u64::MAX));
        let wanted_ms = by_age.max(self.cutoff_for_size(bytes_max, now_ms));

        let recent_ms = now_ms.saturating_sub(RECENT_MS);
        match space_limit {
            Some(_) => wanted_ms.min(recent_ms.max(horizon_ms + 1)),
            None => wanted_ms.min(recent_ms),
        }
    }

    /// Assumes an even rate of writes. The next step corrects the result if it was too early.
    fn cutoff_for_size(&self, bytes_max: u64, now_ms: u64) -> u64 {
        let excess_bytes = self.bytes.saturating_sub(bytes_max);
        let oldest_ms = self.oldest.iter().map(|(_, change)| change.time_ms).min();
        let Some(oldest_ms) = oldest_ms.filter(|_| excess_bytes > 0) else { return 0 };
        let span_ms = u128::from(now_ms.saturating_sub(oldest_ms));
        let excess_ms = span_ms * u128::from(excess_bytes) / u128::from(self.bytes);
        oldest_ms + 1 + u64::try_from(excess_ms).unwrap_or(0)
    }
}

impl Catalog {
    fn update(&mut self, meta: &MetaState) {
        if self.config == meta.config {
            return;
        }
        let live = meta.collections.iter().filter(|(_, collection)| !collection.dropping);
        let kept = live.filter_map(|(name, collection)| {
            let settings = &collection.settings;
            Some((collection.id, (Arc::clone(name), settings.layout, settings.retention()?)))
        });
        *self = Self {
            config: meta.config,
            next_collection: meta.next_collection,
            kept: kept.collect(),
            settled: None,
        };
    }

    /// The steps that start or stop the history of hashed collections.
    fn switches(&mut self, view: &View) -> Result<Vec<(Partition, Maintenance)>, Fault> {
        let summary = view.summary();
        let extent = (summary.served(), summary.recording().len());
        if self.settled == Some(extent) {
            return Ok(Vec::new());
        }

        let mut served = Served::new(view);
        let mut steps = Vec::new();

        let hashed = self.kept.iter().filter(|(_, (_, layout, _))| *layout == Layout::Hashed);
        let starts = hashed.flat_map(|(&collection, _)| {
            let lacking = summary.served() - summary.recorded_in(collection);
            lacking.iter().map(move |shard| Partition { shard, collection })
        });
        let starts =
            starts.map(|partition| (partition, Maintenance::StartHistory { ordered: false }));

        // A shard may arrive with the history of a collection that this node has not heard of yet.
        let is_unwanted = |id| id < self.next_collection && !self.kept.contains_key(&id);
        let stops = summary
            .recording()
            .filter(|(partition, metadata)| !metadata.ordered && is_unwanted(partition.collection))
            .map(|(partition, _)| (partition, Maintenance::StopHistory));

        for (partition, step) in starts.chain(stops) {
            if steps.len() == 2 * COMMANDS_MAX {
                break;
            } else if served.contains(partition)? {
                steps.push((partition, step));
            }
        }

        self.settled = steps.is_empty().then_some(extent);
        Ok(steps)
    }

    /// Sums up the history of each collection that has some here.
    fn stored(&self, view: &View) -> Result<BTreeMap<CollectionId, Stored>, Fault> {
        let mut served = Served::new(view);
        let mut all = BTreeMap::new();
        let owned = view.summary().served().len() as u64;
        for (partition, oldest) in view.summary().oldest_changes() {
            let Partition { shard, collection } = partition;
            if !served.contains(partition)? {
                continue;
            }

            let kept = self.kept.get(&collection);
            let bytes_max = kept.map_or(u64::MAX, |(_, layout, retention)| match layout {
                Layout::Ordered => retention.max_bytes,
                Layout::Hashed => retention.max_bytes / u64::from(SHARDS) * owned,
            });
            let is_ordered = kept.is_some_and(|(_, layout, _)| *layout == Layout::Ordered);
            let parts = if is_ordered { SHARDS.into() } else { owned };
            let new = Stored {
                retention: kept.map(|(_, _, retention)| *retention),
                bytes_max,
                bytes: 0,
                parts,
                oldest: Vec::new(),
            };

            let stored = all.entry(collection).or_insert(new);
            stored.bytes += view.history_bytes(shard, collection)?;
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
            parts: SHARDS.into(),
            oldest,
        }
    }

    #[test]
    fn the_stricter_limit_decides_but_the_last_minute_stays_while_there_is_space() {
        assert_eq!(stored(100, None, 1_000_000).cutoff_ms(NOW, NOW, None), 0);
        assert_eq!(stored(100, Some(90_000), 1_000_000).cutoff_ms(NOW, NOW, None), NOW - 90_000);
        assert_eq!(stored(200, Some(900_000), 1_000_000).cutoff_ms(NOW, NOW, None), NOW - 499_999);
        assert_eq!(stored(200, None, 10_000).cutoff_ms(NOW, NOW, None), NOW - RECENT_MS);
        assert_eq!(stored(200, None, 10_000).cutoff_ms(NOW, NOW, Some(150)), NOW - 4_999);
    }

    #[test]
    fn low_space_trims_within_the_retention_but_waits_up_to_a_minute_for_readers() {
        let stored = stored(100, None, 10_000);
        assert_eq!(stored.cutoff_ms(NOW, NOW - 1_000, Some(50)), NOW - 4_999);
        assert_eq!(stored.cutoff_ms(NOW, NOW - 1_000, Some(0)), NOW - 999);
        assert_eq!(stored.cutoff_ms(NOW, 0, Some(0)), NOW - RECENT_MS);
    }

    #[test]
    fn low_space_discards_the_newest_revision_once_it_is_old() {
        let metadata = Some(Metadata { ordered: true, revision: 9, ..Metadata::default() });
        let cutoff = Cutoff { before_ms: NOW - 5, includes_newest: true };
        let due = |time_ms| trim(OldestChange { version: 9, time_ms }, metadata, cutoff, NOW);
        assert_eq!(due(NOW - 5), None);
        assert_eq!(due(NOW - 6), Some(Maintenance::DiscardHistory(9)));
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
            let cutoff = Cutoff { before_ms, includes_newest: false };
            trim(OldestChange { version, time_ms: NOW - age_ms }, metadata, cutoff, NOW)
        };
        let step = |before_ms, through| Some(Maintenance::Trim { before_ms, through });
        assert_eq!((due(9, 1, NOW), due(8, 1, NOW)), (None, step(NOW, u64::MAX)));
        assert_eq!(due(2, 1, 0), step(0, 0));
        assert_eq!((due(4, COMPACTED_KEPT_MS, 0), due(5, NOW, 0)), (None, None));
        assert_eq!(due(4, COMPACTED_KEPT_MS + 1, 0), step(NOW - COMPACTED_KEPT_MS, 4));
    }
}
