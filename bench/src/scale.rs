//! Measures how the cost of watchers, leases, locks, expiry and history grows with their number.
//!
//! Each workload runs at a tenth of its size and at its full size, each time on a fresh cluster of
//! three nodes. A cost that grows no faster than the work has a ratio of at most ten.

mod expiry;
mod history;
mod lease_expiry;
mod leases;
mod locks;
mod phase;
mod watchers;

use bytes::Bytes;
use clap::{Args, Subcommand, value_parser};

use crate::row::median;
use crate::settings;
use crate::table::{self, mib};
use crate::three_nodes::{Cost, ThreeNodes};

/// The ordered collection of every workload.
const COLLECTION: &str = "ordered";

const VALUE_BYTES: usize = 100;

/// A limit that no workload reaches. With the default, only a large run would trim its history,
/// and so do more than ten times the work of its tenth.
const HISTORY_BYTES: u64 = 1 << 40;

/// The arguments of `bench scale`.
#[derive(Debug, Args)]
pub(crate) struct Scale {
    #[command(subcommand)]
    workload: Workload,
    /// Runs of each size, in turn. A result is their median.
    #[arg(long, global = true, default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// A setting of the nodes at both sizes, such as `storage.snapshot_log_bytes=1MiB`.
    #[arg(long, global = true, value_name = "NAME=VALUE")]
    set: Vec<String>,
}

#[derive(Debug, Subcommand)]
enum Workload {
    /// Deliver writes to many watchers, and measure the rate and the latency of events.
    Watchers(watchers::Watchers),
    /// Keep many leases alive, and measure the nodes' CPU time.
    Leases(leases::Leases),
    /// Let many leases expire at once, and measure their removal.
    LeaseExpiry(lease_expiry::LeaseExpiry),
    /// Take and release a few locks many times, and list many locks.
    Locks(locks::Locks),
    /// Let many rows expire at once, and measure their removal and the effect on clients.
    Expiry(expiry::Expiry),
    /// Write a long history, replay it in a watch, and list the oldest revision.
    History(history::History),
}

/// The named results of one run.
#[derive(Default)]
struct Report(Vec<(String, f64)>);

impl Scale {
    pub(crate) async fn run(&self) -> Result<(), String> {
        let (mut tenths, mut fulls) = (Vec::new(), Vec::new());
        for _ in 0..self.rounds {
            tenths.push(self.run_part(10).await?);
            fulls.push(self.run_part(1).await?);
        }
        let (tenth, full) = (Report::median(&tenths), Report::median(&fulls));
        table::print_head(&["result", "a tenth", "full size", "ratio"]);
        for ((name, tenth), (_, full)) in tenth.0.iter().zip(&full.0) {
            table::print_row(name, &[*tenth, *full, full / tenth]);
        }
        Ok(())
    }

    /// Runs the workload with its size divided by `divisor`.
    async fn run_part(&self, divisor: u32) -> Result<Report, String> {
        eprintln!("bench: starting three nodes for 1/{divisor} of the size");
        let rdb =
            ThreeNodes::start_with(settings::change(settings::defaults(), &self.set)?).await?;
        rdb.create(COLLECTION, HISTORY_BYTES).await?;
        let report = match &self.workload {
            Workload::Watchers(it) => it.run(&rdb, divisor).await?,
            Workload::Leases(it) => it.run(&rdb, divisor).await?,
            Workload::LeaseExpiry(it) => it.run(&rdb, divisor).await?,
            Workload::Locks(it) => it.run(&rdb, divisor).await?,
            Workload::Expiry(it) => it.run(&rdb, divisor).await?,
            Workload::History(it) => it.run(&rdb, divisor).await?,
        };
        report.0.iter().for_each(|(name, value)| eprintln!("bench:   {name}: {value:.3}"));
        Ok(report)
    }
}

impl Report {
    /// Takes the median of each result separately.
    fn median(rounds: &[Self]) -> Self {
        let names = rounds.first().into_iter().flat_map(|first| &first.0).map(|(name, _)| name);
        let values = |at: usize| rounds.iter().filter_map(move |round| Some(round.0.get(at)?.1));
        let result = |(at, name): (usize, &String)| (name.clone(), median(values(at).collect()));
        Self(names.enumerate().map(result).collect())
    }

    fn add(&mut self, name: &str, value: impl Into<f64>) {
        self.0.push((name.to_owned(), value.into()));
    }

    /// Adds the cost of a phase. Memory is that of the node with the highest value.
    fn add_cost(&mut self, phase: &str, cost: &Cost) {
        let peak = cost.memory.iter().map(|it| it.peak).max().unwrap_or(0);
        let growth = cost.memory.iter().map(|it| it.peak - it.before).max().unwrap_or(0);
        self.add(&format!("{phase}: wall time, s"), cost.wall.as_secs_f64());
        self.add(&format!("{phase}: CPU time of all nodes, s"), cost.cpu.as_secs_f64());
        self.add(&format!("{phase}: peak memory of a node, MiB"), mib(peak));
        self.add(&format!("{phase}: memory growth of a node, MiB"), mib(growth));
    }
}

fn key(row: u32) -> Bytes {
    format!("key-{row:08}").into()
}

/// A value that starts with these numbers.
fn value(numbers: &[u64]) -> Bytes {
    value_of(VALUE_BYTES, numbers)
}

fn value_of(bytes: usize, numbers: &[u64]) -> Bytes {
    let mut value = Vec::from_iter(numbers.iter().flat_map(|number| number.to_be_bytes()));
    value.resize(bytes, b'.');
    value.into()
}
