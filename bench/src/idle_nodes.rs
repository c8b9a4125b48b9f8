//! Measures what an idle node costs in clusters of different sizes.
//!
//! Each cluster has three zones, and one group of three replicas per node. A node therefore has the
//! same number of replicas at every size, and only the number of its peers differs.

use std::fs;
use std::time::{Duration, Instant};

use api::limits::GROUPS_MAX;
use clap::{Args, value_parser};
use tests::{Cluster, process};
use tokio::time::sleep;

use crate::{settings, table};

/// The pause before a measurement. It is longer than the runtime keeps an idle thread.
const SETTLE_TIME: Duration = Duration::from_secs(15);

/// The arguments of `bench idle-nodes`.
#[derive(Debug, Args)]
pub(crate) struct IdleNodes {
    /// Sizes of the clusters, from 3 to 16.
    #[arg(long, value_delimiter = ',', default_value = "3,12")]
    #[arg(value_parser = value_parser!(u16).range(3..=16))]
    nodes: Vec<u16>,
    /// Data groups of each cluster, instead of one per node.
    #[arg(long, value_parser = value_parser!(u32).range(1..=i64::from(GROUPS_MAX)))]
    groups: Option<u32>,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
}

/// The resource usage of all nodes together. Reading it sends them no request.
struct Usage {
    at: Instant,
    cpu: Duration,
    resident_bytes: u64,
    anonymous_bytes: u64,
    descriptors: usize,
    /// Includes the TCP and IP headers, and the traffic of any other program.
    loopback_bytes: u64,
}

impl IdleNodes {
    pub(crate) async fn run(&self) -> Result<(), String> {
        table::print_head(&[
            "mean per node",
            "% of a core",
            "resident MiB",
            "anonymous MiB",
            "descriptors",
            "KiB sent per second",
        ]);
        for &nodes in &self.nodes {
            let totals = self.measure(nodes).await.ok_or("cannot read a node's usage in /proc")?;
            let means = totals.map(|total| total / f64::from(nodes));
            table::print_row(&format!("{nodes} nodes"), &means);
        }
        Ok(())
    }

    /// Returns the cluster's total for each column.
    async fn measure(&self, nodes: u16) -> Option<[f64; 5]> {
        let groups = self.groups.unwrap_or(nodes.into());
        let options = settings::defaults().nodes(nodes.into()).groups(groups);
        let cluster = Cluster::start_with(options.replicas(3).zones("a,b,c").alone()).await;
        sleep(SETTLE_TIME).await;
        let start = Usage::of(&cluster)?;
        sleep(Duration::from_secs(self.seconds)).await;
        let end = Usage::of(&cluster)?;
        let time = end.at - start.at;
        Some([
            end.cpu.saturating_sub(start.cpu).div_duration_f64(time) * 100.0,
            table::mib(end.resident_bytes),
            table::mib(end.anonymous_bytes),
            end.descriptors as f64,
            (end.loopback_bytes - start.loopback_bytes) as f64 / 1024.0 / time.as_secs_f64(),
        ])
    }
}

impl Usage {
    fn of(cluster: &Cluster) -> Option<Self> {
        Some(Self {
            at: Instant::now(),
            cpu: sum(cluster, process::cpu_time)?,
            resident_bytes: sum(cluster, process::resident_bytes)?,
            anonymous_bytes: sum(cluster, process::anonymous_bytes)?,
            descriptors: sum(cluster, process::descriptors)?,
            loopback_bytes: loopback_bytes()?,
        })
    }
}

fn sum<T: std::iter::Sum>(cluster: &Cluster, of_process: fn(u32) -> Option<T>) -> Option<T> {
    cluster.nodes.iter().map(|node| of_process(node.pid()?)).sum()
}

fn loopback_bytes() -> Option<u64> {
    let interfaces = fs::read_to_string("/proc/net/dev").ok()?;
    let counters = interfaces.lines().find_map(|line| line.trim_start().strip_prefix("lo:"))?;
    counters.split_whitespace().next()?.parse().ok()
}
