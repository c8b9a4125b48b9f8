//! `rdbctl nodes` and `rdbctl groups`: list the nodes or the groups of a status report.

use api::health::{NodeHealth, Report};
use clap::Args;
use serde::Serialize;
use serde_json::Value;

use super::fetch_report;
use super::screen::{free_size, group_table, log_size, reachable, ready, release};
use crate::context::Connection;
use crate::error::CommandError;
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::table::{Table, or_dash};

/// List the nodes with their readiness, lag, disk space and release.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl nodes
  rdbctl nodes -o ndjson")]
pub(crate) struct NodesArgs;

/// List the groups with their leaders, log positions and sizes.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl groups
  rdbctl groups -o ndjson")]
pub(crate) struct GroupsArgs;

pub(crate) async fn run_nodes(connection: &Connection) -> Result<Output, CommandError> {
    Ok(nodes(&fetch_report(connection).await?, connection.format()).into())
}

pub(crate) async fn run_groups(connection: &Connection) -> Result<Output, CommandError> {
    Ok(groups(&fetch_report(connection).await?, connection.format()).into())
}

/// A node, with a summary of its replicas.
#[derive(Serialize)]
struct NodeSummary<'r> {
    #[serde(flatten)]
    node: &'r NodeHealth,
    /// The groups that the node leads.
    leads: Vec<u32>,
    /// The largest lag of the node's replicas, or `None` if no response includes it.
    lag: Option<u64>,
}

impl<'r> NodeSummary<'r> {
    fn new(node: &'r NodeHealth, report: &Report) -> Self {
        let leads = |leader: &Option<String>| leader.as_deref() == Some(node.name.as_str());
        let led = report.groups.iter().filter(|group| leads(&group.leader));
        let replicas = report.groups.iter().flat_map(|group| &group.replicas);
        let own = replicas.filter(|replica| replica.node == node.name);
        let lag = own.filter_map(|replica| replica.lag).max();
        Self { node, leads: led.map(|group| group.gid).collect(), lag }
    }
}

/// Formats the nodes, sorted by name.
fn nodes(report: &Report, format: OutputFormat) -> String {
    let members: Vec<_> = report.nodes.iter().map(|node| NodeSummary::new(node, report)).collect();
    let state = ["NODE", "ID", "READY", "REACHABLE", "LEADS", "LAG", "LOG", "FREE"];
    // Scripts rely on the positions of the plain format's fields.
    let is_table = format == OutputFormat::Table;
    let columns = state.into_iter().chain(is_table.then_some("RELEASE"));
    let has_zones = is_table && !report.zones.is_empty();
    let mut table = Table::new(columns.chain(has_zones.then_some("ZONE")).chain(["REASON"]));
    for NodeSummary { node, leads, lag } in &members {
        let leads: Vec<_> = leads.iter().map(ToString::to_string).collect();
        let lag = lag.filter(|_| node.reachable || !is_table);
        let mut cells = vec![
            node.name.clone(),
            or_dash((node.node_id > 0).then_some(node.node_id)),
            ready(node, format).to_owned(),
            reachable(node).to_owned(),
            or_dash((!leads.is_empty()).then(|| leads.join(","))),
            lag.map_or("?".to_owned(), |lag| lag.to_string()),
            log_size(node, format),
            free_size(node, format),
        ];
        cells.extend(is_table.then(|| release(node)));
        cells.extend(has_zones.then(|| or_dash(node.zone.as_ref())));
        cells.push(node.reason.clone().unwrap_or_default());
        table.add(cells);
    }
    table.render(format, || members.iter().map(object).collect())
}

/// Formats the groups, sorted by id.
fn groups(report: &Report, format: OutputFormat) -> String {
    group_table(report, format).render(format, || report.groups.iter().map(object).collect())
}

fn object(value: &impl Serialize) -> Value {
    serde_json::to_value(value).expect("strings and numbers serialize to JSON")
}
