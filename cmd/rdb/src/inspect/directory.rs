//! Finds the identity file, the log and the groups' states in a data directory.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use api::GroupId;
use disk::environment::DATA_FILE;
use raft::host::storage::{LOG_FOLDER, STATE_FOLDER, state_folders};
use serde_json::Value;

use crate::dev::process;
use crate::inspect::table::{Findings, Table};
use crate::inspect::topology;

/// A node's data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directory {
    path: PathBuf,
    only: Option<GroupId>,
}

impl Directory {
    /// Returns `None` unless `path` has an identity, a log or a state. `only` selects one group.
    pub fn find(path: &Path, only: Option<GroupId>) -> Option<Self> {
        let known = ["identity", LOG_FOLDER, STATE_FOLDER];
        let found = known.iter().any(|name| path.join(name).exists());
        found.then(|| Self { path: path.to_owned(), only })
    }

    /// Whether `--group` selects this group.
    pub(super) fn selects(&self, group: GroupId) -> bool {
        self.only.is_none_or(|only| only == group)
    }

    /// Returns the log's folder, if it contains a log.
    pub fn log(&self) -> Option<PathBuf> {
        let folder = self.path.join(LOG_FOLDER);
        folder.join(DATA_FILE).exists().then_some(folder)
    }

    /// Returns the state folder of each selected group, sorted by group id.
    pub fn groups(&self) -> Vec<(GroupId, PathBuf)> {
        state_folders(&self.path).into_iter().filter(|(group, _)| self.selects(*group)).collect()
    }

    /// Returns the inodes of the data files of the log and the selected groups.
    pub(super) fn data_files(&self) -> Vec<u64> {
        let folders = self.groups().into_iter().map(|(_, folder)| folder).chain(self.log());
        folders.filter_map(|folder| Some(folder.join(DATA_FILE).metadata().ok()?.ino())).collect()
    }

    /// Adds the identity with its topology, and the node's pid if it is running.
    pub fn describe(&self, findings: &mut Findings) {
        let mut table = Table::new("identity", &["field", "value"]);
        table.add(["process".into(), process::holder(&self.path).into()]);
        let path = self.path.join("identity");
        let parse = |text: Vec<u8>| serde_json::from_slice::<Value>(&text);
        let mut recorded = None;
        match disk::sealed::read(&path).map(|text| text.map(parse)) {
            Ok(Some(Ok(mut identity))) => {
                let adopted = identity.get_mut("adopted").and_then(Value::as_object_mut);
                recorded = adopted.and_then(|adopted| adopted.remove("topology"));
                fields("", &identity, &mut table);
            }
            Ok(None) => table.add(["identity".into(), Value::Null]),
            Ok(Some(Err(error))) => findings.problem("identity", None, error),
            Err(fault) => findings.fault("identity", None, &fault),
        }
        findings.add(table);

        match recorded.map(serde_json::from_value) {
            Some(Ok(recorded)) => topology::show(&recorded, self, findings),
            Some(Err(error)) => findings.problem("identity", None, error),
            None => {}
        }
    }
}

/// Adds one row per field. Nested fields are named by their dotted path.
fn fields(prefix: &str, value: &Value, table: &mut Table) {
    match value {
        Value::Object(object) => {
            for (name, value) in object {
                let path =
                    if prefix.is_empty() { name.clone() } else { format!("{prefix}.{name}") };
                fields(&path, value, table);
            }
        }
        Value::Array(items) => {
            for (n, item) in items.iter().enumerate() {
                fields(&format!("{prefix}.{n}"), item, table);
            }
        }
        simple => table.add([prefix.into(), simple.clone()]),
    }
}
