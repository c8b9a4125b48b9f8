//! Measures how rdb's performance changes with row count, value size, group count and time.
//!
//! One cluster runs each value size in turn, with a growing number of rows. Disk and memory usage
//! are the maximum over the five nodes.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use load::{Action, Mix, Pace, Plan, Spread, Workload};
use serde::Serialize;
use tests::scrape::scrape;
use tests::{Cluster, node::Node, process};
use tokio::time::sleep;

use crate::cell::Way;
use crate::conclude;
use crate::rdb::Rdb;
use crate::row::Stats;
use crate::settings;

/// The time before measuring starts. By then, clients with think time have sent several requests,
/// and the proxy has finished its burst of handshakes.
const WARMUP: Duration = Duration::from_secs(2);

/// How long a killed node may take to become ready again.
const START_MAX: Duration = Duration::from_secs(60);

/// The arguments of `bench alone`.
#[derive(Debug, Args)]
pub(crate) struct Alone {
    /// The protocol that clients use.
    #[arg(long, value_enum, default_value_t = Way::Grpc)]
    way: Way,
    /// The workload.
    #[arg(long, value_enum, default_value_t = WorkloadKind::Put)]
    ask: WorkloadKind,
    /// Number of clients.
    #[arg(long, default_value_t = 64)]
    clients: u32,
    /// Requests per second, sent regardless of outstanding responses (open loop). By default, each
    /// client waits for a response before its next request.
    #[arg(long)]
    rate: Option<f64>,
    /// Row counts, in ascending order.
    #[arg(long, value_delimiter = ',', default_values_t = [1_000, 100_000])]
    keys: Vec<u32>,
    /// Bytes of each value.
    #[arg(long, value_delimiter = ',', default_values_t = [100])]
    value_bytes: Vec<usize>,
    /// Data groups.
    #[arg(long, default_value_t = 2)]
    groups: u32,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// How many times to repeat each measurement.
    #[arg(long, default_value_t = 1)]
    times: u32,
    /// Kill this node in the middle of each measurement, and restart it afterwards.
    #[arg(long, value_enum)]
    kill: Option<Victim>,
    /// Write the results to this file as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
}

/// A workload of `bench alone`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum WorkloadKind {
    /// Writes.
    Put,
    /// Linearizable reads.
    Get,
    /// The workload of rdbv2's published results: 80% reads of one row and 20% writes to random
    /// rows, with 100 to 500 ms of think time.
    Rdbv2,
}

/// The node to kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Victim {
    /// The leader of the first data group. Writes wait for a new leader.
    Leader,
    /// A node that leads no data group.
    Follower,
}

impl Victim {
    async fn of(self, cluster: &Cluster, groups: u32) -> Result<&Node, String> {
        let first = cluster.leader(1).await;
        if self == Self::Leader {
            return Ok(first);
        }
        let mut leaders = vec![&first.name];
        for group in 2..=groups {
            leaders.push(&cluster.leader(group).await.name);
        }
        let follower = cluster.nodes.iter().find(|node| !leaders.contains(&&node.name));
        follower.ok_or("every node leads a group: lower --groups".to_owned())
    }
}

/// The result of one measurement.
#[derive(Debug, Serialize)]
struct Sample {
    keys: u32,
    value_bytes: usize,
    per_s: f64,
    p50_ms: f64,
    p99_ms: f64,
    errors: u64,
    /// Data on the disk of one node, snapshots included.
    disk_mib: f64,
    /// The anonymous memory of one process. Mapped files are excluded, because the kernel can evict
    /// them.
    memory_mib: u64,
}

impl Alone {
    pub(crate) async fn run(&self) -> Result<(), String> {
        let rdb = Rdb::start(settings::defaults().groups(self.groups).alone()).await?;
        println!("{}", Sample::HEAD);
        let mut lines = Vec::new();
        for &value_bytes in &self.value_bytes {
            let mut written = 0;
            for &keys in &self.keys {
                rdb.fill(written..keys, value_bytes).await?;
                written = written.max(keys);
                let plan = self.plan(keys, value_bytes);
                for _ in 0..self.times {
                    let stats = self.measure(&rdb, &plan).await?;
                    let line = Sample::of(keys, value_bytes, stats, rdb.cluster()).await;
                    println!("{}", line.text());
                    lines.push(line);
                }
            }
        }
        conclude(&lines, self.json.as_deref(), lines.iter().map(|line| line.errors).sum())
    }

    fn plan(&self, keys: u32, value_bytes: usize) -> Plan {
        let think = Duration::from_millis(100)..Duration::from_millis(500);
        let (mix, spread, pace) = match self.ask {
            WorkloadKind::Put => (Mix::only(Action::Put), Spread::Uniform, Pace::at_once()),
            WorkloadKind::Get => (Mix::only(Action::Get), Spread::Uniform, Pace::at_once()),
            WorkloadKind::Rdbv2 => (Mix::mixed(), Spread::OneRead, Pace::Closed { think }),
        };
        let pace = self.rate.map_or(pace, |rate| Pace::Open { rate });
        let workload = Workload { mix, keys, spread, collections: 1, value_bytes };
        let time = Duration::from_secs(self.seconds);
        Plan { workload, clients: self.clients, pace, warmup: WARMUP, time }
    }

    async fn measure(&self, rdb: &Rdb, plan: &Plan) -> Result<Stats, String> {
        let run = rdb.run_load(self.way, plan);
        let Some(victim) = self.kill else { return run.await };
        let kill = async {
            sleep(WARMUP + plan.time / 2).await;
            let node = victim.of(rdb.cluster(), self.groups).await?;
            node.kill();
            Ok::<_, String>(node)
        };
        let (ran, killed) = tokio::join!(run, kill);
        killed?.start_ready(START_MAX).await;
        ran
    }
}

impl Sample {
    const HEAD: &'static str =
        "      KEYS  VALUE B     PER S    P50 MS    P99 MS  ERRORS  DISK MIB  MEMORY MIB";

    async fn of(keys: u32, value_bytes: usize, stats: Stats, cluster: &Cluster) -> Self {
        let (mut disk, mut memory) = (0.0_f64, 0);
        for node in &cluster.nodes {
            let page = scrape(node).await;
            disk = disk.max(page.all("rdb_storage_used_bytes").sum());
            memory = memory.max(node.pid().and_then(process::anonymous_bytes).unwrap_or_default());
        }
        Self {
            keys,
            value_bytes,
            per_s: stats.per_second,
            p50_ms: stats.p50_us / 1e3,
            p99_ms: stats.p99_us / 1e3,
            errors: stats.errors,
            disk_mib: disk / f64::from(1 << 20),
            memory_mib: memory >> 20,
        }
    }

    fn text(&self) -> String {
        let Self { keys, value_bytes, per_s, p50_ms, p99_ms, errors, .. } = self;
        let Self { disk_mib, memory_mib, .. } = self;
        format!(
            "{keys:>10} {value_bytes:>8} {per_s:>9.0} {p50_ms:>9.2} {p99_ms:>9.2} {errors:>7} \
             {disk_mib:>9.0} {memory_mib:>11}"
        )
    }
}
