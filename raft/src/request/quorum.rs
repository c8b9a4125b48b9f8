//! Chooses the followers that a leader queries to confirm its leadership, and counts their
//! responses.
//!
//! Only a majority is needed. So a round queries just enough followers, the fastest ones, which
//! halves the messages in a group of five ("thrifty" in Moraru, Andersen, Kaminsky, SOSP 2013). All
//! followers are queried when a response is late or negative, and once a second to refresh the
//! ranking.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use api::NodeId;
use api::majority::{self, Voters};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// A round that takes longer than this queries all followers. It is several times the duration of a
/// round between nearby nodes, and far less than an election. A distant majority is always late,
/// which costs messages but no latency.
const LATE: Duration = Duration::from_millis(10);

/// How long a ranking of the fastest followers is used.
const RANKED_FOR: Duration = Duration::from_secs(1);

/// Ranks the followers of one group's leader by response time.
#[derive(Debug, Default)]
pub struct Quorum(Mutex<Followers>);

#[derive(Debug, Default)]
struct Followers {
    quickest_first: Vec<NodeId>,
    ranked_at: Option<Instant>,
}

impl Quorum {
    /// Queries followers until a majority of `voters` has agreed, counting the leader if it is a
    /// voter. Returns false if all have responded and too few agreed.
    pub async fn agrees<F>(
        &self,
        leader: NodeId,
        voters: &Voters,
        query: impl Fn(NodeId) -> F,
    ) -> bool
    where
        F: Future<Output = bool>,
    {
        let query = |follower| {
            let agrees = query(follower);
            async move { (follower, agrees.await) }
        };
        let enough =
            |agreed: &[NodeId]| majority::agrees(voters, |id| id == leader || agreed.contains(&id));

        let mut followers = majority::ids(voters);
        followers.remove(&leader);
        let (first, mut others) = self.0.lock().choose(followers, enough);

        let mut responses: FuturesUnordered<_> = first.into_iter().map(&query).collect();
        let mut agreed = Vec::new();
        let mut late = pin!(sleep(LATE));
        while !enough(&agreed) {
            let hurry = tokio::select! {
                biased;
                Some((follower, agrees)) = responses.next() => {
                    if agrees {
                        agreed.push(follower);
                    }
                    !agrees
                }
                () = &mut late, if !others.is_empty() => true,
                else => return false,
            };
            if hurry {
                responses.extend(others.drain(..).map(&query));
            }
        }

        if others.is_empty() {
            self.0.lock().rank(&agreed);
        }
        true
    }
}

impl Followers {
    /// Splits the followers into those to query at once, and those to query if that is not enough.
    fn choose(
        &mut self,
        mut followers: BTreeSet<NodeId>,
        enough: impl Fn(&[NodeId]) -> bool,
    ) -> (Vec<NodeId>, Vec<NodeId>) {
        self.quickest_first.retain(|id| followers.remove(id));
        self.quickest_first.extend(followers);
        let ranked = self.ranked_at.is_some_and(|at| at.elapsed() < RANKED_FOR);
        let mut first = Vec::new();
        let mut others = Vec::new();
        for id in &self.quickest_first {
            if ranked && enough(&first) { others.push(*id) } else { first.push(*id) }
        }
        (first, others)
    }

    fn rank(&mut self, quickest: &[NodeId]) {
        self.quickest_first.sort_by_key(|follower| !quickest.contains(follower));
        self.ranked_at = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::time::{advance, timeout};

    use super::*;

    const LEADER: NodeId = NodeId(1);
    static FIVE: std::sync::LazyLock<[BTreeSet<NodeId>; 1]> =
        std::sync::LazyLock::new(|| [set(&[1, 2, 3, 4, 5])]);

    fn set(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn both_halves_of_a_joint_membership_count_and_no_other_node() {
        let quorum = Quorum::default();
        let agrees = async |voters: &Voters, yes: &[u64]| {
            quorum.agrees(LEADER, voters, |id| ready(yes.contains(&id.0))).await
        };
        let joint = [set(&[1, 2, 3]), set(&[4, 5, 6])];
        assert!(agrees(&joint[..1], &[2]).await);
        assert!(!agrees(&joint, &[2, 3, 4]).await, "the old half alone");
        assert!(!agrees(&joint, &[4, 5, 6]).await, "the new half alone");
        assert!(agrees(&joint, &[3, 5, 6]).await);
        assert!(!agrees(&joint[1..], &[2, 3, 4]).await, "the leader and 2 and 3 are learners");
        assert!(agrees(&joint[1..], &[4, 5]).await);
        assert!(!agrees(&[], &[2, 3]).await, "no membership");
    }

    /// Runs a round in which only the `quick` followers respond, and agree. Returns the followers
    /// that were queried and the round's duration.
    async fn round(quorum: &Quorum, quick: [u64; 2]) -> (Vec<u64>, Duration) {
        let (queried, start) = (Mutex::default(), Instant::now());
        let query = |NodeId(follower)| {
            Vec::push(&mut queried.lock(), follower);
            async move { if quick.contains(&follower) { true } else { pending().await } }
        };
        assert!(quorum.agrees(LEADER, &*FIVE, query).await);
        (queried.into_inner(), start.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn the_quickest_are_queried_until_one_is_late_or_a_second_has_passed() {
        let quorum = Quorum::default();
        assert_eq!(round(&quorum, [3, 5]).await, (vec![2, 3, 4, 5], Duration::ZERO));
        assert_eq!(round(&quorum, [3, 5]).await, (vec![3, 5], Duration::ZERO));
        assert_eq!(round(&quorum, [2, 5]).await, (vec![3, 5, 2, 4], LATE));
        assert_eq!(round(&quorum, [2, 5]).await, (vec![5, 2], Duration::ZERO), "3 is late once");
        advance(RANKED_FOR).await;
        assert_eq!(round(&quorum, [3, 4]).await, (vec![5, 2, 3, 4], Duration::ZERO));
        assert_eq!(round(&quorum, [3, 4]).await, (vec![3, 4], Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn a_minority_cannot_confirm_a_read() {
        let quorum = Quorum::default();
        assert!(!quorum.agrees(LEADER, &*FIVE, |follower| ready(follower == NodeId(4))).await);
        let silent =
            |follower| async move { if follower == NodeId(4) { true } else { pending().await } };
        assert!(timeout(RANKED_FOR, quorum.agrees(LEADER, &*FIVE, silent)).await.is_err());
        let two = quorum.agrees(LEADER, &*FIVE, |follower| ready(follower < NodeId(4)));
        assert!(two.await, "with the leader they are three of five");
        assert!(quorum.agrees(LEADER, &[set(&[1])], |_| ready(false)).await, "one node");
    }
}
