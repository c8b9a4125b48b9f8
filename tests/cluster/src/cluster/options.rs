//! Options: how is a cluster started?

use std::path::{Path, PathBuf};

use crate::NODES;

/// Says how many replicas a group has in every test that does not choose.
const REPLICAS_VARIABLE: &str = "RDB_TEST_REPLICAS";

/// How a cluster is started.
#[derive(Clone, Debug)]
pub struct Options {
    pub(super) nodes: usize,
    pub(super) replicas: Option<usize>,
    pub(super) groups: u32,
    pub(super) settings: Vec<String>,
    pub(super) founding: Vec<String>,
    pub(super) alone: bool,
    pub(super) binary: Option<PathBuf>,
    pub(super) archive: Option<PathBuf>,
}

impl Default for Options {
    fn default() -> Self {
        let replicas = std::env::var(REPLICAS_VARIABLE).ok().map(|text| {
            text.parse().unwrap_or_else(|error| panic!("{REPLICAS_VARIABLE}={text}: {error}"))
        });
        let (settings, founding, binary, archive) = Default::default();
        Self {
            nodes: NODES,
            replicas,
            groups: 2,
            settings,
            founding,
            alone: false,
            binary,
            archive,
        }
    }
}

impl Options {
    /// As many founders.
    #[must_use]
    pub fn nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        self
    }

    /// As many replicas of each group, whatever `RDB_TEST_REPLICAS` says. Release 0.1.0 has
    /// one on every node.
    #[must_use]
    pub fn replicas(mut self, replicas: usize) -> Self {
        self.replicas = Some(replicas);
        self
    }

    /// As many data groups.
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

    /// Snapshots after little log, and little log kept behind them.
    #[must_use]
    pub fn small_snapshots(self) -> Self {
        self.set("storage.snapshot_log_bytes", "128KiB").set("storage.log_keep_entries", "20")
    }

    /// Founded from a backup, with these further flags.
    #[must_use]
    pub fn restored(mut self, file: &Path, flags: &[&str]) -> Self {
        self.founding = vec![format!("--restore={}", file.display())];
        self.founding.extend(flags.iter().map(|flag| (*flag).to_owned()));
        self
    }

    /// Starts on the `rdb dev` folder in this tar file.
    #[must_use]
    pub fn unpacked(mut self, archive: &Path) -> Self {
        self.archive = Some(archive.to_owned());
        self
    }

    /// Nothing else of ours runs meanwhile: for tests that measure.
    #[must_use]
    pub fn alone(mut self) -> Self {
        self.alone = true;
        self
    }

    /// Another `rdb` than the one under test.
    #[must_use]
    pub fn binary(mut self, path: &Path) -> Self {
        self.binary = Some(path.to_owned());
        self
    }
}
