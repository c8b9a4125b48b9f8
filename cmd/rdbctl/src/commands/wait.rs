//! `rdbctl wait`: polls the cluster until every group has a leader and the nodes are ready.

use std::time::Duration;

use api::health::{NodeHealth, Report};
use api::limits::SHARDS;
use api::stall::Stage;
use clap::Args;
use client::Client;
use client::cluster::{GroupState, NodeState, WarningCode};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout_at};

use super::status::{FAILURE_DETECTION_TIME, NO_STATUS, report};
use crate::admin::progress::steps_left;
use crate::context::{Connection, POLL_INTERVAL};
use crate::error::{CommandError, all_failed};
use crate::exit::Exit;
use crate::flags::OutputFormat;
use crate::output::{self, Output};
use crate::table::escape_field;
use crate::value::duration;

/// Wait until every group has a leader and all nodes are ready. Exits with code 5 on timeout.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl wait
  rdbctl wait --nodes 3 --for 2m && rdbctl put users alice 1

A node is ready if its own status says so, and none of its replicas has stepped aside. Without
--nodes, the command also waits until no replica or shard is moving and no member is dead.")]
pub(super) struct WaitArgs {
    /// Wait for only this many ready nodes [default: all nodes, and a response from every
    /// endpoint].
    #[arg(long, value_name = "NODES", value_parser = clap::value_parser!(u32).range(1..))]
    nodes: Option<u32>,
    /// Also wait until the data nodes are in at least this many zones.
    #[arg(long, value_name = "ZONES")]
    zones: Option<usize>,
    /// Maximum time to wait.
    #[arg(
        long = "for",
        value_name = "TIME",
        value_parser = duration,
        default_value = "60s"
    )]
    max_wait: Duration,
}

pub(super) async fn run(connection: &Connection, args: &WaitArgs) -> Result<Output, CommandError> {
    let format = connection.format();
    let started = Instant::now();
    let deadline = started + args.max_wait;
    let mut progress = output::progress(connection.verbosity);
    let mut reason = "no endpoint responded in time".to_owned();

    while let Ok(seen) = timeout_at(deadline, connection.client.diagnose()).await {
        let silent = seen.iter().map(|(seen, _)| (&*seen.endpoint, seen.status.as_ref().err()));
        // Waiting cannot fix missing credentials or permissions.
        if let Some(denied) =
            all_failed(silent, NO_STATUS).filter(|error| error.exit == Exit::Denied)
        {
            return Err(denied);
        }

        let fetching = report::fetch(&connection.client, seen);
        let Ok(report) = timeout_at(deadline, fetching).await else { break };
        let is_early = started.elapsed() < FAILURE_DETECTION_TIME.min(args.max_wait / 4);
        match missing(&report, args.nodes).or_else(|| zones(&report, args.zones?)) {
            None if is_early && report.may_miss_a_failure() => {
                reason = "an endpoint is not responding; its node may have just failed".to_owned();
            }
            None => {
                // A partition that lasts does not fail the wait, because the cluster serves.
                let limit = deadline.min(Instant::now() + FAILURE_DETECTION_TIME);
                timeout_at(limit, until_connected(&connection.client)).await.ok();
                return Ok(render(&report, started.elapsed().as_millis(), format).into());
            }
            Some(still) => reason = still,
        }

        progress.update(&reason);
        if timeout_at(deadline, sleep(POLL_INTERVAL)).await.is_err() {
            break;
        }
    }

    Err(CommandError {
        exit: Exit::Unavailable,
        message: format!("after {:?}: {reason}", args.max_wait),
        hint: "`rdbctl status` shows details; --for waits longer, and --nodes accepts fewer nodes"
            .to_owned(),
    })
}

/// Returns once all running nodes reach each other. A restarted node can be ready before its peers
/// have greeted it again, which `rdbctl status` would report as a problem.
async fn until_connected(client: &Client) {
    loop {
        let report = report::fetch(client, client.diagnose().await).await;
        if report.nodes.iter().all(|node| !node.reachable || node.unreachable_from.is_empty()) {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Describes what the wait is still missing, or returns `None` if it is over.
///
/// With `nodes`, that many ready nodes are enough. Without it, all known nodes must be ready, every
/// endpoint must respond, and no replica or shard may be moving.
pub(super) fn missing(report: &Report, nodes: Option<u32>) -> Option<String> {
    // The result contains text from the nodes, so it is escaped.
    cluster(report)
        .or_else(|| groups(report))
        .or_else(|| members(report, nodes))
        .or_else(|| slow_writes(report))
        .or_else(|| steps_left(&report.steps).filter(|_| nodes.is_none()))
        .or_else(|| report::resharding(report).filter(|_| nodes.is_none()))
        .as_deref()
        .map(escape_field)
}

fn cluster(report: &Report) -> Option<String> {
    if !report.has_responses() {
        return Some(format!("no endpoint responds ({})", silent(report).unwrap_or_default()));
    }
    if report.nodes.is_empty() {
        return Some("only removed nodes respond; add a member to --endpoints".to_owned());
    }
    if report.cluster_id.is_empty() {
        return Some(because("there is no cluster yet", report));
    }
    None
}

/// Formats the summary of a successful wait.
fn render(report: &Report, waited_ms: u128, format: OutputFormat) -> String {
    let ready = ready(report);
    let known = report.nodes.len();
    let groups = report.groups.iter().filter(|group| group.leader.is_some()).count();
    match format {
        OutputFormat::Table | OutputFormat::Plain => {
            format!("{ready} of {known} nodes are ready, {groups} groups have leaders\n")
        }
        OutputFormat::Json | OutputFormat::Ndjson => {
            let json =
                json!({"ready": ready, "nodes": known, "groups": groups, "waited_ms": waited_ms});
            format!("{json}\n")
        }
    }
}

fn groups(report: &Report) -> Option<String> {
    let shards: usize = report.groups.iter().map(|group| group.shards).sum();
    let has_none = report.warnings.iter().any(|warning| warning.code == WarningCode::NoGroups);
    // During bootstrap, the groups appear one by one.
    if shards < usize::from(SHARDS) && !has_none {
        return Some(because(&format!("only {shards} of {SHARDS} shards are assigned"), report));
    }
    let leaderless: Vec<_> = report
        .groups
        .iter()
        .filter(|group| group.state != GroupState::Forming)
        .filter(|group| group.leader.is_none() || group.spare.is_none())
        .map(|group| group.gid.to_string())
        .collect();
    if leaderless.is_empty() {
        return None;
    }
    Some(format!("no leader with a majority in group {}", leaderless.join(", ")))
}

fn members(report: &Report, nodes: Option<u32>) -> Option<String> {
    let ready = ready(report);
    let known = report.nodes.len();
    let wanted = nodes.map_or(known, |nodes| usize::try_from(nodes).unwrap_or(usize::MAX));
    if ready < wanted {
        let text = format!("{ready} of {wanted} nodes are ready");
        let absent = report.nodes.iter().find(|node| !is_ready(report, node));
        return Some(match absent {
            Some(NodeHealth { name, reason: Some(reason), .. }) => {
                format!("{text}; {name}: {reason}")
            }
            Some(NodeHealth { name, state: Some(NodeState::Dead), .. }) => {
                format!("{text}; {name} is dead: start it or remove it")
            }
            Some(NodeHealth { name, reachable: false, .. }) => {
                format!("{text}; {name} is not reachable")
            }
            Some(NodeHealth { name, ready: None, .. }) => format!("{text}; no status from {name}"),
            Some(NodeHealth { name, ready: Some(true), .. }) => {
                format!("{text}; {name} is stalled")
            }
            Some(NodeHealth { name, .. }) => format!("{text}; {name} is not ready"),
            None => text,
        });
    }
    // A user who lists endpoints without --nodes expects to use all of them afterwards.
    let silent = silent(report).filter(|_| nodes.is_none())?;
    Some(format!("no status from {silent}"))
}

fn slow_writes(report: &Report) -> Option<String> {
    let stall = report.stalls.iter().find(|stall| stall.stage == Stage::Write)?;
    Some(format!("writes wait too long in group {}", stall.gid))
}

fn zones(report: &Report, wanted: usize) -> Option<String> {
    let found = report.data_zones();
    (found < wanted).then(|| format!("the nodes are in {found} of {wanted} zones"))
}

fn ready(report: &Report) -> usize {
    report.nodes.iter().filter(|node| is_ready(report, node)).count()
}

/// Only the node's own report counts. The others still reach it for a moment after it has ended.
///
/// A node with a replica that has stepped aside may pass `/readyz`, but its group cannot spare
/// another node.
fn is_ready(report: &Report, node: &NodeHealth) -> bool {
    let is_at_fault = report.stalls.iter().any(|stall| stall.at_fault && stall.node == node.name);
    node.ready == Some(true) && !is_at_fault
}

fn silent(report: &Report) -> Option<String> {
    report.endpoints.iter().find_map(|endpoint| {
        endpoint.silence.as_ref().map(|silence| format!("{}: {silence}", endpoint.address))
    })
}

/// Appends one node's reason for not being ready. One is enough, because they hardly differ.
fn because(what: &str, report: &Report) -> String {
    match report.nodes.iter().find_map(|node| node.reason.as_ref()) {
        Some(reason) => format!("{what} ({reason})"),
        None => what.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::health::{Endpoint, GroupHealth};
    use api::stall::Stall;

    fn node(name: &str, ready: Option<bool>, reachable: bool) -> NodeHealth {
        NodeHealth { name: name.to_owned(), ready, reachable, ..NodeHealth::default() }
    }

    fn whole() -> Report {
        let group = |gid, shards| GroupHealth {
            gid,
            shards,
            leader: Some("a".to_owned()),
            spare: Some(1),
            ..GroupHealth::default()
        };
        let node_named = |name| node(name, Some(true), true);
        let endpoint = Endpoint { node: Some("a".to_owned()), ..Endpoint::default() };
        Report {
            cluster_id: "c1".to_owned(),
            endpoints: vec![endpoint],
            nodes: ["a", "b", "c"].map(node_named).into(),
            groups: vec![group(0, 0), group(1, 512), group(2, 512)],
            ..Report::default()
        }
    }

    fn silent_endpoint() -> Endpoint {
        let silence = Some("refused".to_owned());
        Endpoint { address: "https://b:1".to_owned(), silence, ..Endpoint::default() }
    }

    #[test]
    fn ready_nodes_are_not_enough_while_writes_time_out() {
        let stall = Stall::new("a", api::GroupId(2), Stage::Write, Duration::from_secs(5));
        let report = Report { stalls: vec![stall], ..whole() };
        assert_eq!(missing(&report, Some(1)).unwrap(), "writes wait too long in group 2");
    }

    #[test]
    fn a_node_whose_replica_has_stepped_aside_is_not_ready() {
        let mut stall = Stall::new("c", api::GroupId(2), Stage::Contact, Duration::from_secs(5));
        stall.at_fault = true;
        let report = Report { stalls: vec![stall], ..whole() };
        assert_eq!(missing(&report, None).unwrap(), "2 of 3 nodes are ready; c is stalled");
        assert_eq!(missing(&report, Some(2)), None);
    }

    #[test]
    fn a_whole_cluster_lacks_nothing() {
        assert_eq!(missing(&whole(), None), None);
        assert_eq!(missing(&whole(), Some(3)), None);
        let text = "3 of 3 nodes are ready, 3 groups have leaders\n";
        assert_eq!(render(&whole(), 7, OutputFormat::Table), text);
        let json = "{\"groups\":3,\"nodes\":3,\"ready\":3,\"waited_ms\":7}\n";
        assert_eq!(render(&whole(), 7, OutputFormat::Json), json);
    }

    #[test]
    fn a_group_must_be_there_with_a_leader_and_a_majority() {
        let mut report = whole();
        report.groups[1].leader = None;
        report.groups[2].spare = None;
        let expected = "no leader with a majority in group 1, 2";
        assert_eq!(missing(&report, None).as_deref(), Some(expected));
        report.groups.truncate(2);
        let expected = "only 512 of 1024 shards are assigned";
        assert_eq!(missing(&report, Some(1)).as_deref(), Some(expected));
    }

    #[test]
    fn a_node_must_say_itself_that_it_is_ready() {
        let mut report = whole();
        report.nodes[2] = node("c", None, true);
        assert_eq!(missing(&report, None).unwrap(), "2 of 3 nodes are ready; no status from c");
        report.nodes[2] = node("c", None, false);
        let expected = "2 of 3 nodes are ready; c is not reachable";
        assert_eq!(missing(&report, None).as_deref(), Some(expected));
        assert_eq!(missing(&report, Some(2)), None);
        report.nodes[2] = node("c", Some(false), true);
        report.nodes[2].reason = Some("catching up".to_owned());
        let expected = "2 of 3 nodes are ready; c: catching up";
        assert_eq!(missing(&report, None).as_deref(), Some(expected));
        let more = missing(&whole(), Some(5));
        assert_eq!(more.as_deref(), Some("3 of 5 nodes are ready"));
    }

    #[test]
    fn every_endpoint_must_respond_unless_nodes_are_counted() {
        let mut report = whole();
        report.endpoints.push(silent_endpoint());
        let expected = "no status from https://b:1: refused";
        assert_eq!(missing(&report, None).as_deref(), Some(expected));
        assert_eq!(missing(&report, Some(3)), None);
    }

    #[test]
    fn before_there_is_a_cluster_the_reason_is_reported() {
        let report = Report { endpoints: vec![silent_endpoint()], ..Report::default() };
        let expected = "no endpoint responds (https://b:1: refused)";
        assert_eq!(missing(&report, None).as_deref(), Some(expected));
        let mut report = whole();
        report.cluster_id.clear();
        report.nodes[0].reason = Some("waiting for b".to_owned());
        let expected = "there is no cluster yet (waiting for b)";
        assert_eq!(missing(&report, None).as_deref(), Some(expected));
    }
}
