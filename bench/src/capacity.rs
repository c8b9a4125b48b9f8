//! Projects how capacity grows with the number of nodes.
//!
//! Nodes that share a few cores cannot show this as throughput. On separate machines, the busiest
//! node limits the cluster, so capacity is inversely proportional to that node's cost per request.
//!
//! Groups, rows and requests per second grow in proportion to the nodes, and requests come in
//! [`bursts`]. Each group therefore has the same load and similar batches at every size. What a
//! node uses when idle is subtracted, because it does not grow with the load.

mod bursts;

use std::time::{Duration, Instant};

use ::tests::scrape::scrape;
use ::tests::{Cluster, process};
use api::cluster::{AdminOp, Overview};
use clap::{Args, value_parser};
use load::Action;
use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;
use tokio::time::sleep;

use self::bursts::Bursts;
use crate::against::DEFERRAL_MAX;
use crate::fill::fill;
use crate::grpc::Nodes;
use crate::launcher::Launcher;
use crate::{settings, table};

const REPLICAS: usize = 3;
const VALUE_BYTES: usize = 100;
const IDLE_TIME: Duration = Duration::from_secs(4);

/// The time from one burst to the next.
const PUT_INTERVAL: Duration = Duration::from_millis(50);
const GET_INTERVAL: Duration = Duration::from_millis(25);

/// How often to request balancing, and the time for the transfers of one request.
const BALANCE_ATTEMPTS: u32 = 20;
const BALANCE_PAUSE: Duration = Duration::from_millis(500);

/// The arguments of `bench scale-out`.
#[derive(Debug, Args)]
pub(crate) struct Capacity {
    /// The cluster sizes. Capacity is relative to the first.
    #[arg(long, value_delimiter = ',', default_value = "3,6,9")]
    #[arg(value_parser = value_parser!(u32).range(3..=9))]
    nodes: Vec<u32>,
    /// Data groups for each node.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..=7))]
    groups_per_node: u32,
    /// Requests of a burst, for each node. A second has 20 bursts of puts, or 40 of gets.
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u32).range(1..=200))]
    burst_per_node: u32,
    /// Rows for each node, to write before measuring.
    #[arg(long, default_value_t = 5_000, value_parser = value_parser!(u32).range(1..=10_000_000))]
    keys_per_node: u32,
    /// Seconds of puts, and of gets, for each size.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..=3_600))]
    seconds: u64,
}

/// What a node has used: in total, per second or per request.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Usage {
    cpu_us: f64,
    written_bytes: f64,
}

/// The total usage of each node at one time.
struct ClusterSample {
    at: Instant,
    nodes: Vec<Usage>,
}

/// The result of one action at one cluster size.
struct ActionCost {
    per_second: f64,
    /// Each node's usage per request, without its idle cost.
    nodes: Vec<Usage>,
    /// The same with the idle cost.
    with_idle: Vec<Usage>,
}

/// The results at one cluster size.
struct Size {
    overview: Overview,
    /// Each node's usage per second without load.
    idle: Vec<Usage>,
    puts: ActionCost,
    gets: ActionCost,
    puts_per_entry: f64,
    forwarded_percent: f64,
}

/// Selects the puts or the gets of a size.
type CostOf = fn(&Size) -> &ActionCost;

impl Capacity {
    pub(crate) async fn run(&self) -> Result<(), String> {
        let launcher = Launcher::separate_machines()?;
        let mut sizes = Vec::new();
        for &nodes in &self.nodes {
            let options = settings::defaults().nodes(nodes as usize).replicas(REPLICAS);
            let options = options.groups(nodes * self.groups_per_node).program(&launcher.path());
            let cluster = Cluster::start_with(options).await;
            sizes.push(self.measure(&cluster, nodes).await?);
            eprintln!("bench: measured {nodes} nodes");
        }
        print(&sizes);
        Ok(())
    }

    async fn measure(&self, cluster: &Cluster, nodes: u32) -> Result<Size, String> {
        balance_leaders(cluster).await?;
        let (keys, size) = (nodes * self.keys_per_node, nodes * self.burst_per_node);
        let start = ClusterSample::of(cluster)?;
        sleep(IDLE_TIME).await;
        let idle = ClusterSample::of(cluster)?.rates_since(&start);
        // Filling also teaches the clients each shard's leader.
        let target = Nodes::of(cluster)?;
        fill(&target, 0..keys, VALUE_BYTES, size).await?;
        sleep(DEFERRAL_MAX).await;
        let run = async |action, interval, deferral| {
            let (time, start) = (Duration::from_secs(self.seconds), ClusterSample::of(cluster)?);
            let bursts = Bursts { action, size, interval, time, keys, value_bytes: VALUE_BYTES };
            let requests = f64::from(bursts.run(&target).await?);
            sleep(deferral).await;
            let (end, per_second) = (ClusterSample::of(cluster)?, requests / time.as_secs_f64());
            let [nodes, with_idle] = [&idle, &vec![Usage::default(); idle.len()]]
                .map(|idle| end.per_request_since(&start, idle, requests));
            Ok::<_, String>((ActionCost { per_second, nodes, with_idle }, requests))
        };
        let (overview, before) = (cluster.overview().await, counters(cluster).await);
        let (puts, requests) = run(Action::Put, PUT_INTERVAL, DEFERRAL_MAX).await?;
        let after = counters(cluster).await;
        let (gets, _) = run(Action::Get, GET_INTERVAL, Duration::ZERO).await?;
        if cluster.overview().await.groups != overview.groups {
            eprintln!("bench: leaders changed while {nodes} nodes were measured");
        }
        let puts_per_entry = requests / (after.entries - before.entries);
        let forwarded_percent = 100.0 * (after.forwarded - before.forwarded) / requests;
        Ok(Size { overview, idle, puts, gets, puts_per_entry, forwarded_percent })
    }
}

/// Makes the cluster balance its leaders now, as it would by itself after half a minute.
async fn balance_leaders(cluster: &Cluster) -> Result<(), String> {
    let client = cluster.library();
    for _ in 0..BALANCE_ATTEMPTS {
        let response = client.administer(&AdminOp::BalanceLeaders.into(), false).await;
        if response.map_err(|error| error.to_string())?.plan.handovers.is_empty() {
            return Ok(());
        }
        sleep(BALANCE_PAUSE).await;
        cluster.wait_led().await;
    }
    Err("the leaders are still not balanced".to_owned())
}

/// Totals of the whole cluster.
#[derive(Default)]
struct Counters {
    /// Log entries, each counted once.
    entries: f64,
    /// Writes that did not arrive at their leader.
    forwarded: f64,
}

async fn counters(cluster: &Cluster) -> Counters {
    let mut counters = Counters::default();
    for node in &cluster.nodes {
        counters.forwarded += scrape(node).await.all("rdb_requests_forwarded_total").sum::<f64>();
    }
    let statuses = cluster.statuses().await;
    for gid in cluster.groups() {
        let committed = statuses.iter().filter_map(|status| Some(status.group(gid)?.committed));
        counters.entries += committed.max().unwrap_or(0) as f64;
    }
    counters
}

impl ClusterSample {
    fn of(cluster: &Cluster) -> Result<Self, String> {
        let nodes = cluster.nodes.iter().map(|node| {
            let pid = node.pid()?;
            // The CPU time in /proc comes in steps of 10 ms, which is too coarse for an idle node.
            let clock = clock_getcpuclockid(Pid::from_raw(pid.try_into().ok()?)).ok()?;
            let cpu_us = Duration::from(clock.now().ok()?).as_secs_f64() * 1e6;
            Some(Usage { cpu_us, written_bytes: process::written_bytes(pid)? as f64 })
        });
        let nodes = nodes.collect::<Option<_>>().ok_or("cannot read a node's usage")?;
        Ok(Self { at: Instant::now(), nodes })
    }

    /// Each node's usage per second since `start`.
    fn rates_since(&self, start: &Self) -> Vec<Usage> {
        let seconds = (self.at - start.at).as_secs_f64();
        let rate = |(now, then): (&Usage, &Usage)| now.minus(*then).times(1.0 / seconds);
        self.nodes.iter().zip(&start.nodes).map(rate).collect()
    }

    /// Each node's usage per request since `start`, without what it uses when `idle`.
    fn per_request_since(&self, start: &Self, idle: &[Usage], requests: f64) -> Vec<Usage> {
        let seconds_each = (self.at - start.at).as_secs_f64() / requests;
        let rates = self.rates_since(start).into_iter().zip(idle);
        rates.map(|(rate, idle)| rate.minus(*idle).times(seconds_each)).collect()
    }
}

impl Usage {
    fn minus(self, other: Self) -> Self {
        let written_bytes = (self.written_bytes - other.written_bytes).max(0.0);
        Self { cpu_us: (self.cpu_us - other.cpu_us).max(0.0), written_bytes }
    }

    fn times(self, factor: f64) -> Self {
        Self { cpu_us: self.cpu_us * factor, written_bytes: self.written_bytes * factor }
    }
}

fn most(values: impl Iterator<Item = f64>) -> f64 {
    values.fold(0.0, f64::max)
}

/// Prints a table with a column for each size.
fn print(sizes: &[Size]) {
    let Some(first) = sizes.first() else { return };
    let names = Vec::from_iter(sizes.iter().map(|it| format!("{} nodes", it.overview.nodes.len())));
    table::print_head(&Vec::from_iter(["result"].into_iter().chain(names.iter().map(|it| &**it))));
    let row = |label: &str, value: &dyn Fn(&Size) -> f64| {
        table::print_row(label, &Vec::from_iter(sizes.iter().map(value)));
    };
    let cpu = |nodes: &[Usage]| most(nodes.iter().map(|it| it.cpu_us));
    let written = |nodes: &[Usage]| most(nodes.iter().map(|it| it.written_bytes));
    row("data groups", &|it| (it.overview.groups.len() - 1) as f64);
    row("most data replicas on a node", &|it| {
        most(it.overview.nodes.iter().map(|node| (node.replicas.len() - 1) as f64))
    });
    row("most data groups that a node leads", &|it| {
        let leaders = || it.overview.groups.iter().filter(|it| it.gid != 0).map(|it| &it.leader);
        most(leaders().map(|one| leaders().filter(|other| *other == one).count() as f64))
    });
    row("idle CPU time of the busiest node, % of a core", &|it| cpu(&it.idle) / 1e4);
    row("puts per log entry", &|it| it.puts_per_entry);
    row("puts that were forwarded, %", &|it| it.forwarded_percent);
    let (puts, gets): (CostOf, CostOf) = (|it| &it.puts, |it| &it.gets);
    for (name, cost) in [("put", puts), ("get", gets)] {
        row(&format!("{name}s per second, as sent"), &|it| cost(it).per_second);
        row(&format!("CPU time per {name}, all nodes, us"), &|it| {
            cost(it).nodes.iter().map(|node| node.cpu_us).sum()
        });
        row(&format!("CPU time per {name}, busiest node, us"), &|it| cpu(&cost(it).nodes));
        row(&format!("projected capacity for {name}s, by CPU time"), &|it| {
            cpu(&cost(first).nodes) / cpu(&cost(it).nodes)
        });
        row(&format!("projected capacity for {name}s, by CPU time with the idle cost"), &|it| {
            cpu(&cost(first).with_idle) / cpu(&cost(it).with_idle)
        });
    }
    row("bytes written per put, busiest node", &|it| written(&it.puts.nodes));
    row("projected capacity for puts, by bytes written", &|it| {
        written(&first.puts.nodes) / written(&it.puts.nodes)
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cost_of_a_request_excludes_the_idle_cost_of_the_elapsed_time() {
        let usage = |cpu_us, written_bytes| vec![Usage { cpu_us, written_bytes }];
        let start = ClusterSample { at: Instant::now(), nodes: usage(100.0, 100.0) };
        let end =
            ClusterSample { at: start.at + Duration::from_secs(4), nodes: usage(1_100.0, 120.0) };
        assert_eq!(end.per_request_since(&start, &usage(50.0, 10.0), 8.0), usage(100.0, 0.0));
    }
}
