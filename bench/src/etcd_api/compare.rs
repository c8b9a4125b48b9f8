//! Compares three rdb nodes with three etcd members, on what Kubernetes and lock users do.
//!
//! The systems take turns at each workload, so that drift in the machine's speed affects all alike.
//! Each round of turns yields its own ratio.

use std::path::{Path, PathBuf};
use std::thread::available_parallelism;

use clap::{Args, value_parser};

use super::contestant::Contestant;
use super::report;
use super::workloads::{
    BATCH_CREATE, BATCH_DELETE, CREATE, Values, WORKLOADS, Workloads, parse_objects,
};
use crate::{chart, disk_usage, etcd, settings};

/// The arguments of `bench etcd compare`.
#[derive(Debug, Args)]
pub(crate) struct EtcdCompare {
    /// Objects in the store, a multiple of 200.
    #[arg(long, default_value_t = 100_000, value_parser = parse_objects)]
    objects: u32,
    #[command(flatten)]
    values: Values,
    /// Turns of each system at each workload. The report shows their medians.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds of a turn, unless its work is fixed. With 0, it makes one operation.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u64).range(..=600))]
    seconds: u64,
    /// Run only these workloads, and those that create their keys.
    #[arg(long, value_delimiter = ',', value_parser = WORKLOADS, value_name = "WORKLOADS")]
    only: Vec<String>,
    /// Also compare with a cluster of this `rdb` binary.
    #[arg(long, value_name = "FILE")]
    other: Option<PathBuf>,
    /// Do not run etcd.
    #[arg(long)]
    rdb_alone: bool,
    /// A setting of this rdb's nodes, such as `limits.memory=4GiB`. May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// Draw the ratios to etcd into this file, unless a workload failed.
    #[arg(long, value_name = "FILE.svg", conflicts_with = "rdb_alone")]
    chart: Option<PathBuf>,
}

impl EtcdCompare {
    pub(super) async fn run(&self, logs: &Path) -> Result<(), String> {
        let etcd_version = (!self.rdb_alone).then(etcd::version).transpose()?;
        let workloads = Workloads::build(self.objects, &self.values).await?;
        let conditions = format!(
            "{}; three members and their clients on {} cores; {} GiB of free disk",
            self.values.describe(self.objects),
            available_parallelism().map_or(1, usize::from),
            disk_usage::free_gib()?,
        );
        println!("{conditions}");

        let mut systems = self.start(logs).await?;
        report::print_measurements_head();
        for name in WORKLOADS.into_iter().filter(|name| self.includes(name)) {
            self.take_turns(&mut systems, &workloads, name).await?;
        }
        for system in &mut systems {
            system.time_restart().await;
        }

        let reports = Vec::from_iter(systems.into_iter().map(|system| system.report));
        let (rdb, others) = reports.split_first().expect("rdb always runs");
        let mut bars = Vec::new();
        for other in others {
            bars = report::compare_workloads(rdb, other);
            bars.extend(report::compare_costs(rdb, other));
        }
        if others.is_empty() {
            rdb.print_costs();
        }
        reports.iter().try_for_each(report::SystemReport::check_complete)?;

        let Some((path, version)) = self.chart.as_ref().zip(etcd_version) else { return Ok(()) };
        crate::write(path, &chart::draw(&bars, &version, &conditions))
    }

    /// Starts the systems. This rdb is the first, and etcd the last.
    async fn start(&self, logs: &Path) -> Result<Vec<Contestant>, String> {
        let options = settings::change(settings::defaults(), &self.set)?;
        let mut systems = vec![Contestant::start_rdb("rdb", options, logs).await?];

        if self.other.is_some() {
            let options = settings::with_binary(settings::defaults(), self.other.as_deref())?;
            systems.push(Contestant::start_rdb("other rdb", options, logs).await?);
        }
        if !self.rdb_alone {
            systems.push(Contestant::start_etcd(logs).await?);
        }
        Ok(systems)
    }

    /// Runs all rounds of one workload. Fails only if a member has exited.
    async fn take_turns(
        &self,
        systems: &mut [Contestant],
        workloads: &Workloads,
        name: &'static str,
    ) -> Result<(), String> {
        systems.iter_mut().for_each(Contestant::begin_workload);

        for round in 0..self.rounds {
            let flags = [
                format!("-duration={}s", self.seconds),
                format!("-turn={round}"),
                format!("-turns={}", self.rounds),
            ];
            // No system always follows the same other one.
            let mut order = Vec::from_iter(systems.iter_mut());
            if round % 2 == 1 {
                order.reverse();
            }
            for system in order {
                system.take_turn(workloads, name, &flags).await?;
            }
        }

        for system in systems {
            system.end_workload(name);
        }
        Ok(())
    }

    fn includes(&self, workload: &str) -> bool {
        let is_chosen = |name| self.only.is_empty() || self.only.iter().any(|only| only == name);
        workload == CREATE
            || is_chosen(workload)
            || (workload == BATCH_CREATE && is_chosen(BATCH_DELETE))
    }
}
