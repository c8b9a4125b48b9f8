//! Finds and opens the backup that a command reads. All functions here block.

use std::fmt::{self, Display};
use std::path::Path;

use api::auth::audit::time_text;
use archive::{Choice, ErrorKind, Input, S3Options, Source};
use backup::Reader;
use cli::backup::SourceArgs;

use crate::error::{CommandError, failed, usage};
use crate::flags::Verbosity;
use crate::output;

/// One backup, which can be read any number of times. It displays as its path or URL.
#[derive(Clone, Debug)]
pub(crate) struct BackupSource(Source);

impl BackupSource {
    /// Finds the backup that `source` and `args` select. Prints its choice within a destination.
    /// Fails if a continuous backup has newer data, which only `rdb` can replay (Y9).
    pub(crate) fn resolve(
        source: &Path,
        args: &SourceArgs,
        verbosity: Verbosity,
    ) -> Result<Self, CommandError> {
        let (replay, backup) = match args.choose(source, S3Options::default())? {
            Choice::Backup(backup) => return Ok(Self::announce(backup, verbosity)),
            Choice::Log(replay, backup) => (replay, backup),
        };

        let mut hint = format!(
            "write a backup file with `rdb recover {} --at {} --only-file --cluster {}` and any \
             --identity, and name that file",
            source.display(),
            time_text(replay.time_ms),
            replay.cluster(),
        );
        hint.extend(backup.map(|backup| format!(", or the older backup {backup}")));
        Err(usage(format!("{replay} is newer than any backup file up to then"), &hint))
    }

    /// Takes a backup that was found, and prints its choice within a destination.
    pub(crate) fn announce(source: Source, verbosity: Verbosity) -> Self {
        if source.is_chosen() {
            output::progress(verbosity).note(&format!("using {source}"));
        }
        warn_of_newer_clusters(&source);
        Self(source)
    }

    /// Returns the decrypted bytes of the backup.
    pub(crate) fn input(&self) -> Result<Input, CommandError> {
        Ok(self.0.open()?)
    }

    /// Starts a pass over the backup.
    pub(crate) fn open(&self) -> Result<Reader<Input>, CommandError> {
        Reader::open(self.input()?).map_err(|error| self.unusable(&error))
    }

    /// Converts an error from reading this backup.
    pub(crate) fn unusable(&self, error: &backup::Error) -> CommandError {
        unusable(self, error)
    }
}

impl Display for BackupSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

pub(crate) fn warn_of_newer_clusters(source: &Source) {
    for newer in source.newer_clusters() {
        output::note(format_args!("warning: {newer}"));
    }
}

/// Converts an error from reading the backup `name`.
pub(crate) fn unusable(name: impl Display, error: &backup::Error) -> CommandError {
    match error {
        backup::Error::Io(error) => {
            failed(&format!("cannot read {name}: {error}"), "the backup may be intact; try again")
        }
        backup::Error::EtcdSnapshot => failed(
            &format!("{name} is an etcd snapshot, not a backup of rdb"),
            "`rdb restore` creates a cluster from it, `rdbctl import` loads it into a running one, \
             and `rdbctl import --dry-run` checks it",
        ),
        backup::Error::Related { advice, .. } => {
            failed(&format!("{name} cannot be restored: {error}"), advice)
        }
        _ => failed(
            &format!("{name} cannot be restored: {error}"),
            "take another backup, or use an older one",
        ),
    }
}

impl From<archive::Error> for CommandError {
    fn from(error: archive::Error) -> Self {
        match error.kind() {
            ErrorKind::Invalid | ErrorKind::NotFound | ErrorKind::Ambiguous => {
                usage(error.to_string(), error.advice())
            }
            _ => failed(&error.to_string(), error.advice()),
        }
    }
}
