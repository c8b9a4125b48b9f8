//! Bootstraps a cluster from empty nodes, exactly once.
//!
//! A node without a cluster repeatedly sends hellos to all of its seeds. When *all* of them respond
//! and *all* are empty, the node whose name sorts first generates a cluster id and node ids, and
//! invites the others to adopt them. Each node persists its identity before it responds. Every node
//! that has adopted the cluster keeps inviting those that have not, so any of them can finish an
//! interrupted bootstrap.
//!
//! `cluster.initial_members` may limit the initial members to some of the seeds, and the others
//! then join. All initial members vote in every group, so there can be at most [`REPLICAS_MAX`].
//!
//! # Invariants
//!
//! * F1: a cluster is bootstrapped only when every expected node has responded and is empty. A
//!   majority is not enough: with three of five volumes lost, it would bootstrap a second cluster
//!   beside the survivors' data.
//! * F2: only the first initial member by name generates a cluster, and only once per incarnation.
//! * F3: a node adopts at most one cluster per incarnation, and only as the incarnation that the
//!   cluster knows.
//! * F5: no node bootstraps while an empty node knows of a member, or before members have had
//!   `cluster.founding_delay` to send a hello. The seeds may list only wiped nodes.
//! * F7: a node that has deleted its data to rejoin a cluster bootstraps none, and joins no other.
//! * F8: no cluster is bootstrapped while a seed has a [veto](crate::Options::bootstrap_veto),
//!   except by a restore.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use api::backup::BackupId;
use api::limits::REPLICAS_MAX;
use api::wire::peer;
use api::wire::peer::founding_client::FoundingClient;
use api::wire::peer::hello_response::State;
use api::{ClusterId, Incarnation, Member, NodeId, majority};
use raft::identity::invitation::restoring;
use raft::identity::{Adopted, Identity, InitialMember};
use raft::transport::peers::Peer;

use crate::membership::hello::{HelloResponses, hello_timeout};
use crate::membership::joining;
use crate::shared::Node;

/// How often a node without a cluster polls its seeds.
pub(super) const SEARCH_INTERVAL: Duration = Duration::from_millis(200);

/// Encodes a backup id for a message. The result is empty if there is no backup.
pub(super) fn named(backup: Option<BackupId>) -> Bytes {
    backup.map(|id| Bytes::copy_from_slice(&id.0)).unwrap_or_default()
}

/// What a node without a cluster does next.
#[derive(Debug, PartialEq)]
pub enum Next {
    /// Bootstrap a cluster with these members.
    Bootstrap(Vec<(NodeId, Member)>),
    /// Request a node id from one of these members.
    Join(Vec<peer::HelloResponse>),
    /// Wait, for this reason.
    Wait(String),
}

/// Returns the seeds that `cluster.initial_members` selects. The first one bootstraps the cluster.
pub fn initial_seeds(
    seeds: &BTreeMap<String, String>,
    initial_names: &[String],
) -> BTreeMap<String, String> {
    let mut initial = seeds.clone();
    initial.retain(|name, _| initial_names.is_empty() || initial_names.contains(name));
    initial
}

/// Decides what an empty node does next, given the hello responses. Has no side effects.
///
/// `addresses` are the seeds, and `initial_names` is the setting `cluster.initial_members`.
pub fn decide(
    me: &Identity,
    addresses: &BTreeMap<String, String>,
    initial_names: &[String],
    responses: &HelloResponses,
) -> Next {
    let members: Vec<_> =
        responses.values().flatten().filter(|hello| hello.state() != State::Empty).collect();
    if !members.is_empty() {
        return choose_cluster(me, &members);
    }

    if let Some(name) = initial_names.iter().find(|name| !addresses.contains_key(*name)) {
        return Next::Wait(format!(
            "waiting for a cluster to join: {name} is in cluster.initial_members, but is not a \
             seed; add it to the seeds, or delete it from that setting if it is gone for good"
        ));
    }
    let initial = initial_seeds(addresses, initial_names);
    if initial.len() > REPLICAS_MAX {
        return Next::Wait(format!(
            "waiting for a cluster to join: this node has {} seeds, but at most {REPLICAS_MAX} \
             nodes can bootstrap or restore a cluster. To create one, name at most that many in \
             cluster.initial_members; the other nodes then join it",
            addresses.len()
        ));
    }

    // A seed that does not respond may belong to a cluster (F1).
    let silent: Vec<&str> = addresses
        .keys()
        .filter(|name| **name != me.name && !matches!(responses.get(*name), Some(Some(_))))
        .map(String::as_str)
        .collect();
    if !silent.is_empty() {
        return Next::Wait(format!(
            "a cluster is bootstrapped when all {} expected nodes respond; no response yet from \
             {}. Start them; if one is gone for good, delete it from peer.seeds on every node",
            addresses.len(),
            silent.join(", ")
        ));
    }

    if let Some((name, _)) =
        responses.iter().find(|(_, hello)| hello.as_ref().is_none_or(|hello| hello.knows_member))
    {
        return Next::Wait(format!(
            "{name} belongs to a cluster or knows of one, so no second one is bootstrapped; \
             waiting for a member to respond. If that cluster is permanently gone, restart the \
             empty nodes"
        ));
    }

    // Only one node may bootstrap, so all of them pick the first by name (F2).
    match initial.keys().next() {
        Some(first) if *first == me.name => {
            Next::Bootstrap(initial_members(me, &initial, responses))
        }
        first => {
            let first = first.map_or("", String::as_str);
            Next::Wait(format!("all nodes are empty; {first} bootstraps the cluster"))
        }
    }
}

/// Decides what a node does that has deleted its data to join `cluster` again (F7).
fn decide_after_removal(cluster: ClusterId, responses: &HelloResponses) -> Next {
    let members = responses.values().flatten().filter(|hello| *hello.cluster == cluster.0);
    let members: Vec<_> = members.cloned().collect();
    if members.is_empty() {
        return Next::Wait(format!(
            "waiting for a member of cluster {cluster}, to join it again. If that cluster is \
             permanently gone, start this node on an empty directory"
        ));
    }
    Next::Join(members)
}

/// Decides what to do when some seeds belong to a cluster. Follows the majority of them, because
/// one may run on a stray directory.
fn choose_cluster(me: &Identity, members: &[&peer::HelloResponse]) -> Next {
    for hello in members {
        let is_me = |member: &peer::Member| {
            member.name == me.name && *member.incarnation == me.incarnation.0
        };
        if hello.state() == State::Adopted && hello.members.iter().any(is_me) {
            let name = &hello.name;
            let cluster = hex::encode(&hello.cluster);
            return Next::Wait(format!(
                "waiting for {name} to invite this node into cluster {cluster}"
            ));
        }

        let same = members.iter().filter(|other| other.cluster == hello.cluster);
        let same: Vec<_> = same.copied().cloned().collect();
        if same.len() >= majority::size(members.len()) {
            return Next::Join(same);
        }
    }

    let describe =
        |hello: &&peer::HelloResponse| format!("{} to {}", hello.name, hex::encode(&hello.cluster));
    let clusters = members.iter().map(describe).collect::<Vec<_>>().join(", ");
    Next::Wait(format!(
        "the other nodes belong to different clusters ({clusters}); correct peer.seeds"
    ))
}

fn initial_members(
    me: &Identity,
    addresses: &BTreeMap<String, String>,
    responses: &HelloResponses,
) -> Vec<(NodeId, Member)> {
    let named = addresses.iter().filter_map(|(name, address)| {
        let incarnation = match responses.get(name) {
            Some(Some(hello)) => Incarnation::try_from(&*hello.incarnation).ok()?,
            _ if *name == me.name => me.incarnation,
            _ => return None,
        };
        Some(Member { name: name.clone(), peer: address.clone(), incarnation })
    });
    (1..).map(NodeId).zip(named).collect()
}

/// Decides what this node does next, with its current identity and settings.
pub(super) fn next_step(node: &Node, responses: &HelloResponses) -> Next {
    if let Some(cluster) = node.former_cluster {
        return decide_after_removal(cluster, responses);
    }
    let me = node.registry.identity();
    decide(&me, &node.peers.seeds(), &node.options.initial_members, responses)
}

/// Returns the reason of this node or of a seed against a new, empty cluster, if all are empty.
fn veto(node: &Node, responses: &HelloResponses) -> Option<String> {
    let is_empty = |hello: &peer::HelloResponse| hello.state() == State::Empty;
    if !responses.values().all(|hello| hello.as_ref().is_some_and(is_empty)) {
        return None;
    }

    node.options.bootstrap_veto.clone().or_else(|| {
        let seed = responses.values().flatten().find(|hello| !hello.bootstrap_veto.is_empty())?;
        Some(format!(
            "no cluster is bootstrapped, because of {}: {}",
            seed.name, seed.bootstrap_veto
        ))
    })
}

/// Returns the backup that this node or one of its seeds restores.
fn backup_to_restore(node: &Node, responses: &HelloResponses) -> Option<BackupId> {
    let of_seed = |hello: &peer::HelloResponse| BackupId::try_from(&*hello.restoring).ok();
    node.options.restoring.or_else(|| responses.values().flatten().find_map(of_seed))
}

/// Joins or bootstraps a cluster. Returns as soon as this node belongs to one.
pub(crate) async fn search(node: &Node) {
    let mut adopted = node.registry.adopted.subscribe();
    let mut empty_since = None;
    for round in 0_usize.. {
        if adopted.borrow_and_update().is_some() {
            return;
        }

        let responses = node.greet_all().await;
        let backup = backup_to_restore(node, &responses);
        let next = match veto(node, &responses) {
            Some(veto) if backup.is_none() && node.former_cluster.is_none() => Next::Wait(veto),
            _ => next_step(node, &responses),
        };
        let all_empty = matches!(next, Next::Bootstrap(_)) && !node.peers.knows_member();
        // Members beyond the seeds get time to send a hello (F5).
        empty_since = empty_since.or(Some(Instant::now())).filter(|_| all_empty);
        let delay = node.options.founding_delay;

        let done = match next {
            Next::Bootstrap(members)
                if empty_since.is_some_and(|since| since.elapsed() >= delay) =>
            {
                create_cluster(node, members, backup).await
            }
            Next::Bootstrap(_) => Err(format!(
                "all nodes are empty; this node bootstraps a cluster unless a member of an \
                 existing one contacts them within {delay:?}"
            )),
            Next::Join(_) if node.options.restoring.is_some() => {
                Err("the seeds already belong to a cluster, but a restore bootstraps a new one: \
                 start all of its nodes on empty directories, or resume an unfinished restore on \
                 a node that still has its data"
                    .to_owned())
            }
            Next::Join(members) => {
                // Rotate through the members, because any one may be partitioned from the others.
                let Some(member) = members.get(round % members.len()) else { continue };
                let cluster = hex::encode(&member.cluster);
                let joined = joining::join(node, member).await;
                joined.map_err(|why| format!("waiting to join cluster {cluster}: {why}"))
            }
            Next::Wait(why) => Err(why),
        };

        if let Err(why) = done {
            node.waits_for(why);
            let _invited = tokio::time::timeout(SEARCH_INTERVAL, adopted.changed()).await;
        }
    }
}

async fn create_cluster(
    node: &Node,
    members: Vec<(NodeId, Member)>,
    backup: Option<BackupId>,
) -> Result<(), String> {
    let cluster_id = ClusterId(node.world.entropy.id());
    let groups = node.options.groups;
    tracing::info!(%cluster_id, members = members.len(), groups, "bootstrapping a cluster");

    let me = members.iter().find(|(_, member)| member.name == node.options.name);
    let new = Adopted {
        cluster_id,
        node_id: me.map(|(id, _)| *id).unwrap_or_default(),
        groups,
        members: members
            .into_iter()
            .map(|(node_id, member)| InitialMember { node_id, member })
            .collect(),
        started: false,
        founded: false,
        topology: None,
    };
    node.registry.write(move |registry| registry.adopt(restoring(new, backup))).await
}

/// Invites an initial member that is still empty to adopt the cluster.
pub(super) async fn invite(adopted: &Adopted, id: NodeId, peer: &Peer) {
    let request = peer::AdoptRequest {
        cluster: Bytes::copy_from_slice(&adopted.cluster_id.0),
        node: id.0,
        members: adopted.members().map(peer::Member::from).collect(),
        groups: adopted.groups,
        restoring: named(adopted.topology().restoring),
    };

    let mut client = FoundingClient::new(peer.control.clone());
    let response = tokio::time::timeout(hello_timeout(peer), client.adopt(request)).await;
    match response {
        Ok(Ok(response)) if response.get_ref().adopted => {}
        Ok(Ok(response)) => {
            tracing::warn!(
                peer = peer.name,
                why = response.get_ref().why_not,
                "invitation rejected"
            );
        }
        Ok(Err(_)) | Err(_) => {}
    }
}

#[cfg(test)]
mod tests;
