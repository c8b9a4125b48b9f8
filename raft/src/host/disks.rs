//! Disks: do a majority of the voters have room for another write?
//!
//! Every voter stores every write, so the leader's disk counts no more than any other. Nodes
//! tell each other what their disks have left whenever they say hello, and the leader judges.
//! Voters without room go on taking entries until they reach their floor and stop. While the
//! others are a majority, the group does not need them; otherwise new writes are refused,
//! because the next one to stop would take reads and deletes with it.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::majority::{self, Voters};
use api::metrics::DiskSpace;
use api::{NodeId, Unavailable};

/// How long a voter's word counts: for a few hellos. One that is silent for longer may
/// take no entries.
const WORD_KEPT: Duration = Duration::from_secs(5);

/// A disk has plenty if it has its reserve and one part in so many of that on top. So a
/// leader without room hands over to nobody who is about to do the same.
const MARGIN_PARTS: u64 = 4;

/// What the other voters said of their disks.
#[derive(Default)]
pub struct Disks {
    /// Noted by those who say hello, read by those who write.
    heard: Mutex<BTreeMap<NodeId, Word>>,
}

/// What one of them said last.
#[derive(Clone, Copy)]
struct Word {
    at: Instant,
    /// Absent if it runs a release that says nothing of its disk.
    disk: Option<DiskSpace>,
}

impl Word {
    fn is_recent(&self) -> bool {
        self.at.elapsed() <= WORD_KEPT
    }
}

/// The same disk with a reserve that only one with plenty has.
pub fn with_margin(disk: DiskSpace) -> DiskSpace {
    let reserve_bytes = disk.reserve_bytes.saturating_add(disk.reserve_bytes / MARGIN_PARTS);
    DiskSpace { reserve_bytes, ..disk }
}

impl Disks {
    /// A voter said this of its disk, or nothing.
    pub fn heard(&self, voter: NodeId, disk: Option<DiskSpace>) {
        self.heard.lock().insert(voter, Word { at: Instant::now(), disk });
    }

    /// Whether that voter has no room for writes, as far as it said.
    #[must_use]
    pub fn is_short(&self, voter: NodeId) -> bool {
        self.disk_of(voter).is_some_and(|disk| disk.is_short())
    }

    /// Whether that voter said a moment ago that it has room, and more than just enough.
    #[must_use]
    pub fn has_plenty(&self, voter: NodeId) -> bool {
        let recent = self.heard.lock().get(&voter).copied().filter(Word::is_recent);
        recent.and_then(|word| word.disk).is_some_and(|disk| !with_margin(disk).is_short())
    }

    fn disk_of(&self, voter: NodeId) -> Option<DiskSpace> {
        self.heard.lock().get(&voter)?.disk
    }

    /// Refuses writes unless a majority of the voters has room; `own` is the disk of `me`.
    /// Nothing is refused while no voter's disk is known to be short.
    pub fn admit(&self, me: NodeId, own: DiskSpace, voters: &Voters) -> Result<(), Unavailable> {
        self.judge(me, own, voters, |disk| disk)
    }

    /// The same for a move, which needs plenty: a file that it fills does not shrink again.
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
        // A node of release 0.1.0 does not tell, and counts as the leader does.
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

    /// The voters 2 to 5, after they said this.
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
        // Voters 1 and 2 have room, 4 had none, and nobody knows of the others.
        assert!(disks.admit(NodeId(1), ROOM, &five()).is_err());
        disks.heard(NodeId(3), room);
        assert_eq!(disks.admit(NodeId(1), ROOM, &five()), Ok(()));
        // Without any that is short, silence is no matter of disks.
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
