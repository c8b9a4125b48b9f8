//! Sends a hello to every known member once a second, and processes the responses.
//!
//! The responses show which members are reachable and whether this data directory may be used, and
//! they carry newer topologies. A topology is persisted before it enters the view, so that a
//! restart never reverts to one older than the node has acted on.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use api::metrics::DiskSpace;
use api::topology::{self, State, Topology};
use api::wire::peer::{HelloResponse, hello_response};
use api::{ClusterId, NodeId, majority};

use crate::group::view::Cluster;
use crate::identity::Adopted;
use crate::identity::generations::RAISE_EVERY;
use crate::identity::registry::Registry;
use crate::membership::bootstrap::{self, SEARCH_EVERY};
use crate::membership::hello::Answers;
use crate::node::Node;

/// How often members send hellos to each other.
const HELLO_EVERY: Duration = Duration::from_secs(1);

/// Exchanges hellos with the members, and sets `may_start` once Raft may start (I6).
///
/// Returns only if this directory must not be used, because it belongs to another cluster than its
/// peers or is an old copy. The result is the message for the operator.
pub(crate) async fn run(
    node: &Node,
    cluster: &Cluster,
    adopted: &Adopted,
    may_start: &watch::Sender<bool>,
) -> String {
    let (mut raise_at, mut views) = (Instant::now(), cluster.subscribe());
    let alone_from = raise_at + node.options.founding_delay * u32::from(adopted.started);
    let (mut reachable, mut had_lone_seeds) = (BTreeSet::new(), false);
    loop {
        let (begun, nodes) = (Instant::now(), cluster.view().nodes.clone());
        if begun >= raise_at {
            raise_at = begun + RAISE_EVERY;
            if let Err(why) = node.registry.write(Registry::raise_generation).await {
                tracing::error!(why, "cannot raise the generation of the data directory");
            }
        }
        let heard = node.greet_all().await;
        let ours = heard.values().flatten().filter(|hello| *hello.cluster == cluster.id.0);
        let told = ours.filter_map(|hello| topology::decode::<Topology>(&hello.topology).ok());
        if let Some(newest) = told.max_by_key(|topology| topology.version) {
            let _fault_is_reported = node.learn(cluster, Arc::new(newest)).await;
        }
        if cluster.topology().state(cluster.me) == Some(State::Removed) {
            return std::future::pending().await;
        }
        if let Some(why) = outvoted(cluster.id, heard.len() + 1, &heard) {
            return why;
        }
        let lost_entries = cluster.lost_entries.borrow().clone();
        if let Some(why) =
            lost_entries.or_else(|| outlived(node.registry.generation().number, &heard))
        {
            let _fault_is_reported = node.registry.write(Registry::mark_as_old).await;
            return why;
        }
        for id in nodes.keys() {
            meet(node, cluster, adopted, *id, &mut reachable).await;
        }
        if !std::mem::replace(&mut had_lone_seeds, cluster.has_lone_seeds()) && had_lone_seeds {
            tracing::warn!("peer.seeds names no other node of the cluster; add some");
        }
        // This comes last, so that the groups start with the clocks of a majority known.
        if !*may_start.borrow() {
            match doubt(&cluster.topology(), cluster.me, &heard, begun >= alone_from) {
                Some(why) => node.waits_for(why),
                None => drop(may_start.send_replace(true)),
            }
        }
        let pause = if *may_start.borrow() { HELLO_EVERY } else { SEARCH_EVERY };
        let others = views.wait_for(|view| view.nodes != nodes);
        drop(tokio::time::timeout_at(begun + pause, others).await);
    }
}

/// Processes one member's hello response, or the lack of one.
async fn meet(
    node: &Node,
    cluster: &Cluster,
    adopted: &Adopted,
    id: NodeId,
    reachable: &mut BTreeSet<NodeId>,
) {
    let Some(peer) = cluster.peer(id) else { return };
    let (name, hello) = (&peer.name, cluster.view().answer(id));
    let Some(hello) = hello else {
        if reachable.remove(&id) {
            tracing::info!(peer = name, "{name} cannot be reached");
        }
        return;
    };
    if reachable.insert(id) {
        tracing::info!(peer = name, "{name} is reachable");
    }
    let HelloResponse { free_bytes, reserve_bytes, wall_ms, .. } = *hello;
    // Release 0.1.0 does not report its free space.
    let disk = (reserve_bytes > 0).then_some(DiskSpace { free_bytes, reserve_bytes });
    node.clock.heard(id, wall_ms);
    node.space.disks.heard(id, disk);
    if disk.is_none() {
        node.peers.upgrade.heard();
    }
    if hello.state() == hello_response::State::Empty && adopted.founders().contains_key(&id) {
        bootstrap::invite(adopted, id, &peer).await;
    }
}

/// Returns the reason to wait, if this directory could still be an old copy (I6).
///
/// A directory that is a majority by itself may date from before the cluster grew. Unless a member
/// has confirmed its generation, the node must have `listened` for members, and must have a
/// response from every peer that its topology lacks.
pub(super) fn doubt(
    topology: &Topology,
    me: NodeId,
    heard: &Answers,
    listened: bool,
) -> Option<String> {
    let vouched = || heard.values().flatten().filter(|hello| hello.remembered);
    let knows = |id: NodeId| id == me || vouched().any(|hello| hello.node == id.0);
    // A group that was given a smaller size must not count as a majority for the others.
    let groups = topology.groups.values().filter(|it| it.size.is_none());
    let mut voters = groups.flat_map(|it| [&it.voters, &it.settled_voters]);
    if !voters.any(|voters| majority::agrees(slice::from_ref(voters), knows)) {
        return Some("waiting for a majority of the voters to record this start".to_owned());
    }
    if vouched().next().is_some() {
        return None;
    }
    match heard.iter().find(|(name, hello)| hello.is_none() && topology.named(name).is_none()) {
        Some((name, _)) => Some(format!(
            "waiting for {name}, which this directory does not know: it may be a copy from before \
             the cluster grew. Start {name}, or remove it from peer.seeds"
        )),
        None => (!listened).then(|| "listening for members that know a newer copy".to_owned()),
    }
}

/// Returns an error message if a peer has seen a newer copy of this directory.
fn outlived(own: u64, heard: &Answers) -> Option<String> {
    let newer = heard.values().flatten().max_by_key(|hello| hello.newest);
    let newer = newer.filter(|hello| hello.newest > 0)?;
    Some(format!(
        "this data directory is an old copy: it is generation {own}, and {} has seen another copy \
         of it with generation {}. It may lack writes that this node has acknowledged since, so \
         it must not vote; put the newest copy back, or move this one away and start with an \
         empty one",
        newer.name, newer.newest,
    ))
}

/// Returns an error message if a majority of the expected nodes belongs to one other cluster, which
/// makes this node's directory the stray one.
pub(super) fn outvoted(own: ClusterId, expected: usize, heard: &Answers) -> Option<String> {
    let mut others = BTreeMap::<&[u8], Vec<&str>>::new();
    for hello in heard.values().flatten() {
        if !hello.cluster.is_empty() && hello.cluster != own.0.as_slice() {
            others.entry(&hello.cluster).or_default().push(&hello.name);
        }
    }
    let (cluster, names) =
        others.into_iter().find(|(_, names)| names.len() >= majority::of(expected))?;
    Some(format!(
        "this data directory belongs to cluster {own}, but {} belong to cluster {}; use the \
         correct directory, or move this one away and start with an empty one",
        names.join(", "),
        hex::encode(cluster),
    ))
}
