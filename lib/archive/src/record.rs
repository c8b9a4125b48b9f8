//! The names of stored backups, and the record that marks one as complete.

use api::ClusterId;
use api::auth::audit::time_text;
use api::backup::BackupId;
use backup::Summary;
use chrono::NaiveDateTime;
use serde::{Deserialize, Serialize};

pub(crate) const BACKUP_SUFFIX: &str = ".backup";
pub(crate) const ENCRYPTED_SUFFIX: &str = ".age";
pub(crate) const RECORD_SUFFIX: &str = ".json";

/// An empty `NAME.pending` marks a scheduled backup until it has its record. Retention can thus
/// tell the file of a killed node from one that an operator has copied there.
pub(crate) const MARKER_SUFFIX: &str = ".pending";

/// The content of `NAME.json`. It is never encrypted, so it has no names, keys or values (Y7).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// What the backup contains.
    #[serde(flatten)]
    pub summary: Summary,
    /// The size of the stored file.
    pub file_bytes: u64,
    /// The SHA-256 of the stored file, in hex.
    pub sha256: String,
    /// Whether a node's schedule took the backup. Retention deletes no others.
    pub scheduled: bool,
}

/// A complete backup in a destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The file's path within the destination, usually `CLUSTER/NAME`.
    pub key: String,
    /// The backup's record.
    pub record: Record,
}

impl Stored {
    /// Returns the file's name, without its folder.
    pub fn name(&self) -> &str {
        self.key.rsplit('/').next().unwrap_or_default()
    }

    /// Whether the file is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.key.ends_with(ENCRYPTED_SUFFIX)
    }

    /// Returns when the backup was taken, in milliseconds since 1970.
    pub fn taken_ms(&self) -> u64 {
        self.record.summary.taken_ms
    }

    /// Returns the cluster that was backed up.
    pub fn cluster(&self) -> ClusterId {
        self.record.summary.cluster
    }

    /// Orders backups by time. Names break ties, so two nodes never delete each other's backup.
    pub(crate) fn order(&self) -> (u64, &str) {
        (self.taken_ms(), self.name())
    }
}

/// Returns a name such as `rdb-20270105T100000.000Z-3fa9c1d2.backup.age`.
pub(crate) fn backup_name(taken_ms: u64, id: BackupId, is_encrypted: bool) -> String {
    let time = compact_time(taken_ms);
    let id = id.to_string();
    let suffix = if is_encrypted { ENCRYPTED_SUFFIX } else { "" };
    format!("rdb-{time}-{id:.8}{BACKUP_SUFFIX}{suffix}")
}

/// Returns the time in a name, or `None` unless [`backup_name`] can return exactly that name.
pub(crate) fn time_in_name(name: &str) -> Option<u64> {
    let taken_ms = leading_time(name)?;
    let (_, rest) = name.rsplit_once('-')?;
    let id = format!("{:0<32}", rest.get(..8)?).parse().ok()?;
    (name == backup_name(taken_ms, id, name.ends_with(ENCRYPTED_SUFFIX))).then_some(taken_ms)
}

/// Returns the time in a name that starts with `rdb-TIME`, as those of manual backups do too.
pub(crate) fn leading_time(name: &str) -> Option<u64> {
    parse_compact_time(name.strip_prefix("rdb-")?)
}

/// Formats a time for a file's name, as in `20270105T100000.000Z`.
pub(crate) fn compact_time(time_ms: u64) -> String {
    time_text(time_ms).replace([':', '-'], "")
}

/// Parses the [`compact_time`] at the start of `text`.
pub(crate) fn parse_compact_time(text: &str) -> Option<u64> {
    let (time, _) = NaiveDateTime::parse_and_remainder(text, "%Y%m%dT%H%M%S%.3fZ").ok()?;
    time.and_utc().timestamp_millis().try_into().ok()
}

/// Returns the key of the record of the backup at `key`.
pub(crate) fn record_key(key: &str) -> String {
    format!("{key}{RECORD_SUFFIX}")
}
