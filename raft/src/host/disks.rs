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
const WORD_KEPT: Duration = Duration::from_secs(5);

/// A disk has headroom if its free space exceeds the reserve by 1/n of it. A leader that is low on
/// space transfers leadership only to such a node, so that leadership does not bounce.
const MARGIN_PARTS: u64 = 4;

/// The free space that the other voters have reported.
#[derive(Default)]
pub struct Disks {
    /// Written after each round of hellos, and read on the write path.
    heard: Mutex<BTreeMap<NodeId, Word>>,
}

/// A voter's latest report.
#[derive(Clone, Copy)]
struct Word {
    at: Instant,
    /// `None` if the voter runs a release that does not report its free space.
    disk: Option<DiskSpace>,
}

impl Word {
    fn is_recent(&self) -> bool {
        self.at.elapsed() <= WORD_KEPT
    }
}

/// Returns `disk` with its reserve raised by the headroom margin.
pub fn with_margin(disk: DiskSpace) -> DiskSpace {
    let reserve_bytes = disk.reserve_bytes.saturating_add(disk.reserve_bytes / MARGIN_PARTS);
    DiskSpace { reserve_bytes, ..disk }
}

impl Disks {
    /// Records a voter's free space, or `None` if its hello response did not include it.
    pub fn heard(&self, voter: NodeId, disk: Option<DiskSpace>) {
        self.heard.lock().insert(voter, Word { at: Instant::now(), disk });
    }

    /// Whether the voter last reported free space below its reserve.
    #[must_use]
    pub fn is_short(&self, voter: NodeId) -> bool {
        self.disk_of(voter).is_some_and(|disk| disk.is_short())
    }

    /// Whether the voter recently reported enough free space for its reserve and the margin.
    #[must_use]
    pub fn has_plenty(&self, voter: NodeId) -> bool {
        let recent = self.heard.lock().get(&voter).copied().filter(Word::is_recent);
        recent.and_then(|word| word.disk).is_some_and(|disk| !with_margin(disk).is_short())
    }

    fn disk_of(&self, voter: NodeId) -> Option<DiskSpace> {
        self.heard.lock().get(&voter)?.disk
    }

    /// Rejects writes unless a majority of the voters has free space. `own` is the disk of `me`.
    /// Writes are never rejected while no voter is known to be low on space.
    pub fn admit(&self, me: NodeId, own: DiskSpace, voters: &Voters) -> Result<(), Unavailable> {
        self.judge(me, own, voters, |disk| disk)
    }

    /// Like [`admit`](Self::admit), but for a shard move, which also needs the headroom margin: the
    /// file that a move fills does not shrink again.
    pub fn admit_move(
        &self,
        me: NodeId,
        own: DiskSpace,
        voters: &Voters,
    ) -> Result<(), Unavailable> {
        self.judge(me, own, voters, with_margin)
    }

    fn judge(
        &self,
        me: NodeId,
        own: DiskSpace,
        voters: &Voters,
        need: fn(DiskSpace) -> DiskSpace,
    ) -> Result<(), Unavailable> {
        let heard = self.heard.lock();
        // A node of release 0.1.0 reports nothing, and is assumed to have the leader's free space.
        let disk =
            |id| Some(need(if id == me { own } else { heard.get(&id)?.disk.unwrap_or(own) }));
        let is_there = |id| id == me || heard.get(&id).is_some_and(Word::is_recent);
        let has_room = |id| is_there(id) && disk(id).is_some_and(|disk| !disk.is_short());
        match voters.iter().flatten().filter_map(|id| disk(*id)).find(|disk| disk.is_short()) {
            Some(DiskSpace { free_bytes, reserve_bytes })
                if !majority::agrees(voters, has_room) =>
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
    const ROOM: DiskSpace = DiskSpace { free_bytes: 1_000, reserve_bytes: 800 };
    const SHORT: DiskSpace = DiskSpace { free_bytes: 799, reserve_bytes: 800 };

    fn five() -> [std::collections::BTreeSet<NodeId>; 1] {
        [(1..=5).map(NodeId).collect()]
    }

    /// Returns the state after voters 2 to 5 have sent these reports.
    fn heard(words: [Option<DiskSpace>; VOTERS - 1]) -> Disks {
        let disks = Disks::default();
        (2..).map(NodeId).zip(words).for_each(|(voter, disk)| disks.heard(voter, disk));
        disks
    }

    #[test]
    fn writes_go_on_while_a_majority_has_room_whoever_leads() {
        let [room, short] = [ROOM, SHORT].map(Some);
        for (own, others, admitted) in [
            (ROOM, [room, room, room, room], true),
            (ROOM, [room, room, short, short], true),
            (SHORT, [room, room, room, short], true),
            (ROOM, [room, short, short, short], false),
            (SHORT, [room, room, short, short], false),
        ] {
            assert_eq!(
                heard(others).admit(NodeId(1), own, &five()).is_ok(),
                admitted,
                "{own:?} {others:?}"
            );
        }
        let refusal = Unavailable::DiskFull { free_bytes: 799, reserve_bytes: 800 };
        assert_eq!(heard([short; 4]).admit(NodeId(1), ROOM, &five()), Err(refusal));
    }

    #[test]
    fn among_nodes_that_say_nothing_of_their_disks_the_leaders_decides() {
        let silent = heard([None; 4]);
        assert_eq!(silent.admit(NodeId(1), ROOM, &five()), Ok(()));
        assert!(silent.admit(NodeId(1), SHORT, &five()).is_err());
        assert!(!silent.has_plenty(NodeId(2)) && !silent.is_short(NodeId(2)));
    }

    #[tokio::test(start_paused = true)]
    async fn who_fell_silent_has_room_for_nothing() {
        let [room, short] = [ROOM, SHORT].map(Some);
        let disks = heard([room, room, short, room]);
        tokio::time::advance(2 * WORD_KEPT).await;
        disks.heard(NodeId(2), room);
        assert!(!disks.has_plenty(NodeId(3)));
        // Voters 1 and 2 have free space, 4 had none, and the reports of 3 and 5 have expired.
        assert!(disks.admit(NodeId(1), ROOM, &five()).is_err());
        disks.heard(NodeId(3), room);
        assert_eq!(disks.admit(NodeId(1), ROOM, &five()), Ok(()));
        // Silent voters do not block writes while no disk is known to be low on space.
        let calm = heard([room; 4]);
        tokio::time::advance(2 * WORD_KEPT).await;
        assert_eq!(calm.admit(NodeId(1), ROOM, &five()), Ok(()));
    }

    #[test]
    fn a_move_needs_a_majority_with_plenty() {
        let just = DiskSpace { free_bytes: 999, ..ROOM };
        let disks = heard([ROOM, ROOM, just, just].map(Some));
        assert_eq!(disks.admit_move(NodeId(1), ROOM, &five()), Ok(()));
        assert!(disks.admit_move(NodeId(1), just, &five()).is_err());
        assert_eq!(disks.admit(NodeId(1), just, &five()), Ok(()));
    }

    #[test]
    fn plenty_is_more_than_just_enough() {
        let just = DiskSpace { free_bytes: 999, ..ROOM };
        let disks = heard([Some(ROOM), Some(just), Some(SHORT), None]);
        let plenty = [2, 3, 4, 5, 6].map(|voter| disks.has_plenty(NodeId(voter)));
        assert_eq!(plenty, [true, false, false, false, false]);
    }
}
