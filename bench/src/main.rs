//! Bench: rdb beside etcd and beside the machine's limits, in one run.
//!
//! A machine's speed drifts within minutes. So rdb, etcd and an echo server all stay up and
//! take the load in turn, for seconds each, over several rounds; a figure is their median.
//!
//! * Clients, the same for every system: [`https`] through a proxy, [`grpc`] and [`call`] direct.
//! * Systems: [`ours`] (by every protocol: [`doors`]), [`etcd`] behind [`front`], and [`echo`].
//! * [`cell`] is one workload, [`row`] its result, and [`chart`] draws the results.
//! * [`limits`] measures the disk.
//! * [`against`] compares two clusters of rdb that differ in build, size or age.
//! * [`alone`] measures one cluster as it grows; [`speed`] tracks the machine meanwhile.
//! * [`heal`] measures how soon a wiped node is back and [`grow`] how fast shards move;
//!   [`phases`] tells what clients notice of either.
//! * [`idle`] measures what a group costs that nobody asks.
//!
//! `cargo xtask bench compare` builds this with `rdb`, in the profile `dist`, and runs it.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "its output is what it is for")]

/// The client shares the processors with whom it asks, and takes as little as it can.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

mod against;
mod alone;
mod call;
mod cell;
mod chart;
mod doors;
mod echo;
mod etcd;
mod fill;
mod front;
mod grow;
mod grpc;
mod heal;
mod https;
mod idle;
mod limits;
mod ours;
mod phases;
mod ports;
mod process;
mod row;
mod server;
mod speed;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread::available_parallelism;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use serde::Serialize;
use tests::program;
use tokio::runtime;

use crate::against::Against;
use crate::cell::{Cell, Rig, Scope};
use crate::row::Row;

/// Compares rdb with etcd and with the machine's limits.
#[derive(Debug, Parser)]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Sets everything up, asks all in turn, prints ratios and cleans up.
    Compare(Compare),
    /// Asks this rdb and another in turn: what does a change gain, what do rows, groups or
    /// age cost?
    Against(Against),
    /// Asks rdb alone, with more and more rows, other sizes of values, for long, or while a
    /// node dies.
    Alone(alone::Alone),
    /// Wipes a node under load: how soon does it vote again, and what do clients notice?
    #[command(after_help = "Examples:\n  bench heal\n  bench heal --keys 10000 --seconds 2")]
    Heal(phases::Setup),
    /// Adds a group under load: how fast do shards move, and how long do their rows wait?
    #[command(after_help = "Examples:\n  bench grow --rounds 3\n  bench grow --kill\n  \
                            bench grow --keys 10000 --shard-bytes 200000000")]
    Grow(grow::Grow),
    /// Adds groups and asks nothing: what does each cost a node?
    #[command(after_help = "Examples:\n  bench idle\n  bench idle --groups 16 --seconds 30")]
    Idle(idle::Idle),
    /// Answers whatever it is asked: what the comparison runs as a process of its own.
    #[command(hide = true)]
    Echo(echo::Args),
}

/// How the comparison goes.
#[derive(Debug, Args)]
struct Compare {
    /// One short round with 64 clients: shows that it runs, not how fast anything is.
    #[arg(long)]
    quick: bool,
    #[command(flatten)]
    scope: Scope,
    /// Rounds, whose medians count.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Seconds for each cell, system and round.
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Over gRPC, ask only the member of etcd that leads; its own clients ask all in turn.
    #[arg(long)]
    etcd_leader: bool,
    /// Writes the rows into this file, as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Draws the requests per second of rdb and etcd into this file, unless a call failed.
    #[arg(long, value_name = "FILE.svg")]
    chart: Option<PathBuf>,
}

fn main() -> ExitCode {
    let verb = Cli::parse().verb;
    let mut threads = runtime::Builder::new_multi_thread();
    if !matches!(verb, Verb::Echo(_)) {
        // Clients share the processors with whom they ask, and on two threads they take a
        // fifth more of them for the same calls.
        threads.worker_threads(1);
    }
    // As in a node: a connection writes what all who ran before it have for it, or it would
    // make a system call for each request.
    #[cfg(tokio_unstable)]
    threads.disable_lifo_slot();
    let runtime = threads.enable_all().build().expect("the system gives threads");
    program::run_on(&runtime, "bench", async {
        match verb {
            Verb::Compare(compare) => compare.run().await,
            Verb::Against(against) => against.run().await,
            Verb::Alone(alone) => alone.run().await,
            Verb::Heal(setup) => heal::run(&setup).await,
            Verb::Grow(grow) => grow.run().await,
            Verb::Idle(idle) => idle.run().await,
            Verb::Echo(args) => echo::serve(&args).await,
        }
        .map(|()| ExitCode::SUCCESS)
    })
}

impl Compare {
    async fn run(&self) -> Result<(), String> {
        let cells = Cell::chosen(&self.scope.only, self.quick)?;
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
        conclude(&rows, self.json.as_deref(), rows.iter().map(|row| row.errors).sum())?;
        let Some(path) = &self.chart else { return Ok(()) };
        let cores = available_parallelism().map_or(1, usize::from);
        let conditions = format!(
            "Five nodes and their clients on {cores} cores; values of {value_bytes} bytes; \
             median of {rounds} x {seconds} s"
        );
        write(path, &chart::draw(&rows, &etcd_version, &conditions))
    }
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))
}

/// Keeps what was measured as JSON, if a file is named for it. A run in which calls failed
/// has failed.
fn conclude<R: Serialize>(rows: &[R], json: Option<&Path>, errors: u64) -> Result<(), String> {
    if let Some(path) = json {
        let text = serde_json::to_string_pretty(rows).map_err(|error| error.to_string())?;
        write(path, &text)?;
    }
    match errors {
        0 => Ok(()),
        errors => Err(format!("{errors} calls failed")),
    }
}
