//! Builds and deletes the snapshot files of a running group.
//!
//! A copy of the state is streamed straight into the compressor. A temporary copy on disk would
//! need as much space as the state itself, and the log's syncs would have to wait for it.

use std::io;
use std::time::Instant;

use disk::Fault;
use disk::fault::OrFault;
use disk::file::rename_durably;
use failpoints::CrashPoint;
use space::Work;

use super::Store;
use crate::snapshot::{BadSnapshot, SnapshotFile, pack};

impl Store {
    /// Returns the newest snapshot without verifying its content. Never blocks on the disk.
    pub fn listed_snapshot(&self) -> Option<SnapshotFile> {
        self.shared.snapshots.files().into_iter().next()
    }

    /// Returns the newest intact snapshot, if there is one. Blocks to verify a file the first time
    /// it is returned.
    pub fn newest_snapshot(&self) -> Result<Option<SnapshotFile>, Fault> {
        self.shared.snapshots.newest()
    }

    /// The size of a snapshot of `state_bytes`, if an earlier one shows how well it compresses.
    pub fn expected_snapshot_bytes(&self, state_bytes: u64) -> Option<u64> {
        self.shared.snapshots.expected_bytes(state_bytes)
    }

    /// Returns an intact snapshot that covers `index`, if there is one. Blocks on the disk.
    pub fn snapshot_from(&self, index: Option<u64>) -> Result<Option<SnapshotFile>, Fault> {
        let covers = |file: &SnapshotFile| file.header().last_index() >= index;
        if !self.listed_snapshot().as_ref().is_some_and(covers) {
            return Ok(None);
        }
        Ok(self.newest_snapshot()?.filter(covers))
    }

    /// Builds a snapshot of all received entries. Neither lack of space nor a wrong encoding
    /// stops the store.
    pub async fn take_snapshot(&self) -> Result<SnapshotFile, Fault> {
        self.checkpoint().await?;
        let store = self.clone();
        let built = disk::blocking::run(move || store.build_snapshot()).await;
        built.map_err(io::Error::other).or_fault("build snapshot", self.directory())?
    }

    /// Builds a snapshot of the last checkpoint. Blocks while the state is copied and compressed.
    /// Entries continue to be applied in the meantime.
    pub fn build_snapshot(&self) -> Result<SnapshotFile, Fault> {
        let started = Instant::now();
        match self.write_snapshot() {
            Ok(built) => {
                self.shared.meter.build.record(started.elapsed());
                Ok(built)
            }
            Err(BadSnapshot::Fault(fault)) if fault.is_out_of_space() => {
                self.defer_snapshot();
                Err(fault)
            }
            Err(BadSnapshot::Fault(fault)) => {
                self.shared.health.fail_unless_closing(&fault);
                Err(fault)
            }
            // The state is intact, and a bug in the compressor would stop all replicas alike.
            Err(bad) => {
                let advice = "if this repeats, test the machine's memory, and report it as a bug";
                tracing::error!(group = %self.group(), %bad, advice, "discarded a new snapshot");
                Err(Fault::internal("build snapshot", self.directory(), bad.to_string()))
            }
        }
    }

    /// Records that a snapshot did not fit on the disk. It warns only once, because it is called
    /// for as long as the disk stays full.
    pub fn defer_snapshot(&self) {
        if self.shared.meter.builds_deferred.get() == 0 {
            tracing::warn!(group = %self.group(), "snapshot deferred: the disk is nearly full");
        }
        self.shared.meter.builds_deferred.add();
    }

    /// Deletes the snapshots for which `is_unwanted` holds. Blocks on the disk.
    pub fn remove_snapshots(
        &self,
        is_unwanted: impl Fn(&SnapshotFile) -> bool,
    ) -> Result<(), Fault> {
        // A snapshot that is ahead of the state is being installed.
        let index = self.checkpoint_index();
        let mut files = self.shared.snapshots.files();
        files.retain(|file| is_unwanted(file) && file.header().last_index() <= index);

        for file in files {
            let group = self.group();
            let bytes = file.bytes();
            tracing::info!(%group, bytes, "deleting a snapshot");
            self.shared.snapshots.forget(&file);
            file.remove().inspect_err(|fault| self.shared.health.fail_unless_closing(fault))?;
        }
        Ok(())
    }

    fn write_snapshot(&self) -> Result<SnapshotFile, BadSnapshot> {
        let shared = &*self.shared;
        shared.health.check()?;
        let goal = self.checkpoint_index();
        let _one_at_a_time = shared.snapshots.building.lock();
        if let Some(built_meanwhile) = self.snapshot_from(goal)? {
            return Ok(built_meanwhile);
        }

        let state_bytes = self.used_bytes()?;
        let usable_bytes =
            shared.free_bytes().saturating_sub(shared.options.thresholds.stops_at(Work::Copy));
        if self.expected_snapshot_bytes(state_bytes).unwrap_or(0) >= usable_bytes {
            let full = io::ErrorKind::StorageFull.into();
            return Err(Fault::io("build snapshot", self.directory(), full).into());
        }

        // The new snapshot replaces the one from which damage could be repaired.
        self.verify_now()?;

        let mut copy = self.copy()?;
        let header = copy.header().clone();
        let workdir = shared.folder.workdir("build")?;
        let packed = pack::pack(&mut copy, &header, &workdir.path().join("packed"));
        if matches!(packed, Err(BadSnapshot::Fault(_))) {
            shared.snapshots.expect_more_than(usable_bytes, state_bytes);
        }
        let packed = packed?;
        drop(copy);
        shared.steps.reach(CrashPoint::SnapshotSynced)?;

        let place = shared.snapshots.place(&packed);
        rename_durably(packed.path(), &place)?;
        let kept = packed.moved_to(place);
        shared.snapshots.add(kept.clone());
        shared.steps.reach(CrashPoint::SnapshotNamed)?;

        shared.snapshots.prune()?;
        drop(workdir);
        shared.steps.reach(CrashPoint::SnapshotPruned)?;
        Ok(kept)
    }
}
