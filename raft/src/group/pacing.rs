//! Chooses, on a busy leader, the followers that get entries less often.
//!
//! A message and a sync cost a follower about the same, however many entries they hold. Commits
//! only wait for the fastest majority, so the other voters can get their entries in larger and
//! rarer messages. A wrong choice delays a commit by at most [`PAUSE`], and never affects safety.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::NodeId;
use api::majority::{self, Voters};

/// The time between two messages to a paced follower.
pub(crate) const PAUSE: Duration = Duration::from_millis(40);

/// How long one choice lasts. It follows from the previous window's counts.
const WINDOW: Duration = Duration::from_millis(200);

/// In one of this many windows no follower is paced, so that all compete on equal terms.
const WINDOWS_PER_RACE: u32 = 10;

/// With fewer entries in a window, pacing would save too few messages.
const ENTRIES_MIN: usize = 10;

/// With fewer commands per entry, requests hardly queue, and their latency matters more.
const COMMANDS_PER_ENTRY_MIN: usize = 3;

/// The pacing of one group. The lock is held only to count or to choose.
#[derive(Debug, Default)]
pub(crate) struct Pacing(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    number: u32,
    end: Option<Instant>,
    paced: BTreeSet<NodeId>,
    entries: usize,
    commands: usize,
    /// How often each follower acknowledged entries before they were committed.
    in_time: BTreeMap<NodeId, usize>,
}

impl Pacing {
    /// Counts an entry that `leader` proposes, and starts the next window if it is due.
    pub(crate) fn proposed(&self, commands: usize, leader: NodeId, voters: &Voters) {
        let mut window = self.0.lock();
        let now = Instant::now();
        if window.end <= Some(now) {
            let number = (window.number + 1) % WINDOWS_PER_RACE;
            let paces = number > 0 && window.end.is_some_and(|end| now < end + PAUSE);
            let paced = if paces { window.unneeded(leader, voters) } else { BTreeSet::new() };
            *window = Window { number, end: Some(now + WINDOW), paced, ..Window::default() };
        }
        window.entries += 1;
        window.commands += commands;
    }

    /// Counts an acknowledgement that arrived before its entries were committed.
    pub(crate) fn acknowledged_in_time(&self, follower: NodeId) {
        *self.0.lock().in_time.entry(follower).or_default() += 1;
    }

    /// Whether the next message to `follower` should wait for a [`PAUSE`].
    pub(crate) fn is_paced(&self, follower: NodeId) -> bool {
        let window = self.0.lock();
        window.paced.contains(&follower) && window.end > Some(Instant::now())
    }
}

impl Window {
    /// Returns the voters beyond the fastest majority. Returns none if the group was not busy, or
    /// if no majority was reliably in time.
    fn unneeded(&self, leader: NodeId, voters: &Voters) -> BTreeSet<NodeId> {
        if self.entries < ENTRIES_MIN || self.commands < COMMANDS_PER_ENTRY_MIN * self.entries {
            return BTreeSet::new();
        }
        let in_time = |id: &NodeId| self.in_time.get(id).copied().unwrap_or(0);
        let mut slowest_first: Vec<_> = majority::ids(voters).into_iter().collect();
        slowest_first.retain(|id| *id != leader);
        slowest_first.sort_by_key(in_time);
        while !majority::agrees(voters, |id| !slowest_first.contains(&id)) {
            if slowest_first.pop().is_none_or(|fastest| 3 * in_time(&fastest) < self.entries) {
                return BTreeSet::new();
            }
        }
        slowest_first.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// Runs a window of 20 entries on leader 1 of five voters, in which these followers are in
    /// time. Returns the followers that were paced in it.
    async fn window(pacing: &Pacing, commands: usize, in_time: &[u64]) -> Vec<u64> {
        let (voters, mut paced) = ([(1..=5).map(NodeId).collect()], Vec::new());
        for _ in 0..20 {
            pacing.proposed(commands, NodeId(1), &voters);
            in_time.iter().for_each(|id| pacing.acknowledged_in_time(NodeId(*id)));
            paced = (1..=6).filter(|id| pacing.is_paced(NodeId(*id))).collect();
            advance(WINDOW / 20).await;
        }
        paced
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_leader_paces_all_but_the_fastest_majority_until_one_of_that_stalls() {
        let pacing = Pacing::default();
        assert_eq!(window(&pacing, 8, &[3, 5, 6]).await, [0; 0]);
        assert_eq!(window(&pacing, 8, &[3]).await, [2, 4]);
        assert_eq!(window(&pacing, 8, &[2, 3]).await, [0; 0], "follower 5 has stalled");
        assert_eq!(window(&pacing, 8, &[2, 3]).await, [4, 5]);
        assert!(!pacing.is_paced(NodeId(4)), "pacing ends with the load");
    }

    #[tokio::test(start_paused = true)]
    async fn all_followers_compete_regularly_and_a_single_client_is_never_paced() {
        for (commands, expected) in [(8, WINDOWS_PER_RACE - 1), (1, 0)] {
            let (pacing, mut paced_windows) = (Pacing::default(), 0);
            window(&pacing, commands, &[2, 3]).await;
            for _ in 0..WINDOWS_PER_RACE {
                paced_windows += u32::from(!window(&pacing, commands, &[2, 3]).await.is_empty());
            }
            assert_eq!(paced_windows, expected);
        }
    }
}
