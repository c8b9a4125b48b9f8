//! Controls one node of a test cluster: start, kill, pause, wipe and inspect.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde::Deserialize;

use api::status::Status;

use crate::binary;
use crate::client::{Client, Protocol, parse_status};
use crate::command;
use crate::deadline::{until, until_blocking};
use crate::process;
use crate::response::Reply;

const KILL_MAX: Duration = Duration::from_secs(60);
const STOP_MAX: Duration = Duration::from_secs(60);

/// The file that lets a start skip the check of the states.
pub const LAST_CHECK_FILE: &str = "clean-stop";

/// One node of a cluster, running or not.
#[derive(Debug)]
pub struct Node {
    /// The node's index in dev.json.
    pub index: usize,
    /// Its name.
    pub name: String,
    /// The node's id in dev.json, or 0 if it is not listed. [`wait_id`](Self::wait_id) queries the
    /// node.
    pub node_id: u64,
    /// Where nodes reach it.
    pub peer: String,
    /// Its data directory.
    pub data: PathBuf,
    /// The command line that starts the node.
    pub command: Vec<String>,
    /// An HTTP/2 client for the node.
    pub client: Client,
    /// An HTTP/1.1 client for the node.
    pub client_http1: Client,
    log: PathBuf,
    // The process, if we started it and not `rdb dev`.
    child: Mutex<Option<Child>>,
}

/// What dev.json says of a node.
#[derive(Clone, Debug, Deserialize)]
pub struct Described {
    /// Its name.
    pub name: String,
    /// Its id in the cluster.
    pub node_id: u64,
    /// The process that `rdb dev` started.
    pub pid: u32,
    /// Where clients reach it.
    pub https: String,
    /// Where nodes reach it.
    pub peer: String,
    /// Its data directory.
    pub data: PathBuf,
    /// The command line that starts the node.
    pub command: Vec<String>,
}

/// How a run that was expected to fail ended.
#[derive(Clone, Debug)]
pub struct Ended {
    /// Its exit code; `None` if a signal ended it.
    pub code: Option<i32>,
    /// What it printed.
    pub output: String,
}

impl Node {
    /// A handle for the described node, which need not be running. Its output goes to `log`.
    pub fn new(index: usize, described: &Described, ca: &Path, log: PathBuf) -> Self {
        Self {
            index,
            name: described.name.clone(),
            node_id: described.node_id,
            peer: described.peer.clone(),
            data: described.data.clone(),
            command: described.command.clone(),
            client: Client::new(&described.https, ca, Protocol::Http2),
            client_http1: Client::new(&described.https, ca, Protocol::Http1),
            log,
            child: Mutex::new(None),
        }
    }

    /// The running process that holds the data directory.
    pub fn pid(&self) -> Option<u32> {
        let pid = fs::read_to_string(self.data.join("lock")).ok()?.trim().parse().ok()?;
        (process::is_running(pid) && process::is_of(pid, self.data.parent()?)).then_some(pid)
    }

    /// Whether it runs.
    pub fn is_running(&self) -> bool {
        self.pid().is_some()
    }

    /// Kills the node with SIGKILL.
    pub fn kill(&self) {
        let pid = self.running();
        process::signal(pid, Signal::SIGKILL);
        self.until_gone(pid, KILL_MAX);
    }

    /// Sends SIGTERM, waits for the node to exit, and returns how long that took.
    pub fn terminate(&self) -> Duration {
        let (pid, start) = (self.running(), Instant::now());
        process::signal(pid, Signal::SIGTERM);
        self.until_gone(pid, STOP_MAX);
        start.elapsed()
    }

    /// Pauses the node with SIGSTOP until [`resume`](Self::resume).
    pub fn pause(&self) {
        let pid = self.running();
        process::signal(pid, Signal::SIGSTOP);
        until_blocking("pause", KILL_MAX, || {
            process::is_paused(pid).then_some(()).ok_or_else(|| "it runs".to_owned())
        });
    }

    /// Resumes a paused node.
    pub fn resume(&self) {
        process::signal(self.running(), Signal::SIGCONT);
    }

    /// Copies the data directory of the running node atomically, as a disk snapshot would.
    pub fn take_image(&self, to: &Path) {
        let pid = self.running();
        self.pause();
        until_blocking("the pause of all threads", KILL_MAX, || {
            process::is_fully_paused(pid).then_some(()).ok_or_else(|| "a thread runs".to_owned())
        });

        copy_directory(&self.data, to).expect("copy the data directory of a paused node");
        self.resume();
    }

    /// Makes the next start verify all data, as a reboot does. The node must be stopped.
    pub fn forget_last_check(&self) {
        let _absent = fs::remove_file(self.data.join(LAST_CHECK_FILE));
    }

    /// Starts it as dev.json says, and does not wait for it.
    pub fn start(&self) {
        self.start_through(&[]);
    }

    /// Starts the node through a wrapper that executes it in the same process, such as `env`.
    pub fn start_through(&self, front: &[String]) {
        assert!(!self.is_running(), "{} runs already", self.name);
        let log = File::options().create(true).append(true).open(&self.log);
        let log = log.unwrap_or_else(|error| panic!("open {}: {error}", self.log.display()));
        let errors = log.try_clone().expect("a second handle on the log");
        let command = [front, self.command.as_slice()].concat();
        let started = as_command(&command).stdout(log).stderr(errors).spawn();
        let child = started.unwrap_or_else(|error| panic!("start {}: {error}", self.name));
        let before = self.slot().replace(child);
        assert!(before.is_none(), "{} was never waited for", self.name);
    }

    /// Runs it, with more arguments, and expects that it ends by itself within `limit`.
    pub async fn run_to_end(&self, args: &[&str], limit: Duration) -> Ended {
        let command = as_command(&self.command)
            .args(args)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let child = command.unwrap_or_else(|error| panic!("start {}: {error}", self.name));
        let pid = child.id();
        let mut waits = tokio::task::spawn_blocking(move || child.wait_with_output());
        let (late, ended) = match tokio::time::timeout(limit, &mut waits).await {
            Ok(ended) => (false, ended),
            Err(_elapsed) => {
                process::signal(pid, Signal::SIGKILL);
                (true, waits.await)
            }
        };
        let ended = ended.expect("waiting does not panic").expect("a child can be waited for");
        let text = [ended.stdout, ended.stderr].concat();
        let output = String::from_utf8_lossy(&text).into_owned();
        assert!(!late, "{} still runs after {limit:?}; it printed:\n{output}", self.name);
        Ended { code: ended.status.code(), output }
    }

    /// Runs `rdb rebuild-state`, so that the group's state is fetched from another node. The node
    /// must be stopped.
    pub fn rebuild_state(&self, gid: u32) -> Output {
        let settings = self.command.get(2..).unwrap_or_default();
        let mut rebuild = binary::command();
        rebuild.arg("rebuild-state").args(settings).args(["--group", &gid.to_string()]);
        rebuild.output().expect("start rdb rebuild-state")
    }

    /// The process we started, from the moment it exists until its end was seen.
    pub fn started(&self) -> Option<u32> {
        self.slot().as_ref().map(Child::id)
    }

    /// How the process we started ended, if it has.
    pub fn ended(&self) -> Option<ExitStatus> {
        let mut slot = self.slot();
        let status = slot.as_mut()?.try_wait().ok().flatten();
        if status.is_some() {
            *slot = None;
        }
        status
    }

    /// Starts it and waits until it takes requests; returns how long that took.
    pub async fn start_ready(&self, limit: Duration) -> Duration {
        let start = Instant::now();
        self.start();
        self.wait_ready(limit).await;
        start.elapsed()
    }

    /// Waits until it takes requests.
    pub async fn wait_ready(&self, limit: Duration) {
        until(&format!("readiness of {}", self.name), limit, async || {
            if let Some(status) = self.ended() {
                eprintln!(
                    "{} ended with {status}; its log ends with:\n{}",
                    self.name,
                    self.log_tail()
                );
            }
            let response = self.client.page("/readyz?verbose").await.map_err(|none| none.why)?;
            if response.status == 200 { Ok(()) } else { Err(response.text()) }
        })
        .await;
    }

    /// Waits until it has an id, and returns it.
    pub async fn wait_id(&self, limit: Duration) -> u64 {
        until(&format!("an id for {}", self.name), limit, async || {
            let status = self.status().await?;
            if status.node_id == 0 { Err(format!("{status:?}")) } else { Ok(status.node_id) }
        })
        .await
    }

    /// Waits until it says that it is not ready, with all these words.
    pub async fn wait_reason(&self, words: &[&str], limit: Duration) {
        until(&format!("{words:?} in the reason of {}", self.name), limit, async || {
            let response = self.client.page("/readyz?verbose").await.map_err(|none| none.why)?;
            let says = words.iter().all(|word| response.text().contains(word));
            if response.status == 503 && says { Ok(()) } else { Err(response.text()) }
        })
        .await;
    }

    /// Empties its data directory. It must not run.
    pub fn wipe(&self) {
        assert!(!self.is_running(), "{} runs", self.name);
        fs::remove_dir_all(&self.data).expect("remove the data directory of a stopped node");
        fs::create_dir(&self.data).expect("make an empty one");
    }

    /// Sends it a command.
    pub async fn send(&self, command: &command::Command) -> Reply {
        self.client.send(command).await
    }

    /// Polls the node's status, and gives up soon. [`Client::status`] waits for a slow node.
    pub async fn status(&self) -> Result<Status, String> {
        parse_status(self.client.poll("/v1/status").await)
    }

    /// The folder of the node's log store.
    pub fn replication(&self) -> PathBuf {
        self.data.join("replication")
    }

    /// The folder of one group's state.
    pub fn state(&self, gid: u32) -> PathBuf {
        self.data.join("state").join(gid.to_string())
    }

    /// The whole snapshots of one group.
    pub fn snapshots(&self, gid: u32) -> Vec<PathBuf> {
        let Ok(entries) = fs::read_dir(self.state(gid)) else { return Vec::new() };
        let is_snapshot = |path: &PathBuf| {
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
            name.is_some_and(|name| name.starts_with("state_") && name.ends_with(".gz"))
        };
        entries.flatten().map(|entry| entry.path()).filter(is_snapshot).collect()
    }

    /// Bytes of memory it holds.
    pub fn resident_bytes(&self) -> u64 {
        process::resident_bytes(self.running()).unwrap_or_default()
    }

    /// The node's output from all its runs.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Returns the first line of its log that reports a difference between replicas, if any.
    pub fn reported_divergence(&self) -> Option<String> {
        let is_report = |line: &&str| line.contains("replicas differ") || line.contains("diverged");
        self.log().lines().find(is_report).map(str::to_owned)
    }

    /// The last lines of the node's output.
    pub(crate) fn log_tail(&self) -> String {
        const LINES: usize = 5;
        let log = self.log();
        let skipped = log.lines().count().saturating_sub(LINES);
        log.split_inclusive('\n').skip(skipped).collect()
    }

    fn running(&self) -> u32 {
        self.pid().unwrap_or_else(|| panic!("{} does not run", self.name))
    }

    fn until_gone(&self, pid: u32, limit: Duration) {
        until_blocking(&format!("the end of {}", self.name), limit, || {
            self.ended();
            if process::is_running(pid) { Err(format!("process {pid} runs")) } else { Ok(()) }
        });
        // Reap the process if the test started it. Otherwise it is a child of `rdb dev`.
        if let Some(mut child) = self.slot().take() {
            let _ended = child.wait();
        }
    }

    fn slot(&self) -> std::sync::MutexGuard<'_, Option<Child>> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn as_command(words: &[String]) -> Command {
    let (program, args) = words.split_first().expect("dev.json names a command");
    let mut command = binary::quiet(Command::new(program));
    command.args(args).stdin(Stdio::null());
    command
}

/// Copies the data directory of a stopped node.
pub fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
