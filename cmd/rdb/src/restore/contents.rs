//! Reads what is restored, which is a backup or an etcd snapshot, in two passes.

use std::fmt;
use std::fs::File;

use api::auth::audit::time_text;
use api::backup::{BackupId, Extension, Manifest};
use api::moves::Part;
use archive::{Input, Source};
use backup::etcd::{Conversion, SnapshotError};
use backup::{Reader, Summary, Verified};

use super::etcd::{self, Target};
use crate::exit::Failure;
use crate::output;

/// A source that has passed the first pass. It displays as its size and origin.
#[derive(Debug)]
pub(super) enum Contents {
    Backup { source: Source, verified: Verified },
    Snapshot { source: Source, conversion: Box<Conversion<File>> },
}

/// The second pass.
pub(super) enum Opened {
    Backup(Box<Reader<Input>>),
    Snapshot(Box<Conversion<File>>),
}

/// Why the second pass has failed.
pub(super) enum PartError {
    /// Earlier parts may have been wrong too.
    Changed(String),
    Unreadable(String),
}

impl Contents {
    /// Reads and verifies the whole source. Only an etcd snapshot depends on `target`.
    pub(super) fn verify(source: Source, target: Target<'_>) -> Result<Self, Failure> {
        let mut progress = output::progress_lines();
        let report = |rows| progress.count(|| format!("verified {rows} rows"));
        match Verified::read(source.open()?, report) {
            Ok(verified) => Ok(Self::Backup { source, verified }),
            Err(backup::Error::EtcdSnapshot) => {
                let conversion = Box::new(etcd::verify(&source, target)?);
                Ok(Self::Snapshot { source, conversion })
            }
            Err(error) => Err(unusable(&source, &error)),
        }
    }

    pub(super) fn id(&self) -> BackupId {
        match self {
            Self::Backup { verified, .. } => verified.summary.id,
            Self::Snapshot { conversion, .. } => conversion.manifest.id,
        }
    }

    pub(super) fn rows(&self) -> u64 {
        match self {
            Self::Backup { verified, .. } => verified.summary.rows,
            Self::Snapshot { conversion, .. } => conversion.snapshot.keys() as u64,
        }
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let Self::Snapshot { source, conversion } = self else { return Vec::new() };
        conversion.snapshot.warnings(&source.to_string())
    }

    /// Starts the second pass.
    pub(super) fn open(self) -> Result<Opened, Failure> {
        let (source, verified) = match self {
            Self::Backup { source, verified } => (source, verified),
            Self::Snapshot { conversion, .. } => return Ok(Opened::Snapshot(conversion)),
        };

        let reader = verified.reopen(source.open()?).map_err(|error| unusable(&source, &error))?;
        if reader.manifest.id != verified.summary.id {
            return Err(Failure::refused(format!("{source} changed after it was verified")));
        }
        Ok(Opened::Backup(Box::new(reader)))
    }
}

impl fmt::Display for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.rows();
        match self {
            Self::Backup { verified, .. } => {
                let Summary { cluster, taken_ms, .. } = verified.summary;
                write!(f, "{rows} rows of cluster {cluster} as of {}", time_text(taken_ms))
            }
            Self::Snapshot { conversion, .. } => {
                write!(f, "{rows} keys of etcd as of revision {}", conversion.snapshot.revision)
            }
        }
    }
}

impl Opened {
    /// Returns all that precedes the parts.
    pub(super) fn header(&self) -> (Manifest, Option<Extension>) {
        match self {
            Self::Backup(reader) => (reader.manifest.clone(), reader.extension.clone()),
            Self::Snapshot(from) => (from.manifest.clone(), Some(from.extension.clone())),
        }
    }

    /// Returns the next part, or `None` after the last one.
    pub(super) fn part(&mut self) -> Result<Option<Part>, PartError> {
        match self {
            Self::Backup(reader) => reader.part().map_err(|error| match error {
                backup::Error::Damaged(_) => PartError::Changed(error.to_string()),
                _ => PartError::Unreadable(error.to_string()),
            }),
            Self::Snapshot(conversion) => conversion.part().map_err(|error| match error {
                SnapshotError::Io(_) => PartError::Unreadable(error.to_string()),
                _ => PartError::Changed(format!("the snapshot has changed: {error}")),
            }),
        }
    }
}

fn unusable(source: &Source, error: &backup::Error) -> Failure {
    let advice = match error {
        backup::Error::Io(_) => "the backup may be intact, so try again",
        backup::Error::Related { advice, .. } => advice,
        _ if source.is_chosen() => "choose an older backup with --at",
        _ => "use another backup",
    };
    Failure::refused(format!("cannot restore {source}: {error}; {advice}"))
}
