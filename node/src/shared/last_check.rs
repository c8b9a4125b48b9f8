//! Records the last check of the states, so that the next start need not repeat it.
//!
//! On a machine that has not rebooted, a state is as trustworthy after its process has ended as it
//! was before, because every commit is atomic. The [scrubber](super::scrubber) keeps checking it.
//!
//! A running node keeps a record for a start after a kill, and replaces it when it stops. Each
//! start removes the record before it writes.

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
use raft::host::storage::{LOG_FOLDER, STATE_FOLDER};
use state::MARKER_FILE;

/// Release 0.5.0 removes a file of this name, so no record outlasts a run of that release.
const FILE: &str = "clean-stop";

/// Another release may check more, or migrate the data.
const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The longest tick of the kernel's clock for file times.
const TICK: Duration = Duration::from_millis(10);

/// What a node last knew about its files.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LastCheck {
    release: String,
    boot_id: String,
    /// When the last complete check began, in milliseconds since the Unix epoch.
    pub(crate) checked_ms: u64,
    /// The groups whose states were open, and had no fault.
    pub(crate) groups: BTreeSet<GroupId>,
    #[serde(default)]
    pub(crate) phase: Phase,
    /// The files that must stay unchanged, relative to the data directory.
    files: BTreeMap<PathBuf, FileStamp>,
}

/// When a record was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Phase {
    /// While the node ran. A start that finds such a record follows a kill.
    Running,
    /// After the node had closed its log and its states.
    #[default]
    Stopped,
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
    /// Writes the record. It is void after a reboot, so it is not synced.
    pub(crate) fn write(
        data: &Path,
        boot_id: String,
        checked_ms: u64,
        groups: BTreeSet<GroupId>,
        phase: Phase,
    ) -> io::Result<()> {
        let files = stamps(data, &groups, phase)?;
        let release = RELEASE.to_owned();
        let record = Self { release, boot_id, checked_ms, groups, phase, files };
        let text = serde_json::to_vec_pretty(&record)?;

        // The record must be newer than the files.
        std::thread::sleep(TICK);
        fs::write(data.join(FILE), sealed::seal(&text))
    }

    /// Removes the record, if there is one.
    pub(crate) fn remove(data: &Path) -> Result<(), Fault> {
        file::remove_if_present(&data.join(FILE))
    }

    /// Removes the record. Returns it, unless it is missing or unusable.
    pub(crate) fn take(data: &Path) -> Result<Option<Self>, Fault> {
        let path = data.join(FILE);
        file::remove_if_present(&path.with_extension("tmp"))?;
        let written = match fs::metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            metadata => FileStamp::from_metadata(&metadata.or_fault("stat file", &path)?),
        };
        let text = sealed::read(&path).ok().flatten();
        Self::remove(data)?;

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
        } else if !stamps(data, &self.groups, self.phase).is_ok_and(|files| files == self.files) {
            Some("files have changed since the stop")
        } else {
            None
        }
    }
}

/// Returns whether the data directory has a record that another release wrote. Changes nothing.
pub fn is_of_other_release(data: &Path) -> bool {
    let text = sealed::read(&data.join(FILE)).ok().flatten();
    let record = text.and_then(|text| serde_json::from_slice::<LastCheck>(&text).ok());
    record.is_some_and(|record| record.release != RELEASE)
}

impl FileStamp {
    fn from_metadata(file: &fs::Metadata) -> Self {
        let ctime = (file.ctime(), file.ctime_nsec());
        Self { device: file.dev(), inode: file.ino(), bytes: file.len(), ctime }
    }
}

/// Stamps the files that do not change from this phase on. While a node runs, those are only the
/// markers of its states, which reveal a copy of the directory.
fn stamps(
    data: &Path,
    groups: &BTreeSet<GroupId>,
    phase: Phase,
) -> io::Result<BTreeMap<PathBuf, FileStamp>> {
    let is_constant = |path: &Path| match phase {
        Phase::Running => path.ends_with(MARKER_FILE),
        // Even a reader such as `rdb inspect` writes to the lock file.
        Phase::Stopped => !path.ends_with(LOCK_FILE),
    };

    let states = groups.iter().map(|gid| Path::new(STATE_FOLDER).join(gid.to_string()));
    let mut files = BTreeMap::new();
    for folder in states.chain([PathBuf::from(LOG_FOLDER)]) {
        for entry in fs::read_dir(data.join(&folder))? {
            let path = folder.join(entry?.file_name());
            if !is_constant(&path) {
                continue;
            }

            let metadata = fs::metadata(data.join(&path))?;
            if metadata.is_file() {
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
    const MARKER: &str = "state/1/marker";

    fn stopped() -> tempfile::TempDir {
        recorded(Phase::Stopped)
    }

    fn recorded(phase: Phase) -> tempfile::TempDir {
        let data = tempfile::tempdir().unwrap();
        for file in [STATE, LOG, MARKER].map(|file| data.path().join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "old").unwrap();
        }
        std::thread::sleep(5 * TICK);
        LastCheck::write(data.path(), "boot".to_owned(), 1_000, [GroupId(1)].into(), phase)
            .unwrap();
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
    fn the_record_of_a_running_node_allows_writes_but_no_copy() {
        let data = recorded(Phase::Running);
        let record = LastCheck::take(data.path()).unwrap().unwrap();
        let holds = |data: &Path| record.reason_to_verify(data, "boot", 1_000, WINDOW).is_none();

        for file in [STATE, LOG] {
            fs::write(data.path().join(file), "new").unwrap();
        }
        assert!(holds(data.path()));
        assert!(!holds(recorded(Phase::Running).path()));

        fs::write(data.path().join(MARKER), "old").unwrap();
        assert!(!holds(data.path()));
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
