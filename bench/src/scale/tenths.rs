//! Measures each tenth of a long phase, to show whether its steps get more expensive as data grows.
//!
//! The ratio of two runs cannot show that alone. A short run ends before its first snapshot, and
//! so does not pay its share of the work that the nodes do periodically.

use std::sync::Arc;
use std::time::Duration;

use api::wire::kv;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::COLLECTION;
use crate::table;
use crate::trio::{Cost, NODES, Trio};

/// A node starts a snapshot within this time after it becomes due.
const IDLE_INTERVAL: Duration = Duration::from_millis(1_200);

/// The nodes are idle if they use less CPU time than this in an [`IDLE_INTERVAL`].
const IDLE_CPU: Duration = Duration::from_millis(120);

/// Counts the finished steps of a phase.
#[derive(Clone)]
pub(super) struct Progress(Arc<Semaphore>);

impl Progress {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(0)))
    }

    pub(super) fn add(&self, steps: usize) {
        self.0.add_permits(steps);
    }
}

/// Runs a phase on idle nodes, like [`measure_now`]. The CPU time includes the snapshots that the
/// phase leaves unfinished.
pub(super) async fn measure(
    trio: &Trio,
    phase: (&str, u32),
    work: impl AsyncFnOnce(Progress) -> Result<(), String>,
) -> Result<Cost, String> {
    catch_up(trio).await?;
    wait_until_idle(trio).await;
    let mut total = measure_now(trio, phase, work).await?;
    total.cpu += wait_until_idle(trio).await;
    Ok(total)
}

/// Runs a phase of this many steps, prints the cost of a step in each tenth, and returns the total.
pub(super) async fn measure_now(
    trio: &Trio,
    (phase, steps): (&str, u32),
    work: impl AsyncFnOnce(Progress) -> Result<(), String>,
) -> Result<Cost, String> {
    let (progress, tenth) = (Progress::new(), steps / 10);
    let parts = async {
        let mut costs = Vec::new();
        for _ in 0..10 {
            let done = async { progress.0.acquire_many(tenth).await.map_err(|it| it.to_string()) };
            let (permits, cost) = trio.measure(done).await?;
            permits.forget();
            costs.push(cost);
        }
        Ok(costs)
    };
    let (((), total), costs) = tokio::try_join!(trio.measure(work(progress.clone())), parts)?;
    let head = format!("{phase}: us for each of {steps}, by tenth");
    table::print_head(&[&head, "1", "2", "3", "4", "5", "6", "7", "8", "9", "10"]);
    let each = |time: Duration| time.as_secs_f64() * 1e6 / f64::from(tenth);
    table::print_row("wall time", &Vec::from_iter(costs.iter().map(|it| each(it.wall))));
    table::print_row("CPU time of all nodes", &Vec::from_iter(costs.iter().map(|it| each(it.cpu))));
    Ok(total)
}

/// Waits until the nodes have finished their background work, and returns its CPU time.
async fn wait_until_idle(trio: &Trio) -> Duration {
    let start = trio.cpu_time();
    loop {
        let before = trio.cpu_time();
        sleep(IDLE_INTERVAL).await;
        if trio.cpu_time().saturating_sub(before) < IDLE_CPU {
            return before.saturating_sub(start);
        }
    }
}

/// Makes every replica apply and commit all writes so far, with a linearizable read at each node.
/// A phase that writes ends with this, because followers put that work off for seconds.
pub(super) async fn catch_up(trio: &Trio) -> Result<(), String> {
    let request = kv::DescribeCollectionRequest { collection: COLLECTION.to_owned() };
    for node in 0..NODES.into() {
        let path = "/rdb.v1.Collections/Describe";
        trio.pool.call::<kv::DescribeCollectionResponse>(node, path, &request).await?;
    }
    Ok(())
}
