//! Keeps this node's measurements of the collections with a quota up to date.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use api::quota::QuotaUsage;
use node::Router;
use raft::group::view::Cluster;

use crate::control_loop::{ControlLoop, Step, throttle};

const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// With many quotas, the rounds become rarer.
const THROTTLE_PERCENT: u32 = 400;

/// Measures until the node stops.
pub(crate) async fn run(router: &Router, cluster: &Cluster) {
    let measure = || async {
        let started = Instant::now();
        let meta = cluster.meta()?;
        // The first read of an ordered collection starts its history, which must follow a restore.
        if meta.topology.restoring.is_none() {
            router.measure_quotas(&meta).await;
        }
        throttle(started, THROTTLE_PERCENT).await;
        Ok(Step::Idle)
    };
    ControlLoop::every(MEASURE_INTERVAL).run(measure).await;
}

/// Returns the last known usage of each quota, by the name of its collection.
pub(crate) fn usages(router: &Router) -> BTreeMap<String, QuotaUsage> {
    let meta = router.node.member.get().and_then(|cluster| cluster.meta().ok());
    let Some(meta) = meta else { return BTreeMap::new() };
    let usage = |name: &str| Some((name.to_owned(), router.quota_usage(&meta, name)?));
    meta.quotas().filter_map(|(name, _)| usage(name)).collect()
}
