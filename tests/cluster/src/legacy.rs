//! Runs the command lines from the manuals of dkv and Ravel.
//!
//! The lines run unchanged, except that their ports and `<dir>` are replaced with the test's own.

use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::process::Child;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::client::{Client, Protocol};
use crate::deadline::{until, until_blocking};
use crate::shell::{self, ShellOutput};
use crate::slot::Slot;
use crate::{binary, process};

/// The timeout of every wait.
pub const WAIT_MAX: Duration = Duration::from_secs(90);

/// The ports of the manuals whose nodes have no flag for their peer port.
const WITHOUT_PEER_PORT: [u16; 6] = [7070, 8080, 9090, 42_000, 42_001, 42_002];

/// An environment for these commands. Dropping it kills all its processes.
#[derive(Debug)]
pub struct Machine {
    root: TempDir,
    children: Mutex<Vec<Child>>,
    slot: Slot,
}

fn manual_ports() -> impl Iterator<Item = u16> {
    let others = [7071, 8081, 9091, 5000, 5001, 5002].into_iter();
    WITHOUT_PEER_PORT.into_iter().chain(others).chain(50_000..50_010).chain(60_000..60_010)
}

impl Machine {
    /// A machine whose commands choose their own peer ports. Two such machines would conflict.
    pub async fn untouched() -> Self {
        for name in ["dkv", "ravel_node", "ravel_cluster_admin", "rdbctl"] {
            binary::built(name);
        }
        let slot = Slot::take(false).await;
        let root = tempfile::Builder::new().prefix("rdb-tests-").tempdir();
        Self { root: root.expect("make a temporary directory"), children: Mutex::default(), slot }
    }

    /// A machine whose peer ports are assigned in advance, from the test's own range.
    pub async fn new() -> Self {
        let machine = Self::untouched().await;
        let folder = machine.root().join(".local/state/rdb/peer-ports");
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&folder).expect("make a folder");
        let free = (machine.slot.https_port..).skip(manual_ports().count());
        for (theirs, peer) in WITHOUT_PEER_PORT.into_iter().zip(free) {
            let file = folder.join(machine.port(theirs).to_string());
            fs::write(file, peer.to_string()).expect("write a port");
        }
        machine
    }

    /// The home and working directory of its commands.
    pub fn root(&self) -> &Path {
        self.root.path()
    }

    fn port(&self, theirs: u16) -> u16 {
        let mut pairs = manual_ports().zip(self.slot.https_port..);
        pairs.find(|pair| pair.0 == theirs).map_or(theirs, |pair| pair.1)
    }

    /// The text with this machine's ports and directory.
    pub fn localize(&self, text: &str) -> String {
        let runs = text.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
        let ours = runs.map(String::from_utf8_lossy).map(|run| match run.parse() {
            Ok(theirs) if self.port(theirs) != theirs => self.port(theirs).to_string(),
            _ => run.into_owned(),
        });
        ours.collect::<String>().replace("<dir>", &self.root().to_string_lossy())
    }

    /// Starts a command, and returns its pid.
    pub fn start(&self, line: &str) -> u32 {
        let log = File::options().create(true).append(true).open(self.root().join("log"));
        let mut shell = shell::program(self.root(), "bash");
        shell.arg("-c").arg(format!("exec env {} 2>&1", self.localize(line)));
        let child = shell.stdout(log.expect("open the log")).spawn().expect("start a shell");
        let pid = child.id();
        self.children.lock().unwrap_or_else(PoisonError::into_inner).push(child);
        pid
    }

    /// Sends it a signal, and returns its exit code.
    pub fn end(&self, pid: u32, signal: Signal) -> Option<i32> {
        process::signal(pid, signal);
        self.ended(pid)
    }

    /// Waits for its exit code.
    pub fn ended(&self, pid: u32) -> Option<i32> {
        let ended = || {
            let mut children = self.children.lock().unwrap_or_else(PoisonError::into_inner);
            let child = children.iter_mut().find(|child| child.id() == pid);
            child.and_then(|it| it.try_wait().ok()?).ok_or_else(|| "it runs".to_owned())
        };
        tokio::task::block_in_place(|| until_blocking("its end", WAIT_MAX, ended)).code()
    }

    /// Runs a line to its end.
    pub fn run(&self, line: &str) -> ShellOutput {
        ShellOutput::of(&mut shell::command(self.root(), &self.localize(line)))
    }

    /// Runs a line of curl, and returns status and body.
    pub fn curl(&self, line: &str) -> (u16, String) {
        let out = self.run(&format!("{line} -sS -w '\\n%{{http_code}}'")).ok();
        let (body, status) = out.rsplit_once('\n').expect("curl has written the status");
        (status.parse().expect("a status"), body.trim_end().to_owned())
    }

    /// A client for a port that the manuals name.
    pub fn at(&self, port: u16, protocol: Protocol) -> Client {
        Client::plain(&format!("http://127.0.0.1:{}", self.port(port)), protocol)
    }

    /// Waits until a GET of `path` on that port returns `status`.
    pub async fn wait_page(&self, port: u16, path: &str, status: u16) {
        let client = self.at(port, Protocol::Http1);
        until(&format!("{status} from {port}{path}"), WAIT_MAX, async || {
            match client.page(path).await {
                Ok(response) if response.status == status => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        for child in self.children.get_mut().unwrap_or_else(PoisonError::into_inner) {
            let _gone = child.kill().and_then(|()| child.wait());
        }
        process::all_of(self.root()).iter().for_each(|&pid| process::signal(pid, Signal::SIGKILL));
        if std::thread::panicking() {
            self.root.disable_cleanup(true);
            eprintln!("logs and data are kept in {}", self.root().display());
        }
    }
}
