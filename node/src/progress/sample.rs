//! Collects the input of one step of `fitness`.

use std::time::Duration;

use api::topology::{GroupState, Placement};
use api::{GroupId, NodeId};
use fitness::{Cause, DiskSample, GroupSample, Input, PeerSample, Presence, ReplicaSample};
use raft::group::Group;
use raft::group::view::{Cluster, View};

use crate::shared::Node;

pub(super) fn input(node: &Node, cluster: &Cluster, view: &View, wal: &wal::Wal) -> Input {
    let disk = DiskSample {
        log_write: wal.progress(),
        identity_write: node.registry.writes.progress(),
        room: cluster.candidate(&node.space, cluster.me).room,
    };
    let peers = view.nodes.keys().filter_map(|&id| Some((id, peer(node, cluster, view, id)?)));
    let formed = view.topology.groups.iter().filter(|(_, it)| it.state != GroupState::Forming);
    let groups = formed.map(|(&gid, placement)| (gid, group(node, view, gid, placement, cluster)));
    Input { me: cluster.me, disk, peers: peers.collect(), groups: groups.collect() }
}

fn peer(node: &Node, cluster: &Cluster, view: &View, id: NodeId) -> Option<PeerSample> {
    Some(PeerSample {
        unheard: view.peers.get(&id)?.contact.absence(view.nodes.get(&id)?.incarnation),
        blocked: blocked_for(view, id),
        report: view.report(id),
        candidate: cluster.is_reachable(id).then(|| cluster.candidate(&node.space, id)),
    })
}

/// Returns for how long connections between this node and another have been blocked, either way.
pub(super) fn blocked_for(view: &View, id: NodeId) -> Duration {
    let outgoing = view.peers.get(&id).map(|peer| peer.blockages.longest());
    let incoming = view.report(id).map(|report| report.blocked);
    outgoing.max(incoming).unwrap_or_default()
}

fn group(
    node: &Node,
    view: &View,
    gid: GroupId,
    placement: &Placement,
    cluster: &Cluster,
) -> GroupSample {
    let replica = view.groups.get(&gid);
    let presence = presence(node, view, gid);
    let voters = match presence {
        Presence::Open(_) => view.voters(gid).to_vec(),
        _ => vec![placement.settled_voters.clone()],
    };

    let remote = view.remotes.get(&gid).map(|remote| &remote.writer);
    let writers = replica.map(|group| &group.writer).into_iter().chain(remote);
    let used = view.serving(gid).map(|group| &group.writer).or(remote);
    GroupSample {
        voters,
        leader: cluster.leader(gid),
        unresolved: used.map_or(0..0, |writer| writer.unresolved()),
        timed_out: writers.map(|writer| writer.recent_timeout()).max().unwrap_or_default(),
        presence,
        finding: replica.and_then(|group| finding(node, view, group)),
    }
}

fn presence(node: &Node, view: &View, gid: GroupId) -> Presence {
    if let Some(closed) = node.closed_states.lock().get(&gid) {
        return Presence::Closed(closed.cause);
    }
    let Some(group) = view.groups.get(&gid) else { return Presence::Absent };
    if !group.has_caught_up() || view.voters(gid).is_empty() {
        return Presence::Copying;
    }

    let is_behind = node.behind.lock().contains(&gid);
    Presence::Open(ReplicaSample { is_behind, ..group.sample() })
}

fn finding(node: &Node, view: &View, group: &Group) -> Option<Cause> {
    let divergence = group.divergence.get().map(|(cause, _)| *cause);
    divergence.or_else(|| is_overgrown(node, view, group).then_some(Cause::Overgrown))
}

/// Whether the state leaves no space to catch up, although a copy would fit in its place.
///
/// A follower at its floor takes no entries, so it never learns of the deletes that would free its
/// disk.
fn is_overgrown(node: &Node, view: &View, group: &Group) -> bool {
    if !group.lacks_space() || !node.options.storage.auto_repair {
        return false;
    }
    let copy_bytes = view.remotes.get(&group.gid).map_or(0, |remote| remote.state_bytes());
    let own_bytes = node.space.usage().states.get(&group.gid).map_or(0, |state| state.file_bytes);
    copy_bytes > 0 && node.space.fits_copy(copy_bytes, own_bytes)
}
