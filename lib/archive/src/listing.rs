//! Finds the complete backups in a destination, and the traces of other backups.

use std::collections::BTreeMap;

use api::ClusterId;
use futures::future::join_all;

use crate::destination::{join_key, read_small, step};
use crate::record::{
    BACKUP_SUFFIX, ENCRYPTED_SUFFIX, MARKER_SUFFIX, RECORD_SUFFIX, backup_name, leading_time,
    record_key, time_in_name,
};
use crate::{Destination, Draft, Error, ErrorKind, FileInfo, Record, Stored};

/// Records are small, so reading several at once hides the latency of an object store.
const CONCURRENT_READS: usize = 16;

/// The backups in a destination.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// The complete backups, oldest first.
    pub backups: Vec<Stored>,
    /// The backups that do not match their record. Retention neither counts nor deletes them.
    pub damaged: Vec<Damaged>,
    /// The backups of which only the record is left.
    pub missing: Vec<Damaged>,
    /// The other visible files, among which are the manual backups in a directory.
    pub unrecorded: Vec<Unrecorded>,
    pub(crate) leftovers: Vec<Leftover>,
}

/// A file whose content must tell whether it is a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unrecorded {
    /// The file's path within the destination.
    pub key: String,
    /// The time in the file's name, if rdb has chosen that.
    pub named_ms: Option<u64>,
    /// The time of the last write.
    pub modified_ms: u64,
}

impl Unrecorded {
    /// Whether the name ends as that of a plain or an encrypted backup does.
    pub fn has_backup_suffix(&self) -> bool {
        self.key.strip_suffix(ENCRYPTED_SUFFIX).unwrap_or(&self.key).ends_with(BACKUP_SUFFIX)
    }
}

/// A backup whose record is unreadable, or describes another file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damaged {
    /// The file's path within the destination.
    pub key: String,
    /// The time in the file's name, in milliseconds since 1970.
    pub taken_ms: u64,
    /// What is wrong.
    pub reason: String,
}

/// A draft, a record without a backup, or an unfinished scheduled backup or its marker.
#[derive(Clone, Debug)]
pub(crate) struct Leftover {
    pub(crate) key: String,
    pub(crate) modified_ms: u64,
}

/// A backup file whose record has not been read yet.
struct Candidate {
    key: String,
    taken_ms: u64,
    file_bytes: u64,
}

/// Lists the backups of one cluster, or all backups. The latter include those at the top level, so
/// that the folder of one cluster can be listed too.
pub async fn list(from: &dyn Destination, cluster: Option<ClusterId>) -> Result<Listing, Error> {
    let mut listing = Listing::default();
    let mut folders: Vec<_> = cluster.iter().map(ToString::to_string).collect();
    if cluster.is_none() {
        folders = listing.add_folder(from, "").await?;
        folders.retain(|name| name.parse::<ClusterId>().is_ok());
        folders.sort();
    }

    for folder in folders {
        listing.add_folder(from, &folder).await?;
    }
    listing.backups.sort_by(|a, b| a.order().cmp(&b.order()));
    Ok(listing)
}

/// Lists the clusters that have a folder in the destination.
pub async fn clusters(from: &dyn Destination) -> Result<Vec<ClusterId>, Error> {
    let folders = step("list", from, "", from.list("")).await?.folders;
    Ok(folders.iter().filter_map(|name| name.parse().ok()).collect())
}

/// What a schedule needs to know about its cluster's folder.
#[derive(Clone, Debug)]
pub struct Overview {
    /// The number of backups with a record.
    pub backups: usize,
    /// The size of all files.
    pub bytes: u64,
    /// The newest complete scheduled backup.
    pub newest: Option<Stored>,
}

/// Finds a cluster's newest scheduled backup before a time. Unlike [`list`], it reads only the last
/// records, because a folder without retention grows forever.
pub async fn overview(
    from: &dyn Destination,
    cluster: ClusterId,
    before_ms: u64,
) -> Result<Overview, Error> {
    let folder = cluster.to_string();
    let files = step("list", from, &folder, from.list(&folder)).await?.files;
    let mut listing = Listing::default();
    let candidates = listing.pair_files(&folder, &files);

    let mut newest = None;
    for candidate in candidates.iter().rev().filter(|file| file.taken_ms < before_ms) {
        match candidate.read(from).await {
            Ok(stored) if stored.record.scheduled => {
                newest = Some(stored);
                break;
            }
            Ok(_) => {}
            Err(error) => listing.add_failure(candidate, error)?,
        }
    }

    let bytes = files.iter().map(|file| file.bytes).sum();
    Ok(Overview { backups: candidates.len() - listing.damaged.len(), bytes, newest })
}

/// Returns the cluster whose folder holds the file.
pub(crate) fn folder_cluster(key: &str) -> Option<ClusterId> {
    key.split_once('/')?.0.parse().ok()
}

impl Listing {
    /// Adds the files of a folder, and returns its subfolders.
    async fn add_folder(
        &mut self,
        from: &dyn Destination,
        folder: &str,
    ) -> Result<Vec<String>, Error> {
        let children = step("list", from, folder, from.list(folder)).await?;
        let candidates = self.pair_files(folder, &children.files);
        for batch in candidates.chunks(CONCURRENT_READS) {
            let reads: Vec<_> = batch.iter().map(|file| file.read(from)).collect();
            let results = join_all(reads).await;
            for (candidate, result) in batch.iter().zip(results) {
                match result {
                    Ok(stored) => self.backups.push(stored),
                    Err(error) => self.add_failure(candidate, error)?,
                }
            }
        }
        Ok(children.folders)
    }

    /// Returns the backups that have a record, oldest first, and adds the other files.
    fn pair_files(&mut self, folder: &str, files: &[FileInfo]) -> Vec<Candidate> {
        let files: BTreeMap<_, _> = files.iter().map(|file| (file.name.as_str(), file)).collect();
        let has_record = |name: &str| {
            time_in_name(name).is_some() && files.contains_key(record_key(name).as_str())
        };

        let mut candidates = Vec::new();
        for &FileInfo { ref name, modified_ms, .. } in files.values().copied() {
            let key = join_key(folder, name);
            if Draft::is_name(name) {
                self.leftovers.push(Leftover { key, modified_ms });
            } else if let Some(backup) = name.strip_suffix(MARKER_SUFFIX)
                && let Some(taken_ms) = time_in_name(backup)
                && !has_record(backup)
            {
                // The marker is deleted last, because the backup would stay forever without it.
                let modified_ms = modified_ms.max(taken_ms);
                self.leftovers.push(Leftover { key: join_key(folder, backup), modified_ms });
                self.leftovers.push(Leftover { key, modified_ms });
            } else if let Some(backup) = name.strip_suffix(RECORD_SUFFIX)
                && let Some(taken_ms) = time_in_name(backup)
            {
                if let Some(file) = files.get(backup) {
                    let key = join_key(folder, backup);
                    candidates.push(Candidate { key, taken_ms, file_bytes: file.bytes });
                } else {
                    self.leftovers.push(Leftover { key, modified_ms: modified_ms.max(taken_ms) });
                    let reason = "the file is missing, and only its .json file is there".to_owned();
                    self.missing.push(Damaged { key: join_key(folder, backup), taken_ms, reason });
                }
            } else if !name.starts_with('.') && !has_record(name) {
                self.unrecorded.push(Unrecorded { key, named_ms: leading_time(name), modified_ms });
            }
        }
        candidates
    }

    fn add_failure(&mut self, candidate: &Candidate, error: Error) -> Result<(), Error> {
        match error.kind() {
            // Another node has deleted the backup since it was listed.
            ErrorKind::NotFound => {}
            // One record of another user, or in cold storage, must not stop all new backups.
            ErrorKind::Damaged | ErrorKind::Denied => self.damaged.push(Damaged {
                key: candidate.key.clone(),
                taken_ms: candidate.taken_ms,
                reason: error.to_string(),
            }),
            _ => return Err(error),
        }
        Ok(())
    }
}

impl Candidate {
    async fn read(&self, from: &dyn Destination) -> Result<Stored, Error> {
        let json = read_small(from, &record_key(&self.key)).await?;
        check_record(&self.key, self.file_bytes, &json)
            .map_err(|reason| Error::new(ErrorKind::Damaged, reason))
    }
}

/// Parses a record, and checks that it describes the file at `key`.
pub(crate) fn check_record(key: &str, file_bytes: u64, json: &[u8]) -> Result<Stored, String> {
    let record: Record = serde_json::from_slice(json)
        .map_err(|error| format!("its .json file is invalid at line {}", error.line()))?;
    let stored = Stored { key: key.to_owned(), record };
    let name = backup_name(stored.taken_ms(), stored.record.summary.id, stored.is_encrypted());
    if name != stored.name() {
        return Err("its .json file describes another backup".to_owned());
    }
    if folder_cluster(key).is_some_and(|cluster| cluster != stored.cluster()) {
        return Err(format!("it belongs in the folder of cluster {}", stored.cluster()));
    }
    let written = stored.record.file_bytes;
    if file_bytes != written {
        let fault = if file_bytes < written { "truncated" } else { "too long" };
        return Err(format!("it is {fault}: it has {file_bytes} bytes instead of {written}"));
    }
    Ok(stored)
}
