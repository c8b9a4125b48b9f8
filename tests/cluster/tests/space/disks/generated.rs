//! Checks the invariants of disk space under a generated mix of everything that takes space.

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use tests::small_disk::SmallDisk;
use tests::{Client, Cluster, Command};

use super::random_rows::{assert_no_restart, grant, revoke};
use super::{FLOOR_BYTES, on_small_disks, write_rows};
use crate::space::locks::Contender;
use crate::space::{fill, write_eventually};

const ORDERED: [&str; 2] = ["first", "second"];
const HASHED: &str = "hashed";
const CLIENTS: usize = 6;

/// Each client goes on for this many rejections, to mix deletes and writes on a full disk.
const REJECTIONS: usize = 25;

/// One client's requests.
struct Workload {
    rng: SmallRng,
    key_bytes: usize,
    value_bytes: usize,
}

impl Workload {
    fn new(seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let key_bytes = *[10, 200, 1_400].choose(&mut rng).unwrap();
        let value_bytes = *[100, 900, 3_000, 40_000].choose(&mut rng).unwrap();
        Self { rng, key_bytes, value_bytes }
    }

    fn text(&mut self, bytes: usize) -> String {
        Alphanumeric.sample_string(&mut self.rng, bytes)
    }

    /// Sends one random request, and returns its status.
    async fn step(&mut self, client: &Client, leases: &[String]) -> u16 {
        let (collection, lease) =
            ORDERED.iter().zip(leases).nth(self.rng.random_range(0..2)).unwrap();
        let hot_key = format!("hot/{}", self.rng.random_range(0..40));
        let any_collection = *[collection, HASHED].choose(&mut self.rng).unwrap();

        let command = match self.rng.random_range(0..10) {
            0 | 1 => Command::put_key(any_collection, &hot_key, &self.text(400_000)),
            2 => Command::append(any_collection, &hot_key, "x"),
            3 => Command::delete_key(any_collection, &hot_key),
            4 => {
                return transact(client, collection, [json!({"delete": {"prefix": self.text(1)}})])
                    .await;
            }
            kind => {
                let rows = (600_000 / (self.key_bytes + self.value_bytes)).min(900);
                let puts = (0..rows).map(|_| {
                    let key = self.text(self.key_bytes);
                    let mut put = json!({"key": key, "value": self.text(self.value_bytes)});
                    match kind {
                        5 => put["lease"] = json!(lease),
                        6 => put["ttl_ms"] = json!(3_000),
                        _ => {}
                    }
                    json!({"put": put})
                });
                return transact(client, collection, puts).await;
            }
        };
        client.response_to(&command).await.status
    }
}

async fn transact(
    client: &Client,
    collection: &str,
    ops: impl IntoIterator<Item = serde_json::Value>,
) -> u16 {
    let body = json!({"then": Vec::from_iter(ops)}).to_string();
    client.request("POST", &format!("/v1/txn/{collection}"), body).await.unwrap().status
}

async fn run_workloads(cluster: &Cluster, seed: u64, leases: &[String]) {
    let clients = cluster.clients();
    let runs = (0..CLIENTS).map(async |number| {
        let mut workload = Workload::new(seed * 100 + number as u64);
        let mut rejections = 0;
        for _ in 0..5_000 {
            let status = workload.step(&clients[number % clients.len()], leases).await;
            assert!([200, 429, 503, 504, 507].contains(&status), "{status}");
            rejections += usize::from(status == 507);
            if rejections == REJECTIONS {
                return;
            }
        }
        panic!("the cluster never runs out of space");
    });
    join_all(runs).await;
}

async fn fill_and_recover(cluster: &Cluster, seed: u64) {
    let client = &cluster.node(0).client;
    let mut leases = Vec::new();
    for (name, gid) in ORDERED.into_iter().zip(1..) {
        let shard = api::shard::for_key(name, b"").0;
        cluster.shell_beside(&format!("rdbctl shard move {shard} --to {gid}")).await.ok();
        leases.push(grant(client, name).await);
    }
    write_eventually(client, &Command::put_key(HASHED, "k", "v")).await;
    let holder = Contender::new(client, "holder").await;
    let waiter = Contender::new(client, "waiter").await;
    assert_eq!(holder.lock("hold").await, 200);
    assert_eq!(waiter.lock("queue").await, 202);

    // Bursts are rejected long before a disk is full, so plain puts take the rest.
    for round in 0..2 {
        run_workloads(cluster, 2 * seed + round, &leases).await;
        fill(client, ORDERED[usize::from(round == 1)]).await;
    }

    // Deletes still have their space (SPACE-2), and a waiter needs none.
    holder.unlock().await;
    assert_eq!(waiter.lock("take-over").await, 200);
    waiter.unlock().await;
    assert_eq!(waiter.lock("take-over").await, 202);
    join_all(ORDERED.iter().zip(&leases).map(|(name, lease)| revoke(client, name, lease))).await;
    for name in ORDERED {
        cluster.shell_beside(&format!("rdbctl del --prefix {name} '' --yes")).await.ok();
    }
    write_rows(client, 8).await;
}

/// `cargo xtask soak` runs this with other seeds.
#[tokio::test(flavor = "multi_thread")]
async fn random_rows_of_all_kinds_never_take_a_disk_below_half_of_its_floor() {
    let seed = std::env::var("RDB_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let (cluster, disks) = on_small_disks(if seed % 2 == 1 { 3 } else { 1 }).await;

    let lowest_bytes = Cell::new(u64::MAX);
    let watch_disks = async {
        loop {
            let free_bytes = disks.iter().map(SmallDisk::free_bytes).min().unwrap();
            lowest_bytes.update(|lowest| lowest.min(free_bytes));
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        () = fill_and_recover(&cluster, seed) => {}
        () = watch_disks => {}
    }

    println!("seed {seed}: at least {} KiB were free", lowest_bytes.get() >> 10);
    assert!(lowest_bytes.get() >= FLOOR_BYTES / 2, "SPACE-1");
    assert_no_restart(&cluster);
}
