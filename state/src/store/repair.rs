//! Replaces a state that does not open, while its group is closed. The log and the vote stay.
//!
//! # Invariants
//!
//! * V4: a repair replaces a state only by a verified one that the log continues. If it deletes a
//!   state first, V3 keeps the empty one from being opened.

use std::fs;
use std::path::{Path, PathBuf};

use api::NodeId;
use disk::Fault;
use disk::environment::LOCK_FILE;
use disk::file::{remove_if_present, rename_durably};
use failpoints::CrashPoint;

use super::{OpenOptions, recovery};
use crate::files::folder::{Folder, Workdir};
use crate::files::source;
use crate::files::step::Steps;
use crate::format::membership::LeaderId;
use crate::snapshot::install::{self, InstallContext, Prepared};
use crate::snapshot::store::{self, SnapshotStore};
use crate::snapshot::{BadSnapshot, SnapshotFile};

/// The directory of a closed group. All methods block on the disk.
pub struct Repair {
    folder: Folder,
    snapshots: SnapshotStore,
    options: OpenOptions,
    steps: Steps,
}

/// The place for another replica's state. Its file is deleted on drop.
#[derive(Debug)]
pub struct IncomingState {
    workdir: Workdir,
    /// The name of the snapshot, unless it is a plain copy.
    snapshot: Option<String>,
    source: NodeId,
}

impl IncomingState {
    /// The file to write and sync.
    pub fn path(&self) -> PathBuf {
        match &self.snapshot {
            Some(name) => self.workdir.path().join(name),
            None => self.workdir.data(),
        }
    }
}

impl Repair {
    /// Begins to repair the state in `directory`, which no store has open.
    pub fn begin(directory: &Path, options: OpenOptions) -> Result<Self, Fault> {
        Self::begin_watched(directory, options, Steps::default())
    }

    pub(crate) fn begin_watched(
        directory: &Path,
        options: OpenOptions,
        steps: Steps,
    ) -> Result<Self, Fault> {
        let folder = Folder::new(directory);
        folder.prepare()?;
        let snapshots = SnapshotStore::scan(&folder, options.cluster, options.group)?;
        snapshots.clear_incoming(|_| false)?;
        Ok(Self { folder, snapshots, options, steps })
    }

    /// Goes back to a snapshot that the log continues, or to the start of a log that is complete.
    /// Returns false, and changes nothing, if there is neither. A full disk allows a retry.
    pub fn use_own_copy(&self) -> Result<bool, Fault> {
        let purged = self.purged_index();
        let files = self.snapshots.files();
        let mut disk_full = None;
        for snapshot in files.iter().filter(|file| file.header().last_index() >= purged) {
            match install::prepare(&self.context(), snapshot) {
                Ok(prepared) => return self.replace(&prepared).map(|()| true),
                Err(BadSnapshot::Fault(fault)) if fault.is_disk_full() => disk_full = Some(fault),
                Err(BadSnapshot::Fault(fault)) => return Err(fault),
                Err(bad) => tracing::warn!(snapshot = snapshot.name(), %bad, "cannot use snapshot"),
            }
        }
        if purged.is_some() {
            return disk_full.map_or(Ok(false), Err);
        }

        self.discard()?;
        remove_if_present(&self.folder.marker())?;
        Ok(true)
    }

    /// The index that another replica's state must have reached.
    pub fn purged_index(&self) -> Option<u64> {
        self.options.log.purged()
    }

    /// The space that [`Self::discard`] would free.
    pub fn file_bytes(&self) -> u64 {
        fs::metadata(self.folder.data()).map_or(0, |file| file.len())
    }

    /// Deletes the state, to make space for another replica's.
    pub fn discard(&self) -> Result<(), Fault> {
        self.folder.discard_environment()?;
        self.steps.reach(CrashPoint::StateDiscarded)
    }

    /// Prepares to receive a state from `source`: the snapshot with this name, or a plain copy if
    /// the name is empty.
    pub fn incoming(&self, name: &str, source: NodeId) -> Result<IncomingState, BadSnapshot> {
        let snapshot = Some(name.to_owned()).filter(|name| !name.is_empty());
        snapshot.as_deref().map(crate::snapshot::file::parse_name).transpose()?;
        let workdir = self.folder.workdir(&self.snapshots.next_workdir())?;
        Ok(IncomingState { workdir, snapshot, source })
    }

    /// Verifies a received state, and then makes it the group's.
    pub fn install(&self, incoming: IncomingState) -> Result<(), BadSnapshot> {
        let source = incoming.source;
        Ok(self.replace_by_copy(&self.verify(incoming)?, source)?)
    }

    /// Like [`Self::install`], for a replica that has diverged, and whose snapshots must go too.
    /// With a `deposed` leader, the received state must have an entry of a later one.
    pub fn install_over_diverged(
        &self,
        incoming: IncomingState,
        deposed: Option<LeaderId>,
    ) -> Result<(), BadSnapshot> {
        let source = incoming.source;
        let prepared = self.verify(incoming)?;
        let last_leader = prepared.position.last.map(|last| last.leader_id);
        if deposed.is_some() && last_leader <= deposed {
            let what = "it has no entry of a later leader yet".to_owned();
            return Err(BadSnapshot::Content { what });
        }

        for snapshot in store::list(self.folder.path())? {
            remove_if_present(&snapshot)?;
        }
        Ok(self.replace_by_copy(&prepared, source)?)
    }

    fn verify(&self, incoming: IncomingState) -> Result<Prepared, BadSnapshot> {
        let prepared = if incoming.snapshot.is_some() {
            let file = SnapshotFile::open(&incoming.path())?;
            file.verify_size(self.options.snapshot_raw_bytes_max)?;
            install::prepare(&self.context(), &file)?
        } else {
            install::verify(&self.context(), incoming.workdir, &self.options.origin())?
        };

        if prepared.position.last.map(|last| last.index) < self.purged_index() {
            let what = "it ends before this node's log begins".to_owned();
            return Err(BadSnapshot::Content { what });
        }
        Ok(prepared)
    }

    fn replace_by_copy(&self, prepared: &Prepared, source: NodeId) -> Result<(), Fault> {
        source::record(self.folder.path(), source)?;
        self.replace(prepared)
    }

    /// The marker comes last, because it may be what is damaged. A crash then repeats the repair.
    fn replace(&self, prepared: &Prepared) -> Result<(), Fault> {
        remove_if_present(&self.folder.path().join(LOCK_FILE))?;
        rename_durably(&prepared.workdir.data(), &self.folder.data())?;
        self.steps.reach(CrashPoint::StateReopened)?;
        recovery::mark_durable(&self.folder, &self.options.marker())
    }

    fn context(&self) -> InstallContext<'_> {
        let Self { folder, snapshots, options, steps } = self;
        InstallContext {
            folder,
            snapshots,
            map_bytes: options.map_bytes,
            reserve_bytes: options.reserve_bytes(),
            steps,
        }
    }
}
