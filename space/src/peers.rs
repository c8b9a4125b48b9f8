//! Admits writes while a majority of a group's voters has free disk space.
//!
//! Every voter stores every write, so the leader's disk counts no more than any other. Nodes report
//! their free space in hello responses, and the leader decides. A voter that is low on space keeps
//! accepting entries until it reaches its floor. The group can do without it while the others are a
//! majority. Otherwise new writes are rejected, so that the space below the reserve stays for
//! deletes.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::majority::{self, Voters};
use api::metrics::DiskSpace;
use api::{NodeId, Unavailable};

use crate::budgets::DiskReport;
use crate::shares::Work;

/// How long a voter's report stays valid, which is a few hellos. A voter that is silent for longer
/// may not be accepting entries.
const REPORT_TTL: Duration = Duration::from_secs(5);

/// The free space that the other voters have reported.
#[derive(Default)]
pub struct Disks {
    /// Written after each round of hellos, and read on the write path.
    reports: Mutex<BTreeMap<NodeId, Report>>,
}

/// A voter's latest report.
struct Report {
    at: Instant,
    disk: DiskReport,
}

impl Report {
    fn is_recent(&self) -> bool {
        self.at.elapsed() <= REPORT_TTL
    }
}

impl Disks {
    /// Records a voter's free space.
    pub fn record(&self, voter: NodeId, disk: DiskReport) {
        self.reports.lock().insert(voter, Report { at: Instant::now(), disk });
    }

    /// Whether the voter last reported free space below its reserve.
    pub fn is_short(&self, voter: NodeId) -> bool {
        self.reports.lock().get(&voter).is_some_and(|report| report.disk.space.is_short())
    }

    /// Whether the voter has recently reported, and its free space was not below its floor.
    pub fn is_above_floor(&self, voter: NodeId) -> bool {
        let reports = self.reports.lock();
        let report = reports.get(&voter).filter(|report| report.is_recent());
        report.and_then(|report| report.disk.spare_bytes(Work::Delete)).is_some()
    }

    /// Whether the voter has recently reported enough free space to take over as leader. That is
    /// more than its reserve, so that leadership does not bounce.
    pub fn has_headroom(&self, voter: NodeId) -> bool {
        let reports = self.reports.lock();
        let report = reports.get(&voter).filter(|report| report.is_recent());
        report.and_then(|report| report.disk.spare_bytes(Work::Background)).is_some()
    }

    /// Returns the lowest limit on history that any of the voters has recently reported.
    pub(crate) fn history_bytes_max(&self, voters: &Voters) -> Option<u64> {
        let reports = self.reports.lock();
        let known = voters.iter().flatten().filter_map(|voter| reports.get(voter));
        let recent = known.filter(|report| report.is_recent());
        recent.filter_map(|report| report.disk.history_bytes_max).min()
    }

    /// Returns the most `bytes` that a majority of the voters has. `own` is the report of `me`, and
    /// stands in for missing ones. While any disk is low, a silent voter has none.
    pub(crate) fn on_majority(
        &self,
        me: NodeId,
        own: &DiskReport,
        voters: &Voters,
        bytes: impl Fn(&DiskReport) -> u64,
    ) -> u64 {
        let reports = self.reports.lock();
        let disk = |id| reports.get(id).map_or(own, |report| &report.disk);
        let is_any_low =
            own.space.is_short() || voters.iter().flatten().any(|id| disk(id).space.is_short());
        let is_there = |id: &NodeId| *id == me || reports.get(id).is_some_and(Report::is_recent);

        let of_sets = voters.iter().map(|set| {
            let counted = set.iter().filter(|id| !is_any_low || is_there(id));
            let mut sizes: Vec<_> = counted.map(|id| bytes(disk(id))).collect();
            sizes.sort_unstable_by(|one, other| other.cmp(one));
            sizes.get(majority::size(set.len()) - 1).copied().unwrap_or(0)
        });
        of_sets.min().unwrap_or_else(|| bytes(own))
    }

    /// Rejects writes unless a majority of the voters has free space, as `space` reads it from
    /// their reports. `own` is the report of `me`. Writes are never rejected while no voter is
    /// known to be low on space.
    pub(crate) fn admit(
        &self,
        me: NodeId,
        own: &DiskReport,
        voters: &Voters,
        space: impl Fn(&DiskReport) -> DiskSpace,
    ) -> Result<(), Unavailable> {
        let reports = self.reports.lock();
        let report = |id| reports.get(&id).map(|report| &report.disk);
        let disk = |id| if id == me { Some(space(own)) } else { report(id).map(&space) };
        let is_there = |id| id == me || reports.get(&id).is_some_and(Report::is_recent);
        let has_space = |id| is_there(id) && disk(id).is_some_and(|disk| !disk.is_short());

        match voters.iter().flatten().filter_map(|id| disk(*id)).find(|disk| disk.is_short()) {
            Some(DiskSpace { free_bytes, reserve_bytes })
                if !majority::agrees(voters, has_space) =>
            {
                Err(Unavailable::DiskFull { free_bytes, reserve_bytes })
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTERS: usize = 5;
    const FREE: DiskSpace = DiskSpace { free_bytes: 1_000, reserve_bytes: 800 };
    const SHORT: DiskSpace = DiskSpace { free_bytes: 799, reserve_bytes: 800 };

    fn five() -> [std::collections::BTreeSet<NodeId>; 1] {
        [(1..=5).map(NodeId).collect()]
    }

    fn report(space: DiskSpace) -> DiskReport {
        DiskReport { space, ..DiskReport::default() }
    }

    impl Disks {
        /// Admits a write on voter 1, whose disk is `own`.
        fn admit_on(&self, own: DiskSpace) -> Result<(), Unavailable> {
            self.admit(NodeId(1), &report(own), &five(), |report| report.space)
        }
    }

    /// Returns the state after voters 2 to 5 have sent these reports.
    fn reports(spaces: [DiskSpace; VOTERS - 1]) -> Disks {
        let disks = Disks::default();
        (2..).map(NodeId).zip(spaces).for_each(|(voter, disk)| disks.record(voter, report(disk)));
        disks
    }

    #[test]
    fn writes_continue_while_a_majority_has_free_space_whichever_node_leads() {
        for (own, others, admitted) in [
            (FREE, [FREE, FREE, FREE, FREE], true),
            (FREE, [FREE, FREE, SHORT, SHORT], true),
            (SHORT, [FREE, FREE, FREE, SHORT], true),
            (FREE, [FREE, SHORT, SHORT, SHORT], false),
            (SHORT, [FREE, FREE, SHORT, SHORT], false),
        ] {
            assert_eq!(reports(others).admit_on(own).is_ok(), admitted, "{own:?} {others:?}");
        }
        let error = Unavailable::DiskFull { free_bytes: 799, reserve_bytes: 800 };
        assert_eq!(reports([SHORT; 4]).admit_on(FREE), Err(error));
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_voter_does_not_count_as_having_free_space() {
        let disks = reports([FREE, FREE, SHORT, FREE]);
        tokio::time::advance(2 * REPORT_TTL).await;
        disks.record(NodeId(2), report(FREE));
        assert!(!disks.has_headroom(NodeId(3)));
        // Voters 1 and 2 have free space, 4 had none, and the reports of 3 and 5 have expired.
        assert!(disks.admit_on(FREE).is_err());
        disks.record(NodeId(3), report(FREE));
        assert_eq!(disks.admit_on(FREE), Ok(()));
        // Silent voters do not block writes while no disk is known to be low on space.
        let calm = reports([FREE; 4]);
        tokio::time::advance(2 * REPORT_TTL).await;
        assert_eq!(calm.admit_on(FREE), Ok(()));
    }

    #[test]
    fn headroom_is_more_than_the_reserve() {
        let just = DiskSpace { free_bytes: 999, ..FREE };
        let disks = reports([FREE, just, SHORT, SHORT]);
        let plenty = [2, 3, 4, 5, 6].map(|voter| disks.has_headroom(NodeId(voter)));
        assert_eq!(plenty, [true, false, false, false, false]);
    }
}
