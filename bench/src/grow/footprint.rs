//! Tracks the highest memory and disk usage observed on any node.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use tests::{Cluster, process};
use tokio::time::sleep;

use crate::disk_usage::allocated;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The peak bytes per category.
#[derive(Default)]
pub(super) struct Footprint(BTreeMap<String, u64>);

impl Footprint {
    pub(super) async fn sample(&mut self, cluster: &Cluster) {
        for node in cluster.running() {
            self.record("memory, own", node.pid().and_then(process::anonymous_bytes));
            self.record("memory, with maps", node.pid().and_then(process::resident_bytes));
            self.record("disk, all files", Some(allocated(&node.data)));
            let Ok(status) = node.status().await else { continue };
            self.record("log", status.storage.and_then(|it| it.log_bytes));
            for group in status.groups {
                self.record(&format!("state of group {:>2}", group.gid), group.state_bytes);
            }
        }
    }

    /// Samples the cluster until the future is dropped.
    pub(super) async fn follow(&mut self, cluster: &Cluster) -> Infallible {
        loop {
            self.sample(cluster).await;
            sleep(POLL_INTERVAL).await;
        }
    }

    fn record(&mut self, what: &str, bytes: Option<u64>) {
        let most = self.0.entry(what.to_owned()).or_default();
        *most = bytes.unwrap_or_default().max(*most);
    }

    pub(super) fn print(before: &Self, peak: &Self, after: &Self) {
        println!("MIB OF A NODE       BEFORE    PEAK   AFTER");
        for what in peak.0.keys() {
            let [before, peak, after] =
                [before, peak, after].map(|it| it.0.get(what).map_or(0, |bytes| bytes >> 20));
            println!("{what:<18} {before:>7} {peak:>7} {after:>7}");
        }
    }
}
