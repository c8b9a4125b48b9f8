//! Starts and stops one node's process, and tracks which exits are expected.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::process::ExitStatusExt;
use std::path::{self, Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use oracle::{Exit, Line};
use parking_lot::Mutex;
use tests::{Node, process};
use tokio::time::sleep;

use crate::context::Context;
use crate::sandbox::{self, Sandbox};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How a process exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitKind {
    /// By a signal.
    Signal(Signal),
    /// With an exit code.
    Code(i32),
}

/// The process hit its crash point.
pub const ABORTED: ExitKind = ExitKind::Signal(Signal::SIGABRT);
/// The disk failed.
pub const STORAGE_FAULT: ExitKind = ExitKind::Code(20);
/// The node rejected its data directory.
pub const REFUSED: ExitKind = ExitKind::Code(22);
/// The node was removed from its cluster.
pub const REMOVED: ExitKind = ExitKind::Code(23);

/// One node's process. Dropping it kills the process.
#[derive(Debug)]
pub struct Member {
    /// The node's index.
    pub n: usize,
    /// The node.
    pub node: Node,
    /// The mount point of the node's file system.
    pub disk: PathBuf,
    context: Arc<Context>,
    /// The exits that are currently expected.
    explained: Mutex<Vec<ExitKind>>,
    /// Extra environment variables for the next start.
    environment: Mutex<Vec<String>>,
    /// How the process last exited.
    ended: Mutex<Option<ExitKind>>,
    /// Until the first wipe, an empty directory means that the cluster is new.
    was_wiped: AtomicBool,
}

impl Member {
    /// Creates a member without starting it.
    pub fn new(n: usize, node: Node, root: &Path, context: Arc<Context>) -> Self {
        let (explained, environment, ended, was_wiped) = Default::default();
        Self {
            n,
            node,
            disk: sandbox::disk(root, n),
            context,
            explained,
            environment,
            ended,
            was_wiped,
        }
    }

    /// Starts the node unless it is running.
    pub fn start(&self, sandbox: &Sandbox) {
        self.start_through(sandbox, &[]);
    }

    /// Starts the node through the wrapper command `before`, unless it is running.
    pub fn start_through(&self, sandbox: &Sandbox, before: &[String]) {
        if self.is_running() {
            return;
        }
        let mut wrapper = sandbox.wrapper(self.n);
        if let Some(servers) = sandbox.name_servers() {
            wrapper.extend(servers.resolver.wrapper());
        }
        wrapper.extend_from_slice(before);
        let mut environment = self.environment.lock().clone();
        // Clients are in another namespace, and most plans have no auth.
        environment.push("RDB_NODE_OPEN_ACCESS=true".to_owned());
        if !self.was_wiped.load(Ordering::Relaxed) {
            environment.push("RDB_CLUSTER_FOUNDING_DELAY=0s".to_owned());
        }
        wrapper.push("env".to_owned());
        wrapper.extend(environment);
        self.node.start_through(&wrapper);
        if let Some(pid) = self.pid() {
            sandbox.adopt(self.n, pid);
        }
    }

    /// Sets the `rdb` for subsequent starts. The node's command names a link to it.
    ///
    /// # Errors
    ///
    /// If the link cannot be made.
    pub fn set_program(&self, program: &Path) -> Result<(), String> {
        let link = self.node.command.first().expect("a command begins with its program");
        let _missing_at_first = fs::remove_file(link);
        let linked = path::absolute(program).and_then(|program| symlink(program, link));
        linked.map_err(|error| format!("{link}: {error}"))
    }

    /// Sets the extra environment variables for subsequent starts.
    pub fn set_environment(&self, variables: Vec<String>) {
        *self.environment.lock() = variables;
    }

    /// Whether the node is running. Records its exit if it has exited since the last call.
    pub fn is_running(&self) -> bool {
        let mut explained = self.explained.lock();
        if let Some(status) = self.node.ended() {
            let how = ending(status);
            let exit = Exit {
                node: self.node.name.clone(),
                at_ns: self.context.now_ns(),
                how: status.to_string(),
                explained: how.is_some_and(|how| explained.contains(&how)),
            };
            self.context.recorder.note(Line::Exit(exit));
            explained.clear();
            *self.ended.lock() = how;
        }
        self.pid().is_some()
    }

    /// Whether the node is down and last exited as `how`.
    pub fn has_ended(&self, how: ExitKind) -> bool {
        !self.is_running() && *self.ended.lock() == Some(how)
    }

    /// Empties the node's data directory. The node must be stopped.
    ///
    /// # Errors
    ///
    /// If the directory cannot be deleted or created.
    pub fn wipe(&self) -> Result<(), String> {
        self.was_wiped.store(true, Ordering::Relaxed);
        let data = &self.node.data;
        let gone = if data.exists() { fs::remove_dir_all(data) } else { Ok(()) };
        let made = gone.and_then(|()| fs::create_dir(data));
        made.map_err(|error| format!("{}: {error}", data.display()))
    }

    /// The groups that have a state directory on the node's disk.
    pub fn stored_groups(&self) -> BTreeSet<u32> {
        let folders = fs::read_dir(self.node.data.join("state")).into_iter().flatten().flatten();
        folders.filter_map(|folder| folder.file_name().to_str()?.parse().ok()).collect()
    }

    /// The node's process id.
    pub fn pid(&self) -> Option<u32> {
        self.node.started()
    }

    /// Allows these exits until the node exits or [`expect_nothing`](Self::expect_nothing) is
    /// called.
    pub fn expect(&self, endings: &[ExitKind]) {
        self.explained.lock().extend(endings);
    }

    /// Treats any further exit as unexpected.
    pub fn expect_nothing(&self) {
        // Record a pending exit first, while it is still expected.
        let _ignored = self.is_running();
        self.explained.lock().clear();
    }

    /// Sends a signal to the node if it is running.
    pub fn signal(&self, signal: Signal) {
        if let Some(pid) = self.pid() {
            process::signal(pid, signal);
        }
    }

    /// Kills the node with `SIGKILL`. Returns whether it was running and has exited.
    pub async fn kill(&self) -> bool {
        if !self.is_running() {
            return false;
        }
        self.expect(&[ExitKind::Signal(Signal::SIGKILL)]);
        self.signal(Signal::SIGKILL);
        self.is_gone_within(Duration::from_secs(10)).await
    }

    /// Stops the node with `SIGTERM`. Returns whether it exited within `limit`.
    pub async fn terminate(&self, limit: Duration) -> bool {
        if !self.is_running() {
            return false;
        }
        self.expect(&[ExitKind::Code(0)]);
        self.signal(Signal::SIGTERM);
        self.is_gone_within(limit).await
    }

    /// Whether the process is paused.
    pub fn is_paused(&self) -> bool {
        self.pid().is_some_and(process::is_paused)
    }

    /// Waits for the process to exit. Returns whether it did within `limit`.
    pub async fn is_gone_within(&self, limit: Duration) -> bool {
        let start = Instant::now();
        while self.is_running() {
            if start.elapsed() > limit {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
        true
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let Some(pid) = self.pid() else { return };
        process::signal(pid, Signal::SIGKILL);
        let start = Instant::now();
        while self.node.ended().is_none() && start.elapsed() < Duration::from_secs(10) {
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

fn ending(status: ExitStatus) -> Option<ExitKind> {
    if let Some(code) = status.code() {
        return Some(ExitKind::Code(code));
    }
    Signal::try_from(status.signal()?).ok().map(ExitKind::Signal)
}
