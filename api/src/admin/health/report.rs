//! Merges the statuses of several nodes into one report.
//!
//! A node is authoritative about itself, and a leader about its group. If responses about a group
//! differ, the higher term wins, then the leader's own view, then the higher commit index. The
//! newest overview determines which nodes, groups and replicas exist.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::Notice;
use super::auth::auth_warnings;
use super::endpoints::{Endpoint, EndpointResponse, cluster_of_most, endpoint};
use super::quorum::spare_voters;
use super::zones::ZoneHealth;
use crate::cluster::{
    self, ClusterSettings, GroupState, NodeState, OpenUpgrade, Overview, PlacementStatus, Role,
    Step, Transfer, Warning,
};
use crate::quota::QuotaUsage;
use crate::schedule::Backups;
use crate::stall::Stall;
use crate::status::{
    ExpiringCertificate, GroupStatus, PeerLatency, ReplicaState, ReplicaStatus, SnapshotStatus,
    Status, StorageStatus,
};

/// The state of the cluster, merged from the responses of all endpoints.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Report {
    /// The cluster's id. Empty if no response has one.
    pub cluster_id: String,
    /// All endpoints that were queried.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(skip))]
    pub endpoints: Vec<Endpoint>,
    /// All nodes, sorted by name.
    pub nodes: Vec<NodeHealth>,
    /// All groups, sorted by id.
    pub groups: Vec<GroupHealth>,
    /// The zones, sorted by name. Absent if no node has one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub zones: Vec<ZoneHealth>,
    /// The zones and dedicated groups that come with the newest overview.
    #[serde(skip)]
    pub placement: PlacementStatus,
    /// The cluster version in the newest overview.
    pub cluster_version: u32,
    /// The upgrade that can still be undone, if any.
    #[serde(skip)]
    pub open_upgrade: Option<OpenUpgrade>,
    /// The nodes that the cluster rejects, because their release does not support its version.
    #[serde(skip)]
    pub obsolete_nodes: BTreeSet<String>,
    /// The nodes that keep writes which their group may have lost, each with the folder.
    #[serde(skip)]
    pub lost_writes: BTreeSet<(String, String)>,
    /// The cluster's settings, if a node reports them.
    pub settings: Option<ClusterSettings>,
    /// The steps that remain until every replica is placed correctly.
    pub steps: Vec<Step>,
    /// The shards that are moving or will move.
    pub transfers: Vec<Transfer>,
    /// The warnings in the newest overview.
    pub warnings: Vec<Warning>,
    /// Warnings about access control, each prefixed with the nodes that report it.
    pub auth_warnings: Vec<String>,
    /// Warnings about collections whose size limit leaves them little history.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub history_warnings: Vec<String>,
    /// Warnings about groups that have only one copy of their data.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub snapshot_warnings: Vec<String>,
    /// Warnings about leases whose end does not fit the disks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lease_warnings: Vec<String>,
    /// Warnings about damage that nodes have found in the last 24 hours.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub repair_warnings: Vec<String>,
    /// Warnings about the nodes' settings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub configuration_notices: Vec<Notice>,
    /// The usage of each collection that has a quota, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub quotas: BTreeMap<String, QuotaUsage>,
    /// The collections that some node serves through etcd's API, but that are hashed.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub hashed_etcd_stores: BTreeSet<String>,
    /// The nodes that reject what a leader sends, for lack of disk space.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub waiting_for_space: BTreeSet<String>,
    /// The cluster id of each node of another cluster that a node is in contact with, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub foreign_nodes: BTreeMap<String, String>,
    /// The state of scheduled backups, if a reachable node takes them.
    #[serde(skip_serializing_if = "Backups::is_empty")]
    pub backups: Backups,
    /// The stalls that no other problem explains, sorted by node and group.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stalls: Vec<Stall>,
    /// The milliseconds that a sync takes on each node with a slow disk.
    #[serde(skip)]
    pub slow_syncs_ms: BTreeMap<String, u64>,
    /// The bytes per second of each slow link, by its sender and its receiver.
    #[serde(skip)]
    pub slow_links: BTreeMap<(String, String), u64>,
    /// The nodes that have recently yielded a group, because its writes timed out.
    #[serde(skip)]
    pub resigned: BTreeSet<String>,
}

/// A node of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeHealth {
    /// The node's name.
    pub name: String,
    /// The node's id, or 0 before it has one.
    pub node_id: u64,
    /// The node's membership state, if an overview reports it.
    pub state: Option<NodeState>,
    /// The zone that the cluster has recorded for the node, if any.
    pub zone: Option<String>,
    /// The node's `node.zone`, if it was queried.
    #[serde(skip)]
    pub configured_zone: Option<String>,
    /// The release that the node runs. `None` if it was not queried.
    pub release: Option<String>,
    /// Whether the node accepts requests. `None` if it was not queried.
    pub ready: Option<bool>,
    /// Why the node is not ready.
    pub reason: Option<String>,
    /// Whether the node responded, or another node that responded can reach it.
    pub reachable: bool,
    /// The other responding nodes that cannot reach this one.
    pub unreachable_from: Vec<String>,
    /// The node's used and free disk space, if it was queried.
    pub storage: Option<StorageStatus>,
    /// Whether `node.controller` is set, so that the node holds no data group.
    pub controller: bool,
    /// The round trip and clock offset to each peer, if the node was queried.
    pub peers: BTreeMap<String, PeerLatency>,
    /// The collection that each etcd listener serves, by port, if the node was queried.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, String>"))]
    pub etcd_ports: BTreeMap<u16, String>,
    /// The lookup or TLS error that keeps another node from connecting to this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dial_error: Option<String>,
    /// The node's certificates that have expired, or do so within 14 days.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub expiring_certificates: Vec<ExpiringCertificate>,
}

/// A Raft group of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct GroupHealth {
    /// The group's id. 0 is the meta group.
    pub gid: u32,
    /// Whether the group is forming, active or being removed.
    pub state: GroupState,
    /// Whether the group takes only the shards that are pinned to it.
    pub dedicated: bool,
    /// The name of the leader, if known.
    pub leader: Option<String>,
    /// The current term. `None` if no node with a replica was queried.
    pub term: Option<u64>,
    /// The highest commit index in any response.
    pub committed: Option<u64>,
    /// The applied index in the most authoritative response.
    pub applied: Option<u64>,
    /// The number of shards that the group owns.
    pub shards: usize,
    /// The size of the leader's state, or the largest size if the leader was not queried.
    pub state_bytes: Option<u64>,
    /// The leader's newest snapshot, or the newest of any node if the leader was not queried.
    pub snapshot: Option<SnapshotStatus>,
    /// The replicas, sorted by node name.
    pub replicas: Vec<ReplicaHealth>,
    /// How many more voters may fail before the majority is lost. `None` if it is lost already.
    pub spare: Option<usize>,
    /// The highest number of recent leader changes that any node has seen.
    pub recent_elections: u32,
    /// How long ago the replicas were last found equal, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub equal_age_ms: Option<u64>,
    /// How the replicas differ, if they do.
    #[serde(skip)]
    pub difference: Option<String>,
}

/// A replica of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReplicaHealth {
    /// The name of the replica's node.
    pub node: String,
    /// The replica's Raft state, such as leader or follower.
    pub state: ReplicaState,
    /// Whether the replica is a voter, and if not, why.
    pub role: Role,
    /// Whether the replica participates in the group. A node that was queried reports that itself.
    /// Any other node counts as up if a participating node can reach it.
    pub up: bool,
    /// The last index known to be applied on the replica, or replicated to it.
    pub applied: Option<u64>,
    /// The number of committed entries that the replica is not known to have.
    pub lag: Option<u64>,
}

impl Report {
    /// Merges the responses. The report covers only the cluster that most responses belong to.
    /// Removed nodes and nodes of other clusters appear only in the list of endpoints.
    pub fn from_responses(responses: Vec<EndpointResponse>) -> Self {
        let mut report = Self::from_statuses(&responses);
        report.add_stalls(&responses);
        report.add_placement(&responses);
        report.add_upgrade(&responses);
        report.add_divergence(&responses);
        report.add_configuration(&responses);
        report.add_diagnostics(responses.into_iter().map(|response| response.diagnostics));
        report
    }

    fn from_statuses(seen: &[EndpointResponse]) -> Self {
        let cluster_id = cluster_of_most(seen);
        let ours =
            |status: &&Status| status.cluster_id.is_empty() || status.cluster_id == cluster_id;
        let all = || seen.iter().filter_map(|seen| seen.status.as_ref().ok()).filter(ours);

        let overviews = all().filter_map(|status| status.cluster.as_ref());
        let newest = overviews.max_by_key(|overview| cluster::freshness(overview));
        let unknown = Overview::default();
        let overview = newest.unwrap_or(&unknown);

        let is_gone = |status: &Status| ours(&status) && has_ended(overview, status.node_id);
        // Deduplicate by name: several endpoints, such as a proxy, may lead to one node.
        let statuses: BTreeMap<&str, &Status> =
            all().filter(|status| !is_gone(status)).map(|status| (&*status.node, status)).collect();
        let statuses: Vec<_> = statuses.into_values().collect();
        let endpoints = seen.iter().map(|seen| endpoint(seen, is_gone)).collect();
        if statuses.is_empty() {
            return Self { cluster_id, endpoints, ..Self::default() };
        }

        let nodes = nodes(&statuses, overview);
        Self {
            cluster_id,
            endpoints,
            groups: groups(&statuses, &nodes, overview),
            nodes,
            cluster_version: overview.level,
            steps: overview.steps.clone(),
            transfers: overview.transfers.clone(),
            warnings: overview.warnings.clone(),
            auth_warnings: auth_warnings(&statuses),
            ..Self::default()
        }
    }

    /// Whether an endpoint that did not respond could be a node that counts as up only because
    /// other nodes have not detected its failure yet.
    pub fn may_miss_a_failure(&self) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.silence.is_some())
            && self.nodes.iter().any(|node| node.reachable && node.ready.is_none())
    }

    /// The groups that can neither serve requests nor replace replicas until a voter returns.
    pub fn without_majority(&self) -> impl Iterator<Item = &GroupHealth> {
        self.groups.iter().filter(|group| group.spare.is_none())
    }

    /// The names of the unreachable nodes that vote in a group without a majority, sorted.
    pub fn to_bring_back(&self) -> Vec<String> {
        let down = self.nodes.iter().filter(|node| !node.reachable);
        down.filter(|node| self.needed_by(node).is_some()).map(|node| node.name.clone()).collect()
    }

    /// Returns a group without a majority in which the node votes.
    pub(super) fn needed_by(&self, node: &NodeHealth) -> Option<&GroupHealth> {
        self.without_majority().find(|group| group.voters().any(|voter| voter.node == node.name))
    }

    /// Whether any endpoint responded.
    pub fn has_responses(&self) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.node.is_some())
    }

    /// How many more node failures every group tolerates. `None` if a group has no majority.
    pub fn spare(&self) -> Option<usize> {
        self.groups.iter().map(|group| group.spare).min().flatten()
    }
}

impl GroupHealth {
    /// The replicas that count in majorities.
    pub fn voters(&self) -> impl Iterator<Item = &ReplicaHealth> {
        self.replicas.iter().filter(|replica| replica.role == Role::Voter)
    }

    /// Returns the number of voters that are up, and the total number of voters.
    pub fn voters_up(&self) -> (usize, usize) {
        (self.voters().filter(|replica| replica.up).count(), self.voters().count())
    }
}

/// Whether the node id was removed, or a newer id has taken over its name.
fn has_ended(overview: &Overview, node_id: u64) -> bool {
    let node = overview.nodes.iter().find(|node| node.node_id == node_id);
    overview.removed.iter().any(|removed| removed.node_id == node_id)
        || node.is_some_and(|node| overview.node(&node.name) != Some(node))
}

fn nodes(statuses: &[&Status], overview: &Overview) -> Vec<NodeHealth> {
    let have_groups = statuses.iter().any(|status| !status.groups.is_empty());
    let mut nodes: BTreeMap<&str, NodeHealth> = BTreeMap::new();
    for status in statuses {
        let own = nodes.entry(&status.node).or_default();
        own.node_id = own.node_id.max(status.node_id);
        own.ready = Some(status.ready);
        own.reason.clone_from(&status.reason);
        own.reachable = true;
        own.storage = status.storage;
        // A node that runs no group does not talk to its peers, so its view is ignored.
        let is_idle = have_groups && status.groups.is_empty();
        for other in
            status.nodes.iter().filter(|node| !is_idle && !has_ended(overview, node.node_id))
        {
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
        node.node_id = member.node_id;
        node.state = Some(member.state);
    }
    let named = nodes.into_iter().map(|(name, node)| NodeHealth { name: name.to_owned(), ..node });
    named.collect()
}

fn groups(statuses: &[&Status], nodes: &[NodeHealth], overview: &Overview) -> Vec<GroupHealth> {
    let mut views: BTreeMap<u32, Vec<View<'_>>> =
        overview.groups.iter().map(|group| (group.gid, Vec::new())).collect();
    for status in statuses {
        for group in &status.groups {
            // A node that lags may still run a group that has ended.
            if overview.groups.is_empty() || views.contains_key(&group.gid) {
                views.entry(group.gid).or_default().push(View { from: &status.node, group });
            }
        }
    }
    views.iter().map(|(gid, views)| merged(*gid, views, nodes, overview)).collect()
}

/// One node's view of a group.
#[derive(Clone, Copy)]
struct View<'a> {
    from: &'a str,
    group: &'a GroupStatus,
}

impl View<'_> {
    fn precedence(&self) -> (u64, bool, bool, u64) {
        let leader = self.group.leader.as_deref();
        let leads = leader == Some(self.from);
        (self.group.term, leader.is_some(), leads, self.group.committed)
    }
}

fn best<'a>(views: &[View<'a>]) -> Option<&'a GroupStatus> {
    views.iter().max_by_key(|view| view.precedence()).map(|view| view.group)
}

fn merged(gid: u32, views: &[View<'_>], nodes: &[NodeHealth], overview: &Overview) -> GroupHealth {
    let best = best(views);
    let listed = overview.groups.iter().find(|group| group.gid == gid);
    let leader =
        best.map(|group| &group.leader).or(listed.map(|group| &group.leader)).cloned().flatten();
    // Each replica reports its own sizes. Prefer the leader's.
    let at_leader = views.iter().find(|view| Some(view.from) == leader.as_deref());
    let preferred = || at_leader.map_or(views, std::slice::from_ref).iter().map(|view| view.group);
    // While shards move, the counts add up only if they all come from the same map.
    let mapped = listed.filter(|_| overview.config > 0 || best.is_none());

    let mut group = GroupHealth {
        gid,
        state: listed.map(|group| group.state).unwrap_or_default(),
        leader,
        term: best.map(|group| group.term),
        committed: views.iter().map(|view| view.group.committed).max(),
        applied: best.map(|group| group.applied),
        shards: mapped.map(|group| group.shards).or(best.map(|group| group.shards)).unwrap_or(0),
        state_bytes: preferred().filter_map(|group| group.state_bytes).max(),
        snapshot: preferred()
            .filter_map(|group| group.snapshot.as_ref())
            .max_by_key(|snapshot| snapshot.index)
            .cloned(),
        ..GroupHealth::default()
    };

    for node in &overview.nodes {
        let Some(held) = node.replicas.iter().find(|held| held.gid == gid) else { continue };
        group.replicas.push(if has_ended(overview, node.node_id) {
            ReplicaHealth { node: node.name.clone(), role: held.role, ..ReplicaHealth::default() }
        } else {
            replica(&group, &node.name, held.role, views, nodes)
        });
    }
    for held in best.filter(|_| listed.is_none()).iter().flat_map(|group| &group.replicas) {
        let role = if held.state == ReplicaState::Learner { Role::Learner } else { Role::Voter };
        group.replicas.push(replica(&group, &held.node, role, views, nodes));
    }
    group.replicas.sort_by(|a, b| a.node.cmp(&b.node));

    GroupHealth { spare: spare_voters(&group, nodes), ..group }
}

/// Describes the replica of `group` on the node with this name.
fn replica(
    group: &GroupHealth,
    name: &str,
    role: Role,
    views: &[View<'_>],
    nodes: &[NodeHealth],
) -> ReplicaHealth {
    let own = views.iter().find(|view| view.from == name).map(|view| view.group);
    // A wiped node's new id comes after its old one.
    let known: Option<&ReplicaStatus> = (own.into_iter().chain(best(views)))
        .find_map(|view| view.replicas.iter().rfind(|replica| replica.node == name));

    let node = nodes.iter().find(|node| node.name == name);
    let was_queried = node.is_some_and(|node| node.ready.is_some());
    // A queried node that does not report the group has no replica, as after a wipe. The exception
    // is a forming group, which the node may not know about yet.
    let is_there = own.is_some() || !was_queried || group.state == GroupState::Forming;
    let applied = known.and_then(|known| known.applied).filter(|_| is_there);
    // Entries that a node knows to be committed are in its log, even if they are not applied yet.
    let has = own.map(|view| view.committed).or(applied);

    let state = match (known, group.leader.as_deref()) {
        _ if role != Role::Voter => ReplicaState::Learner,
        (Some(known), _) => known.state,
        (None, Some(leader)) if leader == name => ReplicaState::Leader,
        (None, Some(_)) => ReplicaState::Follower,
        (None, None) => ReplicaState::Unknown,
    };
    ReplicaHealth {
        node: name.to_owned(),
        state,
        role,
        up: is_there && node.is_some_and(|node| node.reachable),
        applied,
        lag: has.zip(group.committed).map(|(has, committed)| committed.saturating_sub(has)),
    }
}
