//! Replaces an environment without waiting for its readers.
//!
//! The new environment is opened in a staging directory, and its files are then renamed over those
//! of the old one. Both stay open: readers of the old environment keep its unlinked files, whose
//! space is freed when the last of them ends.

use std::fs;
use std::path::{Path, PathBuf};

use failpoints::CrashPoint;

use super::{DATA_FILE, Environment, LOCK_FILE, Options};
use crate::fault::{Fault, OrFault};
use crate::file::sync_directory;

/// An open environment that has not taken the place of the old one yet.
#[derive(Debug)]
pub struct Replacement {
    environment: Environment,
    staging: PathBuf,
}

impl Replacement {
    /// Checks and opens the data file in `staging`, to replace the environment in `target`. Both
    /// directories must be on one file system. The name `staging` cannot be opened again until the
    /// new environment is closed.
    pub fn open(staging: &Path, target: &Path, options: &Options) -> Result<Self, Fault> {
        Ok(Self::new(Environment::open(staging, options)?, target))
    }

    /// Like [`Self::open`], for an environment that is already open in its staging directory.
    pub fn new(staged: Environment, target: &Path) -> Self {
        let environment = Environment { path: target.to_owned(), ..staged };
        Self { environment, staging: staged.path }
    }

    /// Returns the new environment.
    pub fn environment(&self) -> &Environment {
        &self.environment
    }

    /// Durably moves the files into place. Nothing may write to the old environment from now on,
    /// even if this fails.
    ///
    /// A crash leaves the old data file or the new one. The lock file does not have to match it,
    /// because the first process that opens an environment initializes that file again.
    pub fn install(self) -> Result<Environment, Fault> {
        self.rename(DATA_FILE)?;
        CrashPoint::ShrinkRenamed.reached();
        self.rename(LOCK_FILE)?;
        sync_directory(self.environment.path())?;
        Ok(self.environment)
    }

    fn rename(&self, name: &str) -> Result<(), Fault> {
        let to = self.environment.path().join(name);
        fs::rename(self.staging.join(name), &to).or_fault("replace environment", &to)
    }
}
