//! Starts, watches and stops the nodes of a dev cluster.
//!
//! A node is either a child process, or an adopted process that was found holding the node's data
//! directory: one left over from an earlier run, or started by hand. The supervisor watches both
//! kinds and stops them on exit, but never restarts one. It neither starts nor lists a removed
//! node, but still watches it, because the user may wipe it and start it again.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use disk::fault::OrFault;
use nix::sys::signal::Signal;

use crate::config::flags::FILE_VARIABLE;
use crate::config::setting;
use crate::dev::marker::Marker;
use crate::dev::plan::{NodePlan, Plan, report_file};
use crate::dev::report::{self, NodeReport, Report};
use crate::dev::roster::Roster;
use crate::dev::status::{self, Readiness, StatusClient};
use crate::dev::{etcd, port, process, settings};
use crate::exit::{self, Exit, Failure};
use crate::output;
use crate::restore;
use crate::signals::StopSignals;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
// How long to wait for the remaining nodes once the cluster is serving. It then counts as up.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(15);
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
const LOG_TAIL_BYTES: u64 = 8 << 10;
const LOG_TAIL_LINES: usize = 8;

/// The arguments for `rdb restore`, other than the node's configuration.
type RestoreRequest<'a> = &'a [OsString];

/// Owns the processes of the nodes in a plan.
#[derive(Debug)]
pub struct Supervisor {
    plan: Plan,
    roster: Roster,
    nodes: Vec<Node>,
    cluster_id: String,
}

#[derive(Debug)]
struct Node {
    plan: NodePlan,
    process: Process,
    /// The pid of the node's current or most recent process.
    pid: u32,
    /// The current or most recent node id, or 0 if none has been assigned yet.
    id: u64,
}

#[derive(Debug)]
enum Process {
    /// A process that this supervisor started.
    Child(Child),
    /// A process that holds the data directory, but was started elsewhere.
    Adopted,
    /// The node is not running.
    None,
}

impl Supervisor {
    /// Creates a supervisor that has not started or adopted any process yet.
    pub fn new(plan: Plan, roster: Roster) -> Self {
        let nodes = plan.nodes.iter().cloned().map(Node::idle);
        Self { nodes: nodes.collect(), plan, roster, cluster_id: String::new() }
    }

    /// Starts the nodes that are not running, and supervises all nodes until a stop signal arrives.
    /// `is_new` means that no node of this cluster has ever run.
    pub async fn run(
        mut self,
        is_new: bool,
        mut restore: Option<RestoreRequest<'_>>,
        timeout: Duration,
    ) -> Result<Exit, Failure> {
        let mut signals = StopSignals::listen();
        self.adopt_and_check_ports().await?;

        let up = async {
            self.start(is_new, restore)?;
            if restore.is_some() {
                self.finish_restore().await?;
                restore = None;
            }
            self.wait_until_up(timeout).await
        };
        let up = tokio::select! {
            up = up => up,
            () = signals.recv() => {
                self.stop(&mut signals).await;
                let unfinished = Failure::new(Exit::Interrupted, restore::UNFINISHED);
                return if restore.is_some() { Err(unfinished) } else { Ok(Exit::Success) };
            }
        };
        if let Err(error) = up.and_then(|()| self.announce()) {
            self.stop(&mut signals).await;
            return Err(error);
        }

        self.watch(&mut signals).await;
        self.stop(&mut signals).await;
        disk::file::remove_if_present(&report_file(&self.plan.root))?;
        Ok(Exit::Success)
    }

    async fn adopt_and_check_ports(&mut self) -> Result<(), Failure> {
        let mut ports = Vec::new();
        for node in &mut self.nodes {
            match node.adopt() {
                Some(pid) => node.print(&format!("already running, pid {pid}")),
                None if self.roster.is_removed(&node.plan.name) => {}
                None => ports.extend(node.plan.ports()),
            }
        }
        port::wait_until_free(&ports).await.map_err(|taken| {
            Failure::refused(format!(
                "{taken}; choose other ports with --https-port and --peer-port"
            ))
        })
    }

    /// Starts the nodes that are not running. The first one restores the backup, if there is one.
    fn start(
        &mut self,
        is_new: bool,
        mut restore: Option<RestoreRequest<'_>>,
    ) -> Result<(), Failure> {
        let delay = setting::CLUSTER_FOUNDING_DELAY.name();
        let bootstraps = is_new && !self.plan.marker.set.iter().any(|set| set.starts_with(&delay));
        for node in &mut self.nodes {
            if !node.is_running() && !self.roster.is_removed(&node.plan.name) {
                node.start(bootstraps, restore.take())?;
            }
        }
        Ok(())
    }

    /// Waits until the first node has restored the backup, then restarts it as a normal node.
    async fn finish_restore(&mut self) -> Result<(), Failure> {
        let Some((first, others)) = self.nodes.split_first_mut() else { return Ok(()) };
        let status = loop {
            if let Some(status) = first.reap() {
                break status;
            }
            if !matches!(first.process, Process::Child(_))
                || others.iter_mut().any(|node| node.reap().is_some())
            {
                break None;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };

        if status.is_some_and(|status| status.success()) {
            return first.start(false, None);
        }

        let code = status.and_then(|status| status.code());
        let exit = code.and_then(exit::find).map_or(Exit::Failure, |(exit, _)| exit);
        let root = self.plan.root.display();
        let hint =
            format!("see the logs in {root}/node-*.log; use --fresh to wipe an earlier cluster");
        Err(Failure::new(exit, format!("failed to restore the backup\nhint: {hint}")))
    }

    async fn wait_until_up(&mut self, timeout: Duration) -> Result<(), Failure> {
        let client = StatusClient::new(&self.plan.ca())?;
        let start = Instant::now();
        let mut serving_since = None;
        let mut progress = output::progress_lines();

        loop {
            self.report_changes();
            let polled_at = Instant::now();
            let responses = client.query(self.present().map(|node| node.plan.https_port)).await;
            if let Some(status) =
                responses.iter().flatten().rfind(|status| !status.cluster_id.is_empty())
            {
                self.cluster_id.clone_from(&status.cluster_id);
            }

            let running: Vec<_> = self.present().map(Node::is_running).collect();
            let readiness = status::assess(&running, &responses);
            if readiness.all_ready {
                output::progress(format_args!("cluster is up after {:.1?}", start.elapsed()));
                return Ok(());
            }
            serving_since = readiness.serving.then(|| serving_since.unwrap_or_else(Instant::now));
            if serving_since.is_some_and(|since| since.elapsed() > STRAGGLER_TIMEOUT) {
                output::warning(format_args!("the cluster is only partly up: {}", readiness.text));
                return Ok(());
            }

            self.check_startup(&readiness, &running, start.elapsed() > timeout)?;
            progress.update(&format!("waiting: {}", readiness.text));
            // Many nodes on few cores need most of the CPU time for their elections.
            tokio::time::sleep(POLL_INTERVAL.max(3 * polled_at.elapsed())).await;
        }
    }

    fn check_startup(
        &self,
        readiness: &Readiness,
        running: &[bool],
        timed_out: bool,
    ) -> Result<(), Failure> {
        let alive = running.iter().filter(|runs| **runs).count();
        let all = running.len();
        let reason = if alive < api::majority::size(all) {
            format!("only {alive} of {all} nodes are still running, but a majority is needed")
        } else if alive < all && readiness.no_cluster {
            format!("only {alive} of {all} nodes are still running, but bootstrapping needs all")
        } else if timed_out {
            format!("timed out waiting for the cluster: {}", readiness.text)
        } else {
            return Ok(());
        };

        let root = self.plan.root.display();
        let message = format!(
            "{reason}\nhint: see the logs in {root}/node-*.log; use --timeout to wait longer, or \
             --fresh to start over"
        );
        Err(Failure::new(Exit::Unavailable, message))
    }

    fn announce(&mut self) -> Result<(), Failure> {
        self.report_changes();
        let report = self.report();
        output::data(report::table(&report));
        output::data(format_args!("\n{}", report::commands(&self.plan.root, &report)));
        output::data(format_args!("\n{}", report::console(&report)));
        etcd::announce(&self.plan, &report);
        if cli::optimization::IS_OFF {
            output::data(format_args!("\n{}", cli::optimization::note("rdb")));
        }
        output::data("\nPress Ctrl-C to stop the cluster. Its data is kept for the next run.");
        report::write(&self.plan.root, &report)
    }

    async fn watch(&mut self, signals: &mut StopSignals) {
        let mut written = self.report();
        loop {
            tokio::select! {
                () = signals.recv() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
            self.report_changes();
            self.start_added();
            let report = self.report();
            if report != written {
                report::write(&self.plan.root, &report).unwrap_or_else(output::warning);
                written = report;
            }
        }
    }

    /// Starts the nodes that `rdb dev add-node` has recorded since the last call.
    fn start_added(&mut self) {
        let Ok(Some(marker)) = Marker::load(&self.plan.root) else { return };
        for added in marker.added.into_iter().skip(self.plan.marker.added.len()) {
            let mut node = Node::idle(self.plan.add(added).clone());
            settings::create(&self.plan, &self.roster, &node.plan)
                .and_then(|()| settings::update_seeds(&self.plan, &self.roster))
                .and_then(|()| node.start(false, None))
                .unwrap_or_else(|failure| node.print(&failure.to_string()));
            self.nodes.push(node);
        }
    }

    /// Stops all running nodes, including adopted ones and those that have only just started.
    /// After ten seconds, or on a second signal, the remaining nodes are killed.
    async fn stop(&mut self, signals: &mut StopSignals) {
        output::progress("stopping the nodes");
        let start = Instant::now();
        let mut force = false;
        let mut terminated = BTreeSet::new();
        let mut killed = BTreeSet::new();
        let mut idle_polls = 0;

        // Require two idle polls in a row, so that a node that is still starting is not missed.
        while idle_polls < 2 {
            idle_polls += 1;
            force |= start.elapsed() > STOP_TIMEOUT;
            for node in &mut self.nodes {
                if let Some(Some(status)) = node.reap()
                    && !status.success()
                    && status.code() != Some(Exit::Removed.code().into())
                {
                    node.print(&format!("pid {} exited: {}", node.pid, describe(Some(status))));
                }
                if !node.is_running() && node.adopt().is_none() {
                    continue;
                }

                idle_polls = 0;
                let name = &node.plan.name;
                let pid = node.pid;
                if terminated.insert(pid) {
                    process::send(pid, Signal::SIGTERM);
                }
                if force && killed.insert(pid) {
                    output::warning(format_args!("{name} (pid {pid}) did not stop; killing it"));
                    process::send(pid, Signal::SIGKILL);
                }
            }

            if start.elapsed() > STOP_TIMEOUT + KILL_TIMEOUT {
                output::warning("some nodes are still running after SIGKILL; giving up");
                return;
            }
            tokio::select! {
                () = signals.recv() => force = true,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Reports the nodes that died, came back or were removed.
    fn report_changes(&mut self) {
        // Reap before reading the roster: a removed node records its removal before it exits.
        let ends: Vec<_> = self.nodes.iter_mut().map(Node::reap).collect();
        let before = self.roster.seeds(&self.plan);
        self.roster.refresh(&self.plan);
        if self.roster.seeds(&self.plan) != before {
            settings::update_seeds(&self.plan, &self.roster).unwrap_or_else(output::warning);
        }

        for (node, end) in self.nodes.iter_mut().zip(ends) {
            let name = &node.plan.name;
            node.id = self.roster.id(name).unwrap_or(node.id);
            let removed = self.roster.is_removed(name);
            if removed && before.contains_key(name) {
                node.print(&format!("was removed; you can delete {}", node.plan.data.display()));
            }

            match end {
                Some(end) if removed => {
                    node.print(&format!("pid {} exited: {}", node.pid, describe(end)));
                }
                Some(end) => node.report_death(end),
                None => {}
            }

            if !node.is_running()
                && let Some(pid) = node.adopt()
            {
                node.print(&format!("is back, pid {pid}"));
            }
        }
    }

    fn present(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| !self.roster.is_removed(&node.plan.name))
    }

    fn report(&self) -> Report {
        let nodes = self.present().map(|node| NodeReport::new(&node.plan, node.id, node.pid));
        Report::new(&self.plan, &self.cluster_id, nodes.collect())
    }
}

impl Node {
    fn idle(plan: NodePlan) -> Self {
        Self { plan, process: Process::None, pid: 0, id: 0 }
    }

    fn start(
        &mut self,
        bootstraps: bool,
        restore: Option<RestoreRequest<'_>>,
    ) -> Result<(), Failure> {
        let child = spawn(&self.plan, bootstraps, restore)?;
        self.pid = child.id();
        self.process = Process::Child(child);
        self.print(&format!("started, pid {}", self.pid));
        Ok(())
    }

    fn report_death(&self, status: Option<ExitStatus>) {
        self.print(&format!("pid {} died: {}", self.pid, describe(status)));
        for line in log_tail(&self.plan.log) {
            output::progress(format_args!("  | {line}"));
        }
        let command = report::command_line(&self.plan.command);
        output::progress(format_args!("  to restart it, run: {command}"));
    }

    fn is_running(&self) -> bool {
        !matches!(self.process, Process::None)
    }

    /// Returns `Some` if the process has exited since the last call. The exit status inside is only
    /// known for a child process.
    fn reap(&mut self) -> Option<Option<ExitStatus>> {
        let status = match &mut self.process {
            Process::Child(child) => Some(child.try_wait().ok().flatten()?),
            Process::Adopted if process::holder(&self.plan.data) != Some(self.pid) => None,
            Process::Adopted | Process::None => return None,
        };
        self.process = Process::None;
        Some(status)
    }

    /// Adopts the process that holds the data directory, if there is one, and returns its pid.
    fn adopt(&mut self) -> Option<u32> {
        self.pid = process::holder(&self.plan.data)?;
        self.process = Process::Adopted;
        Some(self.pid)
    }

    fn print(&self, what: &str) {
        output::progress(format_args!("{}: {what}", self.plan.name));
    }
}

/// Starts a node in its own process group, so that Ctrl-C reaches only the supervisor. Settings are
/// removed from the node's environment, so that they do not override its configuration file.
fn spawn(
    plan: &NodePlan,
    bootstraps: bool,
    restore: Option<RestoreRequest<'_>>,
) -> Result<Child, Failure> {
    let log = File::options()
        .append(true)
        .create(true)
        .open(&plan.log)
        .or_fault("open log file", &plan.log)?;
    let errors = log.try_clone().or_fault("open log file", &plan.log)?;

    let (program, args) = plan.command.split_first().expect("a command has a program");
    let mut command = Command::new(program);
    match restore {
        // A restore inherits stdout and stderr, so that the user sees its progress and its token.
        Some(arguments) => command
            .args(["restore", "--log-level", "error", "--config"])
            .arg(&plan.config)
            .args(arguments),
        None => command.args(args).stdout(log).stderr(errors),
    };
    command.stdin(Stdio::null()).process_group(0);

    command.env_remove(FILE_VARIABLE);
    for setting in setting::ALL {
        command.env_remove(setting.variable());
    }
    if bootstraps {
        // A new cluster has no existing member to wait for. The delay is overridden here and not
        // in the file, because later starts must wait.
        command.env(setting::CLUSTER_FOUNDING_DELAY.variable(), "0s");
    }

    command.spawn().map_err(Failure::cannot("start a node"))
}

fn describe(status: Option<ExitStatus>) -> String {
    let Some(status) = status else { return "status unknown (not a child process)".to_owned() };
    match status.code().and_then(exit::find) {
        Some((_, meaning)) => format!("{status} ({meaning})"),
        None => status.to_string(),
    }
}

fn log_tail(path: &Path) -> Vec<String> {
    let tail = || {
        let mut file = File::open(path)?;
        let length = fs::metadata(path)?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL_BYTES)))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        std::io::Result::Ok(String::from_utf8_lossy(&bytes).into_owned())
    };
    let text = tail().unwrap_or_default();
    let lines: Vec<_> = text.lines().collect();
    let skipped = lines.len().saturating_sub(LOG_TAIL_LINES);
    lines.into_iter().skip(skipped).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn an_end_is_described_by_its_meaning() {
        assert_eq!(
            describe(Some(ExitStatus::from_raw(22 << 8))),
            "exit status: 22 (refused: data directory is in use, is damaged or belongs to another \
             node)"
        );
        assert_eq!(describe(Some(ExitStatus::from_raw(9))), "signal: 9 (SIGKILL)");
    }

    #[test]
    fn the_tail_of_a_log_is_its_last_lines() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        assert_eq!(log_tail(&log), Vec::<String>::new());
        let lines: Vec<_> = (0..5_000).map(|n| n.to_string()).collect();
        fs::write(&log, lines.join("\n")).unwrap();
        let tail = log_tail(&log);
        assert_eq!(tail.len(), LOG_TAIL_LINES);
        assert_eq!(tail.last().map(String::as_str), Some("4999"));
    }
}
