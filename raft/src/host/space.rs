//! Space: is there room for another write?
//!
//! On the disk, three bands, measured once a second. Above the reserve there is room.
//! Between floor and reserve the node leads no group if it can help it, and new writes go on
//! while a majority of the voters has room: see [`disks`](crate::host::disks).
//! Below the floor the process stops before LMDB meets the end of the disk,
//! because a storage error in the middle of a commit is a fault.
//!
//! In the maps, see [`maps`](crate::host::maps).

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

/// Free space where the data lies.
pub struct Space {
    disk: Arc<dyn Storage>,
    data: PathBuf,
    reserve_bytes: u64,
    floor_bytes: u64,
    free_bytes: AtomicU64,
    /// The disks of the other voters.
    pub disks: Disks,
    /// Room in the maps of log and states.
    pub maps: Maps,
}

impl Space {
    /// Measures the disks of `data` for the first time.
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

    /// Measures again. `Err` holds what is free, below the floor.
    pub fn refresh(&self) -> Result<Result<(), u64>, Fault> {
        let free = self.disk.space(&self.data)?.free_bytes;
        let before = self.free_bytes.swap(free, Ordering::Relaxed);
        if (before < self.reserve_bytes) != (free < self.reserve_bytes) {
            if free < self.reserve_bytes {
                tracing::error!(free, reserve = self.reserve_bytes, "disk nearly full");
            } else {
                tracing::info!(free, "disk has room again");
            }
        }
        Ok(if free < self.floor_bytes { Err(free) } else { Ok(()) })
    }

    /// Whether this node itself has room, or what it has none in.
    pub fn own(&self) -> Result<(), Unavailable> {
        let disk = self.metrics();
        if disk.is_short() {
            let DiskSpace { free_bytes, reserve_bytes } = disk;
            return Err(Unavailable::DiskFull { free_bytes, reserve_bytes });
        }
        self.maps.admit()
    }

    /// Refuses commands of so many bytes if a group of these `voters`, which this node
    /// leads, has no room for them. They count from here on.
    pub fn admit(&self, bytes: u64, me: NodeId, voters: &Voters) -> Result<(), Unavailable> {
        self.disks.admit(me, self.metrics(), voters)?;
        self.maps.admit()?;
        self.maps.count(bytes);
        Ok(())
    }

    /// Refuses shards that would make the state of such a group so large. They must leave room
    /// for clients. Other states do not count: a full one is relieved by moving its shards.
    pub fn admit_move(
        &self,
        state_bytes: u64,
        me: NodeId,
        voters: &Voters,
    ) -> Result<(), Unavailable> {
        self.disks.admit_move(me, self.metrics(), voters)?;
        self.maps.admit_move(state_bytes)
    }

    /// What was measured last.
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
    fn below_the_reserve_there_is_no_room_and_the_process_goes_on() {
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
