//! Checks that every row exists exactly once while shards move.
//!
//! One collection has a constant row in every shard, and each `range` and `find` must return all of
//! them. At the end of a run, every replica must store as many rows as its group's shards hold.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use api::collection::Layout;
use api::limits::SHARDS;
use api::shard;
use futures::future::try_join_all;
use oracle::coordination::workload::ORDERED;
use rand::RngExt;
use rand::rngs::SmallRng;
use serde_json::Value;
use tests::{Command, Response, binary};
use tokio::time::sleep;

use crate::testbed::Testbed;
use crate::topology;

const COLLECTION: &str = "census";
const VALUE: &str = "here";
const AT_ONCE: usize = 64;
const SCAN_INTERVAL: Duration = Duration::from_millis(500);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);
/// How long a request is retried. This outlasts several consecutive faults.
const RETRY_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Scans a fixed set of rows and reports missing or extra ones.
#[derive(Debug)]
pub struct ScanChecker<'a> {
    testbed: &'a Testbed,
    rng: SmallRng,
    keys: Vec<String>,
    /// The number of scans that returned the expected rows.
    pub scans: u64,
}

impl<'a> ScanChecker<'a> {
    /// Writes one row to every shard.
    ///
    /// # Errors
    ///
    /// If a write fails.
    pub async fn write(testbed: &'a Testbed, rng: SmallRng) -> Result<Self, String> {
        let mut by_shard = BTreeMap::new();
        for key in (0..u32::MAX).map(|n| n.to_string()) {
            by_shard.insert(shard::for_key(COLLECTION, key.as_bytes()), key);
            if by_shard.len() == usize::from(SHARDS) {
                break;
            }
        }
        let mut keys = Vec::from_iter(by_shard.into_values());
        keys.sort();
        let put = async |key: &String| {
            testbed.send_with_retry(&Command::put_key(COLLECTION, key, VALUE)).await
        };
        for keys in keys.chunks(AT_ONCE) {
            try_join_all(keys.iter().map(&put)).await?;
        }
        Ok(Self { testbed, rng, keys, scans: 0 })
    }

    /// Scans the rows until the future is dropped.
    pub async fn run(&mut self) -> Infallible {
        loop {
            sleep(SCAN_INTERVAL).await;
            let scan = match self.rng.random_range(0..3) {
                0 => Command::find(COLLECTION, VALUE),
                1 => Command::range(COLLECTION, ""),
                _ => by_keys(COLLECTION),
            };
            let scan = scan.with("limit", self.rng.random_range(200..1_200));
            match self.testbed.scan(scan.clone()).await {
                Ok(keys) if keys == self.keys => self.scans += 1,
                Ok(keys) => {
                    let first = keys.iter().zip(&self.keys).find(|(shown, key)| shown != key);
                    let what = format!("{} rows of {SHARDS}, first wrong: {first:?}", keys.len());
                    self.testbed.context.violated(format!("{scan:?} returned {what}"));
                }
                Err(why) => self.testbed.context.violated(why),
            }
        }
    }
}

impl Testbed {
    /// Checks the shard map and each replica's row count. Clients must have stopped writing.
    pub(crate) async fn check_shards(&self) -> Result<(), String> {
        let map = self.member(0).map().await.ok_or("the map cannot be read")?;
        topology::is_balanced(&map)?;
        let mut rows = Vec::new();
        let listed = self.send_with_retry(&Command::list_collections()).await?.json();
        for name in list(&listed, "collections").filter_map(Value::as_str) {
            let keys = self.scan(by_keys(name)).await?;
            let layout = if name == ORDERED { Layout::Ordered } else { Layout::Hashed };
            rows.extend(keys.iter().map(|key| layout.shard(name, key.as_bytes())));
        }
        for node in self.members().map(|member| &member.node) {
            let output = binary::inspect(&node.data, &["verify", "-o", "json"]);
            let inspected = serde_json::from_slice(&output.stdout).unwrap_or_default();
            for group in map.groups.iter().filter(|group| group.nodes.contains(&node.name)) {
                let (name, gid) = (&node.name, group.gid);
                let owned = rows.iter().filter(|shard| group.shards.contains(**shard)).count();
                let state = list(&inspected, "verified state")
                    .find(|it| it.get("group") == Some(&gid.into()));
                let stored = state.and_then(|state| state.get("rows")?.as_u64());
                if stored != Some(owned as u64) {
                    return Err(format!(
                        "{name} stores {stored:?} rows of group {gid}, not {owned}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Returns the keys on all pages of a `range` or `find`.
    pub(crate) async fn scan(&self, mut scan: Command) -> Result<Vec<String>, String> {
        let mut keys = Vec::new();
        loop {
            let page = self.send_with_retry(&scan).await?.json();
            let shown = list(&page, "entries").filter_map(|row| row.get("key")?.as_str());
            keys.extend(shown.map(str::to_owned));
            match page.get("cursor").and_then(Value::as_str) {
                None | Some("") => return Ok(keys),
                Some(cursor) => scan = scan.with("cursor", cursor),
            }
        }
    }

    /// Sends an idempotent command to random nodes until one succeeds.
    pub(crate) async fn send_with_retry(&self, command: &Command) -> Result<Response, String> {
        let start = Instant::now();
        loop {
            let node = &self.member(rand::random_range(0..self.context.nodes())).node;
            let response = node.client.send_within(command, RESPONSE_TIMEOUT).await;
            let may_pass =
                response.as_ref().map_or(true, |it| matches!(it.status, 409 | 429 | 503..));
            match response {
                Ok(response) if response.status == 200 => return Ok(response),
                _ if may_pass && start.elapsed() < RETRY_TIMEOUT => sleep(RETRY_INTERVAL).await,
                other => {
                    return Err(format!("{} responded to {command:?} with {other:?}", node.name));
                }
            }
        }
    }
}

/// A `range` over all keys.
pub(crate) fn by_keys(collection: &str) -> Command {
    Command::new("range", &serde_json::json!({"collection": collection, "key": ""}))
}

fn list<'v>(json: &'v Value, field: &str) -> impl Iterator<Item = &'v Value> {
    json.get(field).and_then(Value::as_array).into_iter().flatten()
}
