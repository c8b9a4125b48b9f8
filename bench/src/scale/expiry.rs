//! Gives many rows the same deadline, and times their removal while other clients write.

use std::sync::Arc;
use std::time::Duration;

use api::wire::kv;
use clap::{Args, value_parser};
use load::{Action, Plan, Watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::phase;
use super::{COLLECTION, Report, key, value};
use crate::cell::{Cell, WARMUP, Way};
use crate::pool::Pool;
use crate::table::mib;
use crate::three_nodes::{ThreeNodes, verify, verify_calls};

const ROWS_PER_TXN: u32 = 500;
const LOADERS: u32 = 4;

/// The time to load all rows is estimated from one in this many.
const SAMPLE_DIVISOR: u32 = 10;

/// Added to the estimate, because small loads vary the most.
const MARGIN: Duration = Duration::from_secs(6);

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const REMOVAL_MAX: Duration = Duration::from_secs(600);

/// The number of rows that the other clients write.
const OTHER_KEYS: u32 = 10_000;

/// The arguments of `bench scale expiry`.
#[derive(Debug, Args)]
pub(crate) struct Expiry {
    /// Expiring rows at the full size.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(100..))]
    rows: u32,
    /// Other clients, which put rows into a hashed collection.
    #[arg(long, default_value_t = 64)]
    clients: u32,
    /// Seconds for which the other clients are measured before the deadline.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// The deadline allows this many times the estimated time for loading.
    #[arg(long, default_value_t = 3)]
    slack: u32,
}

impl Expiry {
    pub(super) async fn run(&self, rdb: &ThreeNodes, divisor: u32) -> Result<Report, String> {
        let (rows, start) = (self.rows / divisor, Instant::now());
        fill(&rdb.pool, rows / SAMPLE_DIVISOR, start + REMOVAL_MAX).await?;
        // Both sizes allow for the full load, so that idle pages have as long to leave the cache.
        let allowed = start.elapsed() * SAMPLE_DIVISOR * divisor * self.slack + MARGIN;
        let (loaded_by, time) = (Instant::now() + allowed, Duration::from_secs(self.seconds));
        let deadline = loaded_by + WARMUP + time;
        eprintln!("bench: loading {rows} rows that are due in {:.0?}", allowed + time);
        let load = async {
            fill(&rdb.pool, rows, deadline).await?;
            phase::catch_up(rdb).await
        };
        let loading = phase::measure(rdb, load).await?;
        if Instant::now() > loaded_by {
            return Err(format!("loading took {:.0?}; raise --slack", loading.wall));
        }
        verify("loaded rows", rdb.describe(COLLECTION).await?.rows, rows.into())?;
        eprintln!("bench: loaded in {:.1?}", loading.wall);
        sleep_until(loaded_by).await;

        let cell = Cell { way: Way::Grpc, action: Action::Put, clients: self.clients };
        let (nodes, watch) = (rdb.nodes()?, Arc::new(Watch::default()));
        let plan = cell.plan(OTHER_KEYS, super::VALUE_BYTES, time);
        let before = load::run(&nodes, &plan, &watch).await?;
        let plan = Plan { warmup: Duration::ZERO, time: REMOVAL_MAX, ..plan };
        let removal = async {
            let removed = rdb.measure(wait_until_empty(rdb)).await;
            watch.stop();
            removed.map(|((), cost)| (cost, deadline.elapsed()))
        };
        let (during, (cost, took)) = tokio::try_join!(load::run(&nodes, &plan, &watch), removal)?;
        verify_calls(&before).and(verify_calls(&during))?;
        let stored = rdb.describe(COLLECTION).await?;
        let mut report = Report::default();
        report.add("rows", rows);
        report.add("from the deadline until all are gone, s", took.as_secs_f64());
        report.add("other clients' puts/s before", before.per_second());
        report.add("other clients' puts/s during", during.per_second());
        report.add("their relative throughput", during.per_second() / before.per_second());
        report.add("history at the end, MiB", mib(stored.history_bytes));
        report.add_cost("loading", &loading);
        report.add_cost("expiry and puts", &cost);
        Ok(report)
    }
}

/// Writes rows whose TTLs end at `deadline`, plus the latency of their transaction.
async fn fill(pool: &Pool, rows: u32, deadline: Instant) -> Result<(), String> {
    let write = move |pool: Pool, batch: u32| {
        let left = deadline.saturating_duration_since(Instant::now());
        let ttl_ms = u64::try_from(left.as_millis().max(1)).ok();
        let put = |row: u32| {
            let (key, value) = (key(row), value(&[row.into()]));
            let write = kv::txn_op::Write { key, value, ttl_ms, ..Default::default() };
            kv::TxnOp { op: Some(kv::txn_op::Op::Put(write)) }
        };
        let then =
            Vec::from_iter((batch * ROWS_PER_TXN..rows).take(ROWS_PER_TXN as usize).map(put));
        let txn = Some(kv::Transaction { then, ..Default::default() });
        let request = kv::TxnRequest { collection: COLLECTION.to_owned(), txn };
        async move {
            pool.call::<kv::TxnResponse>(batch, "/rdb.v1.Kv/Txn", &request).await?;
            Ok(())
        }
    };
    pool.for_each(rows.div_ceil(ROWS_PER_TXN), LOADERS, write).await
}

/// Waits until every replica has deleted all rows and leases. A collection's description counts
/// what is stored, so it includes expired ones until they are gone.
pub(super) async fn wait_until_empty(rdb: &ThreeNodes) -> Result<(), String> {
    let start = Instant::now();
    loop {
        let stored = rdb.describe(COLLECTION).await?;
        let left = stored.rows + stored.leases.unwrap_or(0);
        match left {
            0 => return phase::catch_up(rdb).await,
            _ if start.elapsed() > REMOVAL_MAX => return Err(format!("{left} did not expire")),
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}
