//! Receives and installs another replica's state: a snapshot file, or a plain copy.

use std::path::PathBuf;
use std::time::Instant;

use api::NodeId;
use disk::Fault;
use failpoints::InjectedBug;

use super::thread::{Done, Message};
use super::{Shared, Store};
use crate::files::folder::Workdir;
use crate::files::source;
use crate::format::membership::{LogId, StoredMembership};
use crate::snapshot::install::{self, InstallContext, Prepared};
use crate::snapshot::{BadSnapshot, SnapshotFile};

/// The place for a [copy](Store::copy) of another replica. Its file is deleted on drop.
#[derive(Debug)]
pub struct IncomingCopy(Workdir);

impl IncomingCopy {
    /// The file to write and sync.
    pub fn path(&self) -> PathBuf {
        self.0.data()
    }
}

/// A verified copy of another replica. Its file is deleted on drop.
#[derive(Debug)]
pub struct AcceptedCopy(Prepared);

impl AcceptedCopy {
    /// The copy's last entry and membership.
    pub fn position(&self) -> (Option<LogId>, StoredMembership) {
        (self.0.position.last, self.0.position.membership.clone())
    }
}

impl Store {
    /// Prepares to receive a copy, and deletes partly received snapshots.
    pub fn incoming_copy(&self) -> Result<IncomingCopy, Fault> {
        let Shared { folder, snapshots, prepared, health, .. } = &*self.shared;
        health.check()?;
        drop(prepared.lock().take());
        snapshots.clear_incoming(|_| false)?;
        folder.workdir(&snapshots.next_workdir()).map(IncomingCopy)
    }

    /// Verifies the owner, the pages and all rows of a received copy. Blocks on the disk.
    pub fn accept_copy(&self, copy: IncomingCopy) -> Result<AcceptedCopy, BadSnapshot> {
        let context = self.shared.install_context();
        let owner = self.shared.options.origin();
        install::verify(&context, copy.0, &owner).map(AcceptedCopy)
    }

    /// Replaces the whole state by a copy of `source`, unless that is not ahead of it.
    pub async fn install_copy(&self, copy: AcceptedCopy, source: NodeId) -> Result<(), Fault> {
        self.settle().await?;
        if copy.0.position.last <= self.position().0 {
            // The caller purges the log up to the copy's position.
            return self.checkpoint().await;
        }

        let folder = self.directory().to_owned();
        let recorded = disk::blocking::run(move || source::record(&folder, source)).await;
        let panicked = |why| Fault::internal("record source", self.directory(), format!("{why}"));
        recorded.map_err(panicked)??;
        self.replace(copy.0, Instant::now()).await
    }

    /// Returns the path at which to receive the snapshot with this name. Bytes that are already
    /// there need not be sent again. Only one transfer runs at a time, so other partial files are
    /// deleted.
    pub fn incoming(&self, name: &str) -> Result<PathBuf, BadSnapshot> {
        let prepared = self.shared.prepared.lock();
        let accepted = prepared.as_ref().and_then(|prepared| prepared.snapshot.as_ref());
        self.shared.snapshots.incoming(name, accepted)
    }

    /// Fully verifies the received snapshot with this name: its hash, its owner, its size, and that
    /// it holds a valid state. A bad snapshot is removed. Blocks while the file is unpacked.
    pub fn accept(&self, name: &str) -> Result<SnapshotFile, BadSnapshot> {
        let path = self.incoming(name)?;
        let accepted = SnapshotFile::open(&path).and_then(|file| {
            file.verify_size(self.shared.options.snapshot_raw_bytes_max)?;
            let prepared = install::prepare(&self.shared.install_context(), &file)?;
            // Keep the unpacked file for the install that openraft requests next.
            *self.shared.prepared.lock() = Some(prepared);
            Ok(file)
        });
        accepted.inspect_err(|bad| {
            if !matches!(bad, BadSnapshot::Fault(_)) {
                self.shared.snapshots.reject(&path);
            }
        })
    }

    /// Replaces the whole state by a snapshot of `source`, and keeps it as the newest.
    ///
    /// A bad snapshot leaves everything as it was. A snapshot that is not ahead
    /// of the state changes nothing.
    pub async fn install(&self, snapshot: SnapshotFile, source: NodeId) -> Result<(), BadSnapshot> {
        // The backlog may be ahead of the snapshot.
        self.settle().await?;

        let started = Instant::now();
        let shared = self.shared.clone();
        let prepare = move || shared.prepare_to_install(&snapshot, source);
        let prepared = disk::blocking::run(prepare).await;
        let prepared = prepared.unwrap_or_else(|panicked| {
            let path = self.directory();
            Err(Fault::internal("prepare snapshot", path, panicked.to_string()).into())
        });
        let prepared = prepared.inspect_err(|bad| {
            if let BadSnapshot::Fault(fault) = bad {
                self.shared.health.fail(fault);
            }
        })?;

        match prepared {
            Some(prepared) => Ok(self.replace(prepared, started).await?),
            // The caller purges the log up to the snapshot's position.
            None => Ok(self.checkpoint().await?),
        }
    }

    async fn replace(&self, prepared: Prepared, started: Instant) -> Result<(), Fault> {
        let (done, installed) = Done::new();
        let _pending = self.shared.work.begin();
        let message = Message::Install { prepared: Box::new(prepared), done };
        self.mailbox.reserve(&self.shared).await?.send(message);
        installed.await.unwrap_or_else(|_| Err(self.shared.health.gone()))?;
        self.shared.meter.install.record(started.elapsed());
        Ok(())
    }
}

impl Shared {
    /// Unpacks and verifies the snapshot, and stores it. Returns `None` if it is not ahead of the
    /// state.
    fn prepare_to_install(
        &self,
        snapshot: &SnapshotFile,
        source: NodeId,
    ) -> Result<Option<Prepared>, BadSnapshot> {
        let context = self.install_context();
        let accepted =
            self.prepared.lock().take_if(|accepted| accepted.snapshot.as_ref() == Some(snapshot));
        let prepared = match accepted {
            Some(prepared) => prepared,
            None => install::prepare(&context, snapshot)?,
        };
        if prepared.position.last <= self.position.lock().last {
            tracing::warn!(snapshot = snapshot.name(), "snapshot is not ahead of the state");
            return Ok(None);
        }

        source::record(self.folder.path(), source)?;
        if !InjectedBug::SnapshotNotKept.is_active() {
            install::keep(&context, snapshot)?;
        }
        Ok(Some(prepared))
    }

    fn install_context(&self) -> InstallContext<'_> {
        InstallContext {
            folder: &self.folder,
            snapshots: &self.snapshots,
            map_bytes: self.options.map_bytes,
            reserve_bytes: self.options.reserve_bytes(),
            steps: &self.steps,
        }
    }
}
