//! Decides whether the state on disk can be trusted, and discards it if not.
//!
//! Every commit is synced, so an environment survives any crash or failed write, and its marker
//! file says `clean`. That is not so while it is being created, or if release 0.4.0 or earlier had
//! it open. Such an environment is intact only if the machine has not restarted since.
//!
//! # Invariants
//!
//! * V1: an environment that had unsynced commits when the machine went down is never read again.
//! * V2: the state of another cluster, group or incarnation of the data directory is never opened.
//! * V3: a state that is behind the start of its log, with no snapshot to close the gap, is never
//!   opened.

use std::path::{Path, PathBuf};

use api::{ClusterId, GroupId, Incarnation, NodeId};
use disk::Fault;
use disk::sealed;
use failpoints::CrashPoint;
use serde::{Deserialize, Serialize};

use crate::files::folder::Folder;
use crate::files::source;
use crate::files::step::Steps;
use crate::format::system::FORMAT;
use crate::snapshot::store::SnapshotStore;
use crate::snapshot::{BadSnapshot, SnapshotFile};

/// Records who owns an environment, and whether it is durable. It is stored as sealed JSON
/// in the file `marker` in the group's directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Marker {
    /// The version of the disk format.
    pub format: u8,
    /// The cluster the state belongs to.
    pub cluster: ClusterId,
    /// The group the state belongs to.
    pub group: GroupId,
    /// The incarnation of the data directory that holds the state.
    pub incarnation: Incarnation,
    /// The machine's boot id when the marker was written. It matters only without `clean`.
    pub boot_id: String,
    /// Whether all commits of the environment are synced.
    pub clean: bool,
}

/// Why a group's state was not opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The state belongs to another cluster, group or incarnation. The operator has mixed up
    /// directories.
    #[error("state in {} belongs to {what} {found}, not {expected}", path.display())]
    Foreign {
        /// The group's directory.
        path: PathBuf,
        /// Which part of the identity differs.
        what: &'static str,
        /// The value found on disk.
        found: String,
        /// The value that this node expected.
        expected: String,
    },
    /// The state was written in another release's format. The operator should start that release.
    #[error("state in {} has format {found}, this release reads {FORMAT}", path.display())]
    Format {
        /// The group's directory.
        path: PathBuf,
        /// The format version found on disk.
        found: u64,
    },
    /// The environment has no marker, so no node of this release has opened it. The operator must
    /// establish where it came from, or rebuild the state.
    #[error(
        "state in {} has no marker: its origin is unknown; move it away and run \
         `{}`", path.display(), rebuild_command(*group)
    )]
    Unmarked {
        /// The group's directory.
        path: PathBuf,
        /// The group.
        group: GroupId,
    },
    /// The state is behind the start of the log. The operator must rebuild it from a peer.
    #[error(transparent)]
    Lost(#[from] Lost),
    /// A disk operation failed, or the data on disk is corrupt.
    #[error(transparent)]
    Fault(#[from] Fault),
}

/// The error for a state that its log cannot bring up to date.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "state of group {group} is lost: applied position: {}, newest snapshot: {}, but \
     its log starts after {purged}; run `{}` to fetch it from a peer",
    position(*applied), position(*snapshot), rebuild_command(*group)
)]
pub struct Lost {
    /// The group.
    pub group: GroupId,
    /// The last applied index.
    pub applied: Option<u64>,
    /// The last index in the newest snapshot.
    pub snapshot: Option<u64>,
    /// The index up to which the log is purged.
    pub purged: u64,
}

/// Checks that the log reaches back to the state or its snapshot (V3). `applied` is the last
/// applied index, `purged` is the index up to which the log is purged, and `snapshot` is the last
/// index in the newest snapshot.
pub(crate) fn check(
    group: GroupId,
    applied: Option<u64>,
    purged: Option<u64>,
    snapshot: Option<u64>,
) -> Result<(), Lost> {
    match purged {
        Some(purged) if applied < Some(purged) && snapshot < Some(purged) => {
            Err(Lost { group, applied, snapshot, purged })
        }
        Some(_) | None => Ok(()),
    }
}

/// The command that fetches a group's state from a peer.
pub fn rebuild_command(group: GroupId) -> String {
    format!("rdb rebuild-state --config <file> --group {group}")
}

/// Adds advice on how to rebuild the state to a fault that reports corruption.
pub(crate) fn advised(fault: Fault, group: GroupId) -> Fault {
    fault.advise(&format!("run `{}` to fetch the state from a peer", rebuild_command(group)))
}

/// Makes the group start from `snapshot` next time: verifies the snapshot, stores it, and deletes
/// the environment and the marker. The node must be stopped.
///
/// `directory` is the group's directory. `snapshot` came from `source`, and may be anywhere.
pub fn rebuild(
    directory: &Path,
    cluster: ClusterId,
    group: GroupId,
    snapshot: &Path,
    source: NodeId,
) -> Result<(), BadSnapshot> {
    let folder = Folder::new(directory);
    folder.prepare()?;
    let snapshots = SnapshotStore::scan(&folder, cluster, group)?;
    let file = SnapshotFile::open(snapshot)?;
    snapshots.check_owner(&file)?;
    file.verify_content()?;

    source::record(directory, source)?;
    snapshots.adopt(&file)?;
    // Delete the environment first, because an environment without a marker cannot be opened.
    folder.discard_environment()?;
    disk::file::remove_if_present(&folder.marker())?;
    folder.sync()?;
    Ok(())
}

/// What to do with the environment found in a group's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// Use the environment, or create one if there is none.
    Keep,
    /// Delete the environment, because it may be torn.
    Discard,
}

/// Discards an environment that cannot be trusted, and marks a new one as `owner`'s. Returns
/// whether the environment is already marked as durable. Nothing is written then, so a full disk
/// opens too.
pub(crate) fn enter(folder: &Folder, owner: &Marker, steps: &Steps) -> Result<bool, OpenError> {
    let marker = read_marker(folder)?;
    let has_environment = folder.data().exists();
    let action = decide(folder.path(), marker.as_ref(), has_environment, owner)?;
    if action == Action::Keep && has_environment {
        return Ok(marker.is_some_and(|marker| marker.clean));
    }

    if action == Action::Discard {
        let path = folder.path().display();
        tracing::warn!(%path, "unsynced writes may be lost; rebuilding the state");
        // Discard before writing the marker. Otherwise a crash in between would leave a torn
        // environment with a marker that declares it valid.
        folder.discard_environment()?;
        steps.reach(CrashPoint::StateDiscarded)?;
    }
    store_marker(folder, owner)?;
    steps.reach(CrashPoint::StateMarked)?;
    Ok(false)
}

/// Records that the environment is synced, and that every later commit will be.
pub(crate) fn mark_durable(folder: &Folder, owner: &Marker) -> Result<(), Fault> {
    store_marker(folder, &Marker { clean: true, ..owner.clone() })
}

/// Reads the marker; `None` if there is none.
pub(crate) fn read_marker(folder: &Folder) -> Result<Option<Marker>, OpenError> {
    let path = folder.marker();
    let Some(text) = sealed::read(&path)? else { return Ok(None) };
    let broken = |error: serde_json::Error| Fault::corrupt("read marker", &path, error.to_string());
    // Check the format first, because another release's marker may have different fields.
    let value: serde_json::Value = serde_json::from_slice(&text).map_err(broken)?;
    let found = value.get("format").and_then(serde_json::Value::as_u64).unwrap_or(0);
    if found != u64::from(FORMAT) {
        return Err(OpenError::Format { path: folder.path().to_owned(), found });
    }
    Ok(Some(serde_json::from_value(value).map_err(broken)?))
}

/// Makes the decision for [`enter`], without side effects.
fn decide(
    path: &Path,
    marker: Option<&Marker>,
    has_environment: bool,
    owner: &Marker,
) -> Result<Action, OpenError> {
    let Some(marker) = marker else {
        if has_environment {
            return Err(OpenError::Unmarked { path: path.to_owned(), group: owner.group });
        }
        return Ok(Action::Keep);
    };

    let foreign = |what, found: String, expected: String| OpenError::Foreign {
        path: path.to_owned(),
        what,
        found,
        expected,
    };
    if marker.cluster != owner.cluster {
        let found = marker.cluster.to_string();
        let expected = owner.cluster.to_string();
        return Err(foreign("cluster", found, expected));
    }
    if marker.group != owner.group {
        let found = marker.group.to_string();
        let expected = owner.group.to_string();
        return Err(foreign("group", found, expected));
    }
    if marker.incarnation != owner.incarnation {
        let found = marker.incarnation.to_string();
        let expected = owner.incarnation.to_string();
        return Err(foreign("incarnation", found, expected));
    }

    let whole = marker.clean || marker.boot_id == owner.boot_id;
    Ok(if whole { Action::Keep } else { Action::Discard })
}

fn store_marker(folder: &Folder, marker: &Marker) -> Result<(), Fault> {
    let text = serde_json::to_vec_pretty(marker).expect("a marker is plain JSON");
    sealed::write(&folder.marker(), &text)
}

fn position(index: Option<u64>) -> String {
    index.map_or_else(|| "none".to_owned(), |index| format!("index {index}"))
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use std::fs;

    use super::*;

    fn owner(boot: &str) -> Marker {
        marker(boot, false)
    }

    fn marker(boot: &str, clean: bool) -> Marker {
        let (cluster, group, incarnation) = (ClusterId([1; 16]), GroupId(2), Incarnation([3; 16]));
        Marker { format: FORMAT, cluster, group, incarnation, boot_id: boot.to_owned(), clean }
    }

    #[test]
    fn an_environment_is_kept_unless_it_was_dirty_on_another_boot() {
        let path = Path::new("x");
        let action = |marker: Option<&Marker>| decide(path, marker, true, &owner("now")).unwrap();
        assert_eq!(action(Some(&marker("now", false))), Action::Keep);
        assert_eq!(action(Some(&marker("now", true))), Action::Keep);
        assert_eq!(action(Some(&marker("before", true))), Action::Keep);
        assert_eq!(action(Some(&marker("before", false))), Action::Discard);
        assert_eq!(action(Some(&marker("none: a write failed", false))), Action::Discard);
        assert_eq!(decide(path, None, false, &owner("now")).unwrap(), Action::Keep);
    }

    #[test]
    fn a_foreign_or_missing_marker_is_rejected() {
        let path = Path::new("x");
        let decide =
            |marker: Option<&Marker>| decide(path, marker, true, &owner("now")).unwrap_err();
        assert!(matches!(decide(None), OpenError::Unmarked { .. }));
        let own = marker("now", true);
        let cluster = Marker { cluster: ClusterId([9; 16]), ..own.clone() };
        let group = Marker { group: GroupId(9), ..own.clone() };
        let incarnation = Marker { incarnation: Incarnation([9; 16]), ..own };
        for (marker, part) in [(cluster, "cluster"), (group, "group"), (incarnation, "incarnation")]
        {
            let OpenError::Foreign { what, .. } = decide(Some(&marker)) else { panic!("{part}") };
            assert_eq!(what, part);
        }
    }

    #[test]
    fn a_state_behind_its_log_needs_a_snapshot() {
        let check = |applied, purged, snapshot| check(GroupId(3), applied, purged, snapshot);
        assert_eq!(check(None, None, None), Ok(()));
        assert_eq!(check(Some(5), None, None), Ok(()));
        assert_eq!(check(Some(5), Some(5), None), Ok(()));
        assert_eq!(check(Some(4), Some(5), Some(5)), Ok(()));
        assert_eq!(check(None, Some(0), Some(0)), Ok(()));
        let Err(lost) = check(None, Some(7), Some(5)) else { panic!("the check must fail") };
        assert_eq!(
            lost.to_string(),
            "state of group 3 is lost: applied position: none, newest snapshot: \
             index 5, but its log starts after 7; run `rdb rebuild-state --config <file> --group \
             3` to fetch it from a peer"
        );
    }

    #[test]
    fn fuzz_markers() {
        let directory = tempfile::tempdir().unwrap();
        let folder = Folder::new(directory.path());
        let seeds = [marker("now", false), marker("5f0c-1", true)]
            .map(|marker| serde_json::to_vec_pretty(&marker).unwrap());
        Target::new("markers", seeds)
            .words(["\"format\":", "1,", "null", "{", "}", "\"clean\":true", "1e999", "\\u0000"])
            .memory(|bytes| 160 * bytes + 16_384)
            .run(|input| {
                // Create a new file each time, because ext4 syncs a file that is overwritten.
                let _absent = fs::remove_file(folder.marker());
                fs::write(folder.marker(), sealed::seal(input.bytes)).unwrap();
                match input.decode(|_| read_marker(&folder)) {
                    Ok(read) => {
                        let read = read.expect("the marker was just written");
                        let again = serde_json::to_vec(&read).unwrap();
                        assert_eq!(serde_json::from_slice::<Marker>(&again).unwrap(), read);
                        Taken::Read
                    }
                    // The error may quote the input, for the operator.
                    Err(_) => Taken::Refused,
                }
            });
    }
}
