//! The layout of one group's directory.
//!
//! * `data.mdb`, `lock.mdb`: the LMDB environment.
//! * `marker`: records who owns the environment, and that it is durable; see
//!   [`recovery`](crate::store::recovery).
//! * `copied-from`: names the [source](super::source) of a copy that is not confirmed yet.
//! * `state_<sha256>.gz`: complete snapshots. No other file has such a name.
//! * `incoming/`: snapshots being received from a peer, kept across restarts.
//! * `scratch/`: temporary files, deleted on restart.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use disk::Fault;
use disk::environment::{DATA_FILE, LOCK_FILE, SCRATCH_FOLDER};
use disk::fault::OrFault;
use disk::file::{remove_if_present, sync_directory};

/// The name of the marker file, which does not change while the state is open.
pub const MARKER_FILE: &str = "marker";

/// One group's directory.
#[derive(Clone, Debug)]
pub(crate) struct Folder {
    path: PathBuf,
}

impl Folder {
    /// Refers to the directory at `path`, which need not exist.
    pub(crate) fn new(path: &Path) -> Self {
        Self { path: path.to_owned() }
    }

    /// Creates the directory and `incoming/`, and deletes temporary files.
    pub(crate) fn prepare(&self) -> Result<(), Fault> {
        fs::create_dir_all(self.incoming()).or_fault("create directory", &self.path)?;
        self.clear(&self.scratch())?;
        self.sync()?;
        match self.path.parent() {
            Some(parent) => sync_directory(parent),
            None => Ok(()),
        }
    }

    /// The path of the directory.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The environment's data file.
    pub(crate) fn data(&self) -> PathBuf {
        self.path.join(DATA_FILE)
    }

    /// The marker file.
    pub(crate) fn marker(&self) -> PathBuf {
        self.path.join(MARKER_FILE)
    }

    /// The directory in which snapshots are received.
    pub(crate) fn incoming(&self) -> PathBuf {
        self.path.join("incoming")
    }

    /// Creates an empty temporary directory.
    pub(crate) fn workdir(&self, name: &str) -> Result<Workdir, Fault> {
        let path = self.scratch().join(name);
        self.clear(&path)?;
        fs::create_dir_all(&path).or_fault("create directory", &path)?;
        Ok(Workdir(path))
    }

    /// Removes a temporary directory.
    fn clear(&self, path: &Path) -> Result<(), Fault> {
        assert!(path.starts_with(self.scratch()), "{} is outside scratch/", path.display());
        match fs::remove_dir_all(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            done => done.or_fault("remove directory", path),
        }
    }

    /// Durably removes the environment. Snapshots are kept.
    pub(crate) fn discard_environment(&self) -> Result<(), Fault> {
        remove_if_present(&self.data())?;
        remove_if_present(&self.path.join(LOCK_FILE))?;
        self.sync()
    }

    /// Syncs the directory, which makes its entries durable.
    pub(crate) fn sync(&self) -> Result<(), Fault> {
        sync_directory(&self.path)
    }

    fn scratch(&self) -> PathBuf {
        self.path.join(SCRATCH_FOLDER)
    }
}

/// A temporary directory that is removed on drop or, failing that, at the next open.
#[derive(Debug)]
pub(crate) struct Workdir(PathBuf);

impl Workdir {
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// The data file of an environment in this directory.
    pub(crate) fn data(&self) -> PathBuf {
        self.0.join(DATA_FILE)
    }
}

impl Drop for Workdir {
    fn drop(&mut self) {
        let _gone_or_at_the_next_open = fs::remove_dir_all(&self.0);
    }
}
