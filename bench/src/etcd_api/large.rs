//! Operates a store that exceeds its node's memory limit, while the node takes writes.
//!
//! Each node has a cgroup of its own, which also limits its page cache. A run is long, so it
//! continues after a failed phase, and restarts a node that has exited.

mod peaks;

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use clap::{Args, value_parser};
use nix::sys::signal::Signal;
use tempfile::TempDir;
use tests::Cluster;
use tokio::process::Command;
use tokio::time::sleep;

use self::peaks::Peaks;
use super::member::{Member, bootstrap_rdb, supervise};
use super::reboot;
use super::workloads::{RunningWorkload, Values, WorkloadResult, Workloads, parse_objects};
use crate::cgroup::Cgroup;
use crate::table::{self, NO_VALUE, mib};
use crate::{command, disk_usage, folder, settings};

/// Writes outlast a long stall, which then shows in their errors and latency.
const WRITE_ATTEMPTS: u32 = 1_000;

/// How long the background writes run before a phase, and how long they may take to end.
const WRITES_LEAD: Duration = Duration::from_secs(1);
const WRITES_END_MAX: Duration = Duration::from_secs(120);

const READY_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// These files are in the run's folder, where its tools run.
const SNAPSHOT_FILE: &str = "snapshot.db";
const BACKUP_FILE: &str = "large.backup";

const COLUMNS: [&str; 8] = [
    "phase",
    "seconds",
    "anonymous memory, MiB",
    "with page cache, MiB",
    "disk, MiB",
    "writes",
    "write errors",
    "slowest write, ms",
];

#[derive(Clone, Copy)]
enum Phase {
    Create,
    /// Runs this workload's operation once, on the newest node.
    Read(&'static str),
    Restart,
    Reboot,
    EtcdSnapshot,
    Join,
    Backup,
    /// Wipes all nodes, and restores the backup into the first.
    Restore,
}

const PHASES: [(&str, Phase); 13] = [
    ("create", Phase::Create),
    ("count", Phase::Read("count")),
    ("first page", Phase::Read("first-page")),
    ("list all", Phase::Read("list-all")),
    ("start after a reboot", Phase::Reboot),
    ("etcd snapshot", Phase::EtcdSnapshot),
    ("restart after a kill", Phase::Restart),
    ("count after the restart", Phase::Read("count")),
    ("fill a second node", Phase::Join),
    ("count on the second node", Phase::Read("count")),
    ("back up", Phase::Backup),
    ("restore", Phase::Restore),
    ("count after the restore", Phase::Read("count")),
];

/// The arguments of `bench etcd large`.
#[derive(Debug, Args)]
pub(crate) struct Large {
    /// Objects in the store, a multiple of 200.
    #[arg(long, default_value_t = 2_000_000, value_parser = parse_objects)]
    objects: u32,
    #[command(flatten)]
    values: Values,
    /// The memory limit of each node, including its page cache.
    #[arg(long, default_value_t = 2_048, value_parser = value_parser!(u32).range(128..))]
    memory_mib: u32,
    /// Overwrites per second during the phases in which the first node serves.
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u32).range(1..=100_000))]
    rate: u32,
    /// Seconds after which a phase fails.
    #[arg(long, default_value_t = 1_800, value_parser = value_parser!(u32).range(1..))]
    phase_timeout: u32,
    /// A setting of the nodes, such as `storage.map_size=512GiB`. May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
}

/// A run in progress.
struct Scenario<'a> {
    // Dropped first, because the processes use the cgroups and the cluster's directory.
    members: Vec<Member>,
    cgroups: Vec<Cgroup>,
    cluster: Cluster,
    workloads: Workloads,
    folder: TempDir,
    arguments: &'a Large,
    logs: &'a Path,
}

/// What a phase has measured, also if it failed.
#[derive(Default)]
struct PhaseReport {
    seconds: Option<f64>,
    peaks: Peaks,
    writes: Option<WorkloadResult>,
}

impl Large {
    pub(super) async fn run(&self, logs: &Path) -> Result<(), String> {
        command::run(command::tool(logs, "etcdctl").arg("version")).await?;
        let mut scenario = Scenario {
            members: Vec::new(),
            cgroups: Vec::new(),
            folder: folder::temporary()?,
            workloads: Workloads::build(self.objects, &self.values).await?,
            cluster: bootstrap_rdb(1, settings::change(settings::defaults(), &self.set)?).await,
            arguments: self,
            logs,
        };
        scenario.start_node(0)?;
        supervise(&scenario.members, scenario.timeout(), scenario.first().wait_serving()).await?;
        println!(
            "{}; a memory limit of {} MiB; {} GiB of free disk",
            self.values.describe(self.objects),
            self.memory_mib,
            disk_usage::free_gib()?,
        );
        table::print_head(&COLUMNS);
        let mut failed = Vec::new();
        for (name, phase) in PHASES {
            scenario.restart_exited().await?;
            eprintln!("bench: next phase: {name}");
            let mut report = PhaseReport::default();
            match Box::pin(scenario.measure(phase, &mut report)).await {
                Ok(()) => report.print(name),
                Err(why) => {
                    report.print(&format!("{name} (failed: {why})"));
                    failed.push(name);
                }
            }
        }
        peaks::print_usage("at the end", &scenario.members);
        if failed.is_empty() { Ok(()) } else { Err(format!("failed: {}", failed.join(", "))) }
    }
}

impl Scenario<'_> {
    async fn measure(&mut self, phase: Phase, report: &mut PhaseReport) -> Result<(), String> {
        let writer = match phase {
            Phase::Create | Phase::Restart | Phase::Reboot | Phase::Restore => None,
            Phase::Read(_) | Phase::EtcdSnapshot | Phase::Backup | Phase::Join => {
                let writer = self.start_writes("background-writes")?;
                sleep(WRITES_LEAD).await;
                Some(writer)
            }
        };
        self.change_nodes(phase).await?;
        let start = Instant::now();
        let work = supervise(&self.members, self.timeout(), self.perform(phase));
        let ended = tokio::select! {
            biased;
            never = report.peaks.follow(&self.members, &self.cgroups) => match never {},
            ended = work => ended.flatten(),
        };
        // A workload's own time excludes the start of its process.
        let workload = ended.clone().ok().flatten();
        report.seconds = Some(workload.map_or(start.elapsed().as_secs_f64(), |own| own.seconds));
        if matches!(phase, Phase::Restore) && ended.is_ok() {
            self.start_node(0)?;
            supervise(&self.members, self.timeout(), self.first().wait_serving()).await?;
        }
        let written = match writer {
            Some(writer) => {
                supervise(&self.members, WRITES_END_MAX, writer.finish()).await.flatten().map(Some)
            }
            None => Ok(workload),
        };
        report.writes = written.clone().ok().flatten();
        ended?;
        written.map_err(|why| format!("background writes: {why}"))?;
        match workload.iter().chain(&report.writes).any(|result| result.errors > 0) {
            true => Err("it completed only with retries".to_owned()),
            false => Ok(()),
        }
    }

    /// Restarts, adds or wipes nodes, if the phase begins with that.
    async fn change_nodes(&mut self, phase: Phase) -> Result<(), String> {
        match phase {
            Phase::Restart => self.members.iter_mut().try_for_each(Member::restart),
            Phase::Reboot => {
                self.first().stop(Signal::SIGTERM).await?;
                reboot::simulate(self.folder.path(), &self.first().data).await?;
                self.members.iter_mut().try_for_each(Member::restart)
            }
            Phase::Join => {
                let index = self.cluster.prepare_node(0);
                self.start_node(index)
            }
            Phase::Restore => self.members.drain(..).try_for_each(|mut member| member.wipe()),
            Phase::Create | Phase::Read(_) | Phase::EtcdSnapshot | Phase::Backup => Ok(()),
        }
    }

    /// Runs a phase to its end. Returns the result of its workload, if it is one.
    async fn perform(&self, phase: Phase) -> Result<Option<WorkloadResult>, String> {
        match phase {
            Phase::Create => return self.start_writes("create")?.finish().await.map(Some),
            Phase::Read(name) => {
                let newest = self.members.last().ok_or("there is no node")?;
                let running = self.workloads.start(name, &newest.url(), &[self.timeout_flag()])?;
                return running.finish().await.map(Some);
            }
            Phase::Restart | Phase::Reboot => self.first().wait_serving().await,
            Phase::EtcdSnapshot => self.save_snapshot().await?,
            Phase::Backup => self.back_up().await?,
            Phase::Restore => self.restore().await?,
            Phase::Join => {
                // A new node is ready once its replicas have caught up.
                while !self.cluster.node(1).client.is_ready().await {
                    sleep(READY_POLL_INTERVAL).await;
                }
            }
        }
        Ok(None)
    }

    async fn save_snapshot(&self) -> Result<(), String> {
        let mut etcdctl = self.tool("etcdctl");
        etcdctl.args(["--endpoints", &self.first().url(), "snapshot", "save", SNAPSHOT_FILE]);
        command::run(&mut etcdctl).await?;
        self.delete(SNAPSHOT_FILE)
    }

    async fn back_up(&self) -> Result<(), String> {
        let mut rdbctl = self.tool("rdbctl");
        rdbctl.args(["--endpoints", self.cluster.node(0).client.base()]);
        rdbctl.arg("--cacert").arg(&self.cluster.ca).args(["backup", BACKUP_FILE]);
        command::run(&mut rdbctl).await.map(drop)
    }

    async fn restore(&self) -> Result<(), String> {
        let [program, wrapper @ ..] = self.cgroups.first().ok_or("there is no node")?.wrapper();
        let mut restore = self.tool(&program);
        restore.args(wrapper).args(["rdb", "restore", BACKUP_FILE, "--config"]);
        command::run(restore.arg(self.cluster.directory().join("node-0.toml"))).await?;
        self.delete(BACKUP_FILE)
    }

    /// Deletes a file, to make space for the next phase.
    fn delete(&self, file: &str) -> Result<(), String> {
        let allocated = disk_usage::allocated(self.folder.path());
        eprintln!("bench: {file} has {:.0} MiB", mib(allocated));
        fs::remove_file(self.folder.path().join(file)).map_err(|error| format!("{file}: {error}"))
    }

    fn tool(&self, name: &str) -> Command {
        command::tool(self.folder.path(), name)
    }

    fn start_node(&mut self, index: usize) -> Result<(), String> {
        let node = self.cluster.node(index);
        if self.cgroups.len() <= index {
            let limit_bytes = u64::from(self.arguments.memory_mib) << 20;
            self.cgroups.push(Cgroup::create(&node.name, limit_bytes)?);
        }

        let cgroup = self.cgroups.get(index).ok_or("the nodes start in order")?;
        let mut wrapper = cgroup.wrapper().to_vec();
        if index == 0 {
            wrapper.extend(reboot::wrapper(self.folder.path())?);
        }
        self.members.push(Member::start_rdb(node, &wrapper, self.logs)?);
        Ok(())
    }

    async fn restart_exited(&mut self) -> Result<(), String> {
        let timeout = self.timeout();
        for (member, cgroup) in self.members.iter_mut().zip(&self.cgroups) {
            if member.pid().is_none() {
                let kills = cgroup.oom_kills().unwrap_or(0);
                eprintln!("bench: restarting a node that has exited ({kills} OOM kills so far)");
                member.restart()?;
                supervise(std::slice::from_ref(member), timeout, member.wait_serving()).await?;
            }
        }
        Ok(())
    }

    fn start_writes(&self, workload: &str) -> Result<RunningWorkload, String> {
        let flags = [
            self.timeout_flag(),
            format!("-attempts={WRITE_ATTEMPTS}"),
            format!("-write-rate={}", self.arguments.rate),
        ];
        self.workloads.start(workload, &self.first().url(), &flags)
    }

    fn first(&self) -> &Member {
        self.members.first().expect("the first node starts before the phases")
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.arguments.phase_timeout.into())
    }

    /// A client must outlast its phase, to report its writes.
    fn timeout_flag(&self) -> String {
        format!("-timeout={}s", (self.timeout() + WRITES_END_MAX).as_secs())
    }
}

impl PhaseReport {
    fn print(&self, label: &str) {
        let Peaks { anonymous, with_page_cache, disk } = self.peaks;
        let mut row = vec![self.seconds.unwrap_or(NO_VALUE), anonymous, with_page_cache, disk];
        row.extend(match self.writes {
            Some(writes) => [writes.work, writes.errors.into(), writes.max_ms],
            None => [NO_VALUE; 3],
        });
        table::print_row(label, &row);
    }
}
