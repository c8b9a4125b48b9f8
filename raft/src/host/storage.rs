//! Storage: the disk under a node, and who works on it.
//!
//! The seam that a simulation replaces; [`MachineStorage`] is LMDB on the machine's
//! own disk, changed by threads of the log's and the states' own.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use disk::Fault;
use disk::machine::{self, Space};

/// Where a data directory has its log.
pub const LOG_FOLDER: &str = "replication";

/// Where it has its states and their snapshots.
pub const STATE_FOLDER: &str = "state";

/// What log and states stand on.
pub trait Storage: Send + Sync + 'static {
    /// Opens the node's log, in `directory`.
    fn open_log(&self, directory: &Path, map_bytes: usize) -> Result<LogStore, wal::OpenError>;

    /// How the states' changes get to the disk.
    fn flush(&self) -> Arc<dyn state::Flush>;

    /// This boot of the machine. Another id later means that what was not synced is lost.
    fn boot_id(&self) -> Result<String, Fault>;

    /// The fullest of the file systems that `data` lies on: folders in it may be mounts.
    fn space(&self, data: &Path) -> Result<Space, Fault>;

    /// Who changes the log.
    fn log_driver(&self) -> wal::Driver {
        wal::Driver::Thread
    }

    /// Who changes the states.
    fn state_driver(&self) -> state::Driver {
        state::Driver::Thread
    }

    /// The log is open. Who drives it by hand begins here.
    fn log_opened(&self, _log: &wal::Wal) {}
}

/// Sizes and thresholds of log, state and snapshots.
#[derive(Clone, Copy, Debug)]
pub struct StorageOptions {
    /// What clients may fill the log with, and each group's state.
    pub map_bytes: usize,
    /// Entries kept in the log behind a snapshot, for followers a little behind.
    pub log_keep_entries: u64,
    /// When a group takes a snapshot.
    pub snapshot: SnapshotTrigger,
    /// Free disk below which there is no room for writes.
    pub disk_reserve_bytes: u64,
    /// Free disk below which the process stops.
    pub disk_floor_bytes: u64,
    /// Within it, everything on the disk is read and checked again.
    pub scrub_window: Duration,
}

/// When a group takes a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotTrigger {
    /// After this many bytes of log, or as many as the last snapshot has, if it has more.
    pub log_bytes: u64,
    /// In any case after its share of this many, which the logs of a node divide evenly, so that
    /// they fit their map. A log keeps no more than that of what a snapshot has.
    pub log_bytes_max: u64,
    /// After an eighth of that already, if log and state together are above
    /// this many millionths of the free disk.
    pub disk_millionths: u64,
}

/// A log's bytes on the disk.
pub type LogStore = Arc<dyn wal::Store>;

/// The machine's own disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct MachineStorage;

impl Storage for MachineStorage {
    fn open_log(&self, directory: &Path, map_bytes: usize) -> Result<LogStore, wal::OpenError> {
        Ok(Arc::new(wal::LmdbStore::open(directory, map_bytes)?))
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
            // Before the first start there is neither.
            if folder.exists() {
                let space = machine::space(&folder)?;
                fullest = if space.free_bytes < fullest.free_bytes { space } else { fullest };
            }
        }
        Ok(fullest)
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
