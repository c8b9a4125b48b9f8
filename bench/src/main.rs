//! Benchmarks that compare rdb with etcd and with the machine's limits.
//!
//! A machine's speed drifts within minutes. rdb, etcd and an echo server therefore all stay up and
//! take the load in turn, for seconds each, over several rounds. Results are medians.
//!
//! * Clients, the same for every system: [`https`] through a proxy, [`grpc`] and [`call`] direct.
//! * Systems: [`rdb`] (over HTTPS: [`rdb_http`]), [`etcd`] behind [`etcd_proxy`], and [`echo`].
//! * [`cell`] is one workload, and [`row`] its result.
//! * [`limits`] measures the disk.
//! * [`latency`] puts a [`relay`] between the members, and [`memory`] compares their memory.
//! * [`capacity`] projects how capacity grows with the nodes.
//! * Nodes have the default [`settings`]. A [`launcher`] changes their ports or their machines.
//! * [`against`] compares two clusters of rdb that differ in build, size or age.
//! * [`backup`] measures a backup and its restore, and [`phases`] the effect on clients.
//! * [`features`] times each feature through each interface, also with a [`command`].
//! * [`idle_nodes`] measures the cost of an idle node.
//! * [`train`] exercises a build for profile-guided optimization.
//! * [`table`] prints results as Markdown.
//! * [`etcd_api`] measures the etcd API and its [`disk_usage`], also within a [`cgroup`], and draws
//!   the README's [`chart`].
//!
//! `cargo xtask bench compare` builds this with `rdb`, in the profile `dist`, and runs it.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "this program prints a report")]

/// The clients share CPUs with the servers, so they use a fast allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

mod against;
mod backup;
mod call;
mod capacity;
mod cell;
mod cgroup;
mod chart;
mod command;
mod disk_usage;
mod echo;
mod etcd;
mod etcd_api;
mod etcd_proxy;
mod features;
mod fill;
mod folder;
mod grpc;
mod https;
mod idle_nodes;
mod latency;
mod launcher;
mod limits;
mod memory;
mod phases;
mod rdb;
mod rdb_http;
mod relay;
mod row;
mod server;
mod settings;
mod table;
mod train;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use tests::program;
use tokio::runtime;

use crate::against::Against;
use crate::cell::{Cell, Rig, Scope};
use crate::row::Row;

const EXAMPLES: &str = "\
Examples:
  bench compare --quick
  bench compare --only https,grpc --clients 1,64,256
  bench latency --round-trips 30
  bench memory --seconds 30
  bench scale-out --nodes 3,9
  bench against /path/to/rdb --only https,grpc --clients 64,256 --rounds 20 --seconds 2
  bench against --other-set runtime.workers=1 --only grpc/get
  bench features --only import,history --rows 20000
  bench etcd compare --chart docs/speed.svg
  bench etcd compare --other old/rdb --only batch-update,update-1
  bench etcd compare --objects 1000000 --only count,first-page --rdb-alone
  bench etcd large --objects 200000 --memory-mib 512
  bench etcd recovery --rounds 3

The benchmarks run the rdb in this program's folder, and etcd and haproxy from PATH.
The `etcd` commands need Debian's golang-go and golang-etcd-server-dev.
`bench COMMAND --help` lists the options of a command.";

/// Compare rdb with etcd and with the machine's limits.
#[derive(Debug, Parser)]
#[command(after_help = EXAMPLES)]
struct Cli {
    #[command(subcommand)]
    benchmark: Benchmark,
}

#[derive(Debug, Subcommand)]
enum Benchmark {
    /// Start rdb, etcd and an echo server, measure them in turn, and print the ratios.
    Compare(Compare),
    /// Compare the latency of rdb and etcd with given round trips between their members.
    Latency(latency::Latency),
    /// Compare the memory of rdb and etcd: empty, filled, and after overwrites.
    Memory(memory::Memory),
    /// Measure the busiest node's cost per request as nodes are added, and project the capacity.
    ScaleOut(capacity::Capacity),
    /// Compare two rdb clusters that differ in build, settings, rows, groups, age or auth.
    Against(Against),
    /// Measure a scheduled, encrypted backup under load, and its restore.
    Backup(backup::Backup),
    /// Time each feature through each interface, at two sizes, as ratios to a yardstick.
    Features(features::Features),
    /// Measure what an idle node costs in clusters of different sizes.
    IdleNodes(idle_nodes::IdleNodes),
    /// Measure the etcd API: its speed and recovery against etcd, or a large store.
    #[command(subcommand)]
    Etcd(etcd_api::EtcdApi),
    /// Exercise an instrumented build, for `cargo xtask package --pgo`.
    #[command(hide = true)]
    Train(train::Train),
    /// Run the echo server, which `compare` starts as a separate process.
    #[command(hide = true)]
    Echo(echo::Args),
}

/// The arguments of `bench compare`.
#[derive(Debug, Args)]
struct Compare {
    /// Run one short round with 64 clients, as a smoke test. The results are not meaningful.
    #[arg(long)]
    quick: bool,
    #[command(flatten)]
    scope: Scope,
    /// Number of rounds. The report shows their medians.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Seconds for each cell, system and round.
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Send gRPC calls only to etcd's leader, instead of round-robin as etcd's clients do.
    #[arg(long)]
    etcd_leader: bool,
    /// Write the results to this file as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
}

fn main() -> ExitCode {
    let benchmark = Cli::parse().benchmark;
    let mut threads = runtime::Builder::new_multi_thread();
    if !matches!(benchmark, Benchmark::Echo(_)) {
        // The clients share CPUs with the servers. On two threads, they need a fifth more CPU time
        // for the same calls.
        threads.worker_threads(1);
    }
    // As in a node, a connection's task should run after the other ready tasks and batch their
    // writes. Otherwise it makes a system call per request.
    #[cfg(tokio_unstable)]
    threads.disable_lifo_slot();
    let runtime = threads.enable_all().build().expect("cannot start the Tokio runtime");
    program::run_on(&runtime, "bench", async {
        match benchmark {
            Benchmark::Compare(compare) => compare.run().await,
            Benchmark::Latency(latency) => Box::pin(latency.run()).await,
            Benchmark::Memory(memory) => Box::pin(memory.run()).await,
            Benchmark::ScaleOut(capacity) => Box::pin(capacity.run()).await,
            Benchmark::Against(against) => against.run().await,
            Benchmark::Backup(backup) => Box::pin(backup.run()).await,
            Benchmark::Features(features) => Box::pin(features.run()).await,
            Benchmark::IdleNodes(idle) => Box::pin(idle.run()).await,
            Benchmark::Etcd(etcd) => Box::pin(etcd.run()).await,
            Benchmark::Train(train) => Box::pin(train.run()).await,
            Benchmark::Echo(args) => echo::serve(&args).await,
        }
        .map(|()| ExitCode::SUCCESS)
    })
}

impl Compare {
    async fn run(&self) -> Result<(), String> {
        let cells = Cell::chosen(&self.scope, self.quick)?;
        let Scope { groups, keys, value_bytes, .. } = self.scope;
        let keys = if self.quick { keys.min(1_000) } else { keys };
        let (rounds, seconds) = if self.quick { (1, 1) } else { (self.rounds, self.seconds) };
        let etcd_version = etcd::version()?;
        let rig = Rig::start(groups, self.etcd_leader).await?;
        eprintln!("bench: five nodes each of rdb and etcd {etcd_version} are up; {keys} rows");
        rig.fill(keys, value_bytes).await?;
        let time = Duration::from_secs(seconds);
        let mut rows = Vec::new();
        for (n, cell) in cells.iter().enumerate() {
            let row = rig.measure(cell, keys, value_bytes, rounds, time).await?;
            eprintln!("bench: [{}/{}] {row}", n + 1, cells.len());
            rows.push(row);
        }
        println!("{}", Row::table(&rows));
        println!("{}", limits::measure(time)?);
        conclude(&rows, self.json.as_deref())
    }
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))
}

/// Writes the results to the `json` file, if given. Returns an error if any call failed.
fn conclude(rows: &[Row], json: Option<&Path>) -> Result<(), String> {
    if let Some(path) = json {
        let text = serde_json::to_string_pretty(rows).map_err(|error| error.to_string())?;
        write(path, &text)?;
    }
    match rows.iter().map(|row| row.errors).sum::<u64>() {
        0 => Ok(()),
        errors => Err(format!("{errors} calls failed")),
    }
}
