//! Decides whether there is enough free space for a write.
//!
//! Free disk space is measured once a second, and compared with two thresholds. Below the reserve,
//! the node avoids leading groups, and new writes continue only while a majority of the voters has
//! free space (see [`disks`](crate::host::disks)). Below the floor, the process stops before LMDB
//! fills the disk, because a storage error during a commit is a fault.
//!
//! [`maps`](crate::host::maps) tracks the capacity of the LMDB maps.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use api::majority::Voters;
use api::metrics::DiskSpace;
use api::{NodeId, Unavailable};
use disk::Fault;

use crate::host::disks::Disks;
use crate::host::maps::Maps;
use crate::host::storage::Storage;

/// The free space on this node's disk, on its peers' disks, and in its maps.
pub struct Space {
    disk: Arc<dyn Storage>,
    data: PathBuf,
    reserve_bytes: u64,
    floor_bytes: u64,
    free_bytes: AtomicU64,
    /// The disks of the other voters.
    pub disks: Disks,
    /// The capacity left in the maps of the log and the states.
    pub maps: Maps,
}

impl Space {
    /// Takes the first measurement of the file systems under `data`.
    pub fn measure(
        disk: Arc<dyn Storage>,
        data: PathBuf,
        (reserve_bytes, floor_bytes): (u64, u64),
        maps: Maps,
    ) -> Result<Self, Fault> {
        let free_bytes = AtomicU64::new(disk.space(&data)?.free_bytes);
        let disks = Disks::default();
        Ok(Self { disk, data, reserve_bytes, floor_bytes, free_bytes, disks, maps })
    }

    /// Measures again. The inner result is `Err` with the free bytes if they are below the floor.
    pub fn refresh(&self) -> Result<Result<(), u64>, Fault> {
        let free = self.disk.space(&self.data)?.free_bytes;
        let before = self.free_bytes.swap(free, Ordering::Relaxed);
        if (before < self.reserve_bytes) != (free < self.reserve_bytes) {
            if free < self.reserve_bytes {
                tracing::error!(free, reserve = self.reserve_bytes, "disk nearly full");
            } else {
                tracing::info!(free, "disk has enough free space again");
            }
        }
        Ok(if free < self.floor_bytes { Err(free) } else { Ok(()) })
    }

    /// Fails if this node's own disk or one of its maps is nearly full.
    pub fn own(&self) -> Result<(), Unavailable> {
        let disk = self.metrics();
        if disk.is_short() {
            let DiskSpace { free_bytes, reserve_bytes } = disk;
            return Err(Unavailable::DiskFull { free_bytes, reserve_bytes });
        }
        self.maps.admit()
    }

    /// Admits commands of `bytes` in total to a group that this node leads, or rejects them if its
    /// `voters` lack the space. Admitted bytes count against the maps at once.
    pub fn admit(&self, bytes: u64, me: NodeId, voters: &Voters) -> Result<(), Unavailable> {
        self.disks.admit(me, self.metrics(), voters)?;
        self.maps.admit()?;
        self.maps.count(bytes);
        Ok(())
    }

    /// Admits a move that would grow a group's state to `state_bytes`, if it leaves enough space
    /// for clients' writes. Other states are ignored, because moving shards is how a full one is
    /// relieved.
    pub fn admit_move(
        &self,
        state_bytes: u64,
        me: NodeId,
        voters: &Voters,
    ) -> Result<(), Unavailable> {
        self.disks.admit_move(me, self.metrics(), voters)?;
        self.maps.admit_move(state_bytes)
    }

    /// Returns the last measurement.
    #[must_use]
    pub fn metrics(&self) -> DiskSpace {
        let free_bytes = self.free_bytes.load(Ordering::Relaxed);
        DiskSpace { free_bytes, reserve_bytes: self.reserve_bytes }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::host::storage::MachineStorage;

    fn measure(data: &Path, limits: (u64, u64)) -> Space {
        Space::measure(Arc::new(MachineStorage), data.to_owned(), limits, Maps::of(1 << 30))
            .unwrap()
    }

    #[test]
    fn below_the_reserve_writes_are_rejected_and_the_process_keeps_running() {
        let data = tempfile::tempdir().unwrap();
        let space = measure(data.path(), (u64::MAX, 0));
        assert!(matches!(space.own(), Err(Unavailable::DiskFull { .. })));
        assert!(matches!(
            space.admit(1, NodeId(1), &[[NodeId(1)].into()]),
            Err(Unavailable::DiskFull { .. })
        ));
        assert_eq!(space.refresh().unwrap(), Ok(()));
    }

    #[test]
    fn below_the_floor_is_reported() {
        let data = tempfile::tempdir().unwrap();
        let space = measure(data.path(), (0, u64::MAX));
        assert!(space.refresh().unwrap().is_err());
    }
}
