//! Validates the settings of scheduled backups.

use std::path::{Component, Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use archive::{Credentials, Encryptor, Location, Recipient, Retention, S3Options};
use control::Periods;

use super::{Checker, list, path, text};
use crate::config::backup::Backup;
use crate::config::setting::{self, Setting};

/// Each backup pauses writes for a moment.
const EVERY_MIN: Duration = Duration::from_secs(5);

/// Retention reads the record of each kept backup in every period.
const KEPT_MAX: u64 = 10_000;

/// Returns the settings if `backup.to` is set. `data` is the node's data directory.
pub(super) fn settings(check: &mut Checker<'_>, data: &Path) -> Option<Backup> {
    let periods = periods(check);
    let retention = Retention {
        keep_last: kept(check, &setting::BACKUP_KEEP_LAST, 1),
        keep_daily: kept(check, &setting::BACKUP_KEEP_DAILY, 0),
    };
    let retention = check.is_on(&setting::BACKUP_PRUNE).then_some(retention);

    let recipients = recipients(check);
    if let Err(error) = Encryptor::new(std::io::sink(), &recipients) {
        check.reject(&setting::BACKUP_RECIPIENTS, &error.to_string());
    }

    let s3 = s3(check);
    let is_continuous = check.is_on(&setting::BACKUP_CONTINUOUS);
    let directory = check.optional(&setting::BACKUP_TO, path).map(Location::Path);
    let to = directory.or_else(|| Some(parsed(&check.optional(&setting::BACKUP_TO, text)?)));
    if is_continuous && to.is_none() {
        check.reject(&setting::BACKUP_CONTINUOUS, "needs backup.to");
    }

    let to = to?;
    match &to {
        Location::Path(directory) if is_inside(directory, data) => {
            let reason = "must be outside node.data_dir, or the backups are lost with the data";
            check.reject(&setting::BACKUP_TO, reason);
        }
        Location::Path(_) => {}
        Location::S3 { .. } => {
            if let Err(error) = s3.check_upload(&recipients) {
                check.reject(&setting::BACKUP_S3_ENDPOINT, &error.to_string());
            }
        }
    }

    Some(Backup { to, s3, periods, retention, recipients, is_continuous })
}

fn periods(check: &mut Checker<'_>) -> Periods {
    let every = check.duration(&setting::BACKUP_EVERY);
    let offset = check.duration(&setting::BACKUP_OFFSET);
    if every < EVERY_MIN {
        check.reject(&setting::BACKUP_EVERY, &format!("must be {EVERY_MIN:?} or more"));
    } else if offset >= every {
        let reason = format!("must be less than backup.every ({})", cli::duration::format(every));
        check.reject(&setting::BACKUP_OFFSET, &reason);
    }
    Periods { every, offset }
}

fn kept(check: &mut Checker<'_>, setting: &Setting, min: u64) -> usize {
    usize::try_from(check.within(setting, min..=KEPT_MAX)).unwrap_or(usize::MAX)
}

pub(super) fn recipients(check: &Checker<'_>) -> Vec<Recipient> {
    let keys = check.optional(&setting::BACKUP_RECIPIENTS, list).unwrap_or_default();
    keys.iter().map(|key| parsed(key)).collect()
}

pub(super) fn s3(check: &Checker<'_>) -> S3Options {
    let file = check.optional(&setting::BACKUP_S3_CREDENTIALS, path).map(Credentials::File);
    let word = check.optional(&setting::BACKUP_S3_CREDENTIALS, text).map(|word| parsed(&word));
    let addressing = check.optional(&setting::BACKUP_S3_ADDRESSING, text);
    S3Options {
        endpoint: check.optional(&setting::BACKUP_S3_ENDPOINT, text).map(|url| parsed(&url)),
        region: check.optional(&setting::BACKUP_S3_REGION, text).unwrap_or_default(),
        ca: check.optional(&setting::BACKUP_S3_CA, path),
        credentials: file.or(word).unwrap_or_default(),
        virtual_hosted: addressing.as_deref() == Some("virtual"),
        encryption: check.optional(&setting::BACKUP_S3_ENCRYPTION, text),
        kms_key: check.optional(&setting::BACKUP_S3_KMS_KEY, text),
    }
}

fn parsed<T: FromStr<Err = archive::Error>>(text: &str) -> T {
    text.parse().expect("the value was parsed when the settings were merged")
}

/// Compares absolute paths by their names, because the directories may not exist yet.
fn is_inside(inner: &Path, outer: &Path) -> bool {
    let normalize = |path: &Path| {
        let mut normal = PathBuf::new();
        for component in path.components() {
            if component == Component::ParentDir {
                normal.pop();
            } else {
                normal.push(component);
            }
        }
        normal
    };
    normalize(inner).starts_with(normalize(outer))
}
