//! Merges the statuses of several nodes into one.
//!
//! A node knows best about itself, a leader about its group. Where answers
//! differ, the higher term is right, then the leader's own, then the one that
//! has seen more committed.
//! The newest overview says which nodes, groups and replicas there are; release 0.1.0 gives none.

use std::collections::BTreeMap;

use client::cluster::{
    self, GroupState, NodeState, Overview, Role, Settings, Step, Transfer, Warning,
};
use client::status::{
    Diagnostics, GroupStatus, PeerLatency, ReplicaState, ReplicaStatus, Seen, SnapshotStatus,
    Status, StorageStatus,
};
use serde::Serialize;

use crate::admin::progress::resharding_left;
use crate::error::error_reason;

/// The cluster, as the endpoints together know it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Report {
    /// The cluster's id; empty if nobody knows of one.
    pub cluster_id: String,
    /// Everything that was asked.
    pub endpoints: Vec<Endpoint>,
    /// All nodes, by name.
    pub nodes: Vec<Node>,
    /// All groups, by id.
    pub groups: Vec<Group>,
    /// The cluster's settings, if a node tells them.
    pub settings: Option<Settings>,
    /// What is left to do until every replica is where it should be.
    pub steps: Vec<Step>,
    /// The shards that are moving or will move.
    pub transfers: Vec<Transfer>,
    /// What the nodes warn of.
    pub warnings: Vec<Warning>,
    /// What those that answered say about rights, each with their names.
    pub auth_warnings: Vec<String>,
}

/// An address that was asked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Endpoint {
    /// The address.
    pub address: String,
    /// The node that answered there.
    pub node: Option<String>,
    /// The id of that node's cluster.
    pub cluster_id: String,
    /// Why there was no answer.
    pub silence: Option<String>,
    /// Its node was removed from the cluster.
    pub removed: bool,
}

/// A node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Node {
    /// Its name.
    pub name: String,
    /// Its id; 0 before it has one.
    pub node_id: u64,
    /// What it is to the cluster, if a node tells.
    pub state: Option<NodeState>,
    /// Whether it takes requests; `None` if it was not asked.
    pub ready: Option<bool>,
    /// Why not, if not.
    pub reason: Option<String>,
    /// It answered here, or another node that did reaches it.
    pub reachable: bool,
    /// The other nodes that answered and do not reach it.
    pub unreachable_from: Vec<String>,
    /// What its disk holds and has left, if it was asked.
    pub storage: Option<StorageStatus>,
    /// It holds no data group, by its setting `node.controller`.
    pub controller: bool,
    /// What it has measured of the other nodes, if it was asked.
    pub peers: BTreeMap<String, PeerLatency>,
}

/// A group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Group {
    /// Its id; 0 is the meta group.
    pub gid: u32,
    /// Whether it comes, stays or goes.
    pub state: GroupState,
    /// The node that leads it, if known.
    pub leader: Option<String>,
    /// The current term; `None` if no node with a replica was asked.
    pub term: Option<u64>,
    /// The last index that any answer knows to be committed.
    pub committed: Option<u64>,
    /// The last index applied at whoever knows best.
    pub applied: Option<u64>,
    /// Shards it owns.
    pub shards: usize,
    /// Bytes of its state: at its leader, or else the most that a node has.
    pub state_bytes: Option<u64>,
    /// Its newest snapshot: at its leader, or else the newest that a node has.
    pub snapshot: Option<SnapshotStatus>,
    /// Its replicas, in the order of their nodes' names.
    pub replicas: Vec<Replica>,
    /// How many more voters it may lose and go on; `None` if it has no majority now.
    pub spare: Option<usize>,
    /// The most leader changes that a node has seen lately.
    pub recent_elections: u32,
}

/// A replica of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Replica {
    /// Its node.
    pub node: String,
    /// What it does in the group.
    pub state: ReplicaState,
    /// Whether it votes, and why not.
    pub role: Role,
    /// Its node takes part in the group: it says so itself, or, if it was not asked, another
    /// node that takes part reaches it.
    pub up: bool,
    /// The last index known to be applied there, or replicated to it.
    pub applied: Option<u64>,
    /// Committed entries that it is not known to have.
    pub lag: Option<u64>,
}

impl Report {
    /// The picture that `seen` makes. Only the cluster that most answers belong
    /// to is in it; foreign and removed nodes stand in the list of endpoints alone.
    #[must_use]
    pub(crate) fn of(seen: &[Seen]) -> Self {
        let cluster_id = cluster_of_most(seen);
        let ours =
            |status: &&Status| status.cluster_id.is_empty() || status.cluster_id == cluster_id;
        let all = || seen.iter().filter_map(|seen| seen.status.as_ref().ok()).filter(ours);
        let overviews = all().filter_map(|status| status.cluster.as_ref());
        let newest = overviews.max_by_key(|overview| cluster::freshness(overview));
        let unknown = Overview::default();
        let overview = newest.unwrap_or(&unknown);
        let is_gone = |status: &Status| ours(&status) && has_ended(overview, status.node_id);
        // By name: several endpoints, one of them a proxy, may lead to one node.
        let answers: BTreeMap<&str, &Status> =
            all().filter(|status| !is_gone(status)).map(|status| (&*status.node, status)).collect();
        let answers: Vec<_> = answers.into_values().collect();
        let endpoints = seen.iter().map(|seen| endpoint(seen, is_gone)).collect();
        if answers.is_empty() {
            return Self { cluster_id, endpoints, ..Self::default() };
        }
        let nodes = nodes(&answers, overview);
        Self {
            cluster_id,
            endpoints,
            groups: groups(&answers, &nodes, overview),
            nodes,
            settings: newest.map(|overview| overview.settings),
            steps: overview.steps.clone(),
            transfers: overview.transfers.clone(),
            warnings: overview.warnings.clone(),
            auth_warnings: auth_warnings(&answers),
        }
    }

    /// Like [`Self::of`], with what the nodes have measured.
    #[must_use]
    pub(crate) fn diagnosed(responses: Vec<(Seen, Diagnostics)>) -> Self {
        let (seen, diagnostics): (Vec<_>, Vec<_>) = responses.into_iter().unzip();
        let mut report = Self::of(&seen);
        for (endpoint, mut diagnostics) in report.endpoints.iter().zip(diagnostics) {
            if endpoint.removed || endpoint.cluster_id != report.cluster_id {
                continue;
            }
            for node in &mut report.nodes {
                node.controller |= diagnostics.controllers.contains(&node.name);
                if endpoint.node.as_ref() == Some(&node.name) {
                    node.peers = std::mem::take(&mut diagnostics.peers);
                }
            }
            for group in &mut report.groups {
                let seen = diagnostics.recent_elections.get(&group.gid).copied().unwrap_or(0);
                group.recent_elections = group.recent_elections.max(seen);
            }
        }
        report
    }

    /// Whether a silent endpoint could be a node that is up only by the word of others.
    #[must_use]
    pub(crate) fn may_miss_a_death(&self) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.silence.is_some())
            && self.nodes.iter().any(|node| node.reachable && node.ready.is_none())
    }

    /// What groups and shards have left to do, on one line.
    #[must_use]
    pub(crate) fn resharding(&self) -> Option<String> {
        resharding_left(self.groups.iter().map(|group| (group.gid, group.state)), &self.transfers)
    }

    /// The groups that can neither serve nor heal until a voter comes back.
    pub(crate) fn without_majority(&self) -> impl Iterator<Item = &Group> {
        self.groups.iter().filter(|group| group.spare.is_none())
    }

    /// Whether anybody answered at all.
    #[must_use]
    pub(crate) fn has_answers(&self) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.node.is_some())
    }

    /// How many more nodes every group can lose; `None` if one has no majority now.
    #[must_use]
    pub(crate) fn spare(&self) -> Option<usize> {
        self.groups.iter().map(|group| group.spare).min().flatten()
    }
}

impl Group {
    /// The replicas that count in majorities.
    pub(crate) fn voters(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.role == Role::Voter)
    }

    /// How many voters are up, and of how many.
    #[must_use]
    pub(crate) fn voters_up(&self) -> (usize, usize) {
        (self.voters().filter(|replica| replica.up).count(), self.voters().count())
    }
}

fn auth_warnings(answers: &[&Status]) -> Vec<String> {
    let mut nodes = BTreeMap::<_, Vec<&str>>::new();
    for status in answers {
        for warning in status.auth.unwrap_or_default().warnings() {
            nodes.entry(warning).or_default().push(&status.node);
        }
    }
    nodes.iter().map(|(warning, nodes)| format!("{}: {warning}", nodes.join(", "))).collect()
}

/// Whether the id was removed, or a later one has taken its name.
fn has_ended(overview: &Overview, node_id: u64) -> bool {
    let node = overview.nodes.iter().find(|node| node.node_id == node_id);
    overview.removed.iter().any(|removed| removed.node_id == node_id)
        || node.is_some_and(|node| overview.node(&node.name) != Some(node))
}

fn endpoint(seen: &Seen, is_gone: impl Fn(&Status) -> bool) -> Endpoint {
    let address = seen.endpoint.clone();
    match &seen.status {
        Ok(status) => Endpoint {
            address,
            node: Some(status.node.clone()),
            cluster_id: status.cluster_id.clone(),
            silence: None,
            removed: is_gone(status),
        },
        Err(error) => {
            Endpoint { address, silence: Some(error_reason(error)), ..Endpoint::default() }
        }
    }
}

fn cluster_of_most(seen: &[Seen]) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for status in seen.iter().filter_map(|seen| seen.status.as_ref().ok()) {
        if !status.cluster_id.is_empty() {
            *counts.entry(&status.cluster_id).or_default() += 1;
        }
    }
    let most = counts.into_iter().max_by_key(|(_, count)| *count);
    most.map_or_else(String::new, |(id, _)| id.to_owned())
}

fn nodes(answers: &[&Status], overview: &Overview) -> Vec<Node> {
    let have_groups = answers.iter().any(|status| !status.groups.is_empty());
    let mut nodes: BTreeMap<&str, Node> = BTreeMap::new();
    for status in answers {
        let own = nodes.entry(&status.node).or_default();
        own.node_id = own.node_id.max(status.node_id);
        own.ready = Some(status.ready);
        own.reason.clone_from(&status.reason);
        own.reachable = true;
        own.storage = status.storage;
        // A node that runs no group does not talk to its peers, so its view is ignored.
        let is_idle = have_groups && status.groups.is_empty();
        for other in status.nodes.iter().filter(|it| !is_idle && !has_ended(overview, it.node_id)) {
            let node = nodes.entry(&other.name).or_default();
            node.node_id = node.node_id.max(other.node_id);
            node.reachable |= other.reachable;
            if !other.reachable && other.name != status.node {
                node.unreachable_from.push(status.node.clone());
            }
        }
    }
    for member in &overview.nodes {
        let node = nodes.entry(&member.name).or_default();
        (node.node_id, node.state) = (member.node_id, Some(member.state));
    }
    let named = nodes.into_iter().map(|(name, node)| Node { name: name.to_owned(), ..node });
    named.collect()
}

fn groups(answers: &[&Status], nodes: &[Node], overview: &Overview) -> Vec<Group> {
    let mut views: BTreeMap<u32, Vec<View<'_>>> =
        overview.groups.iter().map(|group| (group.gid, Vec::new())).collect();
    for status in answers {
        for group in &status.groups {
            // A node that lags may still run a group that has ended.
            if overview.groups.is_empty() || views.contains_key(&group.gid) {
                views.entry(group.gid).or_default().push(View { from: &status.node, group });
            }
        }
    }
    views.iter().map(|(gid, views)| merged(*gid, views, nodes, overview)).collect()
}

/// A group, seen from a node.
#[derive(Clone, Copy)]
struct View<'a> {
    from: &'a str,
    group: &'a GroupStatus,
}

impl View<'_> {
    fn authority(&self) -> (u64, bool, bool, u64) {
        let leader = self.group.leader.as_deref();
        let leads = leader == Some(self.from);
        (self.group.term, leader.is_some(), leads, self.group.committed)
    }
}

fn best<'a>(views: &[View<'a>]) -> Option<&'a GroupStatus> {
    views.iter().max_by_key(|view| view.authority()).map(|view| view.group)
}

fn merged(gid: u32, views: &[View<'_>], nodes: &[Node], overview: &Overview) -> Group {
    let best = best(views);
    let listed = overview.groups.iter().find(|group| group.gid == gid);
    let leader = best.map(|it| &it.leader).or(listed.map(|it| &it.leader)).cloned().flatten();
    // Each replica measures itself: of several, the leader's counts.
    let at_leader = views.iter().find(|view| Some(view.from) == leader.as_deref());
    let heard = || at_leader.map_or(views, std::slice::from_ref).iter().map(|view| view.group);
    // While shards move, only the counts of one map add up.
    let mapped = listed.filter(|_| overview.config > 0 || best.is_none());
    let mut group = Group {
        gid,
        state: listed.map(|it| it.state).unwrap_or_default(),
        leader,
        term: best.map(|it| it.term),
        committed: views.iter().map(|view| view.group.committed).max(),
        applied: best.map(|it| it.applied),
        shards: mapped.map(|it| it.shards).or(best.map(|it| it.shards)).unwrap_or(0),
        state_bytes: heard().filter_map(|group| group.state_bytes).max(),
        snapshot: heard().filter_map(|it| it.snapshot.as_ref()).max_by_key(|it| it.index).cloned(),
        ..Group::default()
    };
    for node in &overview.nodes {
        let Some(held) = node.replicas.iter().find(|held| held.gid == gid) else { continue };
        group.replicas.push(if has_ended(overview, node.node_id) {
            Replica { node: node.name.clone(), role: held.role, ..Replica::default() }
        } else {
            replica(&group, &node.name, held.role, views, nodes)
        });
    }
    for held in best.filter(|_| listed.is_none()).iter().flat_map(|it| &it.replicas) {
        let role = if held.state == ReplicaState::Learner { Role::Learner } else { Role::Voter };
        group.replicas.push(replica(&group, &held.node, role, views, nodes));
    }
    group.replicas.sort_by(|a, b| a.node.cmp(&b.node));
    let (up, of) = group.voters_up();
    Group { spare: up.checked_sub(api::majority::of(of)), ..group }
}

/// The replica of `group` on the node of this name.
fn replica(group: &Group, name: &str, role: Role, views: &[View<'_>], nodes: &[Node]) -> Replica {
    let own = views.iter().find(|view| view.from == name).map(|view| view.group);
    // A wiped node's new id comes after its old one.
    let known: Option<&ReplicaStatus> = (own.into_iter().chain(best(views)))
        .find_map(|view| view.replicas.iter().rfind(|replica| replica.node == name));
    let node = nodes.iter().find(|node| node.name == name);
    let was_asked = node.is_some_and(|node| node.ready.is_some());
    // What a node had before it was wiped is no replica. Of a new group it may have yet to hear.
    let is_there = own.is_some() || !was_asked || group.state == GroupState::Forming;
    let applied = known.and_then(|known| known.applied).filter(|_| is_there);
    // What it knows to be committed is in its log, even if it has yet to apply it.
    let has = own.map(|view| view.committed).or(applied);
    let state = match (known, group.leader.as_deref()) {
        _ if role != Role::Voter => ReplicaState::Learner,
        (Some(known), _) => known.state,
        (None, Some(leader)) if leader == name => ReplicaState::Leader,
        (None, Some(_)) => ReplicaState::Follower,
        (None, None) => ReplicaState::Unknown,
    };
    Replica {
        node: name.to_owned(),
        state,
        role,
        up: is_there && node.is_some_and(|node| node.reachable),
        applied,
        lag: has.zip(group.committed).map(|(has, committed)| committed.saturating_sub(has)),
    }
}
