//! Failover: the process that led is gone, so nobody waits for its silence.
//!
//! openraft takes a leader for lost when it was not heard for a while, up to two times
//! `election_max`. But a process that dies hangs up, and nobody answers at its address any
//! more. Then its followers do what it would have told them, had it had the time: they
//! release each other from waiting, and stand for election one after the other.
//!
//! # Invariants
//!
//! * C3: a minority cannot depose a leader: a candidate asks for pre-votes first,
//!   and only members that take it for gone as well, or have not heard it for long, agree.
//!
//! # Not here
//!
//! Machines that lose power or are cut off do not hang up; openraft's timers are for them.
//! A node that stops in order hands over (`handover`).

use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use api::{GroupId, NodeId, majority};

use crate::group::view::Cluster;
use crate::group::{Group, Leadership};
use crate::host::space::Space;
use crate::transport::peers::Peer;

/// How long a peer that hung up may take to let this node in again, plus the round trips of TCP
/// and TLS. One that is busier than this and hangs up on a majority leads nobody.
const ANSWERS_WITHIN: Duration = Duration::from_millis(200);

/// How often a member stands in its turn: voters refuse until they, too, have noticed that
/// the leader is gone.
const CHANCES: u32 = 4;

/// Follows one peer. `turn` is how long one member may take to be elected on a local network
/// before the next one stands.
pub(crate) async fn watch(cluster: &Cluster, space: &Space, peer: &Peer, turn: Duration) {
    loop {
        peer.hung_up().await;
        let view = cluster.view();
        let Some((id, _)) = view.peers.iter().rfind(|(_, it)| it.name == peer.name) else {
            continue;
        };
        let led = view.led_by(*id);
        if !led.is_empty() && peer.is_gone(ANSWERS_WITHIN + 2 * peer.round_trip()).await {
            tracing::info!(leader = peer.name, groups = led.len(), "the leader's process ended");
            // A distant member notices later, and then needs a pre-vote and a vote.
            let turn = turn + 3 * cluster.round_trip();
            join_all(led.iter().map(|group| elect(group, cluster, space, *id, turn))).await;
        }
    }
}

/// Finds the group a new leader, unless it has one by now. Only voters stand.
async fn elect(group: &Group, cluster: &Cluster, space: &Space, gone: NodeId, turn: Duration) {
    let mut leadership = group.leadership.clone();
    let Leadership { term, leader: Some(leader) } = *leadership.borrow_and_update() else { return };
    let mut outdone = group.outdone.subscribe();
    if leader != gone || group.handle.release(term, gone).await.is_err() {
        return;
    }
    let voters = majority::ids(cluster.view().voters(group.gid));
    if !voters.contains(&cluster.me) || !group.has_caught_up() {
        return;
    }
    let others = voters.into_iter().filter(|id| *id != gone);
    let candidates = candidates(group.gid, others, |id| match id == cluster.me {
        true => space.metrics().is_short(),
        false => space.disks.is_short(id),
    });
    let moment = turn / CHANCES;
    let mut stands_at = Instant::now() + turn * before(&candidates, cluster.me, None);
    let mut chances = CHANCES;
    while chances > 0 {
        tokio::select! {
            biased;
            _somebody_stands = leadership.changed() => return,
            // A follower with a longer log than the candidate stands without waiting for it.
            Ok(()) = outdone.changed() => {
                let candidate = *outdone.borrow_and_update();
                let wait = moment * before(&candidates, cluster.me, candidate);
                stands_at = stands_at.min(Instant::now() + wait);
            }
            () = tokio::time::sleep_until(stands_at) => {
                let _stopped = group.handle.stand().await;
                chances -= 1;
                stands_at = Instant::now() + moment;
            }
        }
    }
}

/// The order in which voters stand. It differs by group, to spread the leaders. Nodes that are
/// short of disk come last: they would hand over soon.
fn candidates(
    group: GroupId,
    others: impl Iterator<Item = NodeId>,
    is_short: impl Fn(NodeId) -> bool,
) -> Vec<NodeId> {
    let mut candidates: Vec<_> = others.collect();
    let first = group.0 as usize % candidates.len().max(1);
    candidates.rotate_left(first);
    candidates.sort_by_key(|id| is_short(*id));
    candidates
}

/// How many of them stand before this one, from the first on or after that one.
fn before(candidates: &[NodeId], me: NodeId, after: Option<NodeId>) -> u32 {
    let place = |of| candidates.iter().position(|id| *id == of);
    let first = after.and_then(place).map_or(0, |place| place + 1);
    let mine = place(me).unwrap_or_default();
    let before = (mine + candidates.len() - first) % candidates.len().max(1);
    u32::try_from(before).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_has_a_full_disk_stands_last_and_stands() {
        let candidates = |group, short: &[u64]| {
            let candidates =
                candidates(GroupId(group), (1..5).map(NodeId), |id| short.contains(&id.0));
            candidates.into_iter().map(|id| id.0).collect::<Vec<_>>()
        };
        assert_eq!(candidates(1, &[]), [2, 3, 4, 1]);
        assert_eq!(candidates(1, &[2, 4]), [3, 1, 2, 4]);
        assert_eq!(candidates(2, &[1, 2, 3, 4]), [3, 4, 1, 2]);
        let all = candidates(1, &[2]).into_iter().map(NodeId).collect::<Vec<_>>();
        assert_eq!([3, 4, 1, 2].map(|me| before(&all, NodeId(me), None)), [0, 1, 2, 3]);
    }
}
