//! Joins an empty node to a running cluster.
//!
//! The node sends a join request to any member, which registers it in the meta group. The request
//! is idempotent, because an incarnation has only one id.
//!
//! # Invariants
//!
//! * F4: a node whose name is known under another incarnation was wiped. It gets a new id, and
//!   never votes under the old one.

use std::time::Duration;

use bytes::Bytes;
use failpoints::CrashPoint;

use api::auth::audit::Actor;
use api::limits::NODES_MAX;
use api::service::Call;
use api::topology::{self, State, Topology, TopologyChange};
use api::wire::peer;
use api::wire::peer::founding_client::FoundingClient;
use api::{ClusterId, Member, NodeId, Verdict, version};
use raft::group::view::Cluster;
use raft::identity::Adopted;
use raft::identity::generations::Generation;
use raft::request::INTERNAL_CALL;

use crate::membership::gossip::HELLO_INTERVAL;
use crate::membership::hello::read_incarnation;
use crate::shared::Node;
use crate::shared::Router;

/// How long a silent incarnation keeps its node name. Without this delay, two processes with the
/// same name would keep replacing each other.
const NAME_KEPT: Duration = Duration::from_secs(10);

/// The same for one whose connection is closed, and whose address now reaches the new node. A
/// process that has only lost its connection sends another hello within this time.
const NAME_KEPT_WITHOUT_ADDRESS: Duration = HELLO_INTERVAL.saturating_mul(2);

/// Requests a node id from the member that sent `hello`, and persists it. The error says why the
/// node cannot join yet.
pub(super) async fn join(node: &Node, hello: &peer::HelloResponse) -> Result<(), String> {
    let request = peer::JoinRequest {
        cluster: hello.cluster.clone(),
        incarnation: Bytes::copy_from_slice(&node.registry.generation().incarnation.0),
        address: node.peers.own_address(),
    };
    let mut client = FoundingClient::new(node.peers.register(&hello.name).control.clone());
    let response = tokio::time::timeout(2 * INTERNAL_CALL.timeout, client.join(request)).await;
    let response = response.map_err(|_| format!("{} does not respond", hello.name))?;
    let response = response.map_err(|status| status.message().to_owned())?.into_inner();

    let unreadable = || format!("the response from {} is malformed", hello.name);
    let (adopted, generations) = read(hello, &response).ok_or_else(unreadable)?;

    CrashPoint::NodeJoining.reached();
    let adopting = node.registry.write(move |registry| {
        // A new node has seen no generations yet, but must detect old copies of its peers (I6).
        generations.into_iter().try_for_each(|seen| registry.check_generation(seen).map(drop))?;
        registry.begin_join()?;
        // This comes last, because a node that restarts as a member does not join again.
        registry.adopt(adopted)
    });
    adopting.await
}

fn read(
    hello: &peer::HelloResponse,
    response: &peer::JoinResponse,
) -> Option<(Adopted, Vec<Generation>)> {
    let adopted = Adopted {
        cluster_id: ClusterId::try_from(&*hello.cluster).ok()?,
        node_id: NodeId(response.node),
        groups: hello.groups,
        members: Vec::new(),
        started: false,
        founded: true,
        topology: Some(topology::decode(&response.topology).ok()?),
    };
    let generations = response.generations.iter().map(|seen| {
        let incarnation = read_incarnation(&seen.incarnation).ok()?;
        Some(Generation { incarnation, number: seen.number, process: seen.process })
    });
    Some((adopted, generations.collect::<Option<_>>()?))
}

/// Handles a join request for the cluster `requested`, and returns the node's id. The error says
/// why the node has to wait.
pub(super) async fn admit(
    router: &Router,
    requested: &[u8],
    member: Member,
) -> Result<peer::JoinResponse, String> {
    let cluster = router.node.cluster().map_err(no_majority)?;
    if requested != cluster.id.0 {
        return Err(format!("the request reached a node of cluster {}", cluster.id));
    }

    // Check for a quorum before proposing anything. Otherwise the entry could wait in the log, and
    // later retire the id of the very directory that is restored to regain the quorum.
    router.topology(&cluster, INTERNAL_CALL).await.map_err(no_majority)?;

    let id_in = |topology: &Topology| {
        topology.nodes.iter().find(|(_, node)| node.member.is_same(&member)).map(|(id, _)| *id)
    };
    if id_in(&cluster.topology()).is_none() {
        register(router, &cluster, &member).await?;
    }

    let topology = cluster.topology();
    let seen = router.node.registry.write(|registry| Ok(registry.generations())).await?;
    let seen = seen.into_iter().map(|Generation { incarnation, number, process }| {
        peer::Generation { incarnation: Bytes::copy_from_slice(&incarnation.0), number, process }
    });
    Ok(peer::JoinResponse {
        node: id_in(&topology).ok_or("the topology changed during the request")?.0,
        topology: topology::encode(&*topology),
        generations: seen.collect(),
    })
}

async fn register(router: &Router, cluster: &Cluster, member: &Member) -> Result<(), String> {
    let node = &router.node;
    let topology = cluster.topology();
    let name = &member.name;

    let known = topology.named(name);
    if let Some((id, old)) = known.filter(|(_, old)| old.state < State::Leaving) {
        let peer = cluster.view().peers.get(&id).cloned();
        let peer = peer.ok_or_else(|| format!("the name {name} is in use by node {id}"))?;
        node.greet(&peer).await;

        // The hello below checks that this address reaches the new node.
        let has_lost_address = old.member.peer == member.peer && peer.contact.is_disconnected();
        let kept_for = if has_lost_address { NAME_KEPT_WITHOUT_ADDRESS } else { NAME_KEPT };
        if peer.contact.absence(old.member.incarnation) < kept_for {
            return Err(format!(
                "{name} is node {id}, with another data directory. If that was wiped, this node \
                 replaces it once it has been silent for {kept_for:?}; if it is still running, \
                 give this node another name"
            ));
        }
    }

    let change =
        TopologyChange::Register { member: member.clone(), replaces: known.map(|(id, _)| id) };
    if Topology::clone(&topology).apply(&change) == Verdict::TooLarge {
        return Err(format!("a cluster has at most {NODES_MAX} nodes; remove one first"));
    }

    // Only a node that responds at its address, and with this directory, gets an id.
    let joiner = node.peers.unregistered(name, &member.peer);
    let hello = node.greet(&joiner).await;
    if joiner.contact.is_too_old() {
        let advice = version::upgrade_advice(topology.cluster_version);
        return Err(format!("this node's release is too old; {advice}"));
    }
    if hello.is_none_or(|hello| *hello.incarnation != member.incarnation.0) {
        let cause = joiner.dial_error().map(|error| format!(" ({error})")).unwrap_or_default();
        return Err(format!(
            "the cluster does not reach this node at {} yet{cause}; if that is its address, a new \
             DNS record may still be missing from caches",
            member.peer
        ));
    }

    let actor = Actor {
        principal: format!("node:{name}"),
        address: member.peer.clone(),
        node: node.options.name.clone(),
    };
    let call = Call { actor: topology.auth_enabled.then(|| actor.into()), ..INTERNAL_CALL };
    if router.change_as(cluster, call, change).await.map_err(no_majority)? {
        tracing::info!(name, address = member.peer, "registered a node");
        CrashPoint::NodeRegistered.reached();
    }
    Ok(())
}

fn no_majority(why: impl std::fmt::Display) -> String {
    format!(
        "joining needs a majority of the meta group ({why}). If most nodes were wiped, restore \
         their data directories and start them again"
    )
}
