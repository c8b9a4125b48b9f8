//! Records the damage that this node has found, in the file `repairs`.
//!
//! A record is durable before its repair begins, and survives restarts and a rejoin. It tells the
//! operator what has happened, and keeps a failing disk from being repaired for ever.
//!
//! # Invariants
//!
//! * S2: a node repairs at most two incidents within 24 hours.

use std::fmt;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use api::GroupId;
use api::status::Repair;
use disk::{Fault, sealed};
use raft::host::storage::{LOG_FOLDER, STATE_FOLDER};

const FILE: &str = "repairs";

/// The period in which incidents count, and are reported.
const WINDOW_MS: u64 = 24 * 3_600_000;
const INCIDENTS_MAX: usize = 2;

/// Damage to different parts is one incident if it is found within this time, as at one start.
const INCIDENT_MS: u64 = 60_000;

/// What can be repaired by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Part {
    Log,
    State(GroupId),
    Snapshot(GroupId),
}

impl Part {
    /// Returns the log or the state that `path` belongs to, within the data directory `data`.
    pub(super) fn from_path(path: &Path, data: &Path) -> Option<Self> {
        if path.starts_with(data.join(LOG_FOLDER)) {
            return Some(Self::Log);
        }
        let folder = path.strip_prefix(data.join(STATE_FOLDER)).ok()?.iter().next()?;
        Some(Self::State(GroupId(folder.to_str()?.parse().ok()?)))
    }
}

impl fmt::Display for Part {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log => formatter.write_str("the log"),
            Self::State(gid) => write!(formatter, "the state of group {gid}"),
            Self::Snapshot(gid) => write!(formatter, "a snapshot of group {gid}"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    part: Part,
    cause: String,
    found_ms: u64,
    finished: bool,
}

impl Record {
    /// A clock that was set back must not lift the limit.
    fn is_recent(&self, now_ms: u64) -> bool {
        self.found_ms.abs_diff(now_ms) < WINDOW_MS
    }

    fn is_pending(&self, part: Part) -> bool {
        self.part == part && !self.finished
    }
}

/// The recent repairs of one data directory.
pub(crate) struct Repairs {
    path: PathBuf,
    /// Held while the file is written.
    writing: Mutex<()>,
    /// The records as last written, oldest first. Held only to read or replace them.
    records: Mutex<Vec<Record>>,
}

impl Repairs {
    pub(super) fn load(data: &Path) -> Result<Self, Fault> {
        let path = data.join(FILE);
        let parse = |text: Vec<u8>| {
            let parsed = serde_json::from_slice(&text);
            parsed.map_err(|error| Fault::corrupt("read file", &path, error.to_string()))
        };
        let records = sealed::read(&path).and_then(|text| text.map(parse).transpose());
        let records =
            records.map_err(|fault| fault.advise("check the disk, and delete the file"))?;
        Ok(Self {
            path,
            writing: Mutex::default(),
            records: Mutex::new(records.unwrap_or_default()),
        })
    }

    /// Durably records damage, unless the part's repair has already begun. The error says why it
    /// must not be repaired.
    pub(super) fn begin(&self, part: Part, cause: String, now_ms: u64) -> Result<(), String> {
        let _guard = self.writing.lock();
        if self.is_pending(part) {
            return Ok(());
        }

        let mut records = self.records.lock().clone();
        records.retain(|record| record.is_recent(now_ms) || !record.finished);
        records.push(Record { part, cause, found_ms: now_ms, finished: false });
        if incidents(records.iter().filter(|record| record.is_recent(now_ms))) > INCIDENTS_MAX {
            return Err(format!(
                "this is the third damage within 24 hours, so the disk or the memory is probably \
                 failing. Replace it, or delete {} to allow more repairs",
                self.path.display()
            ));
        }
        match self.store(records) {
            // The damage stays, so it is found and recorded again once the disk has space.
            Err(fault) if fault.is_disk_full() => Ok(()),
            stored => stored.map_err(|fault| fault.to_string()),
        }
    }

    /// Durably records that the part is sound again, if it was damaged.
    pub(crate) fn finish(&self, part: Part) -> Result<(), Fault> {
        let _guard = self.writing.lock();
        let mut records = self.records.lock().clone();
        let Some(record) = records.iter_mut().find(|record| record.is_pending(part)) else {
            return Ok(());
        };
        record.finished = true;
        tracing::warn!(cause = record.cause, "repaired damage to {part}");
        self.store(records)
    }

    /// Whether damage to the part was recorded, and its repair has not finished.
    pub(crate) fn is_pending(&self, part: Part) -> bool {
        self.records.lock().iter().any(|record| record.is_pending(part))
    }

    /// Whether the repair of any part has not finished.
    pub(crate) fn has_pending(&self) -> bool {
        self.records.lock().iter().any(|record| !record.finished)
    }

    /// Returns what the operator should know.
    pub(super) fn report(&self, now_ms: u64) -> Vec<Repair> {
        let records = self.records.lock();
        let shown = records.iter().filter(|record| record.is_recent(now_ms) || !record.finished);
        let describe = |record: &Record| {
            let mut repair = Repair::default();
            repair.part = record.part.to_string();
            repair.cause.clone_from(&record.cause);
            repair.found_ms = record.found_ms;
            repair.finished = record.finished;
            repair
        };
        shown.map(describe).collect()
    }

    fn store(&self, records: Vec<Record>) -> Result<(), Fault> {
        let text = serde_json::to_vec_pretty(&records).expect("records always serialize to JSON");
        sealed::write(&self.path, &text)?;
        *self.records.lock() = records;
        Ok(())
    }
}

fn incidents<'r>(records: impl Iterator<Item = &'r Record>) -> usize {
    let mut incidents: Vec<(u64, Vec<Part>)> = Vec::new();
    for Record { part, found_ms, .. } in records {
        // A group has several snapshots, which one scrub finds one after another.
        let recurs = |parts: &[Part]| parts.contains(part) && !matches!(part, Part::Snapshot(_));
        match incidents.last_mut() {
            Some((began_ms, parts))
                if began_ms.abs_diff(*found_ms) < INCIDENT_MS && !recurs(parts) =>
            {
                parts.push(*part);
            }
            _ => incidents.push((*found_ms, vec![*part])),
        }
    }
    incidents.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Part = Part::State(GroupId(1));
    const SECOND: Part = Part::State(GroupId(2));

    /// Repairs the part in a new process, and returns whether that was allowed.
    fn repair(data: &Path, part: Part, now_ms: u64) -> bool {
        let repairs = Repairs::load(data).unwrap();
        let is_allowed = repairs.begin(part, "flipped".to_owned(), now_ms).is_ok();
        repairs.finish(part).unwrap();
        is_allowed
    }

    #[test]
    fn the_third_incident_within_a_day_is_not_repaired() {
        let data = tempfile::tempdir().unwrap();
        let allowed = [0, 1, 2, WINDOW_MS - 1, WINDOW_MS].map(|ms| repair(data.path(), FIRST, ms));
        assert_eq!(allowed, [true, true, false, false, true]);
    }

    #[test]
    fn different_parts_that_are_found_together_are_one_incident() {
        let data = tempfile::tempdir().unwrap();
        for part in [FIRST, SECOND, Part::Log] {
            assert!(repair(data.path(), part, 0));
        }
        for _ in 0..2 {
            assert!(repair(data.path(), Part::Snapshot(GroupId(1)), INCIDENT_MS));
        }
        assert!(!repair(data.path(), SECOND, 2 * INCIDENT_MS));
    }

    #[test]
    fn an_unfinished_repair_counts_once_and_stays_in_the_report() {
        let data = tempfile::tempdir().unwrap();
        for now_ms in 0..5 {
            Repairs::load(data.path()).unwrap().begin(FIRST, String::new(), now_ms).unwrap();
        }
        let repairs = Repairs::load(data.path()).unwrap();
        assert_eq!(repairs.report(2 * WINDOW_MS).len(), 1);

        repairs.finish(FIRST).unwrap();
        assert!(repairs.report(0)[0].finished);
        assert_eq!(repairs.report(WINDOW_MS), []);
    }

    #[test]
    fn only_the_log_and_the_states_can_be_repaired() {
        let part = |path: &str| Part::from_path(Path::new(path), Path::new("data"));
        assert_eq!(part("data/replication/journal"), Some(Part::Log));
        assert_eq!(part("data/state/2"), Some(SECOND));
        assert_eq!(part("data/state/1/marker"), Some(FIRST));
        assert_eq!([part("data/identity"), part("data/state"), part("backups/1")], [None; 3]);
    }
}
