//! The identity of a data directory: its node name, incarnation and cluster.
//!
//! The identity is a small JSON file with a checksum, `<data>/identity`. It is created before any
//! LMDB environment, and written atomically: temporary file, rename, directory sync.
//!
//! # Invariants
//!
//! * I1: an incarnation identifies a data directory until it is wiped. It is generated when the
//!   file is first written and never changes.
//! * I2: a node persists its id before it responds that it has adopted it.
//! * I4: a damaged file is rejected as a whole.
//! * I3: a directory that has started Raft and lost its log never starts again under that identity.
//!   This module detects a missing or empty log file, before the node contacts any peer. `wal`
//!   detects the other cases when it opens the log.

pub mod generations;
pub mod invitation;
pub mod registry;
pub mod rejoin;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use failpoints::InjectedBug;
use serde::{Deserialize, Serialize};

use api::advice::START_EMPTY;
use api::topology::Topology;
use api::{ClusterId, Incarnation, Member, NodeId};
use disk::Fault;
use disk::fault::OrFault;
use disk::file::is_of_volume;
use disk::sealed;

use crate::host::storage::{LOG_FOLDER, STATE_FOLDER};

/// The format without a topology.
const FORMAT: u32 = 1;
const FORMAT_WITH_TOPOLOGY: u32 = 2;
const FILE: &str = "identity";

/// The advice to the operator when the file is damaged.
const ADVICE: &str = "restore the file, or replace this node: it cannot run without its identity";

/// The contents of the identity file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    /// The version of the file format.
    pub format: u32,
    /// The node's name, as in its certificate.
    pub name: String,
    /// Distinguishes this directory from earlier, wiped directories of the same node.
    pub incarnation: Incarnation,
    /// The node's cluster, once it has bootstrapped or joined one.
    pub adopted: Option<Adopted>,
}

/// A node's membership in a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Adopted {
    /// The cluster's id.
    pub cluster_id: ClusterId,
    /// This node's id in the cluster.
    pub node_id: NodeId,
    /// The number of data groups that the cluster was bootstrapped with.
    pub groups: u32,
    /// The cluster's initial members. Empty if this node joined later.
    pub members: Vec<InitialMember>,
    /// Whether Raft has run on this directory. If so, the log must exist.
    pub started: bool,
    /// Whether the bootstrap is known to be complete. If so, it must not be repeated.
    pub founded: bool,
    /// The newest topology that this node has received. Stored from cluster version 1 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topology: Option<Topology>,
}

/// One of the members that a cluster was bootstrapped with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitialMember {
    /// The member's node id.
    pub node_id: NodeId,
    /// The member's name, address and incarnation.
    #[serde(flatten)]
    pub member: Member,
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The directory has files but no identity. The operator must choose another one.
    #[error(
        "data directory {} has files but no identity, such as {}: it is not an rdb data \
         directory; use an empty one, or restore its `identity` file",
        path.display(),
        entry.display()
    )]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// One of its files.
        entry: PathBuf,
    },
    /// The directory belongs to another node. The operator must fix the configuration.
    #[error(
        "data directory {} belongs to node {found}, but this node is configured as {configured}",
        path.display()
    )]
    OtherNode {
        /// The directory.
        path: PathBuf,
        /// The node name in the identity file.
        found: String,
        /// The configured node name.
        configured: String,
    },
    /// The log is missing. The operator must start over with an empty directory.
    #[error(
        "data directory {} has lost its log (replication/): this node must not vote again \
         under id {node_id}. {START_EMPTY}",
        path.display()
    )]
    LostLog {
        /// The directory.
        path: PathBuf,
        /// The id that must not be used again.
        node_id: NodeId,
    },
    /// The file cannot be read or written, or is damaged.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl Identity {
    /// Loads the directory's identity, or creates one if the directory is empty.
    ///
    /// `new_incarnation` is only called for an empty directory.
    pub fn load_or_create(
        data: &Path,
        name: &str,
        new_incarnation: impl FnOnce() -> Incarnation,
    ) -> Result<Self, IdentityError> {
        match Self::load(data, name)? {
            Some(identity) => Ok(identity),
            None => Self::create(data, name, new_incarnation()),
        }
    }

    /// Loads the directory's identity, if it has one.
    pub fn load(data: &Path, name: &str) -> Result<Option<Self>, IdentityError> {
        let Some(identity) = Self::read(data, name)? else { return Ok(None) };
        identity.check_log(data)?;
        Ok(Some(identity))
    }

    /// Fails if a start of the node `name` would reject the directory. It changes nothing.
    pub fn check(data: &Path, name: &str) -> Result<(), IdentityError> {
        // A rejoin deletes the log before it replaces the identity.
        let load = if data.join(rejoin::FILE).exists() { Self::read } else { Self::load };
        load(data, name).map(drop)
    }

    /// Like [`Self::load`], but does not require the log.
    fn read(data: &Path, name: &str) -> Result<Option<Self>, IdentityError> {
        let path = data.join(FILE);
        let read = sealed::read(&path).map_err(|fault| fault.advise(ADVICE))?;
        let Some(text) = read else { return check_empty(data).map(|()| None) };
        let identity: Self = serde_json::from_slice(&text).map_err(|error| {
            Fault::corrupt("read identity", &path, error.to_string()).advise(ADVICE)
        })?;

        if identity.format != identity.min_format() {
            let what = format!("format {} is not {}", identity.format, identity.min_format());
            return Err(Fault::corrupt("read identity", &path, what).into());
        }
        if identity.name != name {
            return Err(IdentityError::OtherNode {
                path: data.to_owned(),
                found: identity.name,
                configured: name.to_owned(),
            });
        }
        Ok(Some(identity))
    }

    fn create(data: &Path, name: &str, incarnation: Incarnation) -> Result<Self, IdentityError> {
        let identity = Self { format: FORMAT, name: name.to_owned(), incarnation, adopted: None };
        identity.store(data)?;
        Ok(identity)
    }

    /// Writes the identity durably.
    pub fn store(&self, data: &Path) -> Result<(), Fault> {
        let text = serde_json::to_vec_pretty(self).expect("an identity always serializes to JSON");
        sealed::write(&data.join(FILE), &text)
    }

    /// Returns the lowest file format that can represent this identity.
    pub(super) fn min_format(&self) -> u32 {
        let has_topology = self.adopted.as_ref().is_some_and(|adopted| adopted.topology.is_some());
        if has_topology { FORMAT_WITH_TOPOLOGY } else { FORMAT }
    }

    fn check_log(&self, data: &Path) -> Result<(), IdentityError> {
        let Some(adopted) = self.adopted.as_ref().filter(|adopted| adopted.has_log()) else {
            return Ok(());
        };
        let log = data.join(LOG_FOLDER).join(disk::environment::DATA_FILE);
        let bytes = match fs::metadata(&log) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            found => found.or_fault("stat log", &log)?.len(),
        };
        if bytes == 0 {
            let node_id = adopted.node_id;
            return Err(IdentityError::LostLog { path: data.to_owned(), node_id });
        }
        Ok(())
    }
}

impl Adopted {
    /// Whether the log must exist. Before Raft first runs there may be a partly created log, but no
    /// peer depends on it.
    pub fn has_log(&self) -> bool {
        self.started && !InjectedBug::LostLogStarts.is_active()
    }

    /// Returns the newest topology that this node has received, or else the initial one.
    pub fn topology(&self) -> Topology {
        let initial = || Topology::default().bootstrapped(self.initial_members(), self.groups);
        self.topology.clone().unwrap_or_else(initial)
    }

    /// Iterates over the initial members and their ids.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        self.members.iter().map(|initial| (initial.node_id, &initial.member))
    }

    /// Returns the initial members by id.
    pub fn initial_members(&self) -> std::collections::BTreeMap<NodeId, Member> {
        self.members().map(|(id, member)| (id, member.clone())).collect()
    }
}

/// Fails if a directory without an identity holds anything that a node did not just create.
fn check_empty(data: &Path) -> Result<(), IdentityError> {
    let entries = fs::read_dir(data).or_fault("list data directory", data)?;
    for entry in entries {
        let entry = entry.or_fault("list data directory", data)?;
        // This process created the lock file. The log and state folders may be mount points, which
        // are fine if they are empty.
        let name = entry.file_name();
        let is_known = is_of_volume(&name) || name == "lock" || name == "identity.tmp";
        let is_empty_mount = [LOG_FOLDER, STATE_FOLDER].iter().any(|known| name == *known)
            && fs::read_dir(entry.path()).is_ok_and(|mut files| {
                files.all(|file| file.is_ok_and(|file| is_of_volume(&file.file_name())))
            });
        if !is_known && !is_empty_mount {
            return Err(IdentityError::Foreign { path: data.to_owned(), entry: name.into() });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(data: &Path, name: &str) -> Result<Identity, IdentityError> {
        Identity::load_or_create(data, name, || Incarnation([3; 16]))
    }

    pub(super) fn adopted(started: bool) -> Adopted {
        let member = Member { name: "n0".into(), ..Member::default() };
        Adopted {
            cluster_id: ClusterId([1; 16]),
            node_id: NodeId(1),
            groups: 2,
            members: vec![InitialMember { node_id: NodeId(1), member }],
            started,
            founded: false,
            topology: None,
        }
    }

    fn write_log(data: &Path, bytes: &[u8]) {
        fs::create_dir_all(data.join(LOG_FOLDER)).unwrap();
        fs::write(data.join(LOG_FOLDER).join(disk::environment::DATA_FILE), bytes).unwrap();
    }

    #[test]
    fn an_empty_directory_gets_an_identity_and_keeps_it() {
        let data = tempfile::tempdir().unwrap();
        let created = load(data.path(), "n0").unwrap();
        let again = Identity::load_or_create(data.path(), "n0", || unreachable!()).unwrap();
        assert_eq!(created, again);
        assert_eq!(created.adopted, None);
    }

    #[test]
    fn an_adopted_identity_survives_the_file() {
        let data = tempfile::tempdir().unwrap();
        let mut identity = load(data.path(), "n0").unwrap();
        identity.adopted = Some(adopted(false));
        identity.store(data.path()).unwrap();
        assert_eq!(load(data.path(), "n0").unwrap(), identity);
    }

    #[test]
    fn a_directory_with_files_and_no_identity_is_rejected() {
        let data = tempfile::tempdir().unwrap();
        fs::write(data.path().join("photos.zip"), b"x").unwrap();
        assert!(matches!(load(data.path(), "n0"), Err(IdentityError::Foreign { .. })));
    }

    #[test]
    fn empty_mounts_and_the_lock_do_not_make_a_directory_foreign() {
        let data = tempfile::tempdir().unwrap();
        fs::create_dir(data.path().join(LOG_FOLDER)).unwrap();
        fs::create_dir_all(data.path().join(STATE_FOLDER).join("lost+found")).unwrap();
        fs::create_dir_all(data.path().join(".snapshot")).unwrap();
        fs::write(data.path().join("lock"), b"1").unwrap();
        load(data.path(), "n0").unwrap();
    }

    #[test]
    fn another_nodes_directory_is_rejected() {
        let data = tempfile::tempdir().unwrap();
        load(data.path(), "n0").unwrap();
        assert!(matches!(load(data.path(), "n1"), Err(IdentityError::OtherNode { .. })));
    }

    #[test]
    fn a_started_directory_without_its_log_is_rejected() {
        let data = tempfile::tempdir().unwrap();
        let mut identity = load(data.path(), "n0").unwrap();
        identity.adopted = Some(adopted(true));
        identity.store(data.path()).unwrap();
        assert!(matches!(load(data.path(), "n0"), Err(IdentityError::LostLog { .. })));
        write_log(data.path(), b"");
        assert!(matches!(load(data.path(), "n0"), Err(IdentityError::LostLog { .. })));
        write_log(data.path(), b"pages");
        load(data.path(), "n0").unwrap();
    }

    /// LMDB creates its file empty, and writes to it afterwards.
    #[test]
    fn a_directory_whose_first_start_was_cut_short_starts_again() {
        let data = tempfile::tempdir().unwrap();
        let mut identity = load(data.path(), "n0").unwrap();
        identity.adopted = Some(adopted(false));
        identity.store(data.path()).unwrap();
        write_log(data.path(), b"");
        assert_eq!(load(data.path(), "n0").unwrap(), identity);
    }

    #[test]
    fn an_identity_with_any_bit_flipped_is_rejected() {
        let data = tempfile::tempdir().unwrap();
        let mut identity = load(data.path(), "n0").unwrap();
        identity.adopted = Some(adopted(false));
        identity.store(data.path()).unwrap();
        let path = data.path().join(FILE);
        let written = fs::read(&path).unwrap();
        for bit in 0..written.len() * 8 {
            let mut flipped = written.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            fs::write(&path, flipped).unwrap();
            let error = load(data.path(), "n0").unwrap_err();
            assert!(matches!(error, IdentityError::Fault(_)), "bit {bit}: {error}");
            assert!(error.to_string().contains("restore the file"), "{error}");
        }
    }

    #[test]
    fn a_damaged_identity_is_a_fault() {
        let data = tempfile::tempdir().unwrap();
        load(data.path(), "n0").unwrap();
        fs::write(data.path().join(FILE), b"{\"format\":1").unwrap();
        assert!(matches!(load(data.path(), "n0"), Err(IdentityError::Fault(_))));
    }
}
