//! Finds the problems in a status report, each with a hint about what to do.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use super::report::{GroupHealth, NodeHealth, ReplicaHealth, Report};
use super::{certificates, divergence, placement, stalls, upgrade};
use crate::auth::audit::time_text;
use crate::cluster::{GroupState, NodeState, Role, Warning, WarningCode};
use crate::majority;
use crate::schedule::Backups;
use crate::size::approximate;
use crate::status::ELECTIONS_WINDOW;

/// The largest lag that is not a problem. It may only mean that nodes responded at different times.
pub const LAG_ENTRIES_MAX: u64 = 1_000;

/// The largest apply backlog that is not a problem. A replica applies entries in batches, so it
/// always has some under load. The alert rule has the same limit.
pub const UNAPPLIED_ENTRIES_MAX: u64 = 10_000;

/// A start, a rolling restart of five nodes and the rebalancing after it stay within this many
/// leader changes.
pub const RECENT_ELECTIONS_MAX: u32 = 7;

/// Synchronized clocks differ by far less.
const CLOCK_OFFSET_MAX_MS: u64 = 1_000;

/// The hint for a cluster without a data group.
pub const ADD_A_GROUP: &str = "create a group with `rdbctl group add`; it starts empty";

/// The hint for shards that do not finish moving.
pub const SEE_MOVES: &str = "`rdbctl moves` shows what the shards are waiting for";

const CHECK_THE_NETWORK: &str = "check the network between the nodes, and their certificates";

const ADD_A_NODE: &str = "`rdbctl node --help` explains how to add a node";

/// A problem of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterProblem {
    /// What is wrong.
    pub what: String,
    /// What the operator should do.
    pub hint: String,
}

impl ClusterProblem {
    pub(super) fn new(what: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { what: what.into(), hint: hint.into() }
    }
}

/// Returns all problems, the most severe first.
pub fn problems(report: &Report) -> Vec<ClusterProblem> {
    let mut problems = Vec::new();
    cluster(report, &mut problems);
    problems.extend(divergence::problems(report));
    for group in &report.groups {
        leadership(group, report, &mut problems);
    }
    problems.extend(report.warnings.iter().filter_map(from_warning));
    problems.extend(report.hashed_etcd_stores.iter().map(|name| hashed_etcd_store(name)));
    etcd_ports(report, &mut problems);
    problems.extend(stalls::problems(report));
    problems.extend(certificates::problems(report));
    nodes(report, &mut problems);
    problems.extend(placement::problems(report));
    for group in &report.groups {
        problems.extend(frequent_elections(group));
        lag(group, &mut problems);
    }
    problems.extend(backup_problems(&report.backups));
    clocks(report, &mut problems);
    endpoints(report, &mut problems);
    problems
}

/// Returns the destinations that are overdue, and the attempts that failed.
pub fn backup_problems(backups: &Backups) -> Vec<ClusterProblem> {
    let mut problems = Vec::new();
    if backups.replicas_differ {
        problems.push(ClusterProblem::new(
            "replicas differ, so new backups may have wrong rows, and none is deleted".to_owned(),
            "`rdbctl status` names the replicas, and says what to do",
        ));
    }

    for node in backups.destinations().into_iter().filter(|node| node.overdue) {
        let newest = match &node.last {
            Some(last) => format!("the newest is from {}", time_text(last.taken_ms)),
            None => "none is known".to_owned(),
        };
        let hint = match backups.nodes.iter().find(|node| node.running && node.error.is_none()) {
            Some(slow) => format!(
                "{} is still taking one; check the speed of its destination, or raise backup.every",
                slow.name
            ),
            None => "fix the other problems; a backup needs its destination, and a majority in \
                     every group"
                .to_owned(),
        };
        let what = format!("the backup to {} is overdue: {newest}", node.to);
        problems.push(ClusterProblem::new(what, hint));
    }

    for node in &backups.nodes {
        if let Some(error) = &node.error {
            let hint = if node.lacks_space {
                "point backup.to at another disk or at S3, lower backup.keep_last and keep_daily, \
                 or delete old backups"
            } else {
                "check the destination and the node's [backup] settings; the node tries again by \
                 itself"
            };
            let what = format!("scheduled backup on {}: {error}", node.name);
            problems.push(ClusterProblem::new(what, hint));
        }
        if !node.conflicts.is_empty() {
            problems.push(ClusterProblem::new(
                format!(
                    "{} disagrees with other nodes on the backups in {}: {}",
                    node.name,
                    node.to,
                    node.conflicts.join("; "),
                ),
                "give these nodes the same [backup] settings; if one no longer uses the \
                 destination, delete its file CLUSTER_ID/.policy-NODE there",
            ));
        }
    }
    problems.extend(continuous_backup_problem(backups));
    problems
}

fn continuous_backup_problem(backups: &Backups) -> Option<ClusterProblem> {
    let latest = backups.continuous()?;
    let errors = backups.nodes.iter().filter_map(|node| {
        Some(format!("; {}: {}", node.name, node.continuous.as_ref()?.error.as_ref()?))
    });
    let cause = errors.take(1).collect::<String>();

    let state = match latest.recovery_point_ms {
        _ if !latest.behind && cause.is_empty() => return None,
        Some(time_ms) => format!("lacks the writes since {}", time_text(time_ms)),
        None => "has no recovery point".to_owned(),
    };
    Some(ClusterProblem::new(
        format!("the continuous backup {state}{cause}"),
        "it needs its destination, a majority in every group, a node with free disk space, and a \
         finished upgrade; the nodes keep trying",
    ))
}

/// Converts a node's warning into a problem, if it is one. A rolling upgrade is not a problem, and
/// a lost majority is determined from all responses together instead.
pub(super) fn from_warning(warning: &Warning) -> Option<ClusterProblem> {
    let hint = match warning.code {
        WarningCode::NoSpare | WarningCode::SingleVoter => ADD_A_NODE,
        WarningCode::NoGroups => ADD_A_GROUP,
        WarningCode::MovesFail => SEE_MOVES,
        _ => return None,
    };
    Some(ClusterProblem::new(&warning.message, hint))
}

fn cluster(report: &Report, problems: &mut Vec<ClusterProblem>) {
    if report.has_responses() && report.cluster_id.is_empty() {
        problems.push(ClusterProblem::new(
            "none of the responding nodes is part of a cluster yet",
            "the cluster bootstraps once all initial members are running and can reach each other",
        ));
    }
    for (name, cluster_id) in &report.foreign_nodes {
        problems.push(ClusterProblem::new(
            format!(
                "two clusters share node names or seeds: {name} belongs to cluster {cluster_id}"
            ),
            "stop the nodes of the unwanted cluster, keep their data directories elsewhere, and \
             start them with the other nodes in peer.seeds; if both are wanted, correct peer.seeds",
        ));
    }
    for endpoint in &report.endpoints {
        if endpoint.node.as_ref().is_some_and(|name| report.foreign_nodes.contains_key(name)) {
            continue;
        }
        if !endpoint.cluster_id.is_empty() && endpoint.cluster_id != report.cluster_id {
            problems.push(ClusterProblem::new(
                format!("{} belongs to another cluster: {}", endpoint.address, endpoint.cluster_id),
                "fix --endpoints: all endpoints must belong to the same cluster",
            ));
        }
    }
}

fn leadership(group: &GroupHealth, report: &Report, problems: &mut Vec<ClusterProblem>) {
    let gid = group.gid;
    let (up, of) = group.voters_up();
    match (&group.leader, group.spare) {
        (_, None) if up >= majority::size(of) => problems.push(ClusterProblem::new(
            format!("group {gid} has no majority: {up} of {of} replicas are up, but partitioned"),
            CHECK_THE_NETWORK,
        )),
        (_, None) => problems.push(ClusterProblem::new(
            format!("group {gid} has no majority: {up} of {of} replicas are up"),
            bring_back(group, report),
        )),
        (None, Some(_)) if group.state == GroupState::Forming => {}
        (None, Some(_)) => problems.push(ClusterProblem::new(
            format!("group {gid} has no leader, though {up} of {of} replicas are up"),
            "an election takes about a second; if this persists, check the nodes' logs",
        )),
        (Some(_), Some(0)) if up > majority::size(of) => problems.push(ClusterProblem::new(
            format!("group {gid} is partitioned, and one more failure may cost it its majority"),
            CHECK_THE_NETWORK,
        )),
        (Some(_), Some(0)) if of > 1 => problems.push(ClusterProblem::new(
            format!("group {gid} loses its majority if one of its {up} live replicas fails"),
            if up == of { ADD_A_NODE.to_owned() } else { bring_back(group, report) },
        )),
        (Some(_), Some(_)) => {}
    }
}

/// Returns a hint about what to do for the voters that are down.
fn bring_back(group: &GroupHealth, report: &Report) -> String {
    // Without a majority, a group cannot replace any replica.
    let is_lost = group.spare.is_none();
    let mut hints: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for replica in group.voters().filter(|replica| !replica.up) {
        let hint = match report.nodes.iter().find(|node| node.name == replica.node) {
            _ if report.foreign_nodes.contains_key(&replica.node) => "running in another cluster",
            _ if report.obsolete_nodes.contains(&replica.node) => "upgrade these nodes",
            // A wiped node runs again under a new id.
            Some(NodeHealth { state: Some(NodeState::Joining), reachable: true, .. })
                if is_lost =>
            {
                "data lost (if the other nodes lost theirs too, see `rdb recover --help`)"
            }
            Some(NodeHealth { state: Some(NodeState::Joining), reachable: true, .. })
            | Some(NodeHealth { state: Some(NodeState::Leaving), .. })
                if !is_lost =>
            {
                "replicas being replaced"
            }
            Some(NodeHealth { reachable: true, .. }) => "running but not participating (see below)",
            _ => "start these nodes",
        };
        hints.entry(hint).or_default().push(&replica.node);
    }
    let hints = hints.iter().rev().map(|(hint, names)| format!("{hint}: {}", names.join(", ")));
    hints.collect::<Vec<_>>().join("; ")
}

fn hashed_etcd_store(name: &str) -> ClusterProblem {
    ClusterProblem::new(
        format!("etcd's API cannot serve the collection {name:?}, because it is hashed"),
        "save its rows with `rdbctl export`, drop it with `rdbctl collections drop`, and load \
         them again with `rdbctl import --layout ordered`",
    )
}

/// Finds the ports on which an etcd client would see different keys, depending on the node.
fn etcd_ports(report: &Report, problems: &mut Vec<ClusterProblem>) {
    let mut ports: BTreeMap<u16, BTreeMap<&str, Vec<&str>>> = BTreeMap::new();
    for node in &report.nodes {
        for (port, collection) in &node.etcd_ports {
            ports.entry(*port).or_default().entry(collection).or_default().push(&node.name);
        }
    }
    for (port, stores) in ports.iter().filter(|(_, stores)| stores.len() > 1) {
        let stores = stores.iter().map(|(name, nodes)| format!("{name:?} on {}", nodes.join(", ")));
        let stores = stores.collect::<Vec<_>>().join("; ");
        problems.push(ClusterProblem::new(
            format!("etcd port {port} serves different collections: {stores}"),
            "give the port the same collection in etcd.listen on every node, and restart the \
             nodes that you change",
        ));
    }
}

fn nodes(report: &Report, problems: &mut Vec<ClusterProblem>) {
    for node in &report.nodes {
        let name = &node.name;
        if !node.reachable && report.foreign_nodes.contains_key(name) {
            continue;
        }
        // The other problems of such a node are only symptoms.
        if let Some(problem) = upgrade::obsolete_node(report, name) {
            problems.push(problem);
            continue;
        }

        if let Some(GroupHealth { gid, .. }) = report.needed_by(node).filter(|_| !node.reachable) {
            problems.push(ClusterProblem::new(
                format!("{name} is not reachable"),
                format!("keep its disk and start it again: group {gid} needs its data"),
            ));
        } else if node.state == Some(NodeState::Leaving) {
            // A node that is being removed does not have to be reachable.
            continue;
        } else if !node.reachable {
            let remove =
                format!("read its log and start it, or `rdbctl node remove {name}` if it is lost");
            let (what, hint) = match node.state {
                Some(NodeState::Dead) => ("not reachable and considered dead", &*remove),
                Some(NodeState::Drained) => ("not reachable", &*remove),
                _ => ("not reachable", "check that its process is running, and read its log"),
            };
            problems.push(ClusterProblem::new(format!("{name} is {what}"), hint));
        } else if !node.unreachable_from.is_empty() && !is_idle(node, report) {
            let from = node.unreachable_from.join(", ");
            problems.push(ClusterProblem::new(
                format!("{name} is up, but not reachable from {from}"),
                "check the network between these nodes, and their certificates",
            ));
        }

        if let Some(error) = &node.dial_error {
            problems.push(ClusterProblem::new(
                format!("connections to {name} fail: {error}"),
                "check its address in peer.seeds, its DNS record and its certificate",
            ));
        }
        if node.ready == Some(false) {
            let reason = node.reason.as_deref().unwrap_or("no reason given");
            problems.push(ClusterProblem::new(
                format!("{name} is not ready: {reason}"),
                "GET /readyz?verbose on that node lists its checks",
            ));
        }
        problems.extend(low_disk_space(node).or_else(|| rejected_entries(node, report)));
    }
}

/// Whether the node runs none of the replicas that it should have. Its peers then do not reach it,
/// but the network is not at fault.
fn is_idle(node: &NodeHealth, report: &Report) -> bool {
    let replicas = report.groups.iter().flat_map(|group| &group.replicas);
    let mut own = replicas.filter(|replica| replica.node == node.name).peekable();
    // If all nodes wait for space, none reports the replicas.
    let has_replicas = own.peek().is_some() || low_disk_space(node).is_some();
    has_replicas && own.all(|replica| !replica.up)
}

fn low_disk_space(node: &NodeHealth) -> Option<ClusterProblem> {
    let storage = node.storage.filter(|storage| storage.free_bytes < storage.reserve_bytes)?;
    let free = approximate(storage.free_bytes);
    let reserve = approximate(storage.reserve_bytes);
    Some(ClusterProblem::new(
        format!("{} has {free} of free disk space, less than its reserve of {reserve}", node.name),
        "free disk space on that node, or delete data; history is trimmed first, and writes \
         continue while a majority of the nodes has enough space",
    ))
}

/// A large entry or snapshot may not fit although the disk is above its reserve.
fn rejected_entries(node: &NodeHealth, report: &Report) -> Option<ClusterProblem> {
    report.waiting_for_space.contains(&node.name).then(|| {
        ClusterProblem::new(
            format!("{} lacks the disk space for what a leader sends it", node.name),
            "free disk space on that node; it then catches up by itself",
        )
    })
}

fn frequent_elections(group: &GroupHealth) -> Option<ClusterProblem> {
    let GroupHealth { gid, recent_elections, .. } = group;
    let seconds = ELECTIONS_WINDOW.as_secs();
    (*recent_elections > RECENT_ELECTIONS_MAX).then(|| {
        ClusterProblem::new(
            format!("group {gid} has had {recent_elections} leaders in the last {seconds} s"),
            "look for restarting nodes, slow disks and packet loss; for long round trips, raise \
             raft.election_min and raft.election_max",
        )
    })
}

/// Compares each clock with the median, as seen by the node that has measured the most peers.
fn clocks(report: &Report, problems: &mut Vec<ClusterProblem>) {
    let Some(observer) = report.nodes.iter().max_by_key(|node| node.peers.len()) else { return };
    let peers = observer.peers.iter().map(|(name, peer)| (peer.clock_offset_ms, name));
    let mut offsets: Vec<_> = peers.chain([(0, &observer.name)]).collect();
    offsets.sort();
    let median = offsets.get(offsets.len() / 2).map_or(0, |(offset, _)| *offset);
    for (offset, name) in offsets {
        let distance = offset.abs_diff(median);
        if distance > CLOCK_OFFSET_MAX_MS {
            let seconds = Duration::from_millis(distance).as_secs_f64();
            let side = if offset > median { "ahead of" } else { "behind" };
            problems.push(ClusterProblem::new(
                format!("the clock of {name} is {seconds:.1} s {side} the cluster's"),
                "synchronize the machines' clocks, for example with NTP",
            ));
        }
    }
}

fn lag(group: &GroupHealth, problems: &mut Vec<ClusterProblem>) {
    let gid = group.gid;
    let committed = group.committed.unwrap_or(0);
    // A new replica is behind until it has copied the group.
    let is_due = |replica: &&ReplicaHealth| {
        replica.up && !matches!(replica.role, Role::Waiting | Role::Copying)
    };
    for ReplicaHealth { node, applied, lag, .. } in group.replicas.iter().filter(is_due) {
        let lag = lag.unwrap_or(0);
        let unapplied = applied.map_or(0, |applied| committed.saturating_sub(applied));
        if lag > LAG_ENTRIES_MAX {
            problems.push(ClusterProblem::new(
                format!("{node} is {lag} entries behind in group {gid}"),
                "it catches up automatically; if the lag keeps growing, check its disk",
            ));
        } else if unapplied > UNAPPLIED_ENTRIES_MAX {
            problems.push(ClusterProblem::new(
                format!("{node} has {unapplied} entries of group {gid} to apply"),
                "reads on that node wait for them; if the backlog keeps growing, check its disk",
            ));
        }
    }
}

fn endpoints(report: &Report, problems: &mut Vec<ClusterProblem>) {
    // A node that is down is one problem, although its endpoint is silent too.
    let is_down = |node: &&NodeHealth| !node.reachable && node.state != Some(NodeState::Leaving);
    let silent = report.endpoints.iter().filter(|endpoint| endpoint.silence.is_some());
    let is_explained = silent.count() <= report.nodes.iter().filter(is_down).count();

    for endpoint in &report.endpoints {
        if let Some(node) = endpoint.node.as_ref().filter(|_| endpoint.removed) {
            problems.push(ClusterProblem::new(
                format!("{} is {node}, which was removed from the cluster", endpoint.address),
                "stop that node, and remove it from --endpoints",
            ));
        }

        let Some(silence) = &endpoint.silence else { continue };
        let what = format!("{} returned no status: {silence}", endpoint.address);
        if silence.to_lowercase().contains("certificate") {
            problems
                .push(ClusterProblem::new(what, "check that --cacert has its certificate's CA"));
        } else if !is_explained {
            problems.push(ClusterProblem::new(what, "check that a node is running there"));
        }
    }
}
