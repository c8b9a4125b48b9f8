//! Measures throughput and latency before and during a change, such as a backup.
//!
//! Clients send puts and gets in equal parts over gRPC.

use std::sync::Arc;
use std::time::Duration;

use load::{Action, Connection, Mix, Pace, Plan, RunResult, Spread, Target, Watch, Workload};
use tokio::time::{sleep, timeout};

use crate::row::share;

/// A phase that takes longer than this counts as stuck.
const PHASE_MAX: Duration = Duration::from_secs(1800);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The size of the data set and the load.
pub(crate) struct Setup {
    /// Rows to write before the change.
    pub(crate) keys: u32,
    /// Bytes of each value.
    pub(crate) value_bytes: usize,
    /// Data groups.
    pub(crate) groups: u32,
    /// Clients, each with one call at a time.
    pub(crate) clients: u32,
    /// Seconds to measure before the change.
    pub(crate) seconds: u64,
}

impl Setup {
    /// The load of a phase, which runs until it is stopped.
    fn plan(&self) -> Plan {
        let Self { keys, value_bytes, clients, .. } = *self;
        let mix = Mix { main: Action::Put, other: Action::Get, other_percent: 50 };
        let workload = Workload { mix, keys, spread: Spread::Uniform, collections: 1, value_bytes };
        Plan { workload, clients, pace: Pace::at_once(), warmup: Duration::ZERO, time: PHASE_MAX }
    }

    /// Keeps the load up until `change` is over.
    pub(crate) async fn run_during<T>(
        &self,
        nodes: &impl Target<Connection: Connection<Failure = String>>,
        change: impl Future<Output = Result<T, String>>,
    ) -> Result<(RunResult<String>, T), String> {
        let plan = self.plan();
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
