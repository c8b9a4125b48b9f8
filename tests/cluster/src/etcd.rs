//! Finds etcd's and Kubernetes' programs, and runs a real etcd for tests to compare rdb with.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::deadline::until_blocking;
use crate::process::Process;
pub use crate::tools::program;
use crate::{ports, shell};

const START_MAX: Duration = Duration::from_secs(60);

/// A loopback port that is free now, and that no test cluster uses.
pub fn free_port() -> u16 {
    ports::free(1).expect("a free port")
}

/// A program that runs beside a test. Dropping it kills the process.
#[derive(Debug)]
pub struct Background {
    child: Process,
    log: PathBuf,
}

impl Background {
    /// Starts the command, with its stdout and stderr in the file `log`.
    pub fn start(command: &mut Command, log: &Path) -> Self {
        let file = File::create(log).expect("create a log");
        command.stdin(Stdio::null()).stdout(file.try_clone().expect("a second handle on the log"));
        let child = Process::start(command.stderr(file)).unwrap_or_else(|error| panic!("{error}"));
        Self { child, log: log.to_owned() }
    }

    /// What it has printed.
    pub fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// Whether it still runs.
    pub fn is_running(&mut self) -> bool {
        self.child.is_running()
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Waits until it has printed these words.
    pub fn wait_output(&mut self, words: &str) {
        until_blocking(&format!("the output {words:?}"), START_MAX, || {
            let (runs, output) = (self.is_running(), self.output());
            assert!(runs || output.contains(words), "it ended without {words:?}:\n{output}");
            if output.contains(words) { Ok(()) } else { Err(output) }
        });
    }
}

/// An etcd of one member, without TLS. Dropping it kills it and removes its data.
#[derive(Debug)]
pub struct Etcd {
    url: String,
    peer: String,
    flags: Vec<String>,
    process: Option<Background>,
    folder: TempDir,
}

impl Etcd {
    /// Starts an empty one on free loopback ports, and blocks until it takes requests.
    pub fn start() -> Self {
        Self::start_with(Vec::new())
    }

    /// Like [`Self::start`], with further flags.
    pub fn start_with(flags: Vec<String>) -> Self {
        let mut etcd = Self { flags, ..Self::stopped() };
        etcd.resume();
        etcd
    }

    /// Like [`Self::start`], with the data of a snapshot.
    pub fn restore(snapshot: &Path) -> Self {
        let mut etcd = Self::stopped();
        let mut restore = command(etcd.folder.path(), "etcdutl");
        restore.args(["snapshot", "restore"]).arg(snapshot).args(etcd.member_flags());
        shell::ShellOutput::of(&mut restore).ok();
        etcd.resume();
        etcd
    }

    fn stopped() -> Self {
        let folder = tempfile::Builder::new().prefix("rdb-tests-etcd-").tempdir();
        let folder = folder.expect("make a temporary directory");
        let [url, peer] = [free_port(), free_port()].map(|port| format!("http://127.0.0.1:{port}"));
        Self { url, peer, flags: Vec::new(), process: None, folder }
    }

    fn member_flags(&self) -> [String; 3] {
        [
            "--data-dir=data".to_owned(),
            format!("--initial-advertise-peer-urls={}", self.peer),
            format!("--initial-cluster=default={}", self.peer),
        ]
    }

    /// Starts it on the data that it has.
    pub fn resume(&mut self) {
        let mut etcd = command(self.folder.path(), "etcd");
        etcd.args(self.member_flags()).args(&self.flags).args([
            "--listen-peer-urls",
            &self.peer,
            "--unsafe-no-fsync",
        ]);
        etcd.args(["--listen-client-urls", &self.url, "--advertise-client-urls", &self.url]);
        let process = Background::start(&mut etcd, &self.folder.path().join("log"));
        self.process.insert(process).wait_output("serving client traffic");
    }

    /// Stops it cleanly, and keeps its data.
    pub fn stop(&mut self) {
        let mut process = self.process.take().expect("etcd is running");
        kill(Pid::from_raw(process.pid().cast_signed()), Signal::SIGTERM).expect("signal etcd");
        until_blocking("etcd stops", START_MAX, || {
            if process.is_running() { Err(process.output()) } else { Ok(()) }
        });
    }

    /// The path of its bbolt file.
    pub fn db_file(&self) -> PathBuf {
        self.folder.path().join("data/member/snap/db")
    }

    /// Where clients reach it, as `http://127.0.0.1:PORT`.
    pub fn url(&self) -> &str {
        &self.url
    }
}

/// A command that runs a [`program`] in `folder`, without the caller's `ETCD*` settings.
pub fn command(folder: &Path, name: &str) -> Command {
    let mut command = shell::program(folder, &program(name).to_string_lossy());
    clear_settings(&mut command);
    command
}

/// Keeps the caller's `ETCD*` variables from reaching the command.
pub fn clear_settings(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("ETCD") {
            command.env_remove(name);
        }
    }
}
