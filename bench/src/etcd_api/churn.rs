//! Overwrites a store at a fixed rate without ever compacting it, and follows its disk usage.
//!
//! Usage rises and falls with each snapshot, so the benchmark compares peaks. The default load
//! writes enough log for a snapshot every two minutes or so, which puts several cycles into each
//! third of the run.

use std::sync::Arc;
use std::time::Duration;

use api::wire::etcd::DEFAULT_STORE;
use clap::{Args, value_parser};
use load::{Action, Mix, Pace, Plan, Spread, Workload};
use tokio::time::{Instant, sleep};

use super::noise::NoiseWriter;
use crate::disk_usage::DiskUsage;
use crate::table::{self, mib};
use crate::three_nodes::{ThreeNodes, verify, verify_calls};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Enough clients to keep a fixed rate through a short stall.
const CLIENTS: u32 = 32;

/// Growth has stopped if the peak of the last third exceeds the earlier peak by at most this much.
const GROWTH_PERCENT_MAX: f64 = 5.0;

const COLUMNS: [&str; 7] = [
    "seconds",
    "written, MiB",
    "history, MiB",
    "log, MiB",
    "state, MiB",
    "snapshots, MiB",
    "data directory, MiB",
];

/// The arguments of `bench etcd churn`.
#[derive(Debug, Args)]
pub(crate) struct Churn {
    /// Length of the run, in intervals.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u32).range(3..))]
    intervals: u32,
    /// Seconds of each interval. The report has a row for each.
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// Writes per second.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    rate: u32,
    /// Keys in the store.
    #[arg(long, default_value_t = 1_000)]
    keys: u32,
    /// Bytes of each value. Values do not compress.
    #[arg(long, default_value_t = 8_000)]
    value_bytes: u32,
    /// The store's history limit. The last minute of history is kept even if it is larger.
    #[arg(long, default_value_t = 16 << 20)]
    history_bytes: u64,
}

impl Churn {
    pub(super) async fn run(&self) -> Result<(), String> {
        let rdb = ThreeNodes::start().await?;
        rdb.create(DEFAULT_STORE, self.history_bytes).await?;
        let first = rdb.describe(DEFAULT_STORE).await?.revision.unwrap_or(0);
        let plan = self.plan();
        let writers = NoiseWriter(rdb.pool.clone());
        let watch = Arc::default();
        let writing = load::run(&writers, &plan, &watch);
        let (written, peaks) = tokio::try_join!(writing, self.follow(&rdb, first))?;
        let (earlier, last) = peaks.split_at(peaks.len() - peaks.len() / 3);
        let [earlier, last] = [earlier, last].map(|it| mib(it.iter().copied().max().unwrap_or(0)));
        let percent = (last / earlier - 1.0) * 100.0;
        println!(
            "\nAfter {} writes, the peak is {earlier:.0} MiB in the first two thirds, and \
             {last:.0} MiB in the last ({percent:+.1} %).",
            written.tally.ok()
        );
        let has_stopped = percent <= GROWTH_PERCENT_MAX;
        println!("Growth has {}.", if has_stopped { "stopped" } else { "not stopped" });
        verify_calls(&written)?;
        let revision = rdb.describe(DEFAULT_STORE).await?.revision;
        verify("the last revision", revision, Some(first + written.tally.ok()))?;
        if has_stopped { Ok(()) } else { Err("disk usage still grows".to_owned()) }
    }

    fn plan(&self) -> Plan {
        let workload = Workload {
            mix: Mix::only(Action::Put),
            keys: self.keys,
            spread: Spread::Uniform,
            collections: 1,
            value_bytes: self.value_bytes as usize,
        };
        let pace = Pace::Open { rate: self.rate.into() };
        let time = Duration::from_secs(self.seconds) * self.intervals;
        Plan { workload, clients: CLIENTS, pace, warmup: Duration::ZERO, time }
    }

    /// Prints each interval's peaks over all nodes, and returns those of the whole directory.
    async fn follow(&self, rdb: &ThreeNodes, first_revision: u64) -> Result<Vec<u64>, String> {
        table::print_head(&COLUMNS);
        let (start, mut totals) = (Instant::now(), Vec::new());
        for interval in 1..=self.intervals {
            let (end, mut peaks) = (Duration::from_secs(self.seconds) * interval, [0; 4]);
            while start.elapsed() < end {
                sleep(POLL_INTERVAL).await;
                for node in &rdb.cluster.nodes {
                    let DiskUsage { log, state, snapshots, total } = DiskUsage::of_rdb(&node.data);
                    let usage = [log, state, snapshots, total];
                    peaks.iter_mut().zip(usage).for_each(|(peak, now)| *peak = now.max(*peak));
                }
            }
            let store = rdb.describe(DEFAULT_STORE).await?;
            let writes = store.revision.unwrap_or(0).saturating_sub(first_revision);
            let written = writes * u64::from(self.value_bytes);
            let [log, state, snapshots, total] = peaks;
            let row = [written, store.history_bytes, log, state, snapshots, total].map(mib);
            table::print_row(&end.as_secs().to_string(), &row);
            totals.push(total);
        }
        Ok(totals)
    }
}
