//! Chooses one backup in a destination. It never guesses the cluster.
//!
//! # Invariants
//!
//! * Y9: a backup is not chosen while its destination has a trace of a newer one of that cluster,
//!   unless the user has given a time that excludes the newer one.

use std::collections::BTreeMap;

use api::ClusterId;
use api::auth::audit::time_text;
use api::backup::{BackupId, Manifest};

use crate::listing::{Unrecorded, folder_cluster};
use crate::{Error, ErrorKind, Listing, Location, SourceOptions};

/// A backup that is further ahead of the local clock shows that one of the clocks was wrong.
const AHEAD_MS_MAX: u64 = 5 * 60_000;

/// A backup, or the trace of one.
pub(super) struct Candidate {
    pub(super) key: String,
    pub(super) taken_ms: u64,
    /// `None` if it could be any cluster's.
    pub(super) cluster: Option<ClusterId>,
    /// The backup's id, or why it cannot be used.
    id: Result<BackupId, Error>,
    rows: Option<u64>,
}

/// Returns what the listing shows, oldest first. `manifest` reads the start of a file.
pub(super) fn candidates(
    listing: Listing,
    options: &SourceOptions,
    manifest: impl Fn(&str) -> Result<Manifest, Error>,
) -> Vec<Candidate> {
    let broken = listing.damaged.into_iter().chain(listing.missing).map(|backup| Candidate {
        cluster: folder_cluster(&backup.key),
        key: backup.key,
        taken_ms: backup.taken_ms,
        id: Err(Error::new(ErrorKind::Damaged, backup.reason)),
        rows: None,
    });
    let complete = listing.backups.into_iter().map(|backup| Candidate {
        taken_ms: backup.taken_ms(),
        cluster: Some(backup.cluster()),
        id: Ok(backup.record.summary.id),
        rows: Some(backup.record.summary.rows),
        key: backup.key,
    });
    let mut all: Vec<_> = broken.chain(complete).collect();

    // A file that is older than a recorded backup of its own cluster need not be opened.
    let is_superseded = |file: &Unrecorded| {
        let Some((cluster, named_ms)) = folder_cluster(&file.key).zip(file.named_ms) else {
            return false;
        };
        let mut selected = all.iter().rev().filter(|backup| backup.is_selected(options));
        selected.any(|backup| backup.cluster == Some(cluster) && backup.taken_ms > named_ms)
    };
    let mut files = listing.unrecorded;
    files.retain(|file| options.resumed.is_some() || !is_superseded(file));
    all.extend(
        files.into_iter().filter_map(|file| Candidate::from_file(manifest(&file.key), file)),
    );

    // Of several copies, the one with a record comes last.
    all.sort_by_key(|backup| (backup.taken_ms, backup.id.is_ok(), backup.rows));
    all
}

impl Candidate {
    /// Returns `None` for a file that has neither the name nor the content of one of our backups.
    fn from_file(manifest: Result<Manifest, Error>, file: Unrecorded) -> Option<Self> {
        let is_foreign = |error: &Error| {
            let is_unread = matches!(error.kind(), ErrorKind::Identity | ErrorKind::Denied);
            (!file.has_backup_suffix() && !is_unread)
                || (file.named_ms.is_none() && *error == backup::Error::Foreign.into())
        };
        if manifest.as_ref().is_err_and(is_foreign) {
            return None;
        }

        let Unrecorded { key, named_ms, modified_ms } = file;
        match manifest {
            Ok(Manifest { id, cluster, taken_ms, .. }) => {
                Some(Self { key, taken_ms, cluster: Some(cluster), id: Ok(id), rows: None })
            }
            Err(error) => {
                let taken_ms = named_ms.unwrap_or(modified_ms);
                Some(Self {
                    cluster: folder_cluster(&key),
                    key,
                    taken_ms,
                    id: Err(error),
                    rows: None,
                })
            }
        }
    }

    fn may_be_of(&self, cluster: Option<ClusterId>) -> bool {
        self.cluster.zip(cluster).is_none_or(|(own, wanted)| own == wanted)
    }

    pub(super) fn is_selected(&self, options: &SourceOptions) -> bool {
        self.may_be_of(options.cluster) && options.at_ms.is_none_or(|at_ms| self.taken_ms <= at_ms)
    }
}

/// Chooses among the [`candidates`] in `location`.
pub(super) fn choose<'c>(
    all: &'c [Candidate],
    location: &Location,
    options: &SourceOptions,
) -> Result<&'c Candidate, Error> {
    if let Some(id) = options.resumed {
        return all.iter().find(|backup| backup.id == Ok(id)).ok_or_else(|| {
            let message = format!(
                "{location} lacks backup {id}, whose restore has begun; to restore another one, \
                 empty the data directories of all nodes"
            );
            Error::new(ErrorKind::NotFound, message)
        });
    }
    if options.cluster.is_none() {
        require_one_cluster(all, location)?;
    }

    let mut selected = all.iter().rev().filter(|backup| backup.is_selected(options));
    let newest = selected.next().ok_or_else(|| not_found(all, location, options))?;
    let file = location.join(&newest.key);
    if let Err(error) = &newest.id {
        let older = selected.find(|backup| backup.id.is_ok());
        let way_out = older.map_or_else(String::new, |older| {
            format!("; --at {} chooses an older backup", time_text(older.taken_ms))
        });
        return Err(Error::new(error.kind(), format!("cannot use {file}: {error}{way_out}")));
    }
    reject_future(&file, newest.taken_ms, options)?;
    Ok(newest)
}

/// Fails if the newest data is dated in the future, because older dates may then have newer data.
pub(crate) fn reject_future(
    what: &Location,
    time_ms: u64,
    options: &SourceOptions,
) -> Result<(), Error> {
    if options.at_ms.is_none() && time_ms.saturating_sub(options.now_ms) > AHEAD_MS_MAX {
        return Err(Error::invalid(format!(
            "{what} is newer than this machine's clock, which shows {}; correct the clock, or \
             choose a backup with --at",
            time_text(options.now_ms),
        )));
    }
    Ok(())
}

/// Returns the newest candidate of each cluster.
pub(super) fn newest_by_cluster(all: &[Candidate]) -> BTreeMap<ClusterId, &Candidate> {
    let mut newest = BTreeMap::new();
    newest.extend(all.iter().filter_map(|backup| Some((backup.cluster?, backup))));
    newest
}

fn require_one_cluster(all: &[Candidate], location: &Location) -> Result<(), Error> {
    let clusters: Vec<_> = newest_by_cluster(all)
        .into_iter()
        .map(|(cluster, backup)| {
            let content = match (&backup.id, backup.rows) {
                (Err(_), _) => "unusable, ".to_owned(),
                (Ok(_), Some(rows)) => format!("{rows} rows "),
                (Ok(_), None) => format!("{} ", backup.key),
            };
            format!("{cluster} ({content}as of {})", time_text(backup.taken_ms))
        })
        .collect();
    if clusters.len() <= 1 {
        return Ok(());
    }
    let message = format!(
        "{location} has backups of several clusters: {}; a continuous backup may be newer",
        clusters.join(", ")
    );
    Err(Error::new(ErrorKind::Ambiguous, message))
}

fn not_found(all: &[Candidate], location: &Location, options: &SourceOptions) -> Error {
    let oldest = all.iter().find(|backup| backup.may_be_of(options.cluster));
    let message = match (oldest.zip(options.at_ms), options.cluster) {
        (Some((oldest, at_ms)), _) => format!(
            "{location} has no backup at or before {}; the oldest is from {}",
            time_text(at_ms),
            time_text(oldest.taken_ms),
        ),
        (None, Some(cluster)) => format!("{location} has no complete backup of cluster {cluster}"),
        (None, None) => format!("{location} has no complete backup"),
    };
    Error::new(ErrorKind::NotFound, message)
}
