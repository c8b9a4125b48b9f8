//! Tracks the snapshot files of a group.
//!
//! # Limits
//!
//! At most [`KEPT`] snapshots are kept, and only one is received at a time.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use api::{ClusterId, GroupId};
use disk::Fault;
use disk::fault::OrFault;
use parking_lot::Mutex;

use super::file::{name_of, parse_name};
use super::{BadSnapshot, SnapshotFile};
use crate::files::folder::Folder;
use crate::format::membership::LogId;

/// How many snapshots a group keeps: the newest, and the previous one in case the newest becomes
/// corrupt.
pub(crate) const KEPT: usize = 2;

/// A snapshot of up to this size is not worth deleting early.
const SMALL_BYTES: u64 = 1 << 20;

/// The snapshots of one group on this node.
#[derive(Debug)]
pub(crate) struct SnapshotStore {
    folder: Folder,
    cluster: ClusterId,
    group: GroupId,
    inventory: Mutex<Inventory>,
    workdirs: AtomicU64,
    /// Held while a snapshot is built or the data file is shrunk, so that only one runs at a time.
    pub(crate) building: Mutex<()>,
}

#[derive(Debug, Default)]
struct Inventory {
    /// Newest first.
    files: Vec<SnapshotFile>,
    /// The hashes of the files whose content this process has verified.
    verified: BTreeSet<[u8; 32]>,
    /// The size of the last snapshot as a percentage of its state. It outlasts the file.
    percent: Option<u64>,
}

impl SnapshotStore {
    /// Lists the snapshots in the directory. A file that is not a snapshot of this group is left in
    /// place and never used.
    pub(crate) fn scan(folder: &Folder, cluster: ClusterId, group: GroupId) -> Result<Self, Fault> {
        let mut files = Vec::new();
        for path in list(folder.path())? {
            let file = SnapshotFile::open(&path).and_then(|file| {
                file.verify_owner(cluster, group)?;
                Ok(file)
            });
            match file {
                Ok(file) => files.push(file),
                Err(BadSnapshot::Fault(fault)) => return Err(fault),
                Err(bad) => {
                    tracing::error!(path = %path.display(), %bad, "ignoring invalid snapshot")
                }
            }
        }
        sort(&mut files);

        Ok(Self {
            folder: folder.clone(),
            cluster,
            group,
            inventory: Mutex::new(Inventory {
                percent: files.first().map(percent),
                files,
                verified: BTreeSet::new(),
            }),
            workdirs: AtomicU64::new(0),
            building: Mutex::new(()),
        })
    }

    /// Returns all snapshots, newest first, without verifying their content.
    pub(crate) fn files(&self) -> Vec<SnapshotFile> {
        self.inventory.lock().files.clone()
    }

    /// Returns the newest snapshot whose hash matches its name. Each file is verified once per
    /// process, and a file that fails is no longer used.
    pub(crate) fn newest(&self) -> Result<Option<SnapshotFile>, Fault> {
        loop {
            let (file, verified) = {
                let inventory = self.inventory.lock();
                let Some(file) = inventory.files.first() else { return Ok(None) };
                (file.clone(), inventory.verified.contains(&file.sha256()))
            };
            if verified && file.still_there() {
                return Ok(Some(file));
            }
            match file.verify_hash() {
                Ok(()) => {
                    self.inventory.lock().verified.insert(file.sha256());
                }
                Err(bad) => {
                    let path = file.path().display();
                    tracing::error!(%path, %bad, "ignoring invalid snapshot");
                    self.forget(&file);
                }
            }
        }
    }

    /// The size of a snapshot of `state_bytes` that compresses as well as the last one.
    pub(crate) fn expected_bytes(&self, state_bytes: u64) -> Option<u64> {
        Some(state_bytes * self.inventory.lock().percent? / 100)
    }

    /// Records that a snapshot of `state_bytes` is larger than `bytes`.
    pub(crate) fn expect_more_than(&self, bytes: u64, state_bytes: u64) {
        // With the margin, a little more free space causes no further attempt.
        let percent = bytes.saturating_mul(150) / state_bytes.max(1);
        self.inventory.lock().percent = Some(percent.clamp(1, 100));
    }

    /// Stops using a file.
    pub(crate) fn forget(&self, file: &SnapshotFile) {
        self.inventory.lock().files.retain(|kept| kept.sha256() != file.sha256());
    }

    /// Registers a complete, durable file that is already in the directory under its final name.
    pub(crate) fn add(&self, file: SnapshotFile) {
        assert_eq!(file.path(), self.place(&file), "a snapshot must be at its final path");
        let mut inventory = self.inventory.lock();
        inventory.verified.insert(file.sha256());
        inventory.files.retain(|kept| kept.sha256() != file.sha256());
        inventory.percent = Some(percent(&file));
        inventory.files.push(file);
        sort(&mut inventory.files);
    }

    /// Durably adds a verified file to the group's snapshots. The file is moved if it is in
    /// `incoming`, and copied otherwise.
    pub(crate) fn adopt(&self, file: &SnapshotFile) -> Result<(), BadSnapshot> {
        let place = self.place(file);
        if file.path() != place {
            let received = self.folder.incoming().join(file.name());
            if file.path() != received {
                fs::copy(file.path(), &received).or_fault("copy snapshot", &received)?;
                file.moved_to(received.clone()).verify_hash()?;
            }
            let open = fs::File::open(&received).or_fault("open snapshot", &received)?;
            disk::file::sync_or_remove(&open, &received)?;
            disk::file::rename_durably(&received, &place)?;
        }
        self.add(file.moved_to(place));
        Ok(())
    }

    /// Removes all but the newest [`KEPT`], and a previous one that mostly holds deleted data.
    pub(crate) fn prune(&self) -> Result<(), Fault> {
        match self.files().as_slice() {
            [newest, previous, ..] if previous.bytes() > SMALL_BYTES.max(2 * newest.bytes()) => {
                self.keep_only_newest()
            }
            _ => self.keep(KEPT),
        }
    }

    /// Removes all but the newest intact snapshot.
    fn keep_only_newest(&self) -> Result<(), Fault> {
        self.newest()?;
        self.keep(1)
    }

    fn keep(&self, count: usize) -> Result<(), Fault> {
        let old = {
            let mut inventory = self.inventory.lock();
            let keep = inventory.files.len().min(count);
            inventory.files.split_off(keep)
        };
        old.iter().try_for_each(SnapshotFile::remove)
    }

    /// Returns the final path of a snapshot in the group's directory.
    pub(crate) fn place(&self, file: &SnapshotFile) -> PathBuf {
        self.folder.path().join(file.name())
    }

    /// Returns the path at which to receive the snapshot with this name. Removes all other incoming
    /// files, except the `accepted` one that is waiting to be installed.
    pub(crate) fn incoming(
        &self,
        name: &str,
        accepted: Option<&SnapshotFile>,
    ) -> Result<PathBuf, BadSnapshot> {
        let wanted = self.folder.incoming().join(name_of(&parse_name(name)?));
        self.clear_incoming(|path| {
            path == wanted || accepted.is_some_and(|file| file.path() == path)
        })?;
        Ok(wanted)
    }

    /// Removes the incoming files, except those for which `stays` holds.
    pub(crate) fn clear_incoming(&self, stays: impl Fn(&Path) -> bool) -> Result<(), Fault> {
        let directory = self.folder.incoming();
        for entry in fs::read_dir(&directory).or_fault("list directory", &directory)? {
            let path = entry.or_fault("list directory", &directory)?.path();
            if !stays(&path) {
                disk::file::remove_if_present(&path)?;
            }
        }
        Ok(())
    }

    /// Removes an invalid received file, which would otherwise keep its sender from starting over.
    pub(crate) fn reject(&self, path: &Path) {
        assert!(path.starts_with(self.folder.incoming()), "only received files are rejected");
        let _gone_or_next_time = fs::remove_file(path);
    }

    /// Returns a unique name for a directory that will hold a new data file.
    pub(crate) fn next_workdir(&self) -> String {
        format!("data-{}", self.workdirs.fetch_add(1, Ordering::Relaxed))
    }

    /// Checks that a file belongs to this cluster and group.
    pub(crate) fn check_owner(&self, file: &SnapshotFile) -> Result<(), BadSnapshot> {
        file.verify_owner(self.cluster, self.group)
    }
}

/// Lists the paths in a directory that have a snapshot's name.
pub(crate) fn list(directory: &Path) -> Result<Vec<PathBuf>, Fault> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory).or_fault("list directory", directory)? {
        let entry = entry.or_fault("list directory", directory)?;
        if parse_name(&entry.file_name().to_string_lossy()).is_ok() {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}

fn percent(file: &SnapshotFile) -> u64 {
    (file.bytes() * 100).div_ceil(file.header().raw_bytes.max(1))
}

fn sort(files: &mut [SnapshotFile]) {
    let age = |file: &SnapshotFile| -> Option<LogId> { file.header().last };
    files.sort_by_key(|file| std::cmp::Reverse(age(file)));
}
