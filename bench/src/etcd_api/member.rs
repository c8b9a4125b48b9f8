//! Runs an rdb node or an etcd member that serves the etcd API without TLS.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use tests::process::{self, Process};
use tests::{Cluster, Node, Options, ports, shell};
use tokio::time::sleep;

use crate::disk_usage::DiskUsage;
use crate::etcd;
use crate::phases::until;

/// The number of rdb's nodes, and of etcd's members, in a comparison.
pub(super) const NODES: u16 = 3;

/// etcd's default of 2 GiB is too small for a million objects.
const ETCD_QUOTA_BYTES: u64 = 32 << 30;

/// A read may wait for seconds if it arrives before the member knows its leader. Repeating it
/// sooner keeps that wait out of the time of a restart.
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);

const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Background work has ended once all members together use less CPU time than this in a second.
const IDLE_CPU_TIME: Duration = Duration::from_millis(150);
const IDLE_WAIT_SECONDS_MAX: u32 = 120;

/// A server's process. Dropping this kills it.
pub(super) struct Member {
    name: String,
    pub(super) port: u16,
    pub(super) data: PathBuf,
    measure_disk: fn(&Path) -> DiskUsage,
    command: Command,
    process: Option<Process>,
}

/// Bootstraps an rdb cluster, and stops it, so that its nodes can be started as members.
/// They serve serializable reads locally, as etcd does.
pub(super) async fn bootstrap_rdb(nodes: u16, options: Options) -> Cluster {
    let options = options.nodes(nodes.into()).set("etcd.serializable", "local");
    let mut cluster = Box::pin(Cluster::start_with(options)).await;
    cluster.end_dev(Signal::SIGTERM);
    cluster
}

impl Member {
    /// Starts a stopped rdb node, with `wrapper` before its command line.
    pub(super) fn start_rdb(node: &Node, wrapper: &[String], logs: &Path) -> Result<Self, String> {
        let port = ports::free(1)?;
        let mut words = wrapper.iter().chain(&node.command);
        let mut command = shell::program(logs, words.next().ok_or("a node has no command")?);
        command.args(words).args(["--etcd-listen", &url(port)]);
        let name = node.name.clone();
        let data = node.data.clone();
        Self { name, port, data, measure_disk: DiskUsage::of_rdb, command, process: None }
            .start_with_log(logs)
    }

    /// Starts an etcd cluster in `folder`. Its members use TLS among themselves, as rdb's nodes do.
    pub(super) fn start_etcd(count: u16, folder: &Path, logs: &Path) -> Result<Vec<Self>, String> {
        let first_port = ports::free(2 * count)?;
        let commands = etcd::commands(folder, "https", first_port, count, first_port + count);
        let mut members = Vec::new();
        for (n, mut command) in (0..).zip(commands) {
            command.args(["--peer-auto-tls", "--log-level=error"]);
            command.arg(format!("--quota-backend-bytes={ETCD_QUOTA_BYTES}"));
            let member = Self {
                name: format!("etcd-{n}"),
                port: first_port + n,
                data: etcd::data_directory(folder, n),
                measure_disk: DiskUsage::of_etcd,
                command,
                process: None,
            };
            members.push(member.start_with_log(logs)?);
        }
        Ok(members)
    }

    fn start_with_log(mut self, logs: &Path) -> Result<Self, String> {
        let path = logs.join(format!("{}.log", self.name));
        let describe = |error| format!("create {}: {error}", path.display());
        let log = File::create(&path).map_err(describe)?;
        self.command.stdout(log.try_clone().map_err(describe)?).stderr(log);
        self.restart()?;
        Ok(self)
    }

    /// Kills the process with SIGKILL, waits for its end, and starts a new one.
    pub(super) fn restart(&mut self) -> Result<(), String> {
        drop(self.process.take());
        self.process = Some(Process::start(&mut self.command)?);
        Ok(())
    }

    /// Sends the process a signal, and waits for its end.
    pub(super) async fn stop(&self, signal: Signal) -> Result<(), String> {
        let pid = self.pid().ok_or_else(|| format!("{} has exited", self.name))?;
        process::signal(pid, signal);
        until(async || self.pid().is_none()).await
    }

    /// Kills the process, and deletes its data directory.
    pub(super) fn wipe(&mut self) -> Result<(), String> {
        drop(self.process.take());
        fs::remove_dir_all(&self.data).map_err(|error| format!("{}: {error}", self.data.display()))
    }

    /// The argument that follows this flag on the command line.
    pub(super) fn flag(&self, name: &str) -> Result<&str, String> {
        let value = self.command.get_args().skip_while(|word| *word != name).nth(1);
        value.and_then(|value| value.to_str()).ok_or_else(|| format!("{} has no {name}", self.name))
    }

    /// Adds a flag to the command line of later starts.
    pub(super) fn add_flag(&mut self, flag: &str) {
        self.command.arg(flag);
    }

    /// Waits, without a time limit, until the member serves a linearizable read.
    pub(super) async fn wait_serving(&self) {
        etcd::wait_serving(self.port, PROBE_TIMEOUT).await;
    }

    pub(super) fn url(&self) -> String {
        url(self.port)
    }

    /// The id of the process, unless it has exited.
    pub(super) fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id).filter(|pid| process::is_running(*pid))
    }

    pub(super) fn disk_usage(&self) -> DiskUsage {
        (self.measure_disk)(&self.data)
    }
}

/// Runs `work`, but fails after `limit` or once a member exits, for which a client would wait.
pub(super) async fn supervise<T>(
    members: &[Member],
    limit: Duration,
    work: impl Future<Output = T>,
) -> Result<T, String> {
    let exit = async {
        loop {
            match members.iter().find(|member| member.pid().is_none()) {
                Some(member) => return member,
                None => sleep(EXIT_POLL_INTERVAL).await,
            }
        }
    };
    tokio::select! {
        output = work => Ok(output),
        member = exit => Err(format!("{} has exited", member.name)),
        () = sleep(limit) => Err(format!("timed out after {limit:?}")),
    }
}

/// The CPU time that the running members have used.
pub(super) fn cpu_time(members: &[Member]) -> Duration {
    members.iter().filter_map(|member| process::cpu_time(member.pid()?)).sum()
}

/// Waits until the members have ended their background work, or for two minutes.
pub(super) async fn wait_idle(members: &[Member]) {
    for _ in 0..IDLE_WAIT_SECONDS_MAX {
        let before = cpu_time(members);
        sleep(Duration::from_secs(1)).await;
        if cpu_time(members).saturating_sub(before) < IDLE_CPU_TIME {
            return;
        }
    }
    eprintln!("bench: the members are still busy after {IDLE_WAIT_SECONDS_MAX} s");
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}
