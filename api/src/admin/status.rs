//! One node's view of the cluster, which is the JSON of `/v1/status`.
//!
//! Nodes write it, and clients and tools read it. A later release may add fields, and a reader
//! ignores those that it does not know.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::NodeId;
use crate::cluster::{OpenUpgrade, Overview, PlacementStatus};
use crate::quota::QuotaUsage;
use crate::schedule::NodeBackups;
use crate::stall::Stall;

/// One node's view of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Status {
    /// The cluster's id. It is empty until the node belongs to a cluster.
    pub cluster_id: String,
    /// The name of the responding node.
    pub node: String,
    /// The node's id, or 0 until it has one.
    pub node_id: u64,
    /// Whether the node serves requests.
    pub ready: bool,
    /// Why the node is not ready, if it is not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The node's disk usage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<StorageStatus>,
    /// All nodes.
    pub nodes: Vec<NodeStatus>,
    /// All groups with a replica on this node.
    pub groups: Vec<GroupStatus>,
    /// The overview of the whole cluster. It is absent until the node belongs to a cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Overview>,
    /// The state of access control on the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "AuthStatus", !skip_serializing_if))]
    pub auth: Option<AuthStatus>,
}

/// The edits of a node's configuration file that the node does not use yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct ConfigEdits {
    /// The changed settings that a restart would apply.
    pub needs_restart: BTreeSet<String>,
    /// Whether the file cannot be read or parsed, so that a restart would fail.
    pub is_invalid: bool,
}

impl ConfigEdits {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The fields of `/v1/status` that [`Status`] lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct Diagnostics {
    /// The release that the node runs, such as `0.7.0`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// Whether the node was compiled without optimization, and so serves several times more slowly.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unoptimized: bool,
    /// The upgrade that can still be undone, if any. The time on the meta group's leader counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_upgrade: Option<OpenUpgrade>,
    /// The nodes that the cluster rejects, because their release does not support its version.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub obsolete_nodes: BTreeSet<String>,
    /// The measurements of each reachable peer, by its name.
    pub peers: BTreeMap<String, PeerLatency>,
    /// The number of leader changes that the node saw in the last two minutes, by group id, for
    /// each group with a replica on this node.
    #[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, u32>"))]
    pub recent_elections: BTreeMap<u32, u32>,
    /// The names of the nodes that hold no data group, because they have `node.controller` set.
    pub controllers: BTreeSet<String>,
    /// The collections whose size limit leaves them less than ten minutes of history, as far as
    /// the groups that this node leads show.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub short_histories: BTreeSet<String>,
    /// The collections whose history was trimmed early in the last minute, because a disk or a map
    /// is low on space, as far as the groups that this node leads show.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub low_space_histories: BTreeSet<String>,
    /// The groups whose only voter is this node, and that its snapshots and log cannot rebuild.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub single_copies: BTreeSet<u32>,
    /// The groups whose leader sends this node more than its disk has space for.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub waiting_for_space: BTreeSet<u32>,
    /// The leases that had to wait for disk space to expire in the last minute, as `COLLECTION/ID`,
    /// as far as the groups that this node leads show.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub waiting_leases: BTreeSet<String>,
    /// The usage of each collection that has a quota, by name, as the node last measured it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub quotas: BTreeMap<String, QuotaUsage>,
    /// The collection that each of the node's etcd listeners serves, by port.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, String>"))]
    pub etcd_ports: BTreeMap<u16, String>,
    /// The collections that some node serves through etcd's API, but that are hashed.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub hashed_etcd_stores: BTreeSet<String>,
    /// The ports of the node's etcd listeners that serve plaintext beyond loopback.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub etcd_plaintext_ports: BTreeSet<u16>,
    /// Whether a proxy that serves etcd's API in plaintext contacted the node in the last minute.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub etcd_plaintext_proxy: bool,
    /// Why the node cannot connect to a peer, by its name, if the cause is DNS, a timeout or TLS.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub dial_errors: BTreeMap<String, String>,
    /// The cluster id of each node of another cluster that this node is in contact with, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub foreign_nodes: BTreeMap<String, String>,
    /// The node's scheduled backups, if it has `backup.to`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backups: Option<NodeBackups>,
    /// Whether the node has `backup.recipients`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub encrypts_backups: bool,
    /// The cluster's zones and dedicated groups.
    pub placement: PlacementStatus,
    /// The node's seeds that name a removed node.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub removed_seeds: BTreeSet<String>,
    /// How the node's configuration file has changed since its start.
    #[serde(skip_serializing_if = "ConfigEdits::is_empty")]
    pub config_edits: ConfigEdits,
    /// The node's `node.zone`, whether or not the cluster has recorded it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The node ids of the effective voters, by group id, for each group with a ready replica on
    /// this node. A joint membership has two sets.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, Vec<BTreeSet<u64>>>"))]
    pub voters: BTreeMap<u32, Vec<BTreeSet<NodeId>>>,
    /// The stalls of this node, and those that its peers have reported to it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stalls: Vec<Stall>,
    /// How long a sync of the node's log takes, if all recent ones took 250 ms or more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_sync_ms: Option<u64>,
    /// The bytes per second of each link to this node that was saturated and slow in the last ten
    /// minutes, by the name of the sender.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub slow_links: BTreeMap<String, u64>,
    /// Whether the node avoids leading, because its writes timed out.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_resigned: bool,
    /// The damage that the node has found in the last 24 hours, and any that it still repairs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub repairs: Vec<Repair>,
    /// How each replica on this node compares with the group's voters, by group id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, Comparison>"))]
    pub comparisons: BTreeMap<u32, Comparison>,
    /// The folders in which the node keeps acknowledged writes that their group may have lost.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub lost_writes: BTreeSet<String>,
    /// The certificates in use that have expired, or do so within 14 days.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub expiring_certificates: Vec<ExpiringCertificate>,
}

impl Diagnostics {
    /// Whether a replica on the node differs from a voter of its group.
    pub fn replicas_differ(&self) -> bool {
        self.comparisons.values().any(|comparison| comparison.difference.is_some())
    }
}

/// The earliest expiry in a certificate chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ExpiringCertificate {
    /// What the chain is used for: `https`, `peer` or `proxy`.
    pub role: String,
    /// Whether a CA in the chain expires, and not only its leaf.
    pub ca: bool,
    /// When it expires, in milliseconds since 1970.
    pub expires_ms: u64,
    /// Whether that time has passed on the node's clock.
    pub expired: bool,
}

/// Damage that a node has found in its files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Repair {
    /// What was damaged, such as `the state of group 1`.
    pub part: String,
    /// The check that failed.
    pub cause: String,
    /// When the node found it, in milliseconds since 1970.
    pub found_ms: u64,
    /// Whether the node has recovered from it.
    pub finished: bool,
}

/// The result of comparing a replica with the other voters of its group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct Comparison {
    /// How long ago the replica was last equal to all voters that responded, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub equal_age_ms: Option<u64>,
    /// The nodes and the parts of the state that differ, if any do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub difference: Option<String>,
}

/// The period that [`Diagnostics::recent_elections`] covers.
pub const ELECTIONS_WINDOW: Duration = Duration::from_secs(120);

/// A peer's distance and clock, as measured by the responding node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PeerLatency {
    /// The shortest round trip of the last few seconds, in microseconds.
    pub round_trip_us: u64,
    /// The peer's clock minus the responding node's. It is accurate to half the round trip.
    pub clock_offset_ms: i64,
}

impl PeerLatency {
    /// Creates a measurement.
    pub fn new(round_trip: Duration, clock_offset_ms: i64) -> Self {
        let round_trip_us = u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX);
        Self { round_trip_us, clock_offset_ms }
    }

    /// Returns the round trip time.
    pub const fn round_trip(&self) -> Duration {
        Duration::from_micros(self.round_trip_us)
    }
}

/// The state of access control on the responding node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AuthStatus {
    /// Whether auth is enabled.
    pub enabled: bool,
    /// Whether the node listens beyond loopback, and gives everyone full access.
    pub open: bool,
    /// Whether the node's roles and tokens may be outdated, because it has had no contact with a
    /// majority of the meta group for a while.
    pub may_be_old: bool,
    /// Whom the node serves while auth is disabled. It is absent once auth is enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before_auth: Option<BeforeAuth>,
}

/// Whom a node serves while auth is disabled. Probes and monitoring are open in any case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum BeforeAuth {
    /// Only the operator's certificate, because `node.require_auth` is set.
    Operator,
    /// Clients on loopback, and those with a certificate.
    #[default]
    Trusted,
    /// Every client, because `node.open_access` is set.
    Everyone,
}

impl AuthStatus {
    /// Returns warnings for the operator, phrased to follow the node's name.
    pub fn warnings(self) -> impl Iterator<Item = &'static str> {
        let open = if self.enabled {
            "the client port is open to everybody beyond loopback; \
             `rdbctl auth role put anonymous --allow none` closes it"
        } else {
            "node.open_access opens the client port to everybody beyond loopback; \
             `rdbctl auth enable --closed` closes it"
        };
        let old = "roles and tokens may be outdated, so stale reads are rejected until the node \
                   reaches a majority of the meta group";
        self.open.then_some(open).into_iter().chain(self.may_be_old.then_some(old))
    }
}

/// Part of the reason why a node is not ready, if it lacks the space to replicate.
pub const BELOW_FLOOR: &str = "below storage.disk_floor";

/// The disk usage of the responding node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StorageStatus {
    /// The size of the log, which all groups share. It is absent until it has been measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_bytes: Option<u64>,
    /// The free disk space.
    pub free_bytes: u64,
    /// The free space below which writes are rejected.
    pub reserve_bytes: u64,
}

/// One node, as the responding node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NodeStatus {
    /// The node's name.
    pub name: String,
    /// The node's id, or 0 until it has one.
    pub node_id: u64,
    /// Whether the node has responded recently.
    pub reachable: bool,
}

/// One group, as the responding node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct GroupStatus {
    /// The group's id. 0 is the meta group.
    pub gid: u32,
    /// The name of the group's leader, if known.
    pub leader: Option<String>,
    /// The current term.
    pub term: u64,
    /// The last index that this node knows to be committed.
    pub committed: u64,
    /// The last index that this node has applied.
    pub applied: u64,
    /// The number of shards that the group owns.
    pub shards: usize,
    /// The size of the group's state on this node. It is absent until it has been measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_bytes: Option<u64>,
    /// The group's newest snapshot on this node, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<SnapshotStatus>,
    /// The group's replicas.
    pub replicas: Vec<ReplicaStatus>,
}

/// A snapshot of a group, on the disk of the responding node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SnapshotStatus {
    /// The last log index that the snapshot includes.
    pub index: u64,
    /// The snapshot's compressed size.
    pub bytes: u64,
    /// The file's name in the group's state directory: `state_<sha256>.gz`.
    pub file: String,
}

/// One replica of a group, as the responding node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReplicaStatus {
    /// The node's name.
    pub node: String,
    /// The last applied index or, for another node, the last index known to be replicated there.
    /// `None` if the responding node cannot know it.
    pub applied: Option<u64>,
    /// The replica's Raft role.
    pub state: ReplicaState,
}

/// The Raft role of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum ReplicaState {
    /// The replica leads the group.
    Leader,
    /// The replica follows a leader.
    Follower,
    /// The replica is campaigning for votes.
    Candidate,
    /// The replica receives the log, but has no vote.
    Learner,
    /// The responding node does not know the role.
    #[default]
    #[serde(other)]
    Unknown,
}

impl fmt::Display for ReplicaState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Learner => "learner",
            Self::Unknown => "unknown",
        })
    }
}

impl Status {
    /// Returns the group with this id, if this node has a replica of it.
    pub fn group(&self, gid: u32) -> Option<&GroupStatus> {
        self.groups.iter().find(|group| group.gid == gid)
    }

    /// Returns the name of a group's leader, if the node knows it.
    pub fn leader(&self, gid: u32) -> Option<&str> {
        self.group(gid)?.leader.as_deref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The JSON in docs/reference/admin-api.md, field for field.
    #[test]
    fn the_json_is_the_documented_one_and_is_read_back() {
        let status = Status {
            auth: None,
            cluster_id: "c1".to_owned(),
            node: "a".to_owned(),
            node_id: 3,
            ready: false,
            reason: Some("waiting".to_owned()),
            cluster: None,
            storage: Some(StorageStatus { log_bytes: Some(70), free_bytes: 80, reserve_bytes: 90 }),
            nodes: vec![NodeStatus { name: "b".to_owned(), node_id: 4, reachable: true }],
            groups: vec![GroupStatus {
                gid: 1,
                leader: Some("b".to_owned()),
                term: 2,
                committed: 9,
                applied: 8,
                shards: 512,
                state_bytes: Some(60),
                snapshot: Some(SnapshotStatus {
                    index: 6,
                    bytes: 50,
                    file: "state_x.gz".to_owned(),
                }),
                replicas: vec![ReplicaStatus {
                    node: "b".to_owned(),
                    applied: Some(7),
                    state: ReplicaState::Leader,
                }],
            }],
        };
        let text = concat!(
            r#"{"cluster_id":"c1","node":"a","node_id":3,"ready":false,"reason":"waiting","#,
            r#""storage":{"log_bytes":70,"free_bytes":80,"reserve_bytes":90},"#,
            r#""nodes":[{"name":"b","node_id":4,"reachable":true}],"#,
            r#""groups":[{"gid":1,"leader":"b","term":2,"committed":9,"applied":8,"shards":512,"#,
            r#""state_bytes":60,"snapshot":{"index":6,"bytes":50,"file":"state_x.gz"},"#,
            r#""replicas":[{"node":"b","applied":7,"state":"leader"}]}]}"#,
        );
        assert_eq!(serde_json::to_string(&status).unwrap(), text);
        assert_eq!(serde_json::from_str::<Status>(text).unwrap(), status);
    }

    #[test]
    fn status_of_an_older_node_round_trips_without_the_newer_fields() {
        let group = concat!(
            r#"{"gid":1,"leader":null,"term":2,"committed":9,"applied":8,"shards":512,"#,
            r#""replicas":[]}"#,
        );
        let read: GroupStatus = serde_json::from_str(group).unwrap();
        assert_eq!((read.state_bytes, &read.snapshot), (None, &None));
        assert_eq!(serde_json::to_string(&read).unwrap(), group);
    }

    #[test]
    fn status_with_unknown_fields_and_states_is_parsed() {
        let state = r#"{"node":"b","applied":null,"state":"retired","weight":5}"#;
        let replica: ReplicaStatus = serde_json::from_str(state).unwrap();
        assert_eq!(replica.state, ReplicaState::Unknown);
    }
}
