//! Sends a hello to every known member once a second, and processes the responses.
//!
//! The responses show which members are reachable and whether this data directory may be used, and
//! they carry newer topologies. A topology is persisted before it enters the view, so that a
//! restart never reverts to one older than the node has acted on.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{Fuse, FusedFuture};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use api::topology::{self, State, Topology};
use api::wire::peer::hello_response;
use api::{ClusterId, NodeId, majority};
use raft::group::view::Cluster;
use raft::identity::Adopted;
use raft::identity::generations::RAISE_INTERVAL;
use raft::identity::registry::Registry;
use space::DiskReport;

use crate::membership::bootstrap::{self, SEARCH_INTERVAL};
use crate::membership::clones::{self, Contest, Rejection};
use crate::membership::hello::HelloResponses;
use crate::shared::Node;

/// How often members send hellos to each other.
pub(super) const HELLO_INTERVAL: Duration = Duration::from_secs(1);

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
    let mut views = cluster.subscribe();
    let mut raise_at = Instant::now() + RAISE_INTERVAL;
    let alone_from = Instant::now() + node.options.founding_delay * u32::from(adopted.started);
    let mut reachable = BTreeSet::new();
    let mut had_lone_seeds = false;
    let mut contest = Contest::default();
    let mut saving = pin!(Fuse::terminated());

    // A directory that has never had a generation has no original to displace.
    let is_new = !adopted.started && node.registry.generation().number == 0;
    node.is_asking.store(!is_new, Ordering::Relaxed);
    if is_new {
        raise_generation(node, 0).await;
    }

    loop {
        let begun = Instant::now();
        let nodes = cluster.view().nodes.clone();
        let responses = node.greet_all().await;
        node.has_greeted.store(true, Ordering::Relaxed);

        let has_started = *may_start.borrow();
        if !has_started {
            learn_topology(node, cluster, &responses).await;
        } else {
            if saving.is_terminated() {
                let above = due_raise(node, &responses, &mut raise_at);
                saving.set(save(node, cluster, responses.clone(), above).fuse());
            }
            // Hellos must go on while the disk hangs, because they report that.
            let _continued_later = timeout(HELLO_INTERVAL / 4, saving.as_mut()).await;
        }

        if cluster.topology().state(cluster.me) == Some(State::Removed) {
            return std::future::pending().await;
        }
        let rejection = reason_to_stop(node, cluster, &responses).await;
        if let Some(why) = rejection.or_else(|| contest.sample(node, &responses)) {
            return why;
        }
        for id in nodes.keys() {
            handle_response(node, cluster, adopted, *id, &mut reachable).await;
        }
        if !std::mem::replace(&mut had_lone_seeds, cluster.has_lone_seeds()) && had_lone_seeds {
            tracing::warn!("peer.seeds names no other node of the cluster; add some");
        }

        // This comes last, so that the groups start with the clocks of a majority known.
        if !has_started {
            match reason_not_to_start(node, cluster, &responses, begun >= alone_from) {
                Some(why) => node.waits_for(why),
                None if node.is_asking.load(Ordering::Relaxed) => {
                    raise_generation(node, 0).await;
                    node.is_asking.store(false, Ordering::Relaxed);
                    continue;
                }
                None => {
                    may_start.send_replace(true);
                }
            }
        }
        let pause = if *may_start.borrow() { HELLO_INTERVAL } else { SEARCH_INTERVAL };
        let others = views.wait_for(|view| view.nodes != nodes);
        drop(tokio::time::timeout_at(begun + pause, others).await);
    }
}

/// Returns the generation to rise above, if the time for that has come or a clone has appeared.
fn due_raise(node: &Node, responses: &HelloResponses, raise_at: &mut Instant) -> Option<u64> {
    let clones = responses.values().flatten().map(|hello| hello.clone_generation);
    let highest = clones.max().unwrap_or(0);
    if highest >= node.registry.generation().number {
        tracing::warn!("another process was started on a copy of this node's data directory");
    } else if Instant::now() < *raise_at {
        return None;
    }
    *raise_at = Instant::now() + RAISE_INTERVAL;
    Some(highest)
}

/// Persists what a round of hellos has brought.
async fn save(node: &Node, cluster: &Cluster, responses: HelloResponses, raise_above: Option<u64>) {
    learn_topology(node, cluster, &responses).await;
    if let Some(other) = raise_above {
        raise_generation(node, other).await;
    }
}

async fn raise_generation(node: &Node, above: u64) {
    if let Err(why) = node.registry.write(move |registry| registry.raise_generation(above)).await {
        tracing::error!(why, "cannot raise the generation of the data directory");
    }
}

/// Returns why this directory must not be used, and marks it if it is an old copy.
async fn reason_to_stop(
    node: &Node,
    cluster: &Cluster,
    responses: &HelloResponses,
) -> Option<String> {
    if let Some(why) = wrong_cluster_error(cluster.id, responses.len() + 1, responses) {
        return Some(why);
    }
    let lost_entries = cluster.lost_entries.borrow().clone();
    match lost_entries.map(Rejection::OldCopy).or_else(|| node.rejection(responses))? {
        Rejection::Clone(why) => Some(why),
        Rejection::OldCopy(why) => {
            let _fault_is_reported = node.registry.write(Registry::mark_as_old).await;
            Some(why)
        }
    }
}

/// Returns why a starting process cannot take its next step: to raise its generation, and then to
/// open its groups.
fn reason_not_to_start(
    node: &Node,
    cluster: &Cluster,
    responses: &HelloResponses,
    listened: bool,
) -> Option<String> {
    let ours = responses.values().flatten().filter(|hello| *hello.cluster == cluster.id.0);
    let required = ours.map(|hello| hello.required_level).max().unwrap_or(0);
    if required > 0 {
        return Some(format!(
            "this release is too old for cluster version {required}; upgrade this node to the \
             release of the others, because a finished upgrade cannot be undone"
        ));
    }

    if node.is_asking.load(Ordering::Relaxed)
        && let Some(contested) = clones::reason_to_wait(responses)
    {
        return Some(contested);
    }
    reason_to_wait(&cluster.topology(), cluster.me, responses, listened)
}

/// Adopts the newest topology in the responses of this cluster's nodes.
pub(super) async fn learn_topology(node: &Node, cluster: &Cluster, responses: &HelloResponses) {
    let ours = responses.values().flatten().filter(|hello| *hello.cluster == cluster.id.0);
    let received = ours.filter_map(|hello| topology::decode::<Topology>(&hello.topology).ok());
    if let Some(newest) = received.max_by_key(|topology| topology.version) {
        let _fault_is_reported = node.learn(cluster, Arc::new(newest)).await;
    }
}

/// Processes one member's hello response, or the lack of one.
async fn handle_response(
    node: &Node,
    cluster: &Cluster,
    adopted: &Adopted,
    id: NodeId,
    reachable: &mut BTreeSet<NodeId>,
) {
    let Some(peer) = cluster.view().peers.get(&id).cloned() else { return };
    let name = &peer.name;
    let hello = cluster.view().hello_response(id);
    let Some(hello) = hello else {
        if reachable.remove(&id) {
            tracing::info!(peer = name, "{name} cannot be reached");
        }
        return;
    };
    if reachable.insert(id) {
        tracing::info!(peer = name, "{name} is reachable");
    }

    node.clock.record(id, hello.wall_ms);
    node.space.disks.record(id, DiskReport::from_hello(&hello));

    if hello.state() == hello_response::State::Empty && adopted.initial_members().contains_key(&id)
    {
        bootstrap::invite(adopted, id, &peer).await;
    }
}

/// Returns the reason to wait, if this directory could still be an old copy (I6).
///
/// A directory that is a majority by itself may date from before the cluster grew. Unless a member
/// has confirmed its generation, the node must have `listened` for members, and must have a
/// response from every peer that its topology lacks.
pub(super) fn reason_to_wait(
    topology: &Topology,
    me: NodeId,
    responses: &HelloResponses,
    listened: bool,
) -> Option<String> {
    let confirmers = || responses.values().flatten().filter(|hello| hello.remembered);
    let knows = |id: NodeId| id == me || confirmers().any(|hello| hello.node == id.0);
    // A group that was given a smaller size must not count as a majority for the others.
    let groups = topology.groups.values().filter(|group| group.size.is_none());
    let mut voters = groups.flat_map(|group| [&group.voters, &group.settled_voters]);
    if !voters.any(|voters| majority::agrees(slice::from_ref(voters), knows)) {
        let why = "waiting for a majority of the voters to record this start; start the other \
                   nodes, and check that they can reach this one";
        return Some(why.to_owned());
    }

    if confirmers().next().is_some() {
        return None;
    }
    match responses.iter().find(|(name, hello)| hello.is_none() && topology.named(name).is_none()) {
        Some((name, _)) => Some(format!(
            "waiting for {name}, which this directory does not know: it may be a copy from before \
             the cluster grew. Start {name}, or remove it from peer.seeds"
        )),
        None => (!listened).then(|| "listening for members that know a newer copy".to_owned()),
    }
}

/// Returns an error message if a majority of the expected nodes belongs to one other cluster, which
/// makes this node's directory the stray one.
pub(super) fn wrong_cluster_error(
    own: ClusterId,
    expected: usize,
    responses: &HelloResponses,
) -> Option<String> {
    let mut others = BTreeMap::<&[u8], Vec<&str>>::new();
    for hello in responses.values().flatten() {
        if !hello.cluster.is_empty() && hello.cluster != own.0.as_slice() {
            others.entry(&hello.cluster).or_default().push(&hello.name);
        }
    }

    let (cluster, names) =
        others.into_iter().find(|(_, names)| names.len() >= majority::size(expected))?;
    Some(format!(
        "this data directory belongs to cluster {own}, but {} belong to cluster {}; use the \
         correct directory, or keep this one elsewhere and start on an empty one. If those nodes \
         were wiped and have bootstrapped a second cluster, stop them and keep using this one",
        names.join(", "),
        hex::encode(cluster),
    ))
}
