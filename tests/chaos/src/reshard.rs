//! Moves busy shards and changes groups while faults are injected.
//!
//! The resharder fetches the shard map from a random node, sends that node one admin operation, and
//! ignores the result. It counts only the changes that later maps show.

use std::convert::Infallible;
use std::ops::Range;
use std::time::{Duration, Instant};

use api::ShardSet;
use api::cluster::{AdminOp, GroupState, Map, Overview};
use api::collection::Layout;
use oracle::Tally;
use oracle::coordination::workload::{HASHED, KEYS, ORDERED};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use tokio::sync::MutexGuard;
use tokio::time::{sleep, timeout};

use crate::testbed::Testbed;

/// The pause between admin operations.
const PAUSE_MS: Range<u64> = 100..1_200;
/// How long one node may take to return its map and accept the operation.
const TURN_MAX: Duration = Duration::from_millis(1_500);
/// The minimum time between group changes. Some faults wait for stable replica placement.
const REGROUP_AFTER: Duration = Duration::from_secs(10);
/// On two CPUs, more groups would starve the clients.
const GROUPS_MAX: usize = 4;
const PINNED_AT_ONCE: usize = 3;

const ADDED: &str = "groups-added";
const REMOVED: &str = "groups-removed";
const MOVED: &str = "shards-moved";
const BUSY_MOVED: &str = "busy-shards-moved";

/// The events that a run must show, each once per this many seconds.
pub const REQUIRED: [(&str, u64); 3] = [(ADDED, 120), (REMOVED, 120), (BUSY_MOVED, 15)];

/// Submits random resharding operations.
#[derive(Debug)]
pub struct Resharder<'a> {
    testbed: &'a Testbed,
    rng: SmallRng,
    /// The number of groups alternates between this and one more.
    groups_min: usize,
    regrouped: Instant,
    map: Option<Map>,
    /// The observed changes.
    pub seen: Tally,
}

impl<'a> Resharder<'a> {
    /// Creates a resharder for a bootstrapped cluster.
    pub fn new(testbed: &'a Testbed, rng: SmallRng) -> Self {
        let groups_min = testbed.owners().len().min(GROUPS_MAX - 1);
        Self {
            testbed,
            rng,
            groups_min,
            regrouped: Instant::now(),
            map: None,
            seen: Tally::default(),
        }
    }

    /// Submits operations until the future is dropped.
    pub async fn run(&mut self) -> Infallible {
        loop {
            sleep(Duration::from_millis(self.rng.random_range(PAUSE_MS))).await;
            let _turn = self.testbed.resharding.lock().await;
            let _taken_or_not = timeout(TURN_MAX, self.turn()).await;
        }
    }

    async fn turn(&mut self) -> Option<()> {
        let member = self.testbed.members().choose(&mut self.rng)?;
        self.count(member.map().await?);
        let op = self.choose(&member.node.status().await.ok()?.cluster?)?;
        member.send_op(&op).await.map(drop)
    }

    fn choose(&mut self, overview: &Overview) -> Option<AdminOp> {
        let groups = overview.groups.get(1..)?;
        let group = groups.choose(&mut self.rng)?;
        let all_serve = groups.iter().all(|it| it.state == GroupState::Active && it.shards > 0);
        if all_serve && self.regrouped.elapsed() > REGROUP_AFTER {
            self.regrouped = Instant::now();
            return Some(match groups.len() > self.groups_min {
                true => AdminOp::RemoveGroup { gid: group.gid, last: None },
                false => AdminOp::AddGroup { replicas: None },
            });
        }
        Some(match self.rng.random_range(0..16) {
            0 => AdminOp::Unpin(ShardSet::ALL),
            1 if group.state == GroupState::Leaving => AdminOp::KeepGroup(group.gid),
            2..5 => {
                let key = KEYS.choose(&mut self.rng)?.as_bytes();
                let shards =
                    [Layout::Ordered.shard(ORDERED, key), Layout::Hashed.shard(HASHED, key)];
                AdminOp::Pin { shards: ShardSet::from_iter(shards), to: group.gid }
            }
            _ => {
                let busy = self.testbed.context.key_pool.shards();
                let shards = (0..PINNED_AT_ONCE).filter_map(|_| busy.iter().choose(&mut self.rng));
                AdminOp::Pin { shards: shards.collect(), to: group.gid }
            }
        })
    }

    /// Counts what has changed since the last map. A group is added once it has a shard.
    fn count(&mut self, new: Map) {
        let old = self.map.get_or_insert_with(|| new.clone());
        let shards =
            |map: &Map, gid| map.groups.iter().find(|it| it.gid == gid).map(|it| it.shards);
        for group in &new.groups {
            let had = shards(old, group.gid).unwrap_or_default();
            let got = group.shards - had;
            self.seen.add(ADDED, u64::from(had.is_empty() && !got.is_empty()));
            self.seen.add(MOVED, got.len() as u64);
            self.seen.add(BUSY_MOVED, (got & self.testbed.context.key_pool.shards()).len() as u64);
        }
        let ended = old.groups.iter().filter(|group| shards(&new, group.gid).is_none());
        self.seen.add(REMOVED, ended.count() as u64);
        *old = new;
    }
}

impl Testbed {
    /// Waits until no shard or replica moves, and blocks resharding while the guard lives.
    pub(crate) async fn pause_resharding(&self) -> Result<MutexGuard<'_, ()>, String> {
        let guard = self.resharding.lock().await;
        self.until_settled().await.inspect_err(|why| self.context.violated(why.clone()))?;
        Ok(guard)
    }
}
