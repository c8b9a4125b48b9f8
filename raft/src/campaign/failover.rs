//! Fast failover: if the leader's connection closes and cannot be reopened, followers campaign
//! before the election timeout.
//!
//! openraft suspects a leader only after a silence of up to twice `election_max`. A process that
//! dies is noticed much sooner, because its connections close and its address stops accepting new
//! ones. Its followers then act as if it had transferred leadership: each ends its lease on the
//! leader, and they campaign one after the other.
//!
//! # Invariants
//!
//! * C3: a minority cannot depose a leader. A candidate needs pre-votes first, and a member grants
//!   one only if it also found the leader gone, or its lease has expired.
//!
//! # Limitations
//!
//! A machine that loses power or is partitioned does not close its connections, so openraft's
//! timers handle it. A node that stops gracefully transfers its leaderships (see `transfer`).

use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use api::{NodeId, majority};
use fitness::successors;

use crate::group::view::Cluster;
use crate::group::{Group, Leadership};
use crate::transport::peers::Peer;

/// How long a peer that closed a connection may take to accept a new one, plus the round trips of
/// TCP and TLS. A leader that is slower than this, and disconnects from a majority, is deposed.
const RECONNECT_TIMEOUT: Duration = Duration::from_millis(200);

/// How many times a member campaigns in its turn. Voters reject it until they too have noticed that
/// the leader is gone.
const CHANCES: u32 = 4;

/// Watches one peer, and starts elections in the groups that it led if its process dies. `turn` is
/// the time that each candidate gets on a local network before the next one campaigns.
pub async fn watch(cluster: &Cluster, peer: &Peer, turn: Duration) {
    loop {
        peer.hung_up().await;
        let view = cluster.view();
        let Some((id, _)) = view.peers.iter().rfind(|(_, other)| other.name == peer.name) else {
            continue;
        };
        let led = view.led_by(*id);
        if !led.is_empty() && peer.is_gone(RECONNECT_TIMEOUT + 2 * peer.round_trip()).await {
            tracing::info!(leader = peer.name, groups = led.len(), "the leader's process ended");
            // A distant member notices later, and then needs a pre-vote and a vote.
            let turn = turn + 3 * cluster.round_trip();
            join_all(led.iter().map(|group| elect(group, cluster, *id, turn))).await;
        }
    }
}

/// Elects a new leader for the group, unless it already has one. Only voters campaign.
async fn elect(group: &Group, cluster: &Cluster, gone: NodeId, turn: Duration) {
    let mut leadership = group.leadership.clone();
    let Leadership { term, leader: Some(leader) } = *leadership.borrow_and_update() else { return };

    let mut stale_candidate = group.stale_candidate.subscribe();
    // Every member ends its lease first, because it grants no pre-vote while that lasts (C3).
    if leader != gone || group.handle.release(term, gone).await.is_err() {
        return;
    }

    let voters = majority::ids(cluster.view().voters(group.gid));
    if !voters.contains(&cluster.me) || !group.has_caught_up() {
        return;
    }

    let others = voters.into_iter().filter(|id| *id != gone).map(|id| group.candidate(id, 0));
    let candidates: Vec<_> = successors(group.gid, others).iter().map(|other| other.id).collect();

    let moment = turn / CHANCES;
    let mut campaign_at = Instant::now() + turn * before(&candidates, cluster.me, None);
    let mut chances = CHANCES;
    while chances > 0 {
        tokio::select! {
            biased;
            _election_started = leadership.changed() => return,
            // A follower with a longer log than the candidate campaigns without waiting for it.
            Ok(()) = stale_candidate.changed() => {
                let candidate = *stale_candidate.borrow_and_update();
                let wait = moment * before(&candidates, cluster.me, candidate);
                campaign_at = campaign_at.min(Instant::now() + wait);
            }
            () = tokio::time::sleep_until(campaign_at) => {
                let _stopped = group.handle.campaign().await;
                chances -= 1;
                campaign_at = Instant::now() + moment;
            }
        }
    }
}

/// Returns how many candidates campaign before `me`, counting from the start or from the one that
/// follows `after`.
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
    fn turns_count_from_the_first_candidate_or_from_the_one_after_a_stale_one() {
        let all = [3, 4, 1, 2].map(NodeId);
        assert_eq!(all.map(|me| before(&all, me, None)), [0, 1, 2, 3]);
        assert_eq!(all.map(|me| before(&all, me, Some(NodeId(4)))), [2, 3, 0, 1]);
    }
}
