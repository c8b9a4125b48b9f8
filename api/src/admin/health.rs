//! Assesses the health of a cluster from the statuses of its nodes.
//!
//! `rdbctl status` and `/v1/health` differ only in how they fetch the statuses. A [`Report`] merges
//! them into one view, [`problems`] finds what is wrong in it, and [`summary`] says so in one line.
//!
//! The nodes respond at slightly different times while the cluster keeps running, so a lag of a few
//! entries is normal.

mod auth;
mod certificates;
mod configuration;
mod diagnostics;
mod divergence;
mod endpoints;
mod placement;
mod plaintext;
mod problem;
mod quorum;
mod report;
mod stalls;
#[cfg(test)]
mod tests;
mod upgrade;
mod zones;

use serde::Serialize;

pub use endpoints::{Endpoint, EndpointResponse};
pub use problem::{
    ADD_A_GROUP, ClusterProblem, LAG_ENTRIES_MAX, RECENT_ELECTIONS_MAX, SEE_MOVES,
    UNAPPLIED_ENTRIES_MAX, backup_problems, problems,
};
pub use report::{GroupHealth, NodeHealth, ReplicaHealth, Report};
pub use zones::{ZoneHealth, zone_risk};

use crate::cluster::{GroupState, WarningCode};

/// A warning that is not a problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Notice {
    /// The code of a cluster's warning, or `auth`, `history`, `snapshot`, `lease`, `repair`,
    /// `slow_link`, `slow_leader`, `certificate`, `quota`, `too_few_zones`, `leader_zone_empty`,
    /// `spare_nodes`, `unused_group`, `upgrade_open`, `removed_seed` or `config_edited`.
    pub code: String,
    /// What the operator should know.
    pub message: String,
}

/// Returns the warnings that no problem covers.
pub fn notices(report: &Report) -> Vec<Notice> {
    let notice = |code: &str, message: &str| Notice { code: code.into(), message: message.into() };
    let warnings = report.warnings.iter();
    let uncovered = warnings.filter(|warning| {
        let is_covered = match warning.code {
            WarningCode::NoMajority => true,
            WarningCode::UpgradePending => !report.obsolete_nodes.is_empty(),
            _ => problem::from_warning(warning).is_some(),
        };
        !is_covered
    });
    let nearly_full = report.quotas.iter().filter(|(_, usage)| usage.is_nearly_full());
    (uncovered.map(|warning| notice(&warning.code.to_string(), &warning.message)))
        .chain(report.auth_warnings.iter().map(|message| notice("auth", message)))
        .chain(report.history_warnings.iter().map(|message| notice("history", message)))
        .chain(report.snapshot_warnings.iter().map(|message| notice("snapshot", message)))
        .chain(report.lease_warnings.iter().map(|message| notice("lease", message)))
        .chain(report.repair_warnings.iter().map(|message| notice("repair", message)))
        .chain(stalls::notices(report))
        .chain(certificates::notices(report))
        .chain(nearly_full.map(|(name, usage)| notice("quota", &usage.describe(name))))
        .chain(placement::notices(report))
        .chain(upgrade::notice(report))
        .chain(report.configuration_notices.iter().cloned())
        .collect()
}

/// Says in one line how many problems there are, and how many more nodes may fail. In an outage,
/// it says what is unavailable and what to start instead.
pub fn summary(report: &Report, problems: &[ClusterProblem]) -> String {
    let Some(spare) = report.spare() else { return outage(report) };
    let health = match problems.len() {
        0 => "healthy".to_owned(),
        1 => "1 problem".to_owned(),
        many => format!("{many} problems"),
    };
    let lacks_leader =
        |group: &GroupHealth| group.leader.is_none() && group.state != GroupState::Forming;
    let outlook = match spare {
        _ if report.groups.iter().any(lacks_leader) => "a group has no leader".to_owned(),
        _ if report.nodes.iter().all(|node| node.ready == Some(false)) => {
            "no node is ready".to_owned()
        }
        0 => "tolerates no further loss".to_owned(),
        1 => "tolerates the loss of 1 more node".to_owned(),
        _ => format!("tolerates the loss of {spare} more nodes"),
    };
    format!("{health}; {outlook}")
}

/// Summarizes a report that has no groups, or a group without a majority.
fn outage(report: &Report) -> String {
    if report.nodes.is_empty() {
        return "unavailable: no member responds; start the nodes".to_owned();
    }
    let serves_rows = report.groups.iter().any(|group| group.shards > 0 && group.spare.is_some());
    let extent = if serves_rows { "partly unavailable" } else { "unavailable" };
    let without_majority: Vec<_> = report.without_majority().collect();
    let cause = match without_majority.as_slice() {
        [] if report.cluster_id.is_empty() => "no responding node is a member yet".to_owned(),
        [] => "no responding node has opened its data yet".to_owned(),
        [group] => format!("group {} has no majority", group.gid),
        lost if lost.len() == report.groups.len() => "no group has a majority".to_owned(),
        lost => format!("{} of {} groups have no majority", lost.len(), report.groups.len()),
    };
    let to_start = if report.groups.is_empty() {
        report.nodes.iter().filter(|node| !node.reachable).map(|node| node.name.clone()).collect()
    } else {
        report.to_bring_back()
    };
    if to_start.is_empty() {
        format!("{extent}: {cause}")
    } else {
        format!("{extent}: {cause}; start {}", to_start.join(", "))
    }
}
