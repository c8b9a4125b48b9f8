//! Resolves the `SOURCE` of a command to one backup file, and opens it.

mod blocking;
mod choice;

use std::fmt;
use std::fs::{self, File};
use std::path::Path;

use api::ClusterId;
use api::backup::BackupId;
use chrono::DateTime;

use crate::destination::Download;
use crate::record::{BACKUP_SUFFIX, ENCRYPTED_SUFFIX};
use crate::{Destination, Error, ErrorKind, Identities, Input, Location, S3Options, Stored, list};
use blocking::ObjectReader;

/// How to choose and open a backup.
#[derive(Clone, Debug, Default)]
pub struct SourceOptions {
    /// Choose the newest backup at or before this time, in milliseconds since 1970.
    pub at_ms: Option<u64>,
    /// The current time, which is the default of `at_ms`.
    pub now_ms: u64,
    /// Choose a backup of this cluster. It is required if the destination has several.
    pub cluster: Option<ClusterId>,
    /// Choose this backup of a destination whatever its time, because its restore has begun.
    pub resumed: Option<BackupId>,
    /// The keys for an encrypted backup.
    pub identities: Identities,
    /// How to reach S3.
    pub s3: S3Options,
}

/// One backup file, which can be read several times. It displays as its path or URL.
///
/// All its calls block, and none needs a runtime.
#[derive(Clone, Debug)]
pub struct Source {
    file: Location,
    chosen: Option<Stored>,
    options: SourceOptions,
}

impl Source {
    /// Finds the backup that `location` means: a file, an object, or one in a destination.
    pub fn resolve(location: &Location, options: SourceOptions) -> Result<Self, Error> {
        let chosen = blocking::run(find(location, &options))?;
        let file = location.join(chosen.as_ref().map_or("", |chosen| &chosen.key));
        Ok(Self { file, chosen, options })
    }

    /// Returns the backup that was chosen, or `None` if the location named one file.
    pub fn chosen(&self) -> Option<&Stored> {
        self.chosen.as_ref()
    }

    /// Reads the file from its start, and decrypts it in memory.
    pub fn open(&self) -> Result<Input, Error> {
        let SourceOptions { identities, s3, .. } = &self.options;
        match &self.file {
            Location::Path(path) => {
                let file = File::open(path).map_err(Error::from);
                identities.decrypt(file.map_err(|error| error.during("open", self))?)
            }
            object @ Location::S3 { .. } => {
                identities.decrypt(ObjectReader::start(object.connect(s3)?)?)
            }
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file)
    }
}

/// Chooses a backup in a destination, or returns `None` if the location is a file.
async fn find(location: &Location, options: &SourceOptions) -> Result<Option<Stored>, Error> {
    let from = location.connect(&options.s3)?;
    let is_single = match location {
        Location::Path(path) => is_file(path)?,
        Location::S3 { prefix, .. } => !prefix.is_empty() && is_object(&*from, prefix).await?,
    };
    if !is_single {
        return choice::choose(&*from, options).await.map(Some);
    }
    if options.at_ms.is_some() || options.cluster.is_some() {
        return Err(Error::invalid(format!(
            "--at and --cluster choose a backup in a destination, but {location} is one file"
        )));
    }
    Ok(None)
}

fn is_file(path: &Path) -> Result<bool, Error> {
    let shown = path.display();
    if path != Path::new("-") {
        let found =
            fs::metadata(path).map_err(|error| Error::from(error).during("open", &shown))?;
        if found.is_file() || found.is_dir() {
            return Ok(found.is_file());
        }
    }
    Err(Error::invalid(format!("{shown} must be a regular file, because it is read twice")))
}

/// Whether the key is an object rather than a prefix.
async fn is_object(from: &dyn Destination, key: &str) -> Result<bool, Error> {
    let has_file_name = key.ends_with(BACKUP_SUFFIX) || key.ends_with(ENCRYPTED_SUFFIX);
    match Download::new(from, "").next().await {
        // Some stores show a prefix as an empty object.
        Ok(start) => Ok(start.is_some() || has_file_name),
        Err(error) => match error.kind() {
            // A policy for `PREFIX/*` denies reading `PREFIX` itself.
            ErrorKind::NotFound | ErrorKind::Denied if !has_file_name => Ok(false),
            ErrorKind::NotFound | ErrorKind::Denied => match list(from, None).await {
                Ok(listing) if !listing.backups.is_empty() => Ok(false),
                _ => Err(error),
            },
            _ => Err(error),
        },
    }
}

/// Parses an RFC 3339 time into milliseconds since 1970. A time without a fraction means the end of
/// its second, so that it includes a backup that is shown with that time.
pub fn parse_time(text: &str) -> Result<u64, Error> {
    let time = DateTime::parse_from_rfc3339(text).ok();
    let time_ms = time.and_then(|time| u64::try_from(time.timestamp_millis()).ok());
    let time_ms = time_ms.ok_or_else(|| {
        Error::invalid("a time looks like 2027-01-05T10:00:00Z or 2027-01-05T11:00:00+01:00")
    })?;
    Ok(if text.contains('.') { time_ms } else { time_ms + 999 })
}
