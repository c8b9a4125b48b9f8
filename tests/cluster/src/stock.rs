//! Runs gRPC callers that have no rdb-specific logic.
//!
//! They run in a separate process, and use the C core library that most gRPC clients are built on.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::future::ready;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::compose;
use crate::deadline::until;

/// The system's Python, for which Debian installs its packages.
const PYTHON: &str = "/usr/bin/python3";
const STARTS_MAX: Duration = Duration::from_secs(60);

/// Callers that each append to their own row. Dropping this kills them.
#[derive(Debug)]
pub struct Stock {
    process: Child,
    said: PathBuf,
}

/// The outcome of one append, as its caller saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallOutcome {
    /// What it appended: unique in its row.
    pub token: String,
    /// Whether it took effect. `None`: the caller does not know.
    pub applied: Option<bool>,
    /// The outcome as the library reported it.
    pub words: String,
}

impl Stock {
    /// Starts callers that each append to a row of `collection`, one call at a time.
    pub fn start(folder: &Path, base: &str, ca: &Path, collection: &str, callers: usize) -> Self {
        let said = folder.join(format!("{collection}.calls"));
        let output = File::create(&said).expect("the directory is ours");
        let errors = output.try_clone().expect("another handle on the file");
        let mut command = Command::new(PYTHON);
        command.arg(compose::root().join("tests/cluster/src/stock.py"));
        command.arg(base.trim_start_matches("https://")).arg(ca);
        command.args([collection, &callers.to_string()]);
        command.stdin(Stdio::piped()).stdout(output).stderr(errors);
        let process = command.spawn().expect("Debian's package python3-grpcio is installed");
        Self { process, said }
    }

    /// Waits until `more` further appends have succeeded.
    pub async fn wait_done(&mut self, more: usize) {
        let goal = self.done() + more;
        until("progress of the callers", STARTS_MAX, || {
            let ended = self.process.try_wait().expect("it is ours");
            assert_eq!(ended, None, "the callers ended: {}", self.said());
            let done = self.done();
            ready(if done >= goal { Ok(()) } else { Err(format!("{done} of {goal}")) })
        })
        .await;
    }

    /// Stops the callers, and returns their outcomes by row.
    pub fn finish(mut self) -> BTreeMap<String, Vec<CallOutcome>> {
        drop(self.process.stdin.take());
        let ended = self.process.wait().expect("it is ours");
        let said = self.said();
        assert!(ended.success(), "the callers failed: {said}");
        let mut told: BTreeMap<String, Vec<CallOutcome>> = BTreeMap::new();
        for line in said.lines() {
            let mut parts = line.splitn(3, ' ');
            let mut part = || parts.next().unwrap_or_else(|| panic!("the callers say {line:?}"));
            let (row, token, words) = (part(), part().to_owned(), part().to_owned());
            let applied = match words.split(' ').next() {
                Some("ok") => Some(true),
                Some("no") => Some(false),
                _ => None,
            };
            told.entry(row.to_owned()).or_default().push(CallOutcome { token, applied, words });
        }
        told
    }

    fn done(&self) -> usize {
        self.said().lines().filter(|line| line.ends_with(" ok")).count()
    }

    fn said(&self) -> String {
        fs::read_to_string(&self.said).expect("the file is ours")
    }
}

impl Drop for Stock {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _ended = self.process.wait();
    }
}
