//! The sizes of a node's data files, and how much they may have grown since they were measured.

use std::collections::BTreeMap;

use api::GroupId;
use disk::FileUsage;

/// The space that a command takes in its state, as a multiple of its length. It covers the row, its
/// index entries, and partly filled pages.
const STATE_COST: u64 = 2;

/// The size of each collection's history, by group.
pub type Histories = BTreeMap<GroupId, Vec<u64>>;

/// One measurement of a node's data files. Files that could not be measured are absent.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    /// The file with the logs of all groups.
    pub log: Option<FileUsage>,
    /// The file of each group's state.
    pub states: BTreeMap<GroupId, FileUsage>,
    /// The space that it takes to end the largest lease of every group.
    pub lease_end_bytes: u64,
    /// The size of each state's rows. It is measured only while space is tight.
    pub row_bytes: BTreeMap<GroupId, u64>,
}

impl Usage {
    /// The size of the data in the log.
    pub fn log_bytes(&self) -> u64 {
        self.log.map_or(0, |log| log.used_bytes)
    }

    /// The size of the data in a group's state.
    pub fn state_bytes(&self, group: GroupId) -> Option<u64> {
        self.states.get(&group).map(|state| state.used_bytes)
    }

    /// The size of the data in the fullest map.
    pub(crate) fn fullest_bytes(&self) -> u64 {
        self.states.values().map(|state| state.used_bytes).fold(self.log_bytes(), u64::max)
    }
}

/// By how much the rows of each state have shrunk since their peak.
#[derive(Debug, Default)]
pub(crate) struct Deleted(BTreeMap<GroupId, u64>);

impl Deleted {
    /// Follows two measurements. A file that has shrunk has returned its space to the disk.
    pub(crate) fn update(&mut self, before: &Usage, now: &Usage) {
        let deleted = |(gid, row_bytes): (&GroupId, &u64)| {
            let has_shrunk = now.states.get(gid)?.file_bytes < before.states.get(gid)?.file_bytes;
            let peak_bytes = before.row_bytes.get(gid)? + self.0.get(gid).unwrap_or(&0);
            (!has_shrunk).then_some((*gid, peak_bytes.saturating_sub(*row_bytes)))
        };
        self.0 = now.row_bytes.iter().filter_map(deleted).collect();
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.0.values().sum()
    }
}

/// The writes that the last measurement may have missed: those since, and those of the interval
/// before it, which may not have been committed in time.
#[derive(Debug, Default)]
pub(crate) struct Growth {
    current: Interval,
    previous: Interval,
}

#[derive(Debug, Default)]
struct Interval {
    log_bytes: u64,
    state_bytes: BTreeMap<GroupId, u64>,
    /// The cost of the deletes that this node has admitted.
    delete_bytes: BTreeMap<GroupId, u64>,
    /// The cost of the entries that it has accepted as a follower.
    received_bytes: u64,
}

impl Growth {
    pub(crate) fn add_commands(&mut self, group: GroupId, bytes: u64) {
        self.current.log_bytes += bytes;
        *self.current.state_bytes.entry(group).or_default() += STATE_COST * bytes;
    }

    pub(crate) fn add_system_rows(&mut self, group: GroupId, bytes: u64) {
        *self.current.state_bytes.entry(group).or_default() += bytes;
    }

    pub(crate) fn add_deletes(&mut self, group: GroupId, bytes: u64) {
        *self.current.delete_bytes.entry(group).or_default() += bytes;
    }

    pub(crate) fn add_received(&mut self, bytes: u64, system_bytes: u64) {
        self.current.received_bytes += (1 + STATE_COST) * bytes + system_bytes;
    }

    /// Starts the next interval, after a measurement.
    pub(crate) fn rotate(&mut self) {
        self.previous = std::mem::take(&mut self.current);
    }

    pub(crate) fn log_bytes(&self) -> u64 {
        self.current.log_bytes + self.previous.log_bytes
    }

    pub(crate) fn state_bytes(&self, group: GroupId) -> u64 {
        let intervals = [&self.current, &self.previous];
        intervals.iter().filter_map(|interval| interval.state_bytes.get(&group)).sum()
    }

    pub(crate) fn delete_bytes(&self, group: GroupId) -> u64 {
        let intervals = [&self.current, &self.previous];
        intervals.iter().filter_map(|interval| interval.delete_bytes.get(&group)).sum()
    }

    pub(crate) fn received_bytes(&self) -> u64 {
        self.current.received_bytes + self.previous.received_bytes
    }

    /// The growth of all files together, from the writes that this node has admitted.
    pub(crate) fn total_bytes(&self) -> u64 {
        let states = self.current.state_bytes.values().chain(self.previous.state_bytes.values());
        self.log_bytes() + states.sum::<u64>()
    }
}
