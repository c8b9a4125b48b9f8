//! Measures one phase of a workload, including the work that the nodes defer.

use std::time::Duration;

use api::wire::kv;
use tokio::time::sleep;

use super::COLLECTION;
use crate::three_nodes::{Cost, NODES, ThreeNodes};

/// A node starts a snapshot within this time after it becomes due.
const IDLE_INTERVAL: Duration = Duration::from_millis(1_200);

/// The nodes are idle if they use less CPU time than this in an [`IDLE_INTERVAL`].
const IDLE_CPU: Duration = Duration::from_millis(120);

/// Runs a phase on idle nodes. The CPU time includes the snapshots that it leaves unfinished.
pub(super) async fn measure(
    rdb: &ThreeNodes,
    work: impl Future<Output = Result<(), String>>,
) -> Result<Cost, String> {
    catch_up(rdb).await?;
    wait_until_idle(rdb).await;
    let ((), mut total) = rdb.measure(work).await?;
    total.cpu += wait_until_idle(rdb).await;
    Ok(total)
}

/// Waits until the nodes have finished their background work, and returns its CPU time.
async fn wait_until_idle(rdb: &ThreeNodes) -> Duration {
    let start = rdb.cpu_time();
    loop {
        let before = rdb.cpu_time();
        sleep(IDLE_INTERVAL).await;
        if rdb.cpu_time().saturating_sub(before) < IDLE_CPU {
            return before.saturating_sub(start);
        }
    }
}

/// Makes every replica apply and commit all writes so far, with a linearizable read at each node.
/// A phase that writes ends with this, because followers put that work off for seconds.
pub(super) async fn catch_up(rdb: &ThreeNodes) -> Result<(), String> {
    let request = kv::DescribeCollectionRequest { collection: COLLECTION.to_owned() };
    for node in 0..NODES.into() {
        let path = "/rdb.v1.Collections/Describe";
        rdb.pool.call::<kv::DescribeCollectionResponse>(node, path, &request).await?;
    }
    Ok(())
}
