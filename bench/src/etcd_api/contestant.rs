//! One running cluster of a comparison, and what is measured in its turns.

use std::any::Any;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use tests::{Options, process};
use tokio::time::sleep;

use super::member::{Member, NODES, bootstrap_rdb, cpu_time, supervise, wait_idle};
use super::report::{Measurement, SystemReport};
use super::workloads::{CREATE, WorkloadResult, Workloads};
use crate::against::DEFERRAL_MAX;
use crate::row::median;
use crate::table::mib;
use crate::{disk_usage, folder};

const START_MAX: Duration = Duration::from_secs(600);
const TURN_MAX: Duration = Duration::from_secs(1_800);

/// The resolution of a process's CPU time.
const CPU_TICK: Duration = Duration::from_millis(10);

/// A cluster of rdb or of etcd. Dropping this stops it, and deletes its data.
pub(super) struct Contestant {
    pub(super) report: SystemReport,
    members: Vec<Member>,
    /// The turns at the current workload.
    turns: Vec<WorkloadResult>,
    /// The members' CPU time when that workload began.
    cpu_before: Duration,
    /// What the disk has received in the turns of `create`, if the machine reports that.
    written_bytes: Option<u64>,
    _data: Box<dyn Any>,
}

impl Contestant {
    pub(super) async fn start_rdb(
        name: &'static str,
        options: Options,
        logs: &Path,
    ) -> Result<Self, String> {
        let logs = logs.join(name);
        fs::create_dir(&logs).map_err(|error| format!("create {}: {error}", logs.display()))?;

        let cluster = bootstrap_rdb(NODES, options).await;
        let nodes = cluster.nodes.iter().map(|node| Member::start_rdb(node, &[], &logs));
        Self::wait_serving(name, nodes.collect::<Result<_, _>>()?, Box::new(cluster)).await
    }

    pub(super) async fn start_etcd(logs: &Path) -> Result<Self, String> {
        let folder = folder::temporary()?;
        let members = Member::start_etcd(NODES, folder.path(), logs)?;
        Self::wait_serving("etcd", members, Box::new(folder)).await
    }

    async fn wait_serving(
        name: &'static str,
        members: Vec<Member>,
        data: Box<dyn Any>,
    ) -> Result<Self, String> {
        for member in &members {
            supervise(&members, START_MAX, member.wait_serving()).await?;
        }
        Ok(Self {
            report: SystemReport::new(name),
            members,
            turns: Vec::new(),
            cpu_before: Duration::ZERO,
            written_bytes: Some(0),
            _data: data,
        })
    }

    pub(super) fn begin_workload(&mut self) {
        self.cpu_before = cpu_time(&self.members);
    }

    /// Runs the workload once, and waits for the background work, which would slow the next system.
    /// Fails only if a member has exited.
    pub(super) async fn take_turn(
        &mut self,
        workloads: &Workloads,
        name: &'static str,
        flags: &[String],
    ) -> Result<(), String> {
        if self.report.has_failed(name) {
            return Ok(());
        }
        let endpoints = Vec::from_iter(self.members.iter().map(Member::url)).join(",");
        let written_before = (name == CREATE).then(disk_usage::device_written_bytes);

        let running = workloads.start(name, &endpoints, flags)?;
        match supervise(&self.members, TURN_MAX, running.finish()).await? {
            Ok(result) => self.turns.push(result),
            Err(why) => self.report.add_failure(name, &why),
        }

        // The disk counts all processes, so deferred writes must reach it in their own turn.
        if name == CREATE {
            sleep(DEFERRAL_MAX).await;
        }
        wait_idle(&self.members).await;
        if let Some(before) = written_before {
            let bytes = disk_usage::device_written_bytes().zip(before).map(|(now, was)| now - was);
            self.written_bytes = self.written_bytes.zip(bytes).map(|(sum, bytes)| sum + bytes);
        }
        Ok(())
    }

    /// Reports the turns. Their CPU time includes the work that the members did between them.
    pub(super) fn end_workload(&mut self, name: &'static str) {
        let turns = std::mem::take(&mut self.turns);
        if self.report.has_failed(name) {
            return;
        }

        let cpu = cpu_time(&self.members).saturating_sub(self.cpu_before).max(CPU_TICK);
        self.report.add_workload(Measurement { name, turns, cpu });
        if name == CREATE {
            self.add_costs();
        }
    }

    /// Adds what the store has cost so far. Each value is the median of the members, or their mean.
    fn add_costs(&mut self) {
        let Self { members, report, .. } = self;
        let of = |bytes: fn(&Member) -> Option<u64>| {
            median(members.iter().filter_map(bytes).map(mib).collect())
        };

        let memory = of(|member| process::anonymous_bytes(member.pid()?));
        report.add_cost("anonymous memory", "MiB", memory);
        if let Some(bytes) = self.written_bytes {
            report.add_cost("written to disk", "MiB", mib(bytes / members.len() as u64));
        }
        report.add_cost("disk in use", "MiB", of(|member| Some(member.disk_usage().total)));
        report.add_part("of that, log", "MiB", of(|member| Some(member.disk_usage().log)));
        report.add_part("of that, state", "MiB", of(|member| Some(member.disk_usage().state)));
        let snapshots = of(|member| Some(member.disk_usage().snapshots));
        report.add_part("of that, snapshots", "MiB", snapshots);
    }

    /// Kills the last member, and reports the time from its start until it serves a read.
    pub(super) async fn time_restart(&mut self) {
        let member = self.members.last_mut().expect("a cluster has members");
        let restart = async {
            member.restart()?;
            let start = Instant::now();
            supervise(std::slice::from_ref(member), START_MAX, member.wait_serving()).await?;
            Ok::<_, String>(start.elapsed())
        };

        match restart.await {
            Ok(time) => self.report.add_cost("restart after a kill", "s", time.as_secs_f64()),
            Err(why) => self.report.add_failure("the restart", &why),
        }
    }
}
