//! Measures throughput and latency before, during and after a cluster change.
//!
//! Clients send puts and gets in equal parts over gRPC.

use std::sync::Arc;
use std::time::Duration;

use api::cluster::{self, AdminOp, Overview};
use clap::Args;
use load::{Action, Connection, Mix, Pace, Plan, RunResult, Spread, Target, Watch, Workload};
use tests::Cluster;
use tokio::time::{sleep, timeout};

use crate::fill::fill;
use crate::grpc::Streams;
use crate::rdb::FILLERS;
use crate::row::share;
use crate::settings;

/// A phase that takes longer than this counts as stuck.
const PHASE_MAX: Duration = Duration::from_secs(1800);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The size of the data set and the load.
#[derive(Debug, Args)]
pub(crate) struct Setup {
    /// Rows to write before the change.
    #[arg(long, visible_alias = "rows", default_value_t = 1_000_000)]
    pub(crate) keys: u32,
    /// Bytes of each value.
    #[arg(long, default_value_t = 100)]
    pub(crate) value_bytes: usize,
    /// Data groups.
    #[arg(long, default_value_t = 2)]
    pub(crate) groups: u32,
    /// Clients, each with one call at a time.
    #[arg(long, default_value_t = 64)]
    pub(crate) clients: u32,
    /// Seconds to measure before the change, after a warmup of the same length.
    #[arg(long, default_value_t = 10)]
    pub(crate) seconds: u64,
}

impl Setup {
    /// Starts and fills a cluster. Returns it with the URLs of its nodes.
    pub(crate) async fn start(&self) -> Result<(Cluster, Vec<String>), String> {
        let options = settings::defaults().groups(self.groups).alone();
        let cluster = Cluster::start_with(options).await;
        let bases: Vec<_> = cluster.clients().iter().map(|it| it.base().to_owned()).collect();
        fill(&Streams::at(&bases, &cluster.ca, None)?, 0..self.keys, self.value_bytes, FILLERS)
            .await?;
        eprintln!("bench: {} rows of {} bytes", self.keys, self.value_bytes);
        Ok((cluster, bases))
    }

    /// The load of a phase in which nothing changes.
    pub(crate) fn plan(&self) -> Plan {
        let Self { keys, value_bytes, clients, seconds, .. } = *self;
        let mix = Mix { main: Action::Put, other: Action::Get, other_percent: 50 };
        let workload = Workload { mix, keys, spread: Spread::Uniform, collections: 1, value_bytes };
        let time = Duration::from_secs(seconds);
        Plan { workload, clients, pace: Pace::at_once(), warmup: time, time }
    }

    /// Keeps the load up until `change` is over.
    pub(crate) async fn run_during<T>(
        &self,
        nodes: &impl Target<Connection: Connection<Failure = String>>,
        change: impl Future<Output = Result<T, String>>,
    ) -> Result<(RunResult<String>, T), String> {
        let plan = Plan { warmup: Duration::ZERO, time: PHASE_MAX, ..self.plan() };
        let watch = Arc::new(Watch::default());
        let (ran, changed) = tokio::join!(load::run(nodes, &plan, &watch), async {
            let changed = change.await;
            watch.stop();
            changed
        });
        Ok((ran?, changed?))
    }
}

/// Waits until a phase `is_over`.
pub(crate) async fn until(mut is_over: impl AsyncFnMut() -> bool) -> Result<(), String> {
    let over = timeout(PHASE_MAX, async {
        while !is_over().await {
            sleep(POLL_INTERVAL).await;
        }
    });
    over.await.map_err(|_late| format!("the change did not finish within {PHASE_MAX:?}"))
}

/// Fetches the overview from one running node. Querying all would cost them CPU time.
pub(crate) async fn overview(cluster: &Cluster) -> Option<Overview> {
    cluster.running().next()?.client.overview().await.ok()
}

/// Submits an admin operation, and waits until it is complete and no shard moves.
pub(crate) async fn execute(
    cluster: &Cluster,
    admin_op: &AdminOp,
) -> Result<cluster::Plan, String> {
    let plan = cluster.library().order(admin_op, false).await.map_err(|error| error.to_string())?;
    let is_done = |it: Overview| it.has_done(admin_op, &plan) && it.transfers.is_empty();
    until(async || overview(cluster).await.is_some_and(is_done)).await?;
    Ok(plan)
}

/// Prints the phases with their ratios to the first. Returns an error if any call failed.
pub(crate) fn report(phases: &[(&str, RunResult<String>)]) -> Result<(), String> {
    let Some((_, before)) = phases.first() else { return Ok(()) };
    println!("PHASE    OP     PER S  RATIO  P99 MS  P99 R  FAILED");
    for (phase, ran) in phases {
        for action in [Action::Put, Action::Get] {
            let [(rate, p99), first] = [ran, before].map(|ran| stats(ran, action));
            let (op, ratio, p99_ratio) = (action.name(), share(rate, first.0), share(p99, first.1));
            let failed = ran.tally.calls.get(&action).map_or(0, |calls| calls.failed);
            println!(
                "{phase:<8} {op:<4} {rate:>7.0} {ratio:>6.2} {p99:>7.1} {p99_ratio:>6.2} \
                 {failed:>7}"
            );
        }
    }
    match phases.iter().find(|(_, ran)| ran.tally.failed() > 0) {
        Some((phase, ran)) => Err(format!("calls failed ({phase}): {:?}", ran.tally.failures)),
        None => Ok(()),
    }
}

/// Calls per second, and their 99th percentile in milliseconds.
#[expect(clippy::cast_precision_loss, reason = "call counts are far below 2^52")]
fn stats(ran: &RunResult<String>, action: Action) -> (f64, f64) {
    let Some(calls) = ran.tally.calls.get(&action) else { return (0.0, 0.0) };
    let p99 = calls.ok.percentile(99.0).unwrap_or_default();
    (share(calls.ok.count() as f64, ran.elapsed.as_secs_f64()), p99.as_secs_f64() * 1e3)
}
