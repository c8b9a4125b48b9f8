//! Compares the memory of rdb's nodes and etcd's members: empty, filled, and after overwrites.
//!
//! Each system runs alone, and gets gRPC puts from the same number of clients. The overwrites last
//! equally long, so the faster system takes more of them.

use std::sync::Arc;
use std::time::Duration;

use clap::{Args, value_parser};
use load::{Action, Connection, Plan, Target};
use tests::{Cluster, Node, process};
use tokio::time::sleep;

use crate::cell::{Cell, Way};
use crate::etcd::{self, PlainEtcd};
use crate::fill::fill;
use crate::grpc::{Members, Nodes};
use crate::row::median;
use crate::settings;
use crate::table::{self, mib};

const CLIENTS: u32 = 256;

/// The pause before each sample, in which followers catch up.
const SETTLE_TIME: Duration = Duration::from_secs(2);

const COLUMNS: [&str; 7] = [
    "memory of a node, MiB",
    "rows",
    "puts so far",
    "anonymous, median",
    "anonymous, largest",
    "mapped files, median",
    "mapped files, largest",
];

/// The arguments of `bench memory`.
#[derive(Debug, Args)]
pub(crate) struct Memory {
    /// Rows to write.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    keys: u32,
    /// Bytes of each value.
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
    /// Seconds of overwrites for each system.
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
}

impl Memory {
    pub(crate) async fn run(&self) -> Result<(), String> {
        eprintln!("bench: five nodes each of rdb and etcd {}", etcd::version()?);
        table::print_head(&COLUMNS);
        let rdb = Cluster::start_with(settings::defaults()).await;
        let pids = rdb.nodes.iter().map(Node::pid).collect::<Option<Vec<_>>>();
        self.measure("rdb", &Nodes::of(&rdb)?, &pids.ok_or("a node has stopped")?).await?;
        drop(rdb);
        let etcd = PlainEtcd::start(None).await?;
        self.measure("etcd", &Members::at(&etcd.ports()), &etcd.pids()).await
    }

    async fn measure(
        &self,
        system: &str,
        target: &impl Target<Connection: Connection<Failure = String>>,
        pids: &[u32],
    ) -> Result<(), String> {
        report(&format!("{system}, empty"), pids, 0, 0).await?;
        fill(target, 0..self.keys, self.value_bytes, CLIENTS).await?;
        report(&format!("{system}, filled"), pids, self.keys, self.keys.into()).await?;
        let cell = Cell { way: Way::Grpc, action: Action::Put, clients: CLIENTS };
        let plan = cell.plan(self.keys, self.value_bytes, Duration::from_secs(self.seconds));
        let plan = Plan { warmup: Duration::ZERO, ..plan };
        let ran = load::run(target, &plan, &Arc::default()).await?;
        if let Some(why) = &ran.tally.example {
            return Err(format!("{} calls failed, the first with: {why}", ran.tally.failed()));
        }
        let puts = u64::from(self.keys) + ran.tally.ok();
        report(&format!("{system}, overwritten"), pids, self.keys, puts).await
    }
}

/// Prints a row with the resident memory of these processes.
async fn report(label: &str, pids: &[u32], rows: u32, puts: u64) -> Result<(), String> {
    sleep(SETTLE_TIME).await;
    let sample = |&pid| {
        let anonymous = process::anonymous_bytes(pid)?;
        Some((mib(anonymous), mib(process::resident_bytes(pid)?.saturating_sub(anonymous))))
    };
    let samples: Option<(Vec<_>, Vec<_>)> = pids.iter().map(sample).collect();
    let (anonymous, mapped) = samples.ok_or("a node has stopped")?;
    let mut row = vec![rows.into(), puts as f64];
    for values in [anonymous, mapped] {
        let largest = values.iter().copied().fold(0.0, f64::max);
        row.extend([median(values), largest]);
    }
    table::print_row(label, &row);
    Ok(())
}
