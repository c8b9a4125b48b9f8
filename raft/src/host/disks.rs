//! Admits writes while a majority of a group's voters has free disk space.
//!
//! Every voter stores every write, so the leader's disk counts no more than any other. Nodes report
//! their free space in hello responses, and the leader decides. A voter that is low on space keeps
//! accepting entries until it reaches its floor and stops. The group can do without it while the
//! others are a majority. Otherwise new writes are rejected, because losing another voter would
//! make reads and deletes unavailable too.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::majority::{self, Voters};
use api::metrics::DiskSpace;
use api::{NodeId, Unavailable};

/// How long a voter's report stays valid, which is a few hellos. A voter that is silent for longer
/// may not be accepting entries.
const REPORT_TTL: Duration = Duration::from_secs(5);

/// A disk has headroom if its free space exceeds the reserve by 1/n of it. A leader that is low on
/// space transfers leadership only to such a node, so that leadership does not bounce.
const MARGIN_PARTS: u64 = 4;

/// The free space that the other voters have reported.
#[derive(Default)]
pub struct Disks {
    /// Written after each round of hellos, and read on the write path.
    reports: Mutex<BTreeMap<NodeId, Report>>,
}

/// A voter's latest report.
#[derive(Clone, Copy)]
struct Report {
    at: Instant,
    /// `None` if the voter runs a release that does not report its free space.
    disk: Option<DiskSpace>,
}

impl Report {
    fn is_recent(&self) -> bool {
        self.at.elapsed() <= REPORT_TTL
    }
}

/// Returns `disk` with its reserve raised by the headroom margin.
pub fn with_margin(disk: DiskSpace) -> DiskSpace {
    let reserve_bytes = disk.reserve_bytes.saturating_add(disk.reserve_bytes / MARGIN_PARTS);
    DiskSpace { reserve_bytes, ..disk }
}

impl Disks {
    /// Records a voter's free space, or `None` if its hello response did not include it.
    pub fn record(&self, voter: NodeId, disk: Option<DiskSpace>) {
        self.reports.lock().insert(voter, Report { at: Instant::now(), disk });
    }

    /// Whether the voter last reported free space below its reserve.
    #[must_use]
    pub fn is_short(&self, voter: NodeId) -> bool {
        self.disk_of(voter).is_some_and(|disk| disk.is_short())
    }

    /// Whether the voter recently reported enough free space for its reserve and the margin.
    #[must_use]
    pub fn has_headroom(&self, voter: NodeId) -> bool {
        let recent = self.reports.lock().get(&voter).copied().filter(Report::is_recent);
        recent.and_then(|report| report.disk).is_some_and(|disk| !with_margin(disk).is_short())
    }

    fn disk_of(&self, voter: NodeId) -> Option<DiskSpace> {
        self.reports.lock().get(&voter)?.disk
    }

    /// Rejects writes unless a majority of the voters has free space. `own` is the disk of `me`.
    /// Writes are never rejected while no voter is known to be low on space.
    pub fn admit(&self, me: NodeId, own: DiskSpace, voters: &Voters) -> Result<(), Unavailable> {
        self.check(me, own, voters, |disk| disk)
    }

    /// Like [`admit`](Self::admit), but for a shard move, which also needs the headroom margin: the
    /// file that a move fills does not shrink again.
    pub fn admit_move(
        &self,
        me: NodeId,
        own: DiskSpace,
        voters: &Voters,
    ) -> Result<(), Unavailable> {
        self.check(me, own, voters, with_margin)
    }

    fn check(
        &self,
        me: NodeId,
        own: DiskSpace,
        voters: &Voters,
        need: fn(DiskSpace) -> DiskSpace,
    ) -> Result<(), Unavailable> {
        let reports = self.reports.lock();
        // A node of release 0.1.0 reports nothing, and is assumed to have the leader's free space.
        let disk =
            |id| Some(need(if id == me { own } else { reports.get(&id)?.disk.unwrap_or(own) }));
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

    /// Returns the state after voters 2 to 5 have sent these reports.
    fn reports(spaces: [Option<DiskSpace>; VOTERS - 1]) -> Disks {
        let disks = Disks::default();
        (2..).map(NodeId).zip(spaces).for_each(|(voter, disk)| disks.record(voter, disk));
        disks
    }

    #[test]
    fn writes_continue_while_a_majority_has_free_space_whichever_node_leads() {
        let [free, short] = [FREE, SHORT].map(Some);
        for (own, others, admitted) in [
            (FREE, [free, free, free, free], true),
            (FREE, [free, free, short, short], true),
            (SHORT, [free, free, free, short], true),
            (FREE, [free, short, short, short], false),
            (SHORT, [free, free, short, short], false),
        ] {
            assert_eq!(
                reports(others).admit(NodeId(1), own, &five()).is_ok(),
                admitted,
                "{own:?} {others:?}"
            );
        }
        let error = Unavailable::DiskFull { free_bytes: 799, reserve_bytes: 800 };
        assert_eq!(reports([short; 4]).admit(NodeId(1), FREE, &five()), Err(error));
    }

    #[test]
    fn among_nodes_that_say_nothing_of_their_disks_the_leaders_decides() {
        let silent = reports([None; 4]);
        assert_eq!(silent.admit(NodeId(1), FREE, &five()), Ok(()));
        assert!(silent.admit(NodeId(1), SHORT, &five()).is_err());
        assert!(!silent.has_headroom(NodeId(2)) && !silent.is_short(NodeId(2)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_voter_does_not_count_as_having_free_space() {
        let [free, short] = [FREE, SHORT].map(Some);
        let disks = reports([free, free, short, free]);
        tokio::time::advance(2 * REPORT_TTL).await;
        disks.record(NodeId(2), free);
        assert!(!disks.has_headroom(NodeId(3)));
        // Voters 1 and 2 have free space, 4 had none, and the reports of 3 and 5 have expired.
        assert!(disks.admit(NodeId(1), FREE, &five()).is_err());
        disks.record(NodeId(3), free);
        assert_eq!(disks.admit(NodeId(1), FREE, &five()), Ok(()));
        // Silent voters do not block writes while no disk is known to be low on space.
        let calm = reports([free; 4]);
        tokio::time::advance(2 * REPORT_TTL).await;
        assert_eq!(calm.admit(NodeId(1), FREE, &five()), Ok(()));
    }

    #[test]
    fn a_move_needs_a_majority_with_headroom() {
        let just = DiskSpace { free_bytes: 999, ..FREE };
        let disks = reports([FREE, FREE, just, just].map(Some));
        assert_eq!(disks.admit_move(NodeId(1), FREE, &five()), Ok(()));
        assert!(disks.admit_move(NodeId(1), just, &five()).is_err());
        assert_eq!(disks.admit(NodeId(1), just, &five()), Ok(()));
    }

    #[test]
    fn headroom_is_more_than_the_reserve() {
        let just = DiskSpace { free_bytes: 999, ..FREE };
        let disks = reports([Some(FREE), Some(just), Some(SHORT), None]);
        let plenty = [2, 3, 4, 5, 6].map(|voter| disks.has_headroom(NodeId(voter)));
        assert_eq!(plenty, [true, false, false, false, false]);
    }
}
