//! Measures one phase of a workload, including the work that the nodes defer.

use std::time::Duration;

use api::wire::kv;
use tokio::time::sleep;

use super::COLLECTION;
use crate::trio::{Cost, NODES, Trio};

/// A node starts a snapshot within this time after it becomes due.
const IDLE_INTERVAL: Duration = Duration::from_millis(1_200);

/// The nodes are idle if they use less CPU time than this in an [`IDLE_INTERVAL`].
const IDLE_CPU: Duration = Duration::from_millis(120);

/// Runs a phase on idle nodes. The CPU time includes the snapshots that it leaves unfinished.
pub(super) async fn measure(
    trio: &Trio,
    work: impl Future<Output = Result<(), String>>,
) -> Result<Cost, String> {
    catch_up(trio).await?;
    wait_until_idle(trio).await;
    let ((), mut total) = trio.measure(work).await?;
    total.cpu += wait_until_idle(trio).await;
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
