//! The marker file, which records what an earlier `rdb dev` created in its directory.
//!
//! Without a marker, `rdb dev` neither wipes nor reuses anything, because the directory may hold
//! real data.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use api::topology::Zone;
use disk::fault::OrFault;
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};

use crate::dev::plan::{self, Plan};
use crate::dev::process;
use crate::exit::Failure;
use crate::output;

/// The format version of a marker without added nodes.
pub const FORMAT: u32 = 1;
/// The format version of a marker with added nodes. A reader of format 1 must reject it, because it
/// would forget those nodes.
pub const FORMAT_GROWN: u32 = 2;

const MARKER: &str = "made-by-rdb-dev.json";

/// The folder in which the nodes record that they belong to a cluster.
pub(crate) const RECORDS_FOLDER: &str = "records";

/// The options of the run that created the cluster, and the nodes that were added since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    /// The format version: [`FORMAT`] or [`FORMAT_GROWN`].
    pub format: u32,
    /// The number of nodes that the cluster was created with.
    pub nodes: u16,
    /// The zones, which the nodes get in turn by their numbers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub zones: Vec<Zone>,
    /// The client port of node 0.
    pub https_port: u16,
    /// The peer port of node 0.
    pub peer_port: u16,
    /// The etcd port of the first node, with 0 for none. `None` means that it was never chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd_port: Option<u16>,
    /// The number of data groups at bootstrap.
    pub groups: u32,
    /// The `--set` arguments, which apply to every node.
    pub set: Vec<String>,
    /// The nodes added by `rdb dev add-node`, oldest first. Removed nodes remain in the list, so
    /// that `--fresh` wipes them too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub added: Vec<Added>,
}

/// A node that was added by `rdb dev add-node`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Added {
    /// The number in the node's name.
    pub number: u16,
    /// The node's client port.
    pub https_port: u16,
    /// The node's peer port.
    pub peer_port: u16,
    /// The node's `--zone`, which overrides [`Marker::zones`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<Zone>,
}

impl Marker {
    /// Reads the marker, if there is one.
    pub fn load(root: &Path) -> Result<Option<Self>, Failure> {
        let path = root.join(MARKER);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.or_fault("read marker", &path)?,
        };
        match serde_json::from_str::<Self>(&text) {
            Ok(made) if matches!(made.format, FORMAT | FORMAT_GROWN) => Ok(Some(made)),
            Ok(made) => Err(Failure::refused(format!(
                "{} has format version {}, but this release supports only up to {FORMAT_GROWN}",
                path.display(),
                made.format
            ))),
            Err(error) => Err(Failure::refused(format!("cannot read {}: {error}", path.display()))),
        }
    }

    /// Writes the marker.
    pub fn store(&self, root: &Path) -> Result<(), Failure> {
        let text = serde_json::to_vec_pretty(self).expect("numbers and strings always serialize");
        Ok(disk::file::write_durably(&root.join(MARKER), &text)?)
    }

    /// Deletes the nodes' data, logs and configuration files. Fails if any node is running.
    ///
    /// The certificates are kept, so that commands that refer to them continue to work. The marker
    /// is kept too, because it shows that `rdb dev` created those certificates.
    pub fn wipe(&self, root: &Path) -> Result<(), Failure> {
        let nodes = Plan::new(root.to_owned(), self.clone(), String::new()).nodes;
        let running = nodes.iter().filter_map(|node| process::holder(&node.data));
        fail_if_running(running, root, "--fresh cannot wipe data that is in use")?;
        disk::file::remove_if_present(&plan::report_file(root))?;
        disk::file::remove_folder(&root.join(RECORDS_FOLDER))?;
        for node in &nodes {
            match fs::remove_dir_all(&node.data) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.or_fault("wipe data directory", &node.data)?,
            }
            for file in [&node.config, &node.log, &node.adding()] {
                disk::file::remove_if_present(file)?;
            }
        }
        output::progress(format_args!("wiped the old cluster in {}", root.display()));
        Ok(())
    }
}

/// Returns the directory of `rdb dev` that a node's data directory is in, if there is one.
pub(crate) fn root_of(data: &Path) -> Option<&Path> {
    data.parent().filter(|root| root.join(MARKER).exists())
}

/// Waits for the lock that guards loading, changing and storing the marker. `rdb dev` and any
/// number of `rdb dev add-node` processes may do that concurrently.
pub fn lock(root: &Path) -> Result<Flock<File>, Failure> {
    let directory = File::open(root).or_fault("open directory", root)?;
    let held = Flock::lock(directory, FlockArg::LockExclusive);
    Ok(held.map_err(|(_, errno)| io::Error::from(errno)).or_fault("lock directory", root)?)
}

/// Rejects a directory that appears to contain nodes. Call this only if there is no marker.
pub fn reject_foreign(root: &Path) -> Result<(), Failure> {
    let entries = fs::read_dir(root).or_fault("list directory", root)?;
    for entry in entries {
        let name = entry.or_fault("list directory", root)?.file_name();
        let name = name.to_string_lossy();
        if name.starts_with("rdb_replica_") || name.starts_with("node-") || name == "certs" {
            return Err(Failure::refused(format!(
                "{} contains {name}, which `rdb dev` did not create ({MARKER} is missing); use a \
                 different --data-dir",
                root.display()
            )));
        }
    }
    Ok(())
}

/// Fails with `reason` if any of the plan's nodes is running.
pub fn reject_running(plan: &Plan, reason: &str) -> Result<(), Failure> {
    let running = plan.nodes.iter().filter_map(|node| process::holder(&node.data));
    fail_if_running(running, &plan.root, reason)
}

fn fail_if_running(
    running: impl Iterator<Item = u32>,
    root: &Path,
    reason: &str,
) -> Result<(), Failure> {
    let pids: Vec<_> = running.map(|pid| pid.to_string()).collect();
    if pids.is_empty() {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "nodes in {} are still running (pid {}): {reason}; stop them first",
        root.display(),
        pids.join(", ")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made() -> Marker {
        Marker { nodes: 2, ..plan::DEFAULT }
    }

    #[test]
    fn wiping_leaves_what_dev_did_not_make() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        made().store(root).unwrap();
        assert_eq!(Marker::load(root).unwrap(), Some(made()));
        for name in ["rdb_replica_0/state/1/data.mdb", "rdb_replica_7/x", "certs/ca.crt", "mine/x"]
        {
            let path = root.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        for name in ["node-0.toml", "node-0.log", "dev.json"] {
            fs::write(root.join(name), "").unwrap();
        }
        made().wipe(root).unwrap();
        let left = fs::read_dir(root).unwrap().map(|entry| entry.unwrap().file_name());
        let mut left: Vec<_> = left.map(|name| name.into_string().unwrap()).collect();
        left.sort();
        assert_eq!(left, ["certs", MARKER, "mine", "rdb_replica_7"]);
    }

    #[test]
    fn data_that_dev_did_not_create_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("notes"), "").unwrap();
        reject_foreign(dir.path()).unwrap();
        fs::create_dir(dir.path().join("rdb_replica_0")).unwrap();
        let error = reject_foreign(dir.path()).unwrap_err().to_string();
        assert!(error.contains("rdb_replica_0"), "{error}");
    }

    #[test]
    fn a_directory_in_use_is_not_wiped() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("rdb_replica_1");
        fs::create_dir(&data).unwrap();
        let _held = disk::DirectoryLock::take(&data).unwrap();
        let error = made().wipe(dir.path()).unwrap_err().to_string();
        assert!(error.contains(&std::process::id().to_string()), "{error}");
        assert!(data.exists());
    }
}
