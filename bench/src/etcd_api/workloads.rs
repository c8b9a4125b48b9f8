//! Builds and runs the Go program in `bench/workloads`, which uses etcd's own client.

use std::process::Stdio;

use clap::{Args, value_parser};
use serde::Deserialize;
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::{folder, table};

const PACKAGE: &str = "bench/workloads";
const PROGRAM: &str = "workloads";

/// This workload always runs, because it fills the store.
pub(super) const CREATE: &str = "create";

/// The first of these creates the keys that the second deletes.
pub(super) const BATCH_CREATE: &str = "batch-create";
pub(super) const BATCH_DELETE: &str = "batch-delete";

/// The order matters: `watch-replay` reads the events of the updates.
pub(crate) const WORKLOADS: [&str; 20] = [
    CREATE,
    "update",
    "update-1",
    "watch-replay",
    "get",
    "get-1",
    "get-serializable",
    "count",
    "first-page",
    "keys-only",
    "list-namespace",
    "list-all",
    "small-put",
    "batch-update",
    BATCH_CREATE,
    BATCH_DELETE,
    "watch-fanout",
    "keepalive",
    "keepalive-stream",
    "lock",
];

const VALUE_BYTES_DEFAULT: u32 = 3_000;

/// The program gives each of this many namespaces the same number of objects.
const NAMESPACES: u32 = 200;

/// The arguments that describe the objects' values.
#[derive(Debug, Args)]
pub(crate) struct Values {
    /// Mean bytes of an object. Sizes range from half to one and a half times this.
    #[arg(long, default_value_t = VALUE_BYTES_DEFAULT)]
    #[arg(value_parser = value_parser!(u32).range(400..=600_000))]
    value_bytes: u32,
    /// Use random bytes as values. By default, they compress to about a third.
    #[arg(long)]
    incompressible: bool,
}

impl Default for Values {
    fn default() -> Self {
        Self { value_bytes: VALUE_BYTES_DEFAULT, incompressible: false }
    }
}

impl Values {
    /// Describes a store with this number of objects.
    pub(super) fn describe(&self, objects: u32) -> String {
        let kind = if self.incompressible { "incompressible objects" } else { "objects" };
        format!("{} {kind} of {} bytes", table::number(objects.into()), self.value_bytes)
    }
}

/// Parses the value of `--objects`.
pub(super) fn parse_objects(text: &str) -> Result<u32, String> {
    match text.parse::<u32>() {
        Ok(objects @ 1..) if objects.is_multiple_of(NAMESPACES) => Ok(objects),
        _ => Err(format!("expected a positive multiple of {NAMESPACES}")),
    }
}

/// The built program. Dropping this deletes it.
pub(crate) struct Workloads {
    folder: TempDir,
    store_flags: [String; 3],
}

/// A workload in progress. Dropping this kills it.
pub(crate) struct RunningWorkload(Child);

/// What the program prints at the end of a workload.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(crate) struct WorkloadResult {
    /// The number of operations, or of the objects or events that they received.
    pub(super) work: f64,
    pub(super) seconds: f64,
    pub(super) p99_ms: f64,
    pub(super) max_ms: f64,
    /// The number of attempts that failed and were retried.
    pub(super) errors: u32,
}

impl Workloads {
    pub(crate) async fn build(objects: u32, values: &Values) -> Result<Self, String> {
        eprintln!("bench: building {PACKAGE}");
        let folder = folder::temporary()?;
        let go = tests::go::prepare(PACKAGE, folder.path());
        let mut go = Command::from(go.map_err(|error| format!("copy {PACKAGE}: {error}"))?);
        let built = go.args(["build", "-o", PROGRAM]).kill_on_drop(true).status().await;
        if !built.is_ok_and(|status| status.success()) {
            return Err(format!(
                "cannot build {PACKAGE}; it needs Debian's golang-go and golang-etcd-server-dev"
            ));
        }
        let store_flags = [
            format!("-objects={objects}"),
            format!("-value-bytes={}", values.value_bytes),
            format!("-incompressible={}", values.incompressible),
        ];
        Ok(Self { folder, store_flags })
    }

    /// Starts a workload. It prints its progress and errors on this program's stderr.
    pub(crate) fn start(
        &self,
        name: &str,
        endpoints: &str,
        flags: &[String],
    ) -> Result<RunningWorkload, String> {
        let mut command = Command::new(self.folder.path().join(PROGRAM));
        command.args(["-endpoints", endpoints]).args(&self.store_flags).args(flags).arg(name);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        command.spawn().map(RunningWorkload).map_err(|error| format!("start {name}: {error}"))
    }
}

impl RunningWorkload {
    /// Closes the workload's stdin, which ends `background-writes`, and waits for its result.
    pub(crate) async fn finish(mut self) -> Result<WorkloadResult, String> {
        drop(self.0.stdin.take());
        let output = self.0.wait_with_output().await.map_err(|error| error.to_string())?;
        if !output.status.success() {
            return Err(format!("the client ended with {}", output.status));
        }
        serde_json::from_slice(&output.stdout).map_err(|error| format!("invalid result: {error}"))
    }
}
