//! One client that writes new keys in order, and the check that a replay has the right ones.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Arguments;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use api::{Condition, GroupId};
use archive::SourceOptions;
use archive::log::{Catalogue, Replay};
use archive::testing::Memory;
use control::recovery::{RecoveryLog, Salvage};
use state::Store;
use state::digest::Digest;

use crate::node::millis;
use crate::scenarios::schedules::now_ms;
use crate::scene::calls::{LONG_CALL, put};
use crate::scene::{Checked, Scene, ensure, same};

const COLLECTION: &str = "archived";
const KEY_PREFIX: &str = "archived-";

/// The clocks of the scene and of the nodes are read at different points of a tick.
const TICK_MS: u64 = 2;

/// How often a write is tried, because elections may fail it.
const ATTEMPTS: usize = 5;

/// Digests of states, by group and applied index.
type Digests = BTreeMap<(GroupId, u64), Digest>;

/// A client whose keys are spread over all groups.
#[derive(Default)]
pub(super) struct Writer {
    /// When each key was first sent, and when it was acknowledged.
    times_ms: Vec<(u64, u64)>,
    /// What the replicas had after some of the writes.
    digests: Digests,
}

/// What a replay has restored.
pub(super) struct Replayed {
    time_ms: u64,
    keys: BTreeSet<usize>,
    digests: Digests,
}

struct Quiet;

impl RecoveryLog for Quiet {
    fn progress(&self, _: Arguments<'_>) {}

    fn count(&self, _: &dyn Fn() -> String) {}

    fn warning(&self, _: Arguments<'_>) {}
}

impl Writer {
    /// Writes the next key through node `n`.
    pub(super) fn write(&mut self, scene: &mut Scene<'_, '_>, n: usize) -> Checked {
        let key = format!("{KEY_PREFIX}{}", self.times_ms.len());
        let sent_ms = now_ms(scene);
        for _ in 0..ATTEMPTS {
            if scene.write(n, LONG_CALL, put(COLLECTION, &key, "v", Condition::Always))?.is_ok() {
                self.times_ms.push((sent_ms, now_ms(scene)));
                return Ok(());
            }
        }
        Err("a write keeps failing".into())
    }

    pub(super) fn write_for(
        &mut self,
        scene: &mut Scene<'_, '_>,
        n: usize,
        time: Duration,
    ) -> Checked {
        let end_ms = now_ms(scene) + millis(time);
        while now_ms(scene) < end_ms {
            self.write(scene, n)?;
            scene.pass(Duration::from_millis(60))?;
            self.record_digests(scene, n)?;
        }
        Ok(())
    }

    fn record_digests(&mut self, scene: &Scene<'_, '_>, n: usize) -> Checked {
        for gid in scene.meta().topology.groups.keys() {
            let replica = scene.testbed.node(n).replica(*gid).ok_or("a replica is missing")?;
            self.digests.extend([digest(&replica.store).or(Err("a state cannot be read"))?]);
        }
        Ok(())
    }

    /// Checks that an instant has exactly the writes up to it, give or take the clocks' skew.
    pub(super) fn check(&self, files: &Memory, at_ms: Option<u64>, skew_ms: u64) -> Checked {
        let Replayed { time_ms, keys, digests } = replay(files, at_ms)?;
        self.check_digests(&digests)?;

        let slack_ms = skew_ms + TICK_MS;
        let least = self.times_ms.partition_point(|(_, acked_ms)| acked_ms + slack_ms < time_ms);
        let most = self.times_ms.partition_point(|(sent_ms, _)| *sent_ms <= time_ms + slack_ms);
        let is_prefix = keys.iter().copied().eq(0..keys.len());
        let is_right = is_prefix && (least..=most).contains(&keys.len());
        ensure(is_right, || format!("the replay has {keys:?}, not the first {least} to {most}"))
    }

    /// Checks that the end of the log has all writes, and the very states that the replicas have.
    pub(super) fn check_latest(&mut self, scene: &mut Scene<'_, '_>, files: &Memory) -> Checked {
        scene.pass(2 * super::ROUND)?;
        self.record_digests(scene, 1)?;

        let Replayed { keys, digests, .. } = replay(files, None)?;
        same("the replayed keys", keys, (0..self.times_ms.len()).collect())?;
        same("the compared states", self.check_digests(&digests)?, digests.len())
    }

    /// Returns how many of the states are at an index whose digest is known.
    fn check_digests(&self, digests: &Digests) -> Checked<usize> {
        let mut compared = 0;
        for (at, digest) in digests {
            let Some(known) = self.digests.get(at) else { continue };
            ensure(digest == known, || format!("the replayed state at {at:?} differs"))?;
            compared += 1;
        }
        Ok(compared)
    }
}

fn digest(store: &Store) -> Result<((GroupId, u64), Digest), disk::Fault> {
    let view = store.view()?;
    Ok(((store.group(), view.applied_index()?), view.digest(store.group())?))
}

/// Runs real threads and a runtime of their own, apart from the simulation.
fn outside<T: Send>(work: impl FnOnce() -> Result<T, Box<dyn Error>> + Send) -> Checked<T> {
    let work = || work().map_err(|error| format!("the replay failed: {error}"));
    let result = thread::scope(|scope| scope.spawn(work).join()).or(Err("the replay panicked"))?;
    let why = result.as_ref().err().cloned();
    ensure(why.is_none(), || why.unwrap_or_default())?;
    Ok(result.or(Err("the replay failed"))?)
}

pub(super) fn periods(files: &Memory) -> Checked<Vec<(u64, u64)>> {
    outside(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let cluster = runtime.block_on(archive::clusters(files))?.pop().ok_or("no cluster")?;
        let periods = runtime.block_on(Catalogue::list(files, cluster))?.periods();
        Ok(periods.iter().map(|period| (period.from_ms, period.to_ms)).collect())
    })
}

pub(super) fn replay(files: &Memory, at_ms: Option<u64>) -> Checked<Replayed> {
    outside(|| {
        let options = SourceOptions { at_ms, now_ms: u64::MAX, ..SourceOptions::default() };
        let replay = Replay::choose(Arc::new(files.clone()), &options, None)?.ok_or("no log")?;
        let time_ms = replay.time_ms;
        let scratch = tempfile::tempdir()?;
        let salvage = Salvage::from_log(replay, scratch.path(), &Quiet)?;
        if !salvage.is_complete() {
            return Err(
                format!("it lacks shards [{}], or {:?}", salvage.lost, salvage.losses).into()
            );
        }

        let mut file = Vec::new();
        salvage.write(&mut file, |_| ())?;
        let mut reader = backup::Reader::open(&file[..])?;
        let mut keys = BTreeSet::new();
        while let Some(part) = reader.part()? {
            keys.extend(part.rows.iter().filter_map(|row| {
                let (.., key) = row.place()?;
                str::from_utf8(key).ok()?.strip_prefix(KEY_PREFIX)?.parse::<usize>().ok()
            }));
        }

        let digests = salvage.states().map(digest).collect::<Result<_, _>>()?;
        Ok(Replayed { time_ms, keys, digests })
    })
}
