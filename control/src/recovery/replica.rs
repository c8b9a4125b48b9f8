//! A working copy of one group's state, onto which logs are replayed.
//!
//! A log is replayed to its end, including entries not known to be committed, because the lost
//! nodes may have acknowledged any of them.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api::{ClusterId, GroupId, Incarnation};
use disk::Fault;
use disk::fault::OrFault;
use state::inspect::Damage;
use state::membership::LogId;
use state::store::Entry;
use state::{LogWatermark, OpenOptions, Store};

use super::log::Log;

/// The state of one group, as recovered from one survivor.
pub(super) struct Replica {
    /// The survivor's name.
    pub(super) node: String,
    pub(super) store: Store,
    pub(super) damage: Damage,
}

impl Replica {
    pub(super) fn last(&self) -> Option<LogId> {
        self.store.position().0
    }

    /// The entry up to which the replica knows all of its group's shards.
    pub(super) fn reached(&self) -> Option<LogId> {
        if self.damage.is_unreliable { None } else { self.last() }
    }

    /// Applies entries, and waits until a view shows them.
    pub(super) fn apply(&self, entries: Vec<Entry>) -> Result<(), Fault> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.or_fault("start replay", self.store.directory())?.block_on(async {
            self.store.apply_soon(entries).await?;
            self.store.settle().await
        })
    }

    /// Applies entries until the log ends, or damage in the log or the state is in the way.
    pub(super) fn replay(&mut self, log: &Log) -> Result<(), Fault> {
        loop {
            let entries = log.entries(self.store.group(), self.store.position().0)?;
            if entries.is_empty() {
                return Ok(());
            }
            if self.damage.is_harmless() {
                self.apply(entries)?;
                continue;
            }
            for entry in entries {
                if !self.damage.admit(&self.store.view()?, &entry)? {
                    return Ok(());
                }
                self.apply(vec![entry])?;
            }
        }
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        let _only_a_copy = self.store.close();
    }
}

/// Returns the options for opening the working copy in `folder`.
pub(super) fn options(
    cluster: ClusterId,
    gid: GroupId,
    incarnation: Incarnation,
    folder: &Path,
) -> Result<OpenOptions, Fault> {
    let boot_id = disk::machine::boot_id()?;
    let mut options = OpenOptions::new(cluster, gid, incarnation, boot_id, Arc::new(AlwaysFlushed));
    options.on_fault = Arc::new(|_| {});

    let files = fs::read_dir(folder).into_iter().flatten().flatten();
    let stored: u64 = files.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
    // A snapshot may unpack to many times its size, and a replay adds to it.
    let unpacked = usize::try_from(stored.next_power_of_two() * 8).unwrap_or(usize::MAX);
    options.map_bytes = options.map_bytes.max(unpacked);
    Ok(options)
}

/// A watermark that never waits, because recovery only reads the log: all of it is already on disk.
struct AlwaysFlushed;

impl LogWatermark for AlwaysFlushed {
    fn wait_until(&self, _: u64, _: Duration) -> bool {
        true
    }
}
