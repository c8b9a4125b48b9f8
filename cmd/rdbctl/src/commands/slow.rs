//! `rdbctl slow`: lists the latest slow requests of all nodes.

use std::cmp::Reverse;

use api::activity::{Reports, SlowReport, SlowRequest};
use api::auth::audit::time_text;
use clap::Args;
use clap::builder::RangedU64ValueParser;
use client::diagnostics::Topic;

use crate::context::Connection;
use crate::error::{CommandError, read_error};
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::reports::{self, decode_key};
use crate::size;
use crate::table::{Table, or_dash};

/// List the latest slow requests, with their clients and keys.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl slow
  rdbctl slow --limit 100
  rdbctl slow -o json                     all that the nodes keep, with every field
  rdbctl log-level --slow 50ms            lower the threshold for ten minutes

Each node keeps the last 256 requests that took at least log.slow_request (500ms by default). They
are often the victims of another client, which `rdbctl top` shows.
A range of keys is shown as START..END.")]
pub(super) struct SlowArgs {
    /// Maximum number of requests in the table.
    #[arg(long, value_name = "N", default_value_t = 20)]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    limit: usize,
}

pub(super) async fn run(connection: &Connection, args: &SlowArgs) -> Result<Output, CommandError> {
    let if_empty = "no request was slow; `rdbctl log-level --slow 50ms` lowers the threshold";
    let tabulate = |reports: &_| table(reports, args.limit, connection.format());
    reports::show(connection, Topic::Slow, if_empty, tabulate).await.map_err(read_error)
}

fn table(reports: &Reports<SlowReport>, limit: usize, format: OutputFormat) -> Table {
    let mut requests = Vec::new();
    for (node, report) in reports.received() {
        requests.extend(report.requests.iter().map(|request| (node, request)));
    }
    requests.sort_by_key(|(_, request)| Reverse(request.at_ms));

    let columns = "TIME NODE MS CODE PRINCIPAL ADDRESS OP GROUP ROWS BYTES COLLECTION KEY";
    let mut table = Table::new(columns.split(' '));
    for (node, request) in requests.into_iter().take(limit) {
        let labels = &request.labels;
        let cells = [
            time_text(request.at_ms),
            node.to_owned(),
            format!("{:.0}", request.duration_ms),
            request.code.clone(),
            or_dash(labels.principal.as_ref()),
            or_dash(labels.address.as_ref()),
            or_dash(labels.op.as_ref()),
            or_dash(request.group),
            request.rows.to_string(),
            size::shown(request.bytes_in + request.bytes_out, format),
            or_dash(labels.collection.as_ref()),
        ];
        table.add_bytes(cells.map(String::into_bytes).into_iter().chain([keys(request)]));
    }
    table
}

fn keys(request: &SlowRequest) -> Vec<u8> {
    let (Some(key), Some(encoding)) = (&request.key, request.encoding) else { return "-".into() };
    let mut cell = decode_key(key, encoding);
    if let Some(end) = &request.end {
        cell.extend(b"..");
        cell.extend(decode_key(end, encoding));
    }
    cell
}
