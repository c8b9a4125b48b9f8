//! Decides when a node shrinks a data file, to return its free pages to the file system.
//!
//! A state shrinks once it is mostly free. Appends wait while the log shrinks, so it does so only
//! when it is short and the disk needs the space.
//!
//! A shrink keeps the disk busy, so the nodes take turns. A node claims the turn in its hello
//! responses, and only then checks those of the others. Of two nodes that claim it together, at
//! least one therefore sees the other. Safety does not depend on this.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use api::GroupId;
use api::metrics::DiskSpace;
use disk::FileUsage;
use raft::group::view::Cluster;

use crate::shared::Node;

/// How often the files are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long a file must stay due, unless the disk is below its reserve. A burst of deletes then
/// causes one shrink, and pages that are about to be reused cause none.
const DUE_FOR: Duration = Duration::from_secs(10);

/// A file waits this many times as long as its last shrink took, unless the disk is below its
/// reserve. This bounds the cost for a file that keeps growing back.
const PAUSE_TIMES: u32 = 20;

/// The pause after a shrink that failed.
const BACKOFF: Duration = Duration::from_secs(10);

/// A claim of the turn lapses after this time, so that a stalled disk does not block other nodes.
const TURN_MAX: Duration = Duration::from_secs(600);

/// The least that a shrink must free, normally and below the reserve.
const FREED_BYTES_MIN: u64 = 16 << 20;
const FREED_BYTES_MIN_IF_SHORT: u64 = 2 << 20;

/// The longest log that is copied while appends wait, normally and below the reserve.
const LOG_BYTES_MAX: u64 = 32 << 20;
const LOG_BYTES_MAX_IF_SHORT: u64 = 256 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DataFile {
    Log,
    State(GroupId),
}

impl DataFile {
    /// Whether a shrink frees enough to be worth its copy.
    fn is_due(self, usage: FileUsage, disk: DiskSpace) -> bool {
        let freed_bytes_min = if disk.is_short() {
            FREED_BYTES_MIN_IF_SHORT.max(usage.used_bytes / 4)
        } else {
            FREED_BYTES_MIN.max(usage.used_bytes)
        };
        let spare_bytes = disk.free_bytes.saturating_sub(disk.reserve_bytes);
        let is_allowed = match self {
            Self::Log if disk.is_short() => usage.used_bytes <= LOG_BYTES_MAX_IF_SHORT,
            Self::Log => usage.used_bytes <= LOG_BYTES_MAX && usage.file_bytes > spare_bytes / 4,
            Self::State(_) => true,
        };
        is_allowed && usage.reusable_bytes() >= freed_bytes_min
    }
}

struct Shrinker {
    node: Arc<Node>,
    cluster: Arc<Cluster>,
    wal: wal::Wal,
    /// When each file may shrink at the earliest, while the disk is above its reserve.
    not_before: BTreeMap<DataFile, Instant>,
}

/// Shrinks this node's files when they are due, one at a time.
pub(super) async fn run(node: Arc<Node>, cluster: Arc<Cluster>, wal: wal::Wal) {
    let mut shrinker = Shrinker { node, cluster, wal, not_before: BTreeMap::new() };
    loop {
        sleep(POLL_INTERVAL).await;
        let due = shrinker.due_files();
        if !due.is_empty() {
            let pause = shrinker.shrink_in_turn(due).await;
            *shrinker.node.shrinking_until.lock() = None;
            sleep(pause).await;
        }
    }
}

impl Shrinker {
    /// Returns the files that are due, and whose copy fits on the disk.
    fn due_files(&mut self) -> Vec<(DataFile, FileUsage)> {
        let usage = self.node.space.usage();
        let disk = self.node.space.metrics();
        let spare_bytes = self.node.space.thresholds.shrink_stops_at(disk.free_bytes);

        let now = Instant::now();
        let mut files: Vec<_> = usage.log.into_iter().map(|log| (DataFile::Log, log)).collect();
        files.extend(usage.states.into_iter().map(|(gid, state)| (DataFile::State(gid), state)));
        files.retain(|(file, usage)| {
            let not_before = self.not_before.entry(*file).or_insert(now + DUE_FOR);
            if !file.is_due(*usage, disk) {
                *not_before = (now + DUE_FOR).max(*not_before);
                return false;
            }
            let fits = usage.used_bytes + spare_bytes < disk.free_bytes;
            fits && (disk.is_short() || now >= *not_before)
        });
        files
    }

    /// Shrinks the files if this node gets the turn. Returns how long to wait afterwards.
    async fn shrink_in_turn(&mut self, files: Vec<(DataFile, FileUsage)>) -> Duration {
        if !self.take_turn().await {
            return Duration::ZERO;
        }

        // The next check must not see a measurement from before the shrink.
        let mut pause = POLL_INTERVAL;
        for (file, FileUsage { file_bytes, used_bytes }) in files {
            let started = Instant::now();
            let name = match file {
                DataFile::Log => "the log".to_owned(),
                DataFile::State(gid) => format!("the state of group {gid}"),
            };

            tracing::info!(file_bytes, used_bytes, "shrinking {name}");
            match self.shrink(file).await {
                Ok(()) => tracing::info!(ms = started.elapsed().as_millis(), "shrank {name}"),
                Err(error) => {
                    tracing::warn!(error, "cannot shrink {name}; will try again");
                    pause = BACKOFF;
                }
            }

            self.node.space.copy_bytes.store(0, Ordering::Relaxed);
            self.not_before.insert(file, Instant::now() + PAUSE_TIMES * started.elapsed());
        }
        pause
    }

    /// Claims the turn, and waits until no other node claims it. Yields to a node with a lower id.
    async fn take_turn(&self) -> bool {
        loop {
            *self.node.shrinking_until.lock() = Some(Instant::now() + TURN_MAX);
            let responses = self.node.greet_all().await;
            let claims = responses.values().flatten().filter(|hello| hello.shrinking);
            match claims.map(|hello| hello.node).min() {
                None => return true,
                Some(other) if other <= self.cluster.me.0 => return false,
                Some(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    async fn shrink(&self, file: DataFile) -> Result<(), String> {
        match file {
            DataFile::Log => {
                let wal = self.wal.clone();
                let shrunk = disk::blocking::run(move || wal.shrink()).await;
                shrunk.map_err(|panic| panic.to_string())?.map_err(|error| error.to_string())
            }
            DataFile::State(gid) => {
                let store = self.cluster.group(gid).map_err(|gone| gone.to_string())?.store.clone();
                let shrunk = store.shrink(Arc::clone(&self.node.space.copy_bytes)).await;
                shrunk.map_err(|error| error.to_string())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All sizes are in MiB, and the reserve is 500.
    fn is_due(file: DataFile, used: u64, reusable: u64, free: u64) -> bool {
        let usage = FileUsage { file_bytes: (used + reusable) << 20, used_bytes: used << 20 };
        file.is_due(usage, DiskSpace { free_bytes: free << 20, reserve_bytes: 500 << 20 })
    }

    #[test]
    fn a_state_shrinks_when_it_is_mostly_free_and_sooner_on_a_full_disk() {
        let state = DataFile::State(GroupId(1));
        assert!(is_due(state, 100, 100, 9000));
        assert!(!is_due(state, 100, 99, 9000));
        assert!(!is_due(state, 1, 15, 9000));
        assert!(is_due(state, 100, 25, 499));
        assert!(!is_due(state, 100, 24, 499));
    }

    #[test]
    fn the_log_shrinks_only_if_it_is_short_and_the_disk_needs_its_space() {
        assert!(is_due(DataFile::Log, 32, 500, 1000));
        assert!(!is_due(DataFile::Log, 33, 500, 500));
        assert!(is_due(DataFile::Log, 256, 500, 499));
        assert!(!is_due(DataFile::Log, 257, 500, 499));
        assert!(!is_due(DataFile::Log, 32, 500, 9000));
    }
}
