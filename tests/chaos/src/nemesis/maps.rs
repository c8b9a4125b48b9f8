//! A fault that gives one node a smaller LMDB map than the others.
//!
//! The node reports that its map is nearly full, but still applies what a majority has committed.

use std::time::{Duration, Instant};

use futures::future::join_all;
use rand::RngExt;
use rand::rngs::SmallRng;
use tests::{Client, Command, Node};
use tokio::time::sleep;

use super::{Injected, POLL_INTERVAL};
use crate::plan::NODES;
use crate::testbed::Testbed;

/// The smallest map size that is valid with any plan's groups and snapshot settings.
const MAP_BYTES_MIN: u64 = 20 << 20;
/// The number of candidate keys. Each group owns about a quarter of them or more.
const KEYS: u32 = 200;
const VALUE_BYTES: usize = 1_000_000;
/// The number of rows whose pages are enough to make a node shrink its state file.
const FREED_ROWS: usize = 32;
const AT_ONCE: usize = 8;
const EMPTIED_MAX: Duration = Duration::from_secs(60);
/// How long a node that has just started may take to measure its states.
const MEASURED_MAX: Duration = Duration::from_secs(10);

impl Testbed {
    /// Fills a node's map, continues writing, and then deletes the rows.
    pub(super) async fn fill_map(&self, rng: &mut SmallRng, hold: Duration) -> Injected {
        // Fill only one group's state. Filling all groups would exhaust the nodes' disks.
        let _still = self.pause_resharding().await?;
        let gid = self.some_group(rng);
        let n = self.some_voter(gid, rng);
        let member = self.member(n);
        let map_bytes = small_map_bytes(&member.node).await?;
        member.set_environment(vec![format!("RDB_STORAGE_MAP_SIZE={}MiB", map_bytes >> 20)]);
        let restarted = self.restart(&[n], Duration::ZERO).await;
        member.set_environment(Vec::new());
        if restarted.is_err() {
            // Healing then restarts the node with its usual map, which later faults rely on.
            member.kill().await;
            return restarted;
        }
        let (small, other) = (&member.node.client, &self.member((n + 1) % NODES).node.client);
        let rows = Rows::choose(other, gid, format!("filler-{}", rng.random::<u32>())).await;
        let mut is_full = false;
        for keys in rows.keys.chunks(AT_ONCE) {
            rows.put(other, keys).await;
            is_full = small.is_map_full().await;
            if is_full {
                break;
            }
        }
        let start = Instant::now();
        for key in rows.keys.chunks(1).cycle().take_while(|_| start.elapsed() < hold) {
            rows.put(other, key).await;
            sleep(2 * POLL_INTERVAL).await;
        }
        let start = Instant::now();
        while !rows.are_deleted(other).await || small.is_map_full().await {
            if start.elapsed() > EMPTIED_MAX {
                let name = &member.node.name;
                self.context.violated(format!("{name} has a full map after the rows were deleted"));
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        self.restart(&[n], Duration::ZERO).await?;
        match is_full {
            true => Ok(self.names(&[n])),
            false => Err(format!("{} rows did not fill the map", rows.keys.len())),
        }
    }

    /// Writes large rows to one group and deletes them, so that its state files are mostly free.
    pub(crate) async fn free_pages(
        &self,
        victims: &[usize],
        rng: &mut SmallRng,
    ) -> Result<(), String> {
        let survivor = *self.others(rng, victims).first().ok_or("all nodes are victims")?;
        let client = &self.member(survivor).node.client;
        self.wait_serving(EMPTIED_MAX).await?;
        let collection = format!("filler-{}", rng.random::<u32>());
        let mut rows = Rows::choose(client, self.some_group(rng), collection).await;
        rows.keys.truncate(FREED_ROWS);
        for key in rows.keys.chunks(1) {
            rows.put(client, key).await;
        }
        let start = Instant::now();
        while !rows.are_deleted(client).await && start.elapsed() < EMPTIED_MAX {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

/// Returns a map size that the node's states do not fill yet. In a long run, they outgrow any fixed
/// size, because they keep history and the results of recent writes.
async fn small_map_bytes(node: &Node) -> Result<u64, String> {
    let start = Instant::now();
    while start.elapsed() < MEASURED_MAX {
        let status = node.status().await?;
        let sizes = status.groups.iter().filter_map(|group| group.state_bytes);
        if let Some(largest_bytes) = sizes.max() {
            return Ok(MAP_BYTES_MIN + largest_bytes);
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(format!("{} has not measured its states", node.name))
}

/// Large rows that belong to one group.
struct Rows {
    collection: String,
    keys: Vec<String>,
    value: String,
}

impl Rows {
    async fn choose(client: &Client, gid: u32, collection: String) -> Self {
        let _made = client.send(&Command::create_collection(&collection)).await;
        let keys: Vec<_> = (0..KEYS).map(|n| format!("k{n}")).collect();
        let mut own = Vec::new();
        for keys in keys.chunks(AT_ONCE) {
            let requests = keys.iter().map(async |key| {
                let response = client.send(&Command::get_key(&collection, key)).await;
                response.is_ok_and(|response| response.group() == Some(gid)).then(|| key.clone())
            });
            own.extend(join_all(requests).await.into_iter().flatten());
        }
        Self { collection, keys: own, value: "v".repeat(VALUE_BYTES) }
    }

    /// Writes the rows with these keys, ignoring failures.
    async fn put(&self, client: &Client, keys: &[String]) {
        let put = |key: &String| Command::put_key(&self.collection, key, &self.value);
        join_all(keys.iter().map(async |key| client.send(&put(key)).await.is_ok())).await;
    }

    /// Deletes all rows. Returns whether every delete succeeded.
    async fn are_deleted(&self, client: &Client) -> bool {
        let mut deleted = true;
        for keys in self.keys.chunks(AT_ONCE) {
            let requests = keys.iter().map(async |key| {
                let response = client.send(&Command::delete_key(&self.collection, key)).await;
                response.is_ok_and(|response| response.status == 200)
            });
            deleted &= join_all(requests).await.into_iter().all(|deleted| deleted);
        }
        deleted
    }
}
