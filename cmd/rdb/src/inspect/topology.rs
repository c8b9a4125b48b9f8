//! Shows the nodes and replicas that a data directory records, and describes topology changes.

use std::collections::BTreeSet;

use api::NodeId;
use api::cluster::Setting;
use api::topology::{Move, PlacementSetting, Topology, TopologyChange};
use serde::Serialize;
use serde_json::json;

use crate::inspect::directory::Directory;
use crate::inspect::table::{Findings, Table};

/// Adds the cluster version and settings, and one row per node, group and replica.
pub fn show(topology: &Topology, directory: &Directory, findings: &mut Findings) {
    let columns =
        &["version", "level", "replicas", "replace_after_ms", "leader_zone", "auto_groups"];
    let mut cluster = Table::new("topology", columns);
    cluster.add([
        topology.version.into(),
        topology.cluster_version.into(),
        topology.settings.replicas.into(),
        topology.settings.replace_after_ms.into(),
        json!(topology.leader_zone),
        topology.auto_groups.into(),
    ]);

    let mut nodes = Table::new("nodes", &["id", "name", "peer", "state", "incarnation", "zone"]);
    for (id, node) in &topology.nodes {
        nodes.add([
            id.0.into(),
            node.member.name.as_str().into(),
            node.member.peer.as_str().into(),
            json!(node.state),
            node.member.incarnation.to_string().into(),
            json!(node.zone),
        ]);
    }

    let mut groups = Table::new("groups", &["group", "life", "size", "dedicated"]);
    let columns = &["group", "node", "phase", "stay", "votes", "shall_vote"];
    let mut replicas = Table::new("replicas", columns);
    for (gid, placement) in topology.groups.iter().filter(|(gid, _)| directory.selects(**gid)) {
        groups.add([
            gid.0.into(),
            json!(placement.state),
            placement.size.into(),
            placement.dedicated.into(),
        ]);
        for (id, replica) in &placement.replicas {
            replicas.add([
                gid.0.into(),
                id.0.into(),
                json!(replica.phase),
                replica.id.into(),
                placement.settled_voters.contains(id).into(),
                placement.voters.contains(id).into(),
            ]);
        }
    }

    [cluster, nodes, groups, replicas].into_iter().for_each(|table| findings.add(table));
}

/// Describes a topology change in the meta group's log.
pub fn describe(change: &TopologyChange) -> String {
    match change {
        TopologyChange::RaiseTo(version) => format!("raise the cluster version to {version}"),
        TopologyChange::Set(settings) => {
            format!("set {}", settings.iter().map(setting).collect::<Vec<_>>().join(" "))
        }
        TopologyChange::Configure { settings, placement } => {
            let all = settings.iter().map(setting).chain(placement.iter().map(placement_setting));
            format!("set {}", all.collect::<Vec<_>>().join(" "))
        }
        TopologyChange::Zone { node, zone } => format!("set node {node} zone={}", word(zone)),
        TopologyChange::Register { member, replaces } => {
            let old = replaces.map(|old| format!(" in place of node {old}")).unwrap_or_default();
            format!("register {} at {}{old}", member.name, member.peer)
        }
        TopologyChange::Mark { node, state } => format!("mark node {node} as {}", word(state)),
        TopologyChange::Shrink(node) => {
            format!("mark node {node} as draining, even if fewer than three voters remain")
        }
        TopologyChange::Control { node, controller } => {
            format!("set node {node} controller={controller}")
        }
        TopologyChange::Place(Move { group, version, voters, add, drop }) => {
            let parts = [ids("voters", voters), ids("add", add), ids("drop", drop)].concat();
            format!("place group {group} after version {version}{parts}")
        }
        TopologyChange::Settled { group, version } => {
            format!("group {group} settled at version {version}")
        }
        TopologyChange::Advance { group, node, id, to } => {
            let phase = to.map_or_else(|| "deleted".to_owned(), word);
            format!("replica of group {group} on node {node} (replica id {id}): {phase}")
        }
    }
}

fn setting(setting: &Setting) -> String {
    match setting {
        Setting::Replicas(replicas) => format!("replicas={replicas}"),
        Setting::ReplaceAfterMs(Some(ms)) => format!("replace_after={ms}ms"),
        Setting::ReplaceAfterMs(None) => "replace_after=never".to_owned(),
    }
}

fn placement_setting(setting: &PlacementSetting) -> String {
    match setting {
        PlacementSetting::LeaderZone(zone) => format!("leader_zone={}", word(zone)),
        PlacementSetting::AutoGroups(is_on) => format!("auto_groups={is_on}"),
    }
}

/// Formats the nodes as `, LABEL 1,2,3`. Returns an empty string if there are none.
pub(super) fn ids(label: &str, nodes: &BTreeSet<NodeId>) -> String {
    let ids: Vec<_> = nodes.iter().map(ToString::to_string).collect();
    if ids.is_empty() { String::new() } else { format!(", {label} {}", ids.join(",")) }
}

fn word(variant: impl Serialize) -> String {
    json!(variant).as_str().unwrap_or_default().to_owned()
}
