//! Records a clean stop, so that the next start need not verify the states again.
//!
//! Files that nothing has touched since, on a machine that has not rebooted, are as trustworthy as
//! they were before the stop. The [scrubber](super::scrubber) verifies them within its window.
//!
//! Each start removes the record before it writes, so no record exists after a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use api::GroupId;
use disk::environment::LOCK_FILE;
use disk::fault::OrFault;
use disk::{Fault, file, sealed};

use crate::host::storage::{LOG_FOLDER, STATE_FOLDER};

const FILE: &str = "clean-stop";

/// Another release may check more, or migrate the data.
const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The longest tick of the kernel's clock for file times.
const TICK: Duration = Duration::from_millis(10);

/// What a node knew about its files when it stopped.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LastCheck {
    release: String,
    boot_id: String,
    /// When the last complete check began, in milliseconds since the Unix epoch.
    pub(crate) checked_ms: u64,
    /// The groups whose states were open, and closed without a fault.
    pub(crate) groups: BTreeSet<GroupId>,
    /// The files of the log and of those states, relative to the data directory.
    files: BTreeMap<PathBuf, FileStamp>,
}

/// Changes whenever a file is written or replaced. Unlike the mtime, the ctime cannot be set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FileStamp {
    device: u64,
    inode: u64,
    bytes: u64,
    /// Seconds and nanoseconds.
    ctime: (i64, i64),
}

impl LastCheck {
    /// Writes the record. The log and the states must be closed.
    pub(crate) fn write(
        data: &Path,
        boot_id: String,
        checked_ms: u64,
        groups: BTreeSet<GroupId>,
    ) -> Result<(), Fault> {
        let files = stamps(data, &groups).or_fault("list data files", data)?;
        let record = Self { release: RELEASE.to_owned(), boot_id, checked_ms, groups, files };
        let text = serde_json::to_vec_pretty(&record).map_err(io::Error::other);

        // The record must be newer than the files.
        std::thread::sleep(TICK);
        sealed::write(&data.join(FILE), &text.or_fault("list data files", data)?)
    }

    /// Durably removes the record. Returns it, unless it is missing or unusable.
    pub(crate) fn take(data: &Path) -> Result<Option<Self>, Fault> {
        let path = data.join(FILE);
        file::remove_if_present(&path.with_extension("tmp"))?;
        let written = match fs::metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            metadata => FileStamp::from_metadata(&metadata.or_fault("stat file", &path)?),
        };
        let text = sealed::read(&path).ok().flatten();
        file::remove_if_present(&path)?;
        file::sync_directory(data)?;

        // A file that is as new as the record could have changed again within the same tick.
        let record = text.and_then(|text| serde_json::from_slice::<Self>(&text).ok());
        Ok(record.filter(|record| record.files.values().all(|file| file.ctime < written.ctime)))
    }

    /// Returns why the states must be verified in spite of this record.
    pub(crate) fn reason_to_verify(
        &self,
        data: &Path,
        boot_id: &str,
        now_ms: u64,
        scrub_window: Duration,
    ) -> Option<&'static str> {
        let age = now_ms.checked_sub(self.checked_ms).map(Duration::from_millis);
        if self.release != RELEASE {
            Some("another release ran last")
        } else if self.boot_id != boot_id {
            Some("the machine has rebooted")
        } else if age.is_none_or(|age| age >= scrub_window / 2) {
            Some("the last check is too old")
        } else if !stamps(data, &self.groups).is_ok_and(|files| files == self.files) {
            Some("files have changed since the stop")
        } else {
            None
        }
    }
}

impl FileStamp {
    fn from_metadata(file: &fs::Metadata) -> Self {
        let ctime = (file.ctime(), file.ctime_nsec());
        Self { device: file.dev(), inode: file.ino(), bytes: file.len(), ctime }
    }
}

fn stamps(data: &Path, groups: &BTreeSet<GroupId>) -> io::Result<BTreeMap<PathBuf, FileStamp>> {
    let states = groups.iter().map(|gid| Path::new(STATE_FOLDER).join(gid.to_string()));
    let mut files = BTreeMap::new();
    for folder in states.chain([PathBuf::from(LOG_FOLDER)]) {
        for entry in fs::read_dir(data.join(&folder))? {
            let path = folder.join(entry?.file_name());
            let metadata = fs::metadata(data.join(&path))?;
            // Even a reader such as `rdb inspect` writes to the lock file.
            if metadata.is_file() && !path.ends_with(LOCK_FILE) {
                files.insert(path, FileStamp::from_metadata(&metadata));
            }
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Duration = Duration::from_secs(10);
    const STATE: &str = "state/1/data.mdb";
    const LOG: &str = "replication/journal";

    fn stopped() -> tempfile::TempDir {
        let data = tempfile::tempdir().unwrap();
        for file in [STATE, LOG].map(|file| data.path().join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "old").unwrap();
        }
        std::thread::sleep(5 * TICK);
        LastCheck::write(data.path(), "boot".to_owned(), 1_000, [GroupId(1)].into()).unwrap();
        data
    }

    #[test]
    fn a_record_serves_one_start_of_the_same_release_and_boot_within_half_of_the_window() {
        let data = stopped();
        fs::write(data.path().join("state/1/lock.mdb"), "a reader").unwrap();
        let record = LastCheck::take(data.path()).unwrap().unwrap();
        assert!(LastCheck::take(data.path()).unwrap().is_none());

        let holds = |record: &LastCheck, boot_id, now_ms| {
            record.reason_to_verify(data.path(), boot_id, now_ms, WINDOW).is_none()
        };
        let at = |now_ms| holds(&record, "boot", now_ms);
        assert_eq!([999, 1_000, 5_999, 6_000].map(at), [false, true, true, false]);
        assert!(!holds(&record, "another boot", 1_000));
        assert!(!holds(&LastCheck { release: "0.0.1".to_owned(), ..record }, "boot", 1_000));
    }

    #[test]
    fn any_change_of_a_file_is_noticed() {
        let changes: [fn(&Path) -> io::Result<()>; 3] = [
            |file| fs::remove_file(file),
            |file| fs::write(file.with_file_name("another"), ""),
            |file| {
                let modified = file.metadata()?.modified()?;
                fs::write(file, "new")?;
                fs::File::open(file)?.set_modified(modified)
            },
        ];
        for change in changes {
            for file in [STATE, LOG] {
                let data = stopped();
                change(&data.path().join(file)).unwrap();
                let record = LastCheck::take(data.path()).unwrap().unwrap();
                let reason = record.reason_to_verify(data.path(), "boot", 1_000, WINDOW);
                assert_eq!(reason, Some("files have changed since the stop"));
            }
        }
    }

    #[test]
    fn a_damaged_record_is_removed_without_a_fault() {
        let data = stopped();
        let path = data.path().join(FILE);
        fs::write(&path, fs::read_to_string(&path).unwrap().replace("1000", "9000")).unwrap();
        assert!(LastCheck::take(data.path()).unwrap().is_none());
        assert!(!path.exists());
    }
}
