//! Keeps a process that runs on a copy of a data directory from displacing the running original.
//!
//! A starting process asks the members before it raises its
//! [generation](raft::identity::generations). While the process that they have recorded runs, they
//! make the newcomer wait, and tell the original to raise its generation. The newcomer is then an
//! old copy, and exits. So a member that notices the end of a process late only delays a start.
//!
//! # Invariants
//!
//! * I7: a member records no other process for a directory while the recorded one runs, and accepts
//!   messages for its groups only from recorded processes.
//!
//! # Limitations
//!
//! A recent copy looks like a restart if none of the members that it reaches is in contact with the
//! original, directly or through another member. Copies of a process's memory are not detected.

use std::sync::atomic::Ordering;

use tokio::time::Instant;

use api::advice::START_EMPTY;
use api::wire::peer::{HelloRequest, HelloResponse, Process};
use api::{Incarnation, NodeId};
use raft::group::view::{Cluster, View};
use raft::identity::generations::{Generation, GenerationCheck};

use crate::membership::hello::HelloResponses;
use crate::shared::Node;

const KEEP_THE_ORIGINAL: &str = "Leave that node as it is. To add a node, give it a new name and \
    an empty directory; to copy a cluster, restore a backup";

/// How many stall timeouts a newcomer waits. Members notice the end of a process within two.
const CONTESTED_TIMEOUTS_MAX: u32 = 4;

/// Why this data directory must not be used.
pub(super) enum Rejection {
    /// A newer copy has run.
    OldCopy(String),
    /// A newer copy is running. This one is left unchanged, in case it is the wanted one.
    Clone(String),
}

impl Node {
    /// Returns the members' recorded processes that this node is in contact with.
    pub(super) fn running_processes(&self) -> Vec<Process> {
        let Some(view) = self.member.get().map(|cluster| cluster.view()) else { return Vec::new() };
        let running = view.peers.iter().filter_map(|(id, peer)| {
            let process = self.registry.recorded(view.nodes.get(id)?.incarnation)?.process;
            let is_running = peer.contact.is_running(process, self.stall_timeout())?;
            is_running.then_some(Process { node: id.0, process })
        });
        running.collect()
    }

    /// Whether the response comes from a second process of a running member.
    pub(super) fn is_from_clone(&self, hello: &HelloResponse) -> bool {
        let incarnation = Incarnation::try_from(&*hello.incarnation).ok();
        let recorded = incarnation.and_then(|incarnation| self.registry.recorded(incarnation));
        let other = recorded.filter(|recorded| ![0, recorded.process].contains(&hello.process));
        other.zip(self.member.get()).is_some_and(|(other, cluster)| {
            self.is_running(&cluster.view(), NodeId(hello.node), other.process)
        })
    }

    /// Whether this is a second process of a running member.
    fn is_clone(&self, view: &View, Process { node, process }: &Process) -> bool {
        let id = NodeId(*node);
        let member = view.nodes.get(&id);
        let recorded = member.and_then(|member| self.registry.recorded(member.incarnation));
        let other = recorded.filter(|recorded| recorded.process != *process);
        other.is_some_and(|other| self.is_running(view, id, other.process))
    }

    /// Whether a member's recorded process runs. Without contact to it, the other members decide.
    fn is_running(&self, view: &View, id: NodeId, process: u64) -> bool {
        let contact = view.peers.get(&id).map(|peer| &peer.contact);
        let known = contact.and_then(|contact| contact.is_running(process, self.stall_timeout()));
        known.unwrap_or_else(|| {
            let mut responses = view.peers.keys().filter_map(|other| view.hello_response(*other));
            responses.any(|hello| hello.running.contains(&Process { node: id.0, process }))
        })
    }

    /// Checks the process and the generation in a hello from the member `id`, and puts the result
    /// into `response`. Only a new generation waits for the disk.
    pub(super) async fn check_process(
        &self,
        cluster: &Cluster,
        id: NodeId,
        incarnation: Incarnation,
        caller: &HelloRequest,
        response: &mut HelloResponse,
    ) -> Result<(), String> {
        let unraised = caller.unraised_generation;
        let number = unraised.map_or(caller.generation, |number| number.saturating_add(1));
        let recorded = self.registry.recorded(incarnation);
        let contact = &self.peers.register(&caller.name).contact;

        // A caller that is in contact with a clone of this node belongs to a copied cluster.
        let is_own_clone =
            |other: &Process| other.node == cluster.me.0 && other.process != response.process;
        response.contested = caller.running.iter().any(is_own_clone);

        if let Some(other) = recorded.filter(|recorded| recorded.process != caller.process) {
            if !self.has_greeted.load(Ordering::Relaxed) {
                return Ok(());
            }
            // A copied cluster must not take the place of an original that is restarting either.
            let view = cluster.view();
            let is_with_clone = caller.running.iter().any(|peer| self.is_clone(&view, peer));
            if is_with_clone || self.is_running(&view, id, other.process) {
                if contact.record_clone(unraised.unwrap_or(number)) {
                    // This also happens in a quick restart after a power loss.
                    let peer = &caller.name;
                    tracing::info!(peer, "a second process claims to be {peer}, and must wait");
                }
                response.contested = true;
            }
            response.newest = if other.number >= number { other.number } else { 0 };
        }
        if response.contested || response.newest > 0 {
            return Ok(());
        }

        if unraised.is_none() && recorded.is_none_or(|recorded| recorded.number < number) {
            // Without a response, the caller would blame the network.
            if self.has_hung_disk() {
                return Ok(());
            }
            let shown = Generation { incarnation, number, process: caller.process };
            let checked = self.registry.write(move |registry| registry.check_generation(shown));
            if let GenerationCheck::Old { newest } = checked.await? {
                response.newest = newest;
                return Ok(());
            }
        }
        response.remembered = true;
        response.clone_generation = contact.clone_generation();
        Ok(())
    }

    /// Returns why this directory must not be used, if a member has seen a newer copy.
    pub(super) fn rejection(&self, responses: &HelloResponses) -> Option<Rejection> {
        let responses = || responses.values().flatten();
        // The nodes of a copied cluster cannot stop a node that its own peers accept.
        let is_accepted =
            !self.is_asking.load(Ordering::Relaxed) && responses().any(|hello| hello.remembered);
        let counts = |hello: &&HelloResponse| hello.newest > 0 && !(hello.contested && is_accepted);
        let HelloResponse { name, newest, contested, .. } =
            responses().filter(counts).max_by_key(|hello| (hello.contested, hello.newest))?;

        // This start has raised the own generation, which may therefore equal the newer copy's.
        let found = format!(
            "this data directory is an old copy: {name} has seen a newer copy of it with \
             generation {newest}"
        );
        Some(if *contested {
            Rejection::Clone(format!("{found}, which is running. {KEEP_THE_ORIGINAL}"))
        } else {
            Rejection::OldCopy(format!(
                "{found}. It may lack writes that this node has acknowledged since, so it must not \
                 vote; if you have the newer copy, use that. {START_EMPTY}"
            ))
        })
    }
}

/// Since when members have made this starting process wait, without a break.
#[derive(Default)]
pub(super) struct Contest(Option<Instant>);

impl Contest {
    /// Returns why the process must exit, if the original runs on without raising its generation,
    /// as with a hung disk. A clone that kept waiting would take over when the original restarts.
    pub(super) fn sample(&mut self, node: &Node, responses: &HelloResponses) -> Option<String> {
        let is_asking = node.is_asking.load(Ordering::Relaxed);
        let witness = responses.values().flatten().find(|hello| is_asking && hello.contested);
        self.0 = witness.map(|_| self.0.unwrap_or_else(Instant::now));

        let witness = &witness?.name;
        let is_lost = self.0?.elapsed() >= CONTESTED_TIMEOUTS_MAX * node.stall_timeout();
        is_lost.then(|| {
            format!(
                "{witness} is in contact with another copy of this data directory, which is \
                 running. {KEEP_THE_ORIGINAL}"
            )
        })
    }
}

/// Returns the reason to wait, if a member is in contact with another process of this node.
pub(super) fn reason_to_wait(responses: &HelloResponses) -> Option<String> {
    let witness = &responses.values().flatten().find(|hello| hello.contested)?.name;
    Some(format!(
        "waiting for another process with this node's identity to end: {witness} is in contact \
         with it"
    ))
}
