//! Formats a status report and its problems.
//!
//! The table format fits about 100 columns. It has a table of nodes with one lag column per group,
//! and tables of zones, groups and round trips. The JSON formats have the whole report.

use std::collections::BTreeSet;

use api::GroupId;
use api::auth::audit::time_text;
use api::health::{ClusterProblem, GroupHealth, NodeHealth, Notice, Report, notices, summary};
use client::bulk::{Backups, NodeBackups};
use client::cluster::{GroupState, Step, Transfer};
use client::status::PeerLatency;
use serde::Serialize;

use super::report::resharding;
use crate::admin::progress::steps_left;
use crate::flags::OutputFormat;
use crate::size::shown;
use crate::table::{Table, comma_list, escape_field, or_dash, plain_line};

/// The number of groups that get a lag column. More would not fit on a screen.
const LAG_COLUMNS_MAX: usize = 4;

#[derive(Serialize)]
struct Everything<'a> {
    #[serde(flatten)]
    report: &'a Report,
    spare: Option<usize>,
    problems: &'a [ClusterProblem],
}

/// Formats the report and its problems.
pub(super) fn render(report: &Report, problems: &[ClusterProblem], format: OutputFormat) -> String {
    match format {
        OutputFormat::Table => screen(report, problems),
        OutputFormat::Plain => plain(report, problems),
        OutputFormat::Json | OutputFormat::Ndjson => {
            let everything = Everything { report, spare: report.spare(), problems };
            let json = match format {
                OutputFormat::Ndjson => serde_json::to_string(&everything),
                _ => serde_json::to_string_pretty(&everything),
            };
            json.expect("strings and numbers serialize to JSON") + "\n"
        }
    }
}

fn screen(report: &Report, problems: &[ClusterProblem]) -> String {
    let mut text = format!("{}\n{}\n", cluster_line(report), summary(report, problems));

    let is_blocked = |step: &Step| report.without_majority().any(|group| group.gid == step.gid);
    let (blocked, moving): (Vec<_>, Vec<_>) = report.steps.iter().cloned().partition(is_blocked);
    for (steps, what) in [(moving, "are moving"), (blocked, "cannot move without a majority")] {
        if let Some(left) = steps_left(&steps) {
            text += &format!("replicas {what}; {}\n", escape_field(&left));
        }
    }
    if let Some(left) = resharding(report) {
        let moving = if report.transfers.is_empty() { "" } else { "shards are moving; " };
        text += &format!("{moving}{}\n", escape_field(&left));
    }
    text.extend(report.backups.destinations().into_iter().map(backup_line));
    text.push_str(&recovery_point_line(&report.backups));

    if !report.nodes.is_empty() {
        text += &format!("\n{}", node_table(report).aligned());
    }
    if !report.zones.is_empty() {
        text += &format!("\n{}", zone_table(report).aligned());
    }
    if !report.groups.is_empty() {
        text += &format!("\n{}", group_table(report, OutputFormat::Table).aligned());
    }
    if report.nodes.iter().any(|node| !node.peers.is_empty()) {
        text += &format!("\nround trip / clock offset, in ms:\n{}", peer_table(report).aligned());
    }

    text += &problem_list(problems);
    for Notice { message, .. } in notices(report) {
        text += &format!("\nwarning: {}\n", escape_field(&message));
    }
    text
}

/// Lists the problems. Each group may report the same thing, so those with one hint share it.
pub(crate) fn problem_list(problems: &[ClusterProblem]) -> String {
    let mut text = String::new();
    let mut hints = BTreeSet::new();
    for first in problems.iter().filter(|problem| hints.insert(problem.hint.clone())) {
        text += &format!("\nproblem: {}\n", escape_field(&first.what));
        for other in problems.iter().filter(|other| other.hint == first.hint).skip(1) {
            text += &format!("         {}\n", escape_field(&other.what));
        }
        text += &format!("   hint: {}\n", escape_field(&first.hint));
    }
    text
}

fn cluster_line(report: &Report) -> String {
    let id = match report.cluster_id.as_str() {
        "" => "(none)".to_owned(),
        id => escape_field(id),
    };
    let shards: usize = report.groups.iter().map(|group| group.shards).sum();
    let nodes = report.nodes.len();
    let groups = report.groups.iter().filter(|group| group.gid != GroupId::META.0).count();
    format!("cluster {id}: {nodes} nodes, {groups} data groups, {shards} shards")
}

fn backup_line(node: &NodeBackups) -> String {
    let newest = node.last.as_ref().map_or("none".to_owned(), |last| {
        let size = shown(last.file_bytes, OutputFormat::Table);
        format!("{}, {} rows, {size}", time_text(last.taken_ms), last.rows)
    });
    format!("newest backup in {}: {newest}\n", escape_field(&node.to))
}

/// Returns the line about the continuous backup, which is empty without one.
pub(crate) fn recovery_point_line(backups: &Backups) -> String {
    let Some(continuous) = backups.continuous() else { return String::new() };
    let time = continuous.recovery_point_ms.map_or("none yet".to_owned(), time_text);
    format!("recovery point: {time}\n")
}

fn node_table(report: &Report) -> Table {
    let lagging = || report.groups.iter().take(LAG_COLUMNS_MAX);
    let columns = ["NODE", "ID", "READY", "REACHABLE", "LOG", "FREE", "RELEASE"].map(str::to_owned);
    let lags = lagging().map(|group| format!("LAG {}", group.gid));
    let has_states = report.nodes.iter().any(|node| node.state.is_some());
    let state = has_states.then(|| "STATE".to_owned());
    let has_zones = !report.zones.is_empty();
    let zone = has_zones.then(|| "ZONE".to_owned());
    let mut table = Table::new(columns.into_iter().chain(lags).chain(state).chain(zone));
    for node in &report.nodes {
        let cells = [
            node.name.clone(),
            or_dash((node.node_id > 0).then_some(node.node_id)),
            ready(node, OutputFormat::Table).to_owned(),
            reachable(node).to_owned(),
            log_size(node, OutputFormat::Table),
            free_size(node, OutputFormat::Table),
            release(node),
        ];
        let role = if node.controller { ", controller" } else { "" };
        let state = has_states.then(|| or_dash(node.state) + role);
        let zone = has_zones.then(|| or_dash(node.zone.as_ref()));
        let lags = lagging().map(|group| lag(group, node));
        table.add(cells.into_iter().chain(lags).chain(state).chain(zone));
    }
    table
}

fn zone_table(report: &Report) -> Table {
    let mut table = Table::new(["ZONE", "NODES", "LEADERS", "SAFE TO LOSE"]);
    for zone in &report.zones {
        let is_preferred = report.placement.settings.leader_zone.as_ref() == Some(&zone.name);
        let leaders = zone.leaders.to_string() + if is_preferred { " (preferred)" } else { "" };
        let verdict = match zone.groups_at_risk.as_slice() {
            [] => "yes".to_owned(),
            [gid] => format!("no, needed by group {gid}"),
            gids => format!("no, needed by groups {}", comma_list(gids.iter())),
        };
        table.add([zone.name.clone(), zone.nodes.to_string(), leaders, verdict]);
    }
    table
}

/// Builds one row per node that was queried. Columns are labelled by node id, to fit the screen.
fn peer_table(report: &Report) -> Table {
    let columns = report.nodes.iter().map(|node| format!("TO {}", node.node_id));
    let mut table = Table::new(["FROM".to_owned()].into_iter().chain(columns));
    for from in report.nodes.iter().filter(|node| !node.peers.is_empty()) {
        let cells = report.nodes.iter().map(|to| {
            let cell = from
                .peers
                .get(&to.name)
                .map(|latency| format!("{}/{:+}", round_trip_ms(latency), latency.clock_offset_ms));
            or_dash(cell)
        });
        table.add([from.node_id.to_string()].into_iter().chain(cells));
    }
    table
}

fn round_trip_ms(latency: &PeerLatency) -> String {
    format!("{:.1}", latency.round_trip().as_secs_f64() * 1e3)
}

pub(super) fn ready(node: &NodeHealth, format: OutputFormat) -> &'static str {
    match node.ready {
        Some(true) => "yes",
        Some(false) => "no",
        // Scripts match on this value.
        None if format == OutputFormat::Plain => "not asked",
        None => "?",
    }
}

pub(super) fn release(node: &NodeHealth) -> String {
    or_dash(node.release.as_deref())
}

pub(super) fn reachable(node: &NodeHealth) -> &'static str {
    match (node.reachable, node.unreachable_from.is_empty()) {
        (false, _) => "no",
        (true, false) => "in part",
        (true, true) => "yes",
    }
}

/// Formats the size of a node's log. Only a node that was queried reports its sizes.
pub(super) fn log_size(node: &NodeHealth, format: OutputFormat) -> String {
    let log_bytes = node.storage.and_then(|storage| storage.log_bytes);
    or_dash(log_bytes.map(|bytes| shown(bytes, format)))
}

pub(super) fn free_size(node: &NodeHealth, format: OutputFormat) -> String {
    or_dash(node.storage.map(|storage| shown(storage.free_bytes, format)))
}

/// Formats the lag of a node in a group: `-` if it has no replica, `?` if that is down or unknown.
fn lag(group: &GroupHealth, node: &NodeHealth) -> String {
    match group.replicas.iter().rfind(|replica| replica.node == node.name) {
        None => "-".to_owned(),
        Some(replica) => {
            replica.lag.filter(|_| replica.up).map_or("?".to_owned(), |lag| lag.to_string())
        }
    }
}

/// Builds the table of groups, with cells formatted for `format`.
pub(super) fn group_table(report: &Report, format: OutputFormat) -> Table {
    let positions = ["GROUP", "LEADER", "TERM", "COMMITTED", "APPLIED"];
    let extent = ["SHARDS", "REPLICAS", "SIZE", "SNAPSHOT"];
    // Programs may rely on the number of fields in a plain line.
    let shows_equal = format == OutputFormat::Table
        && report.groups.iter().any(|group| group.equal_age_ms.is_some());
    let equal = shows_equal.then_some("EQUAL");
    let mut table = Table::new(positions.into_iter().chain(extent).chain(equal));

    for group in &report.groups {
        let stays = matches!(group.state, GroupState::Active | GroupState::Unknown);
        let gid = match group.gid {
            0 => "0 (meta)".to_owned(),
            gid if !stays && format == OutputFormat::Table => format!("{gid} ({})", group.state),
            gid if group.dedicated && format == OutputFormat::Table => format!("{gid} (dedicated)"),
            gid => gid.to_string(),
        };
        let (up, voters) = group.voters_up();
        let learners = match group.replicas.len() - voters {
            0 => String::new(),
            1 => ", 1 learner".to_owned(),
            many => format!(", {many} learners"),
        };

        let cells = [
            gid,
            or_dash(group.leader.clone()),
            or_dash(group.term),
            or_dash(group.committed),
            or_dash(group.applied),
            group.shards.to_string(),
            format!("{up} of {voters}{learners}"),
            state_size(group, format),
            snapshot(group),
        ];
        table.add(cells.into_iter().chain(shows_equal.then(|| last_equal(group))));
    }
    table
}

fn last_equal(group: &GroupHealth) -> String {
    or_dash(group.equal_age_ms.map(|age_ms| format!("{}s ago", age_ms / 1_000)))
}

fn state_size(group: &GroupHealth, format: OutputFormat) -> String {
    or_dash(group.state_bytes.map(|bytes| shown(bytes, format)))
}

fn snapshot(group: &GroupHealth) -> String {
    or_dash(group.snapshot.as_ref().map(|snapshot| snapshot.index))
}

/// Formats one line per item. The first field of a line is the item's type.
fn plain(report: &Report, problems: &[ClusterProblem]) -> String {
    let mut lines = vec![
        vec!["cluster".to_owned(), report.cluster_id.clone()],
        vec!["spare".to_owned(), or_dash(report.spare())],
    ];

    for node in &report.nodes {
        lines.push(vec![
            "node".to_owned(),
            node.name.clone(),
            node.node_id.to_string(),
            ready(node, OutputFormat::Plain).to_owned(),
            reachable(node).to_owned(),
            log_size(node, OutputFormat::Plain),
            free_size(node, OutputFormat::Plain),
        ]);
        lines.extend(
            node.state.map(|state| vec!["state".into(), node.name.clone(), state.to_string()]),
        );
        if let Some(release) = &node.release {
            lines.push(vec!["release".to_owned(), node.name.clone(), release.clone()]);
        }
        lines.extend(node.controller.then(|| vec!["controller".to_owned(), node.name.clone()]));
        for (peer, latency) in &node.peers {
            let from = node.name.clone();
            let offset = latency.clock_offset_ms.to_string();
            lines.push(vec!["peer".to_owned(), from, peer.clone(), round_trip_ms(latency), offset]);
        }
    }

    for group in &report.groups {
        lines.push(vec![
            "group".to_owned(),
            group.gid.to_string(),
            or_dash(group.leader.clone()),
            or_dash(group.term),
            or_dash(group.committed),
            or_dash(group.applied),
            group.shards.to_string(),
            state_size(group, OutputFormat::Plain),
            snapshot(group),
        ]);
        for replica in &group.replicas {
            lines.push(vec![
                "replica".to_owned(),
                group.gid.to_string(),
                replica.node.clone(),
                replica.state.to_string(),
                or_dash(replica.applied),
                or_dash(replica.lag),
            ]);
        }
    }

    lines.extend(placement_lines(report));
    for Step { gid, node, action, .. } in &report.steps {
        lines.push(vec!["step".to_owned(), gid.to_string(), action.to_string(), node.clone()]);
    }
    for Transfer { from, to, shards, stage, .. } in &report.transfers {
        let from = from.to_string();
        let to = to.to_string();
        lines.push(vec!["move".to_owned(), from, to, shards.to_string(), stage.to_string()]);
    }

    for NodeBackups { to, last, .. } in report.backups.destinations() {
        let taken = or_dash(last.as_ref().map(|last| time_text(last.taken_ms)));
        lines.push(vec!["backup".to_owned(), to.clone(), taken]);
    }
    for Notice { code, message } in notices(report) {
        lines.push(vec!["warning".to_owned(), code, message]);
    }
    for problem in problems {
        lines.push(vec!["problem".to_owned(), problem.what.clone(), problem.hint.clone()]);
    }

    lines.iter().map(|line| plain_line(line)).collect()
}

/// Returns the fields of the plain format's lines about zones and dedicated groups.
fn placement_lines(report: &Report) -> Vec<Vec<String>> {
    let mut lines = Vec::new();
    for zone in &report.zones {
        lines.push(vec![
            "zone".to_owned(),
            zone.name.clone(),
            zone.nodes.to_string(),
            zone.leaders.to_string(),
            if zone.survives_loss { "yes" } else { "no" }.to_owned(),
            comma_list(zone.groups_at_risk.iter()),
        ]);
    }
    for (node, zone) in &report.placement.node_zones {
        lines.push(vec!["located".to_owned(), node.clone(), zone.clone()]);
    }
    for gid in &report.placement.dedicated_groups {
        lines.push(vec!["dedicated".to_owned(), gid.to_string()]);
    }
    lines
}
