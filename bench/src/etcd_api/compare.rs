//! Compares three rdb nodes with three etcd members, on what Kubernetes and lock users do.
//!
//! Each system runs alone: every workload in order, and then a restart of one member.

use std::path::{Path, PathBuf};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use clap::{Args, value_parser};
use tests::process;

use super::member::{Member, NODES, bootstrap_rdb, cpu_time, supervise, wait_idle};
use super::report::{self, Measurement, SystemReport};
use super::workloads::{CREATE, Values, WORKLOADS, Workloads, parse_objects};
use crate::row::median;
use crate::table::mib;
use crate::{chart, disk_usage, etcd, folder};

const START_MAX: Duration = Duration::from_secs(600);
const WORKLOAD_MAX: Duration = Duration::from_secs(1_800);

/// The resolution of a process's CPU time.
const CPU_TICK: Duration = Duration::from_millis(10);

/// The arguments of `bench etcd compare`.
#[derive(Debug, Args)]
pub(crate) struct EtcdCompare {
    /// Objects in the store, a multiple of 200.
    #[arg(long, default_value_t = 100_000, value_parser = parse_objects)]
    objects: u32,
    #[command(flatten)]
    values: Values,
    /// Seconds for each workload after `create`. With 0, each makes one operation.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u64).range(..=600))]
    seconds: u64,
    /// Run only these workloads after `create`.
    #[arg(long, value_delimiter = ',', value_parser = WORKLOADS, value_name = "WORKLOADS")]
    only: Vec<String>,
    /// Do not run etcd.
    #[arg(long)]
    rdb_alone: bool,
    /// A setting of rdb's nodes, such as `limits.memory=4GiB`. May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// Draw the ratios into this file, unless a workload failed.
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

        let cluster = bootstrap_rdb(NODES, &self.set).await?;
        let nodes = cluster.nodes.iter().map(|node| Member::start_rdb(node, &[], logs));
        let rdb = self.measure("rdb", nodes.collect::<Result<_, _>>()?, &workloads).await;
        drop(cluster);
        let Some(version) = etcd_version else { return rdb.check_complete() };

        let folder = folder::temporary()?;
        let members = Member::start_etcd(NODES, folder.path(), logs)?;
        let etcd = self.measure(&format!("etcd {version}"), members, &workloads).await;

        let mut bars = report::compare_workloads(&rdb, &etcd);
        bars.extend(report::compare_costs(&rdb, &etcd));
        rdb.check_complete()?;
        etcd.check_complete()?;
        let Some(path) = &self.chart else { return Ok(()) };
        crate::write(path, &chart::draw(&bars, &version, &conditions))
    }

    /// Measures one system as far as possible, and then stops it.
    async fn measure(
        &self,
        system: &str,
        mut members: Vec<Member>,
        workloads: &Workloads,
    ) -> SystemReport {
        let mut report = SystemReport::begin(system);
        if let Err(why) = self.run_workloads(&members, workloads, &mut report).await {
            report.add_failure("the cluster", &why);
            return report;
        }
        match time_restart(&mut members).await {
            Ok(time) => report.add_cost("restart after a kill", "s", time.as_secs_f64()),
            Err(why) => report.add_failure("the restart", &why),
        }
        report
    }

    /// Continues after a failed workload, but not after a member has exited.
    async fn run_workloads(
        &self,
        members: &[Member],
        workloads: &Workloads,
        report: &mut SystemReport,
    ) -> Result<(), String> {
        for member in members {
            supervise(members, START_MAX, member.wait_serving()).await?;
        }
        let endpoints = Vec::from_iter(members.iter().map(Member::url)).join(",");
        let flags = [format!("-duration={}s", self.seconds)];
        let written_before = disk_usage::device_written_bytes();
        for name in WORKLOADS.into_iter().filter(|name| self.includes(name)) {
            let before = cpu_time(members);
            let running = workloads.start(name, &endpoints, &flags)?;
            match supervise(members, WORKLOAD_MAX, running.finish()).await? {
                Ok(result) => {
                    let cpu = cpu_time(members).saturating_sub(before).max(CPU_TICK);
                    report.add_workload(Measurement { name, result, cpu });
                }
                Err(why) => report.add_failure(name, &why),
            }
            if name == CREATE {
                wait_idle(members).await;
                add_costs(members, written_before, report);
            }
        }
        Ok(())
    }

    fn includes(&self, workload: &str) -> bool {
        workload == CREATE || self.only.is_empty() || self.only.iter().any(|name| name == workload)
    }
}

/// Adds what the store has cost so far. Each value is the median of the members, or their mean.
fn add_costs(members: &[Member], written_before: Option<u64>, report: &mut SystemReport) {
    let of = |bytes: fn(&Member) -> Option<u64>| {
        median(members.iter().filter_map(bytes).map(mib).collect())
    };
    report.add_cost(
        "anonymous memory",
        "MiB",
        of(|member| process::anonymous_bytes(member.pid()?)),
    );
    if let Some((before, after)) = written_before.zip(disk_usage::device_written_bytes()) {
        let per_member = (after - before) / members.len() as u64;
        report.add_cost("written to disk", "MiB", mib(per_member));
    }
    report.add_cost("disk in use", "MiB", of(|member| Some(member.disk_usage().total)));
    report.add_part("of that, log", "MiB", of(|member| Some(member.disk_usage().log)));
    report.add_part("of that, state", "MiB", of(|member| Some(member.disk_usage().state)));
    report.add_part("of that, snapshots", "MiB", of(|member| Some(member.disk_usage().snapshots)));
}

/// Kills the last member, and returns the time from its start until it serves a read.
async fn time_restart(members: &mut [Member]) -> Result<Duration, String> {
    let member = members.last_mut().ok_or("there is no member")?;
    member.restart()?;
    let start = Instant::now();
    supervise(std::slice::from_ref(member), START_MAX, member.wait_serving()).await?;
    Ok(start.elapsed())
}
