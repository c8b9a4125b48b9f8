//! Keeps the old files of replicas that have diverged, in the folder `diverged`.
//!
//! Each replica gets a folder that is laid out like a data directory, so that `rdb inspect` reads
//! it. The node deletes one that only differed when its disk runs low. One that may hold lost
//! writes stays until an operator moves or deletes it, and health reports it until then.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::GroupId;
use disk::Fault;
use disk::environment::LOCK_FILE;
use disk::fault::OrFault;
use disk::file::{remove_folder, rename_durably, sync_directory};
use raft::host::storage::{LOG_FOLDER, STATE_FOLDER, blocking};

use super::Node;
use super::divergence::DivergedState;

pub(super) const FOLDER: &str = "diverged";
const LOST_WRITES: &str = "lost-writes";
const OUTVOTED: &str = "outvoted";

/// Where a folder is put together. Each group has its own, because several may be closed at once.
const PARTIAL: &str = "partial";

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the folder for a replica's old files.
pub(crate) fn folder(data: &Path, gid: GroupId, state: &DivergedState) -> PathBuf {
    let kind = if state.may_lose_writes() { LOST_WRITES } else { OUTVOTED };
    data.join(FOLDER).join(format!("{kind}-{gid}-{}", state.found_ms))
}

/// Keeps a closed replica's state, unless an earlier start has. If writes may be lost, this also
/// keeps the log, whose last entries may be acknowledged without being applied, and the meta state,
/// from which `rdb recover` takes the names of collections. Blocks on the disk.
pub(crate) fn keep(data: &Path, gid: GroupId, state: &DivergedState) -> Result<(), Fault> {
    let kept = folder(data, gid, state);
    if kept.exists() {
        return Ok(());
    }
    let partial = data.join(FOLDER).join(format!("{PARTIAL}-{gid}"));
    fs::create_dir_all(data.join(FOLDER)).or_fault("create directory", &partial)?;
    remove_folder(&partial)?;

    if let Err(fault) = assemble(data, gid, state, &partial) {
        return remove_folder(&partial).and(Err(fault));
    }
    rename_durably(&partial, &kept)?;
    sync_directory(data)?;
    tracing::warn!(group = %gid, folder = %kept.display(), "kept the replica's old files");
    Ok(())
}

fn assemble(data: &Path, gid: GroupId, state: &DivergedState, partial: &Path) -> Result<(), Fault> {
    // A link takes no space. It fails if the states are on another file system.
    let link = |from: &Path, to: &Path| fs::hard_link(from, to).or_else(|_| copy(from, to));
    let state_of = |root: &Path, gid: GroupId| root.join(STATE_FOLDER).join(gid.to_string());
    duplicate(&state_of(data, gid), &state_of(partial, gid), link)?;

    // The node goes on writing to the log and the meta state, so they need copies.
    if state.may_lose_writes() {
        duplicate(&data.join(LOG_FOLDER), &partial.join(LOG_FOLDER), copy)?;
        let meta = state_of(data, GroupId::META);
        if gid != GroupId::META && meta.exists() {
            duplicate(&meta, &state_of(partial, GroupId::META), copy)?;
        }
    }
    sync_directory(&partial.join(STATE_FOLDER))?;
    sync_directory(partial)
}

/// Makes `to` a folder with the files of `from`.
fn duplicate(
    from: &Path,
    to: &Path,
    transfer: impl Fn(&Path, &Path) -> std::io::Result<()>,
) -> Result<(), Fault> {
    fs::create_dir_all(to).or_fault("create directory", to)?;
    for entry in fs::read_dir(from).or_fault("list directory", from)? {
        let entry = entry.or_fault("list directory", from)?;
        if entry.path().is_file() && entry.file_name() != LOCK_FILE {
            transfer(&entry.path(), &to.join(entry.file_name())).or_fault("keep file", to)?;
        }
    }
    sync_directory(to)
}

fn copy(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::copy(from, to)?;
    fs::File::open(to)?.sync_all()
}

/// Reports the folders with lost writes, and deletes the others if the disk runs low.
pub(crate) async fn watch(node: Arc<Node>) {
    loop {
        while refresh(&node).await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        node.has_kept_files.notified().await;
    }
}

/// Runs one round of [`watch`], and returns whether a folder is left.
pub(crate) async fn refresh(node: &Node) -> bool {
    let is_low = !node.space.allows(space::Work::Background);
    let data = node.options.data.clone();
    let folders = blocking(move || prune(&data, is_low)).await;

    let lost = folders.iter().filter(|path| is_of_kind(path, LOST_WRITES));
    *node.lost_writes.lock() = lost.map(|path| path.display().to_string()).collect();
    !folders.is_empty()
}

/// Returns the kept folders. On a low disk, first deletes those that only differed.
fn prune(data: &Path, is_disk_low: bool) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(data.join(FOLDER)).into_iter().flatten().flatten();
    let mut folders: BTreeSet<_> = entries.map(|entry| entry.path()).collect();
    folders.retain(|path| {
        if is_disk_low && is_of_kind(path, OUTVOTED) {
            tracing::info!(folder = %path.display(), "deleting old files, because the disk is low");
            return remove_folder(path).is_err();
        }
        is_of_kind(path, OUTVOTED) || is_of_kind(path, LOST_WRITES)
    });
    folders
}

fn is_of_kind(folder: &Path, kind: &str) -> bool {
    folder.file_name().is_some_and(|name| name.to_string_lossy().starts_with(kind))
}

#[cfg(test)]
mod tests {
    use api::NodeId;

    use super::*;
    use crate::shared::divergence::Divergence;

    const CONTRADICTED: Divergence = Divergence::Contradicted { term: 2, leader: NodeId(1) };
    const OUTVOTED: Divergence = Divergence::Outvoted { majority: BTreeSet::new() };

    fn directory() -> tempfile::TempDir {
        let data = tempfile::tempdir().unwrap();
        for name in
            ["state/0/data.mdb", "state/1/data.mdb", "state/1/lock.mdb", "replication/journal"]
        {
            let path = data.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "old").unwrap();
        }
        data
    }

    fn diverged(divergence: Divergence) -> DivergedState {
        DivergedState { cause: String::new(), found_ms: 7, divergence }
    }

    fn keep_as(data: &Path, divergence: Divergence) -> PathBuf {
        let state = diverged(divergence);
        keep(data, GroupId(1), &state).unwrap();
        folder(data, GroupId(1), &state)
    }

    #[test]
    fn a_second_start_does_not_replace_the_kept_files() {
        let data = directory();
        keep_as(data.path(), CONTRADICTED);
        fs::remove_file(data.path().join("state/1/data.mdb")).unwrap();
        fs::write(data.path().join("state/1/data.mdb"), "new").unwrap();
        fs::write(data.path().join("replication/journal"), "new").unwrap();

        let kept = keep_as(data.path(), CONTRADICTED);

        assert_eq!(fs::read(kept.join("state/1/data.mdb")).unwrap(), b"old");
        assert_eq!(fs::read(kept.join("replication/journal")).unwrap(), b"old");
        assert!(kept.join("state/0/data.mdb").exists() && !kept.join("state/1/lock.mdb").exists());
    }

    #[test]
    fn replicas_that_are_closed_together_keep_their_own_files() {
        let data = directory();
        let data = data.path();
        for found_ms in 0..20 {
            let state = &DivergedState { found_ms, ..diverged(OUTVOTED) };
            std::thread::scope(|scope| {
                for gid in [GroupId(0), GroupId(1)] {
                    scope.spawn(move || {
                        keep(data, gid, state).unwrap();
                        let states = folder(data, gid, state).join(STATE_FOLDER);
                        assert!(states.join(format!("{gid}/data.mdb")).exists());
                        assert_eq!(fs::read_dir(states).unwrap().count(), 1);
                    });
                }
            });
        }
    }

    #[test]
    fn lost_writes_are_not_kept_without_their_log() {
        let data = directory();
        fs::remove_dir_all(data.path().join(LOG_FOLDER)).unwrap();

        keep(data.path(), GroupId(1), &diverged(CONTRADICTED)).unwrap_err();

        assert_eq!(fs::read_dir(data.path().join(FOLDER)).unwrap().count(), 0);
    }

    #[test]
    fn a_low_disk_keeps_only_the_files_with_lost_writes() {
        let data = directory();
        let lost = keep_as(data.path(), CONTRADICTED);
        let outvoted = keep_as(data.path(), OUTVOTED);
        assert_eq!(prune(data.path(), false), [lost.clone(), outvoted.clone()].into());

        assert_eq!(prune(data.path(), true), [lost].into());
        assert!(!outvoted.exists() && data.path().join("state/1/data.mdb").exists());
    }
}
