//! Supervisor: starts the nodes, watches them, stops them.
//!
//! A node may be our child, or a process that was found holding the node's
//! data directory: left over from an earlier run, or started by hand. Both are
//! watched and, at the end, stopped. None is ever restarted.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use disk::fault::OrFault;
use nix::sys::signal::Signal;
use tokio::signal::unix::SignalKind;

use crate::config::flags::FILE_VARIABLE;
use crate::config::setting;
use crate::dev::plan::{NodePlan, Plan, report_file};
use crate::dev::report::{self, NodeFacts};
use crate::dev::status::{self, Readiness, StatusClient};
use crate::dev::{port, process};
use crate::exit::{self, Exit, Failure};
use crate::output;
use crate::runtime::StopSignals;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
// How long a cluster that serves may lack a node before it counts as up anyway.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(15);
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
const LOG_TAIL_BYTES: u64 = 8 << 10;
const LOG_TAIL_LINES: usize = 8;

/// The nodes of a plan and their processes.
#[derive(Debug)]
pub struct Supervisor {
    plan: Plan,
    nodes: Vec<Node>,
    cluster_id: String,
}

#[derive(Debug)]
struct Node {
    plan: NodePlan,
    process: Process,
    facts: NodeFacts,
}

#[derive(Debug)]
enum Process {
    /// We started it.
    Child(Child),
    /// It holds the data directory; someone else started it.
    Adopted,
    /// There is none.
    None,
}

impl Supervisor {
    /// A supervisor that has not started or found any process yet.
    #[must_use]
    pub fn new(plan: Plan) -> Self {
        let idle = |plan| Node { plan, process: Process::None, facts: NodeFacts::default() };
        let nodes = plan.nodes.iter().cloned().map(idle);
        Self { nodes: nodes.collect(), plan, cluster_id: String::new() }
    }

    /// Starts whatever does not run, and supervises until a signal asks to stop.
    pub async fn run(mut self, timeout: Duration) -> Result<Exit, Failure> {
        let mut signals = StopSignals::listen(&[SignalKind::hangup()])?;
        self.start().await?;
        let up = tokio::select! {
            up = self.wait_until_up(timeout) => up,
            () = signals.recv() => {
                self.stop(&mut signals).await;
                return Ok(Exit::Success);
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

    async fn start(&mut self) -> Result<(), Failure> {
        let mut ports = Vec::new();
        for node in &mut self.nodes {
            match node.adopt() {
                Some(pid) => node.say(&format!("runs already, pid {pid}")),
                None => ports.extend([node.plan.https_port, node.plan.peer_port]),
            }
        }
        port::wait_until_free(&ports).await.map_err(|taken| {
            Failure::refused(format!("{taken}; choose others with --https-port and --peer-port"))
        })?;
        for node in self.nodes.iter_mut().filter(|node| !node.runs()) {
            let child = spawn(&node.plan)?;
            node.facts.pid = child.id();
            node.process = Process::Child(child);
            node.say(&format!("started, pid {}", node.facts.pid));
        }
        Ok(())
    }

    async fn wait_until_up(&mut self, timeout: Duration) -> Result<(), Failure> {
        let client = StatusClient::new(&self.plan.ca())?;
        let start = Instant::now();
        let mut serving_since = None;
        let mut said = String::new();
        loop {
            self.report_changes();
            let answers = client.ask(self.plan.nodes.iter().map(|node| node.https_port)).await;
            for (node, status) in self.nodes.iter_mut().zip(&answers) {
                if let Some(status) = status {
                    node.facts.node_id = status.node_id;
                    if !status.cluster_id.is_empty() {
                        self.cluster_id.clone_from(&status.cluster_id);
                    }
                }
            }
            let running: Vec<_> = self.nodes.iter().map(Node::runs).collect();
            let readiness = status::judge(self.plan.marker.groups, &running, &answers);
            if readiness.whole {
                output::progress(format_args!("up after {:.1?}", start.elapsed()));
                return Ok(());
            }
            serving_since = readiness.serving.then(|| serving_since.unwrap_or_else(Instant::now));
            if serving_since.is_some_and(|since| since.elapsed() > STRAGGLER_TIMEOUT) {
                output::warning(format_args!("the cluster serves, but {}", readiness.text));
                return Ok(());
            }
            self.give_up_if_hopeless(&readiness, &running, start.elapsed() > timeout)?;
            if readiness.text != said {
                output::progress(format_args!("waiting: {}", readiness.text));
                said = readiness.text;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn give_up_if_hopeless(
        &self,
        readiness: &Readiness,
        running: &[bool],
        late: bool,
    ) -> Result<(), Failure> {
        let alive = running.iter().filter(|runs| **runs).count();
        let all = running.len();
        let reason = if alive < api::majority::of(all) {
            format!("only {alive} of {all} nodes still run, a majority is needed")
        } else if alive < all && readiness.unfounded {
            format!("only {alive} of {all} nodes still run, a new cluster needs all of them")
        } else if late {
            format!("the cluster is not up in time: {}", readiness.text)
        } else {
            return Ok(());
        };
        let root = self.plan.root.display();
        let message = format!(
            "{reason}\nhint: the nodes' logs are {root}/node-*.log; --timeout gives them more \
             time, --fresh starts over"
        );
        Err(Failure::new(Exit::Unavailable, message))
    }

    fn announce(&self) -> Result<(), Failure> {
        let facts = self.facts();
        output::data(report::table(&self.plan, &facts));
        output::data(format_args!("\nTry it:\n  {}", report::curl(&self.plan)));
        output::data(format_args!("  {}", report::rdbctl(&self.plan)));
        output::data("\nCtrl-C stops the cluster; its data stays.");
        report::write(&self.plan, &self.cluster_id, &facts)
    }

    async fn watch(&mut self, signals: &mut StopSignals) {
        loop {
            tokio::select! {
                () = signals.recv() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
            if self.report_changes()
                && let Err(error) = report::write(&self.plan, &self.cluster_id, &self.facts())
            {
                output::warning(error);
            }
        }
    }

    /// Stops whatever runs, whoever started it and even if it was started just
    /// now. After ten seconds, or on a second signal, nodes are killed.
    async fn stop(&mut self, signals: &mut StopSignals) {
        output::progress("stopping the nodes");
        let start = Instant::now();
        let mut impatient = false;
        let (mut asked, mut killed) = (BTreeSet::new(), BTreeSet::new());
        let mut idle_polls = 0;
        // Twice, so that a node in the middle of its start is seen too.
        while idle_polls < 2 {
            idle_polls += 1;
            impatient |= start.elapsed() > STOP_TIMEOUT;
            for node in &mut self.nodes {
                if let Some(Some(status)) = node.reap()
                    && !status.success()
                {
                    node.say(&format!("pid {} ended: {}", node.facts.pid, describe(Some(status))));
                }
                if !node.runs() && node.adopt().is_none() {
                    continue;
                }
                idle_polls = 0;
                let (name, pid) = (&node.plan.name, node.facts.pid);
                if asked.insert(pid) {
                    process::send(pid, Signal::SIGTERM);
                }
                if impatient && killed.insert(pid) {
                    output::warning(format_args!("{name} (pid {pid}) did not stop: killed"));
                    process::send(pid, Signal::SIGKILL);
                }
            }
            if start.elapsed() > STOP_TIMEOUT + KILL_TIMEOUT {
                output::warning("gave up on nodes that cannot be killed");
                return;
            }
            tokio::select! {
                () = signals.recv() => impatient = true,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Reports the nodes that died or came back, and returns whether there were any.
    fn report_changes(&mut self) -> bool {
        let mut changed = false;
        for node in &mut self.nodes {
            if let Some(status) = node.reap() {
                node.say(&format!("pid {} died: {}", node.facts.pid, describe(status)));
                for line in log_tail(&node.plan.log) {
                    output::progress(format_args!("  | {line}"));
                }
                let words: Vec<_> = node.plan.command.iter().map(|it| report::quoted(it)).collect();
                output::progress(format_args!("  start it again: {}", words.join(" ")));
                changed = true;
            }
            if !node.runs()
                && let Some(pid) = node.adopt()
            {
                node.say(&format!("is back, pid {pid}"));
                changed = true;
            }
        }
        changed
    }

    fn facts(&self) -> Vec<NodeFacts> {
        self.nodes.iter().map(|node| node.facts).collect()
    }
}

impl Node {
    fn runs(&self) -> bool {
        !matches!(self.process, Process::None)
    }

    /// `Some` if the process ended since the last call; with its status if it was our child.
    fn reap(&mut self) -> Option<Option<ExitStatus>> {
        let status = match &mut self.process {
            Process::Child(child) => Some(child.try_wait().ok().flatten()?),
            Process::Adopted if process::holder(&self.plan.data) != Some(self.facts.pid) => None,
            Process::Adopted | Process::None => return None,
        };
        self.process = Process::None;
        Some(status)
    }

    /// Adopts the process that holds the data directory, if there is one, and returns its pid.
    fn adopt(&mut self) -> Option<u32> {
        self.facts.pid = process::holder(&self.plan.data)?;
        self.process = Process::Adopted;
        Some(self.facts.pid)
    }

    fn say(&self, what: &str) {
        output::progress(format_args!("{}: {what}", self.plan.name));
    }
}

/// Starts a node in its own process group, so that Ctrl-C reaches only us. Its
/// file decides, not our environment.
fn spawn(plan: &NodePlan) -> Result<Child, Failure> {
    let log = File::options()
        .append(true)
        .create(true)
        .open(&plan.log)
        .or_fault("open log file", &plan.log)?;
    let errors = log.try_clone().or_fault("open log file", &plan.log)?;
    let (program, args) = plan.command.split_first().expect("a command has a program");
    let mut command = Command::new(program);
    command.args(args).stdin(Stdio::null()).stdout(log).stderr(errors).process_group(0);
    command.env_remove(FILE_VARIABLE);
    for setting in setting::ALL {
        command.env_remove(setting.variable());
    }
    command.spawn().map_err(Failure::cannot("start a node"))
}

fn describe(status: Option<ExitStatus>) -> String {
    let Some(status) = status else { return "not our child, status unknown".to_owned() };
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
            "exit status: 22 (refused: data directory in use, of another node or damaged)"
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
