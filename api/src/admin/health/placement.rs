//! Finds the problems and notices about zones, spare nodes and dedicated groups.

use super::{ClusterProblem, NodeHealth, Notice, Report, ZoneHealth, zone_risk};
use crate::cluster::NodeState;

/// With fewer zones, one of them has at least half of a group's voters.
const ZONES_MIN: usize = 3;

pub(super) fn problems(report: &Report) -> Vec<ClusterProblem> {
    let mut problems = Vec::new();
    problems.extend(partial_zones(report));
    if report.data_zones() >= ZONES_MIN {
        let at_risk = report.zones.iter().filter(|zone| !zone.survives_loss);
        problems.extend(at_risk.map(|zone| zone_at_risk(zone, report)));
    }
    problems
}

pub(super) fn notices(report: &Report) -> impl Iterator<Item = Notice> {
    let single = [
        ("too_few_zones", too_few_zones(report)),
        ("leader_zone_empty", leader_zone_empty(report)),
        ("spare_nodes", spare_nodes(report)),
    ];
    let unused = report.placement.unused_groups.iter();
    let all =
        single.into_iter().chain(unused.map(|gid| ("unused_group", Some(unused_group(*gid)))));
    all.filter_map(|(code, message)| Some(Notice { code: code.to_owned(), message: message? }))
}

/// Joins the names of the active nodes that match. Returns `None` if there are none.
fn names(report: &Report, matches: impl Fn(&NodeHealth) -> bool) -> Option<String> {
    let nodes = report.active_nodes().filter(|node| matches(node));
    let names: Vec<_> = nodes.map(|node| node.name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

fn partial_zones(report: &Report) -> Option<ClusterProblem> {
    if report.active_nodes().all(|node| node.zone.is_none()) {
        return None;
    }
    // A node that has just joined has a zone that is not recorded yet.
    let without = names(report, |node| node.zone.is_none() && node.configured_zone.is_none())?;
    Some(ClusterProblem::new(
        format!("only some nodes have a zone, so balancing is paused; none is set on {without}"),
        "set node.zone on these nodes and restart them one at a time, or remove lost ones",
    ))
}

fn zone_at_risk(zone: &ZoneHealth, report: &Report) -> ClusterProblem {
    let is_at_risk = |gid| zone.groups_at_risk.contains(&gid);
    let is_elsewhere = |node: &&NodeHealth| node.zone.as_ref() != Some(&zone.name);
    let hint = if report.active_nodes().filter(is_elsewhere).any(|node| !node.reachable) {
        "start or replace the nodes that are down in the other zones"
    } else if report.steps.iter().any(|step| is_at_risk(step.gid)) {
        "replicas are still moving; check again after `rdbctl wait`"
    } else {
        "a zone may hold one of three voters, or two of five; add nodes or disk space to the \
         smaller zones, or change the number of replicas"
    };
    ClusterProblem::new(zone_risk(&zone.name, &zone.groups_at_risk), hint)
}

fn too_few_zones(report: &Report) -> Option<String> {
    let at_risk = report.zones.iter().filter(|zone| !zone.survives_loss);
    let at_risk = at_risk.map(|zone| zone.name.as_str()).collect::<Vec<_>>().join(" or ");
    let count = report.data_zones();
    (count < ZONES_MIN && !at_risk.is_empty()).then(|| {
        format!(
            "the cluster would not survive the loss of zone {at_risk}; that takes data nodes in \
             {ZONES_MIN} zones, and it has them in {count}"
        )
    })
}

fn leader_zone_empty(report: &Report) -> Option<String> {
    let zone = report.placement.settings.leader_zone.as_ref()?;
    report.active_nodes().all(|node| node.zone.as_ref() != Some(zone)).then(|| {
        format!(
            "the leader zone {zone} has no active node; choose another, or clear it with \
             `rdbctl cluster set leader_zone=`"
        )
    })
}

fn spare_nodes(report: &Report) -> Option<String> {
    let spares = names(report, |node| {
        node.state == Some(NodeState::Spare) && node.reachable && !node.controller
    })?;
    let would_help = !report.placement.settings.auto_groups && report.placement.missing_groups > 0;
    would_help.then(|| {
        format!(
            "no group needs {spares}; `rdbctl cluster set auto_groups=true` adds groups that use \
             every node"
        )
    })
}

fn unused_group(gid: u32) -> String {
    format!(
        "the dedicated group {gid} is unused, because its collection was dropped or unpinned; \
         remove it with `rdbctl group remove {gid}`"
    )
}
