//! The disk interface of a node, and the storage settings.
//!
//! The simulation replaces [`Storage`]. In production, [`MachineStorage`] uses LMDB on the local
//! disk, and the log and each state have their own writer thread.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::GroupId;
use disk::Fault;
use disk::environment::is_held_by_tool;
use disk::machine::{self, Space};
use space::Thresholds;

/// The folder of the log, within the data directory.
pub const LOG_FOLDER: &str = "replication";

/// The folder of the states and their snapshots, within the data directory.
pub const STATE_FOLDER: &str = "state";

/// Returns each group's state folder in the data directory `data`, sorted by group id. Entries
/// that cannot be listed are left out.
pub fn state_folders(data: &Path) -> Vec<(GroupId, PathBuf)> {
    let entries = fs::read_dir(data.join(STATE_FOLDER)).into_iter().flatten().flatten();
    let mut groups: Vec<_> = entries
        .filter_map(|entry| {
            let group = GroupId(entry.file_name().to_str()?.parse().ok()?);
            Some((group, entry.path()))
        })
        .collect();
    groups.sort();
    groups
}

/// Returns the folders of the log and of the states in `data`. The log's need not exist.
pub fn environment_folders(data: &Path) -> Vec<PathBuf> {
    let states = state_folders(data).into_iter().map(|(_, folder)| folder);
    [data.join(LOG_FOLDER)].into_iter().chain(states).collect()
}

/// Runs work on the node's files, off the async threads.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    disk::blocking::run(work).await.expect("file work does not panic")
}

/// The storage underneath the log and the states.
pub trait Storage: Send + Sync + 'static {
    /// Opens the node's log in `directory`.
    fn open_log(&self, directory: &Path, map_bytes: usize) -> Result<LogStore, wal::OpenError>;

    /// Returns the implementation that syncs the states to disk.
    fn flush(&self) -> Arc<dyn state::Flush>;

    /// Returns the machine's boot id. If it has changed, writes that were not synced may be lost.
    fn boot_id(&self) -> Result<String, Fault>;

    /// Returns the space of the fullest file system under `data`, whose folders may be mount
    /// points.
    fn space(&self, data: &Path) -> Result<Space, Fault>;

    /// Whether a trial write under `data` finds no space. That also shows a quota which
    /// [`Self::space`] does not.
    fn is_full(&self, _data: &Path) -> bool {
        false
    }

    /// Returns a folder under `data` that one of LMDB's tools has open. This process must not have
    /// opened its data yet.
    fn held_by_tool(&self, _data: &Path) -> Option<PathBuf> {
        None
    }

    /// Returns what runs the log's writes.
    fn log_driver(&self) -> wal::Driver {
        wal::Driver::Thread
    }

    /// Returns what runs the states' writes.
    fn state_driver(&self) -> state::Driver {
        state::Driver::Thread
    }

    /// Called once the log is open. An implementation that drives the log manually starts here.
    fn log_opened(&self, _log: &wal::Wal) {}
}

/// Sizes and thresholds of log, state and snapshots.
#[derive(Clone, Copy, Debug)]
pub struct StorageOptions {
    /// How much clients may store in the log, and in each group's state.
    pub map_bytes: usize,
    /// How many entries the log keeps behind a snapshot, for followers that lag slightly.
    pub log_keep_entries: u64,
    /// When a group takes a snapshot.
    pub snapshot: SnapshotTrigger,
    /// The free disk space below which this node counts as too full for new writes.
    pub disk_reserve_bytes: u64,
    /// The free disk space below which this node takes no more entries.
    pub disk_floor_bytes: u64,
    /// What the node does below that floor.
    pub on_disk_floor: OnDiskFloor,
    /// Whether the node replaces a log, a state or a snapshot by itself.
    pub auto_repair: bool,
    /// Whether a start verifies all data even after a clean stop.
    pub always_verify: bool,
    /// The period within which all data on disk is read and verified again.
    pub scrub_window: Duration,
}

/// What a node does when its disk is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDiskFloor {
    /// It keeps running, and resumes once there is space.
    Wait,
    /// It stops.
    Exit,
}

impl StorageOptions {
    /// Returns the reserve and the floor.
    pub fn thresholds(&self) -> Thresholds {
        Thresholds { reserve_bytes: self.disk_reserve_bytes, floor_bytes: self.disk_floor_bytes }
    }
}

/// The thresholds at which a group takes a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotTrigger {
    /// A snapshot is due after this many bytes of log, or after more if the last snapshot was
    /// large.
    pub log_bytes: u64,
    /// The log budget of a node, divided evenly among its groups so that their logs fit the map. A
    /// snapshot is due at the latest when a group has used its share. A log also keeps no more than
    /// that share of the entries that a snapshot covers.
    pub log_bytes_max: u64,
    /// If log and state together exceed this many millionths of the free disk space, a snapshot is
    /// due after an eighth of the usual amount of log.
    pub disk_millionths: u64,
}

/// The on-disk store of a log.
pub type LogStore = Arc<dyn wal::Store>;

/// Storage on the machine's local disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct MachineStorage;

impl Storage for MachineStorage {
    fn open_log(&self, directory: &Path, map_bytes: usize) -> Result<LogStore, wal::OpenError> {
        Ok(Arc::new(wal::LmdbStore::open_with(
            directory,
            map_bytes,
            &crate::consensus::codec::Codec,
        )?))
    }

    fn flush(&self) -> Arc<dyn state::Flush> {
        Arc::new(state::LmdbFlush)
    }

    fn boot_id(&self) -> Result<String, Fault> {
        machine::boot_id()
    }

    fn space(&self, data: &Path) -> Result<Space, Fault> {
        let mut fullest = machine::space(data)?;
        for folder in [LOG_FOLDER, STATE_FOLDER].map(|folder| data.join(folder)) {
            // Neither folder exists before the first start.
            if folder.exists() {
                let space = machine::space(&folder)?;
                fullest = if space.free_bytes < fullest.free_bytes { space } else { fullest };
            }
        }
        Ok(fullest)
    }

    fn is_full(&self, data: &Path) -> bool {
        ["", LOG_FOLDER, STATE_FOLDER].iter().any(|name| disk::fault::is_full(&data.join(name)))
    }

    fn held_by_tool(&self, data: &Path) -> Option<PathBuf> {
        environment_folders(data).into_iter().find(|folder| is_held_by_tool(folder))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn the_fullest_disk_counts_wherever_log_and_states_are() {
        let places = [tempfile::tempdir(), tempfile::tempdir_in("/dev/shm")].map(Result::unwrap);
        let [here, there] = places.each_ref().map(tempfile::TempDir::path);
        let spaces = [here, there].map(|place| machine::space(place).unwrap());
        let fullest = spaces.iter().min_by_key(|space| space.free_bytes).unwrap();
        for (data, other) in [(here, there), (there, here)] {
            for folder in [LOG_FOLDER, STATE_FOLDER].map(|folder| data.join(folder)) {
                symlink(other, &folder).unwrap();
                let space = MachineStorage.space(data).unwrap();
                assert_eq!(space.total_bytes, fullest.total_bytes, "with {}", folder.display());
                fs::remove_file(folder).unwrap();
            }
        }
    }
}
