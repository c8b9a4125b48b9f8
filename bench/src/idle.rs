//! Measures the cost of an idle group.
//!
//! One cluster is measured with two groups, and again after many have been added.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::cluster::AdminOp;
use api::limits::GROUPS_MAX;
use clap::{Args, value_parser};
use tests::{Cluster, Node, process};
use tokio::time::sleep;

use crate::phases::execute;
use crate::settings;

/// The number of groups in the first measurement.
const FEW: u32 = 2;
const FEW_TIME_MAX: Duration = Duration::from_secs(30);

/// The pause before a measurement. It is longer than the runtime keeps an idle thread.
pub(crate) const SETTLE_TIME: Duration = Duration::from_secs(15);

/// The arguments of `bench idle`.
#[derive(Debug, Args)]
pub(crate) struct Idle {
    /// Data groups of the second measurement.
    #[arg(long, default_value_t = GROUPS_MAX)]
    #[arg(value_parser = value_parser!(u32).range(i64::from(FEW + 1)..=i64::from(GROUPS_MAX)))]
    groups: u32,
    /// Seconds of the second measurement.
    #[arg(long, default_value_t = 600, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
}

/// The resource usage of one node at one time.
struct NodeSample {
    at: Instant,
    cpu: Duration,
    threads: u32,
    resident_mib: u64,
    leads: usize,
    /// The term of each group.
    terms: BTreeMap<u32, u64>,
}

impl Idle {
    pub(crate) async fn run(&self) -> Result<(), String> {
        let options = settings::defaults().groups(FEW).alone();
        let cluster = Cluster::start_with(options).await;
        let time = Duration::from_secs(self.seconds);
        let few = measure(&cluster, time.min(FEW_TIME_MAX)).await?;
        let (start, client) = (Instant::now(), cluster.library());
        let add = AdminOp::AddGroup { replicas: None };
        for _ in FEW + 1..self.groups {
            client.order(&add, false).await.map_err(|error| error.to_string())?;
        }
        execute(&cluster, &add).await?;
        eprintln!("bench: {} groups are stable after {:.1?}", self.groups, start.elapsed());
        let many = measure(&cluster, time).await?;

        println!("{:21}{:>23}{:>17}{:>14}", "", "% OF A CORE", "THREADS", "RSS MIB");
        println!("NODE            LEADS    FEW   MANY  A GROUP    MANY  A GROUP  START    END");
        let added = f64::from(self.groups - FEW);
        for ((Node { name, .. }, few), many) in cluster.nodes.iter().zip(&few).zip(&many) {
            let (start, NodeSample { leads, threads, resident_mib, .. }) = many;
            let threads_each = (f64::from(*threads) - f64::from(few.1.threads)) / added;
            let [few, many] = [few, many].map(|(start, end)| end.percent_since(start));
            println!(
                "{name:<15} {leads:>5} {few:>6.2} {many:>6.2} {:>8.3} {threads:>7} \
                 {threads_each:>8.2} {:>6} {resident_mib:>6}",
                (many - few) / added,
                start.resident_mib,
            );
        }
        if let Some((start, end)) = many.iter().find(|(start, end)| start.terms != end.terms) {
            return Err(format!("terms changed from {:?} to {:?}", start.terms, end.terms));
        }
        println!("no term has changed in {time:?}");
        Ok(())
    }
}

/// Samples each node at the start and at the end of `time`.
async fn measure(
    cluster: &Cluster,
    time: Duration,
) -> Result<Vec<(NodeSample, NodeSample)>, String> {
    let all_after = async |pause| {
        sleep(pause).await;
        let mut samples = Vec::new();
        for node in &cluster.nodes {
            samples
                .push(NodeSample::of(node).await.ok_or(format!("{} does not respond", node.name))?);
        }
        Ok::<_, String>(samples)
    };
    Ok(all_after(SETTLE_TIME).await?.into_iter().zip(all_after(time).await?).collect())
}

impl NodeSample {
    async fn of(node: &Node) -> Option<Self> {
        let (pid, groups) = (node.pid()?, node.status().await.ok()?.groups);
        Some(Self {
            at: Instant::now(),
            cpu: process::cpu_time(pid)?,
            threads: process::threads(pid)?.try_into().ok()?,
            resident_mib: process::resident_bytes(pid)? >> 20,
            leads: groups.iter().filter(|it| it.leader.as_ref() == Some(&node.name)).count(),
            terms: groups.iter().map(|it| (it.gid, it.term)).collect(),
        })
    }

    /// The node's CPU usage since `start`, as a percentage of one core.
    fn percent_since(&self, start: &Self) -> f64 {
        self.cpu.saturating_sub(start.cpu).div_duration_f64(self.at - start.at) * 100.0
    }
}
