//! Options for starting a test cluster.

use std::path::{Path, PathBuf};

use crate::NODES;

/// Sets the number of replicas per group, for tests that do not set it themselves.
const REPLICAS_VARIABLE: &str = "RDB_TEST_REPLICAS";

/// How a cluster is started.
#[derive(Clone, Debug)]
pub struct Options {
    pub(super) nodes: usize,
    pub(super) replicas: Option<usize>,
    pub(super) groups: u32,
    pub(super) settings: Vec<String>,
    pub(super) bootstrap_flags: Vec<String>,
    pub(super) alone: bool,
    pub(super) may_diverge: bool,
    pub(super) binary: Option<PathBuf>,
    pub(super) archive: Option<PathBuf>,
}

impl Default for Options {
    fn default() -> Self {
        let replicas = std::env::var(REPLICAS_VARIABLE).ok().map(|text| {
            text.parse().unwrap_or_else(|error| panic!("{REPLICAS_VARIABLE}={text}: {error}"))
        });
        let (settings, bootstrap_flags, binary, archive) = Default::default();
        Self {
            nodes: NODES,
            replicas,
            groups: 2,
            settings,
            bootstrap_flags,
            alone: false,
            may_diverge: false,
            binary,
            archive,
        }
    }
}

impl Options {
    /// Allows the nodes to report that their replicas differ, which otherwise fails the test.
    #[must_use]
    pub fn may_diverge(mut self) -> Self {
        self.may_diverge = true;
        self
    }

    /// Sets the number of initial nodes.
    #[must_use]
    pub fn nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        self
    }

    /// Sets the number of replicas per group, overriding `RDB_TEST_REPLICAS`. Release 0.1.0 has a
    /// replica on every node.
    #[must_use]
    pub fn replicas(mut self, replicas: usize) -> Self {
        self.replicas = Some(replicas);
        self
    }

    /// Assigns these comma-separated zones to the nodes in turn.
    #[must_use]
    pub fn zones(mut self, zones: &str) -> Self {
        self.bootstrap_flags.push(format!("--zones={zones}"));
        self
    }

    /// Sets the number of data groups.
    #[must_use]
    pub fn groups(mut self, groups: u32) -> Self {
        self.groups = groups;
        self
    }

    /// A setting of every node, by its name in the file: `storage.log_keep_entries`.
    #[must_use]
    pub fn set(mut self, name: &str, value: &str) -> Self {
        self.settings.push(format!("{name}={value}"));
        self
    }

    /// Takes snapshots often, and keeps few log entries behind them.
    #[must_use]
    pub fn small_snapshots(self) -> Self {
        self.set("storage.snapshot_log_bytes", "128KiB").set("storage.log_keep_entries", "20")
    }

    /// Bootstraps the cluster from a backup, with these additional flags.
    #[must_use]
    pub fn restored(mut self, file: &Path, flags: &[&str]) -> Self {
        self.bootstrap_flags.push(format!("--restore={}", file.display()));
        self.bootstrap_flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
        self
    }

    /// Makes `rdb dev` start the nodes through this program, which must execute `rdb`.
    #[must_use]
    pub fn program(mut self, path: &Path) -> Self {
        self.bootstrap_flags.push(format!("--program={}", path.display()));
        self
    }

    /// Starts on the `rdb dev` folder in this tar file.
    #[must_use]
    pub fn unpacked(mut self, archive: &Path) -> Self {
        self.archive = Some(archive.to_owned());
        self
    }

    /// Keeps other test clusters from running at the same time, for tests that measure.
    #[must_use]
    pub fn alone(mut self) -> Self {
        self.alone = true;
        self
    }

    /// Runs this `rdb` instead of the one under test.
    #[must_use]
    pub fn binary(mut self, path: &Path) -> Self {
        self.binary = Some(path.to_owned());
        self
    }
}
