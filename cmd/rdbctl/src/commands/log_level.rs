//! `rdbctl log-level`: shows the log settings of all nodes, or overrides them for a while.

use std::collections::BTreeSet;
use std::time::Duration;

use api::activity::{LOG_OVERRIDE_DEFAULT, LOG_OVERRIDE_MAX, LogReport, Reports};
use clap::{ArgGroup, Args};
use client::diagnostics::{EndpointResult, LogOverride, Topic};
use serde_json::{Map, json};

use crate::context::Connection;
use crate::error::{CommandError, error_reason, read_error};
use crate::flags::OutputFormat;
use crate::output::{self, Output};
use crate::table::{Table, or_dash};
use crate::{reports, value};

/// Show the log level of each node, or change it for a while.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").multiple(true))]
#[command(after_help = "Examples:
  rdbctl log-level
  rdbctl log-level -o json                includes each node's last 200 warnings and errors
  rdbctl log-level debug --for 2m         log failed requests, connections and retries
  rdbctl log-level --slow 50ms            lower the threshold of `rdbctl slow`
  rdbctl log-level --reset

A change goes to every endpoint, and replaces an earlier one. A proxy passes it to only one node.
A node that restarts returns to its configured settings.")]
pub(super) struct LogLevelArgs {
    /// New level. Nodes write at most 100 debug and trace lines per second.
    #[arg(group = "change", value_parser = ["info", "debug", "trace"])]
    level: Option<String>,
    /// Duration from which a request is slow. With 0s, none is.
    #[arg(long, group = "change", value_name = "TIME", value_parser = threshold)]
    slow: Option<Duration>,
    /// How long the change lasts, at most 1h [default: 10m].
    #[arg(long = "for", requires = "change", value_name = "TIME", value_parser = lifetime)]
    duration: Option<Duration>,
    /// Return to the configured settings now.
    #[arg(long, conflicts_with_all = ["change", "duration"])]
    reset: bool,
}

pub(super) async fn run(
    connection: &Connection,
    args: &LogLevelArgs,
) -> Result<Output, CommandError> {
    let mut change = LogOverride::default();
    change.level.clone_from(&args.level);
    change.slow_request = args.slow;
    change.duration = args.duration;
    if change == LogOverride::default() && !args.reset {
        return reports::show(connection, Topic::Log, "no nodes", table).await.map_err(read_error);
    }

    let mut changed = BTreeSet::new();
    let mut failures = Vec::new();
    for EndpointResult { endpoint, result, .. } in connection.client.override_log(&change).await {
        match result {
            Ok(node) => changed.extend([node]),
            Err(error) => failures.push((endpoint, error)),
        }
    }

    // A node's rejection says more than another one's silence.
    let is_rejection = |error: &client::Error| matches!(error, client::Error::Rejected { .. });
    if changed.is_empty()
        && let Some((_, error)) = failures.iter().max_by_key(|(_, error)| is_rejection(error))
    {
        return Err(read_error(error.clone()));
    }

    let mut errors = Map::new();
    for (endpoint, error) in failures {
        let reason = error_reason(&error);
        output::note(format!("warning: {endpoint} did not confirm the change: {reason}"));
        errors.insert(endpoint, reason.into());
    }

    let changed: Vec<String> = changed.into_iter().collect();
    let text = match connection.format() {
        OutputFormat::Table if args.reset => format!("reset {}\n", changed.join(", ")),
        OutputFormat::Table => {
            let duration = cli::duration::format(args.duration.unwrap_or(LOG_OVERRIDE_DEFAULT));
            let level = args.level.as_deref().unwrap_or("as configured");
            let slow = args.slow.map_or("as configured".to_owned(), cli::duration::format);
            format!("changed {} for {duration}: level {level}, slow {slow}\n", changed.join(", "))
        }
        OutputFormat::Plain => changed.join("\n") + "\n",
        OutputFormat::Json | OutputFormat::Ndjson => {
            format!("{}\n", json!({"nodes": changed, "errors": errors}))
        }
    };
    Ok(Output { note: unchanged_nodes(connection, &changed).await, ..text.into() })
}

/// Returns a note if the endpoints have left out running nodes, as a proxy does.
async fn unchanged_nodes(connection: &Connection, changed: &[String]) -> Option<String> {
    let reports: Reports<LogReport> =
        connection.look_up(connection.client.report(Topic::Log)).await?;
    let mut others: Vec<&str> = reports.received().map(|(node, _)| node).collect();
    others.retain(|node| changed.iter().all(|name| name != node));
    (!others.is_empty()).then(|| {
        format!("note: to change {} too, give each node's address with -e", others.join(", "))
    })
}

fn table(reports: &Reports<LogReport>) -> Table {
    let duration = |millis| cli::duration::format(Duration::from_millis(millis));
    let mut table = Table::new(["NODE", "LEVEL", "SLOW", "RESETS IN"]);
    for (node, report) in reports.received() {
        table.add([
            node.to_owned(),
            report.level.clone(),
            if report.slow_request_ms == 0 {
                "off".into()
            } else {
                duration(report.slow_request_ms)
            },
            or_dash(report.remaining_ms.map(|millis| duration(millis.next_multiple_of(1000)))),
        ]);
    }
    table
}

fn threshold(text: &str) -> Result<Duration, String> {
    cli::duration::parse(text).ok_or_else(|| "expected a duration such as 50ms or 0s".to_owned())
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let duration = value::duration(text)?;
    if duration > LOG_OVERRIDE_MAX {
        let longest = cli::duration::format(LOG_OVERRIDE_MAX);
        return Err(format!("a change lasts at most {longest}; for longer, configure the nodes"));
    }
    Ok(duration)
}
