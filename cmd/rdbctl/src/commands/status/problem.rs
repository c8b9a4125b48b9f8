//! Finds the problems in a status report, each with a hint what to do.

use std::collections::BTreeMap;
use std::time::Duration;

use cli::size::approximate;
use client::cluster::{GroupState, NodeState, Role, Warning, WarningCode};
use client::status::ELECTIONS_WINDOW;
use serde::Serialize;

use crate::commands::status::report::{Group, Node, Replica, Report};
use crate::error::{ADD_A_GROUP, SEE_MOVES};

/// Smaller lags may only mean that the nodes answered at different moments.
pub(super) const LAG_ENTRIES_MAX: u64 = 1_000;

/// A replica applies what nobody there waits for up to four seconds late, which is thousands of
/// entries under load. The alert rule has the same limit.
pub(super) const UNAPPLIED_ENTRIES_MAX: u64 = 10_000;

/// A start, a rolling restart of five nodes and the rebalancing after it stay within this many
/// leader changes.
pub(super) const RECENT_ELECTIONS_MAX: u32 = 7;

/// Synchronized clocks differ by far less. At five seconds, nodes reject the proxy's requests.
pub(super) const CLOCK_OFFSET_MAX_MS: u64 = 1_000;

const ADD_A_NODE: &str = "`rdbctl node --help` says how to add a node";

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Problem {
    /// What.
    pub what: String,
    /// What to do.
    pub hint: String,
}

impl Problem {
    fn new(what: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { what: what.into(), hint: hint.into() }
    }
}

/// Everything that is wrong, the worst first.
#[must_use]
pub(super) fn problems(report: &Report) -> Vec<Problem> {
    let mut found = Vec::new();
    cluster(report, &mut found);
    for group in &report.groups {
        leadership(group, report, &mut found);
    }
    found.extend(report.warnings.iter().filter_map(of_warning));
    nodes(report, &mut found);
    for group in &report.groups {
        found.extend(frequent_elections(group));
        lag(group, &mut found);
    }
    clocks(report, &mut found);
    endpoints(report, &mut found);
    found
}

/// The problem behind a warning, if it is one. A rolling upgrade is none, and a lost majority
/// is judged from all answers together.
pub(super) fn of_warning(warning: &Warning) -> Option<Problem> {
    let hint = match warning.code {
        WarningCode::NoSpare | WarningCode::SingleVoter => ADD_A_NODE,
        WarningCode::NoGroups => ADD_A_GROUP,
        WarningCode::MovesFail => SEE_MOVES,
        _ => return None,
    };
    Some(Problem::new(&warning.message, hint))
}

fn cluster(report: &Report, found: &mut Vec<Problem>) {
    if report.has_answers() && report.cluster_id.is_empty() {
        found.push(Problem::new(
            "no node that answered is part of a cluster yet",
            "a cluster is founded when all its nodes run and reach each other",
        ));
    }
    for endpoint in &report.endpoints {
        if !endpoint.cluster_id.is_empty() && endpoint.cluster_id != report.cluster_id {
            found.push(Problem::new(
                format!("{} is of another cluster: {}", endpoint.address, endpoint.cluster_id),
                "correct --endpoints; two clusters must not be used as one",
            ));
        }
    }
}

fn leadership(group: &Group, report: &Report, found: &mut Vec<Problem>) {
    let gid = group.gid;
    let (up, of) = group.voters_up();
    match (&group.leader, group.spare) {
        (_, None) => found.push(Problem::new(
            format!("group {gid} has no majority: {up} of {of} replicas are up"),
            bring_back(group, report),
        )),
        (None, Some(_)) if group.state == GroupState::Forming => {}
        (None, Some(_)) => found.push(Problem::new(
            format!("group {gid} has no leader, though {up} of {of} replicas are up"),
            "an election takes about a second: look again, then into the nodes' logs",
        )),
        (Some(_), Some(0)) if of > 1 => found.push(Problem::new(
            format!("group {gid} cannot lose one more of its {up} replicas that are up"),
            if up == of { ADD_A_NODE.to_owned() } else { bring_back(group, report) },
        )),
        (Some(_), Some(_)) => {}
    }
}

/// What to do for the voters that are not up.
fn bring_back(group: &Group, report: &Report) -> String {
    // Without a majority, a group cannot replace any replica.
    let is_lost = group.spare.is_none();
    let mut hints: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for replica in group.voters().filter(|replica| !replica.up) {
        let hint = match report.nodes.iter().find(|node| node.name == replica.node) {
            // A wiped node runs again under a new id.
            Some(Node { state: Some(NodeState::Joining), reachable: true, .. }) if is_lost => {
                "has lost its data; see `rdb recover --help` if the others have too"
            }
            Some(Node { state: Some(NodeState::Joining), reachable: true, .. })
            | Some(Node { state: Some(NodeState::Leaving), .. })
                if !is_lost =>
            {
                "its replica is being replaced"
            }
            Some(Node { reachable: true, .. }) => "runs and takes no part, for the reason below",
            _ => "start again",
        };
        hints.entry(hint).or_default().push(&replica.node);
    }
    let hints = hints.iter().rev().map(|(hint, names)| format!("{hint}: {}", names.join(", ")));
    hints.collect::<Vec<_>>().join("; ")
}

fn nodes(report: &Report, found: &mut Vec<Problem>) {
    for node in &report.nodes {
        let name = &node.name;
        let votes = |group: &&Group| group.voters().any(|voter| voter.node == *name);
        let needed_by = report.without_majority().find(votes);
        if let Some(Group { gid, .. }) = needed_by.filter(|_| !node.reachable) {
            found.push(Problem::new(
                format!("{name} is not reachable"),
                format!("keep its disk and start it again: group {gid} needs its data"),
            ));
        } else if node.state == Some(NodeState::Leaving) {
            // It need not answer any more.
            continue;
        } else if !node.reachable {
            let remove = format!("start it again, or `rdbctl node remove {name}` if it is lost");
            let (what, hint) = match node.state {
                Some(NodeState::Dead) => ("not reachable, and counts as dead", &*remove),
                Some(NodeState::Drained) => ("not reachable", &*remove),
                _ => ("not reachable", "is its process up? its log says more"),
            };
            found.push(Problem::new(format!("{name} is {what}"), hint));
        } else if !node.unreachable_from.is_empty() && !is_idle(node, report) {
            let from = node.unreachable_from.join(", ");
            found.push(Problem::new(
                format!("{name} is up, but not reachable from {from}"),
                "look at the network and the certificates between them",
            ));
        }
        if node.ready == Some(false) {
            let reason = node.reason.as_deref().unwrap_or("it does not say why");
            found.push(Problem::new(
                format!("{name} is not ready: {reason}"),
                "/readyz?verbose of that node lists its checks",
            ));
        }
        found.extend(no_room(node));
    }
}

/// Whether it runs without any replica that it should have. Others do not know it then, which
/// is no fault of the network.
fn is_idle(node: &Node, report: &Report) -> bool {
    let replicas = report.groups.iter().flat_map(|group| &group.replicas);
    let mut own = replicas.filter(|replica| replica.node == node.name).peekable();
    own.peek().is_some() && own.all(|replica| !replica.up)
}

fn no_room(node: &Node) -> Option<Problem> {
    let storage = node.storage.filter(|storage| storage.free_bytes < storage.reserve_bytes)?;
    let (free, reserve) = (approximate(storage.free_bytes), approximate(storage.reserve_bytes));
    Some(Problem::new(
        format!("{} has {free} of free disk, less than its reserve of {reserve}", node.name),
        "make room there; writes go on while a majority of the nodes has room",
    ))
}

fn frequent_elections(group: &Group) -> Option<Problem> {
    let Group { gid, recent_elections, .. } = group;
    let seconds = ELECTIONS_WINDOW.as_secs();
    (*recent_elections > RECENT_ELECTIONS_MAX).then(|| {
        Problem::new(
            format!("group {gid} has had {recent_elections} leaders in the last {seconds} s"),
            "look for restarting nodes, slow disks and packet loss; for long round trips, raise \
             raft.election_min and raft.election_max",
        )
    })
}

/// Compares each clock with the median, as seen by the node that has measured the most peers.
fn clocks(report: &Report, found: &mut Vec<Problem>) {
    let Some(observer) = report.nodes.iter().max_by_key(|node| node.peers.len()) else { return };
    let peers = observer.peers.iter().map(|(name, it)| (it.clock_offset_ms, name));
    let mut offsets: Vec<_> = peers.chain([(0, &observer.name)]).collect();
    offsets.sort();
    let median = offsets.get(offsets.len() / 2).map_or(0, |(offset, _)| *offset);
    for (offset, name) in offsets {
        let distance = offset.abs_diff(median);
        if distance > CLOCK_OFFSET_MAX_MS {
            let seconds = Duration::from_millis(distance).as_secs_f64();
            let side = if offset > median { "ahead of" } else { "behind" };
            found.push(Problem::new(
                format!("the clock of {name} is {seconds:.1} s {side} the cluster's"),
                "synchronize the machines' clocks, for example with NTP",
            ));
        }
    }
}

fn lag(group: &Group, found: &mut Vec<Problem>) {
    let gid = group.gid;
    let committed = group.committed.unwrap_or(0);
    // A new replica is behind until it has copied the group.
    let is_due = |it: &&Replica| it.up && !matches!(it.role, Role::Waiting | Role::Copying);
    for Replica { node, applied, lag, .. } in group.replicas.iter().filter(is_due) {
        let lag = lag.unwrap_or(0);
        let unapplied = applied.map_or(0, |applied| committed.saturating_sub(applied));
        if lag > LAG_ENTRIES_MAX {
            found.push(Problem::new(
                format!("{node} is {lag} entries behind in group {gid}"),
                "it catches up by itself; if that number grows, look at its disk",
            ));
        } else if unapplied > UNAPPLIED_ENTRIES_MAX {
            found.push(Problem::new(
                format!("{node} has {unapplied} entries of group {gid} to apply"),
                "reads through it wait for them; if that number grows, look at its disk",
            ));
        }
    }
}

fn endpoints(report: &Report, found: &mut Vec<Problem>) {
    for endpoint in &report.endpoints {
        if let Some(node) = endpoint.node.as_ref().filter(|_| endpoint.removed) {
            found.push(Problem::new(
                format!("{} is {node}, which was removed from the cluster", endpoint.address),
                "stop it, and take it out of --endpoints",
            ));
        }
        if let Some(silence) = &endpoint.silence {
            found.push(Problem::new(
                format!("{} gives no status: {silence}", endpoint.address),
                "is a node there, and does --cacert name the authority of its certificate?",
            ));
        }
    }
}
