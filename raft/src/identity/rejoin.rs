//! Replaces the data of a node that was removed, or whose log is damaged, with a new incarnation.
//!
//! The running node only writes the file `rejoin`. The next start deletes the data before it opens
//! any, and replaces the identity last, so a start after a crash repeats the deletion. The file
//! stays until the join is complete, because it ties the empty node to its cluster.

use std::path::Path;

use serde::{Deserialize, Serialize};

use api::{ClusterId, Incarnation};
use disk::{Fault, file, sealed};

use super::{Identity, IdentityError, generations};
use crate::host::storage::{LOG_FOLDER, STATE_FOLDER};

pub(super) const FILE: &str = "rejoin";

/// The decision to delete a node's data.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Rejoin {
    /// The node's cluster, and the only one that it may join.
    pub(super) cluster_id: ClusterId,
    /// The incarnation whose data may be deleted.
    pub(super) removed: Incarnation,
}

impl Rejoin {
    pub(super) fn store(&self, data: &Path) -> Result<(), Fault> {
        let text = serde_json::to_vec_pretty(self).expect("ids always serialize to JSON");
        sealed::write(&data.join(FILE), &text)
    }

    fn load(data: &Path) -> Result<Option<Self>, Fault> {
        let path = data.join(FILE);
        let Some(text) = sealed::read(&path)? else { return Ok(None) };
        let parsed = serde_json::from_slice(&text).map(Some);
        parsed.map_err(|error| Fault::corrupt("read file", &path, error.to_string()))
    }
}

/// Deletes the data of the node `name` if a rejoin has begun, and returns the cluster to join.
pub fn resume(
    data: &Path,
    name: &str,
    new_incarnation: impl FnOnce() -> Incarnation,
) -> Result<Option<ClusterId>, IdentityError> {
    let Some(rejoin) = Rejoin::load(data)? else { return Ok(None) };
    let identity = Identity::read(data, name)?;
    if identity.is_some_and(|identity| identity.incarnation == rejoin.removed) {
        clear_folder(&data.join(LOG_FOLDER))?;
        clear_folder(&data.join(STATE_FOLDER))?;
        file::remove_if_present(&data.join(generations::FILE))?;
        file::sync_directory(data)?;
        Identity::create(data, name, new_incarnation())?;
        tracing::info!(cluster = %rejoin.cluster_id, "deleted this node's data, to join again");
    }
    Ok(Some(rejoin.cluster_id))
}

/// Durably empties a folder, which may be a mount point.
fn clear_folder(folder: &Path) -> Result<(), Fault> {
    for path in file::own_entries(folder)? {
        if path.is_dir() {
            file::remove_folder(&path)?;
        } else {
            file::remove_if_present(&path)?;
        }
    }
    file::sync_directory(folder)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::identity::tests::adopted;

    const CLUSTER: ClusterId = ClusterId([1; 16]);
    const OLD: Incarnation = Incarnation([2; 16]);
    const NEW: Incarnation = Incarnation([3; 16]);
    const DELETED: [&str; 3] = ["replication/data.mdb", "state/0/data.mdb", "editions"];
    const KEPT: [&str; 5] =
        ["lock", "lost+found/1", "state/lost+found/1", "state/.quota", "node.key"];

    /// A member's directory, in which the incarnation `OLD` has begun to rejoin.
    fn directory(incarnation: Incarnation) -> tempfile::TempDir {
        let data = tempfile::tempdir().unwrap();
        let empty = Identity::create(data.path(), "n0", incarnation).unwrap();
        Identity { adopted: Some(adopted(true)), ..empty }.store(data.path()).unwrap();
        for path in DELETED.iter().chain(&KEPT).map(|name| data.path().join(name)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "content").unwrap();
        }
        Rejoin { cluster_id: CLUSTER, removed: OLD }.store(data.path()).unwrap();
        data
    }

    #[test]
    fn a_deletion_that_was_interrupted_at_any_step_is_finished_once() {
        for done in 0..=DELETED.len() {
            let directory = directory(OLD);
            let data = directory.path();
            for name in &DELETED[..done] {
                fs::remove_file(data.join(name)).unwrap();
            }
            assert_eq!(resume(data, "n0", || NEW).unwrap(), Some(CLUSTER));
            assert_eq!(resume(data, "n0", || unreachable!()).unwrap(), Some(CLUSTER));
            let identity = Identity::load(data, "n0").unwrap().unwrap();
            assert_eq!(identity.incarnation, NEW);
            assert_eq!(identity.adopted, None);
            assert!(!DELETED.iter().any(|name| data.join(name).exists()));
            assert!(KEPT.iter().all(|name| data.join(name).exists()));
        }
    }

    #[test]
    fn the_data_of_another_incarnation_or_node_is_never_deleted() {
        for (incarnation, name) in [(NEW, "n0"), (OLD, "n1")] {
            let data = directory(incarnation);
            assert_eq!(resume(data.path(), name, || unreachable!()).is_ok(), name == "n0");
            assert!(DELETED.iter().all(|name| data.path().join(name).exists()));
        }
    }
}
