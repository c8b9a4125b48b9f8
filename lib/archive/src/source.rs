//! Resolves the `SOURCE` of a command to one backup file or one instant, and opens that file.

pub(crate) mod blocking;
pub(crate) mod choice;

use std::fmt;
use std::fs::{self, File};
use std::path::Path;

use api::ClusterId;
use api::backup::{BackupId, Manifest};
use chrono::DateTime;

use crate::destination::Download;
use crate::log::Replay;
use crate::record::{BACKUP_SUFFIX, ENCRYPTED_SUFFIX};
use crate::{Destination, Error, ErrorKind, Identities, Input, Location, S3Options, list};
use blocking::ObjectReader;
use choice::Candidate;

/// How to choose and open a backup.
#[derive(Clone, Debug, Default)]
pub struct SourceOptions {
    /// Choose the newest backup at or before this time, in milliseconds since 1970.
    pub at_ms: Option<u64>,
    /// The current time. Without `at_ms`, a backup from much later is an error.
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
    /// The cluster and the time of a backup that was chosen in a destination.
    pub(crate) chosen: Option<(Option<ClusterId>, u64)>,
    newer: Vec<NewerCluster>,
    options: SourceOptions,
}

/// A cluster that has a newer backup than the one in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewerCluster {
    /// The cluster's id.
    pub id: ClusterId,
    /// Its newest backup.
    pub file: Location,
}

/// What a command restores.
#[derive(Debug)]
pub enum Choice {
    /// A backup.
    Backup(Source),
    /// An instant of a continuous backup, and the newest backup before it, if that is usable.
    Log(Box<Replay>, Option<Source>),
}

impl Choice {
    /// Finds the newest data that `location` has for the wanted time (Y9).
    pub fn resolve(location: &Location, options: SourceOptions) -> Result<Self, Error> {
        let replay = |backup| Replay::choose(location.connect(&options.s3)?, &options, backup);
        match Source::resolve(location, options.clone()) {
            Ok(backup) if !backup.is_chosen() || options.resumed.is_some() => {
                Ok(Self::Backup(backup))
            }
            Ok(backup) => Ok(match replay(Some(&backup))? {
                Some(replay) => Self::Log(Box::new(replay), Some(backup)),
                None => Self::Backup(backup),
            }),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Damaged) => {
                // The log can stand in for a backup only if it has all that the backup had.
                let Ok(Some(replay)) = replay(None) else { return Err(error) };
                let all = options.candidates(location)?;
                let is_newer = |backup: &Candidate| {
                    backup.is_selected(&options) && backup.taken_ms > replay.time_ms
                };
                if all.iter().any(is_newer) {
                    return Err(error);
                }
                Ok(Self::Log(Box::new(replay), None))
            }
            Err(error) => Err(error),
        }
    }
}

impl Source {
    /// Finds the backup that `location` means: a file, an object, or one in a destination.
    pub fn resolve(location: &Location, options: SourceOptions) -> Result<Self, Error> {
        if blocking::run(is_single(location, &options))? {
            if options.at_ms.is_some() || options.cluster.is_some() {
                return Err(Error::invalid(format!(
                    "--at and --cluster choose a backup in a destination, but {location} is one \
                     file"
                )));
            }
            let file = location.clone();
            return Ok(Self { file, chosen: None, newer: Vec::new(), options });
        }

        let all = options.candidates(location)?;
        let chosen = choice::choose(&all, location, &options)?;
        let mut newer = newer_clusters(&all, location, chosen.taken_ms);
        newer.retain(|cluster| Some(cluster.id) != chosen.cluster);
        let file = location.join(&chosen.key);
        Ok(Self { file, chosen: Some((chosen.cluster, chosen.taken_ms)), newer, options })
    }

    /// Whether the backup was chosen in a destination, rather than named.
    pub fn is_chosen(&self) -> bool {
        self.chosen.is_some()
    }

    /// Whether the backup was chosen in a destination, and taken after this time.
    pub fn is_after(&self, time_ms: u64) -> bool {
        self.chosen.is_some_and(|(_, taken_ms)| taken_ms > time_ms)
    }

    /// Returns the other clusters that have newer backups in that destination.
    pub fn newer_clusters(&self) -> &[NewerCluster] {
        &self.newer
    }

    /// Returns the clusters whose newer backups, beside this one or in `destination`, outdate it:
    /// those that began with a restore, and its own if the newest was wanted. A cluster that began
    /// empty, as after a wipe, is no successor.
    pub fn successors(&self, destination: Option<&Location>) -> Result<Vec<NewerCluster>, Error> {
        let own = match backup::Reader::open(self.open()?) {
            // It has neither a cluster nor a time, so any restored cluster may be its successor.
            Err(backup::Error::EtcdSnapshot) => Manifest::default(),
            opened => opened?.manifest,
        };
        let mut newer = self.newer.clone();
        if let Some(location) = destination {
            match self.options.candidates(location) {
                Ok(all) => newer.extend(newer_clusters(&all, location, own.taken_ms)),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => {
                    let why = "backup.to may have newer backups; unset it to restore without it";
                    return Err(Error::new(error.kind(), format!("{error}; {why}")));
                }
            }
        }

        newer.retain(|cluster| {
            if cluster.id == own.cluster {
                return self.is_chosen() && self.options.at_ms.is_none();
            }
            let manifest = self.options.manifest(&cluster.file).ok();
            manifest.is_none_or(|manifest| backup::began_with_restore(&manifest))
        });
        Ok(newer)
    }

    /// Returns the file's path, unless it is in S3.
    pub fn path(&self) -> Option<&Path> {
        if let Location::Path(path) = &self.file { Some(path) } else { None }
    }

    /// Reads the file from its start, and decrypts it in memory.
    pub fn open(&self) -> Result<Input, Error> {
        self.options.open(&self.file)
    }
}

impl SourceOptions {
    fn candidates(&self, location: &Location) -> Result<Vec<Candidate>, Error> {
        let mut listing = blocking::run(async { list(&*location.connect(&self.s3)?, None).await })?;
        // Only in a directory does `rdbctl backup` let the user choose the name.
        if matches!(location, Location::S3 { .. }) {
            listing.unrecorded.retain(|file| file.has_backup_suffix());
        }
        Ok(choice::candidates(listing, self, |key| self.manifest(&location.join(key))))
    }

    fn manifest(&self, file: &Location) -> Result<Manifest, Error> {
        Ok(backup::Reader::open(self.open(file)?)?.manifest)
    }

    fn open(&self, file: &Location) -> Result<Input, Error> {
        match file {
            Location::Path(path) => {
                let opened = File::open(path).map_err(Error::from);
                self.identities.decrypt(opened.map_err(|error| error.during("open", file))?)
            }
            Location::S3 { .. } => {
                self.identities.decrypt(ObjectReader::start(file.connect(&self.s3)?)?)
            }
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file)
    }
}

impl fmt::Display for NewerCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cluster {} has the newer backup {}", self.id, self.file)
    }
}

fn newer_clusters(all: &[Candidate], location: &Location, taken_ms: u64) -> Vec<NewerCluster> {
    let newest = choice::newest_by_cluster(all).into_iter();
    let newer = newest.filter(|(_, backup)| backup.taken_ms > taken_ms);
    newer.map(|(id, backup)| NewerCluster { id, file: location.join(&backup.key) }).collect()
}

/// Whether the location is one file rather than a destination.
async fn is_single(location: &Location, options: &SourceOptions) -> Result<bool, Error> {
    match location {
        Location::Path(path) => is_file(path),
        Location::S3 { prefix, .. } if prefix.is_empty() => Ok(false),
        Location::S3 { prefix, .. } => is_object(&*location.connect(&options.s3)?, prefix).await,
    }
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
