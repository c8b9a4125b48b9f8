//! `rdbctl backups status`: shows each node's newest backup and last error.

use std::time::Duration;

use api::auth::audit::time_text;
use api::health::backup_problems;
use clap::Args;
use client::bulk::{Backups, NodeBackups};
use serde_json::json;

use crate::commands::status::screen::{problem_list, recovery_point_line};
use crate::context::Connection;
use crate::error::{CommandError, read_error};
use crate::exit::Exit;
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::size::shown;
use crate::table::{Table, or_dash};

const NO_SCHEDULE: &str =
    "no reachable node takes backups; set backup.to on the nodes, and restart them one at a time";

/// Show the newest backup in each node's destination, and why an attempt failed.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl backups status
  rdbctl backups status -o json

The exit code is 10 if a destination has had no backup for two periods, if backups no longer fit, if
the recovery point is over a minute old, if nodes disagree on retention or encryption, if replicas
differ, or if no reachable node takes backups.")]
pub(crate) struct StatusArgs;

pub(super) async fn run(connection: &Connection) -> Result<Output, CommandError> {
    let backups = connection.client.backups().await.map_err(read_error)?;
    let needs_operator = |node: &NodeBackups| node.lacks_space || !node.conflicts.is_empty();
    let is_unhealthy = backups.overdue
        || backups.is_empty()
        || backups.replicas_differ
        || backups.continuous().is_some_and(|continuous| continuous.behind)
        || backups.nodes.iter().any(needs_operator);
    Ok(Output {
        text: render(&backups, connection.format()),
        note: backups.is_empty().then(|| NO_SCHEDULE.to_owned()),
        exit: if is_unhealthy { Exit::Unhealthy } else { Exit::Success },
        ..Output::default()
    })
}

fn render(backups: &Backups, format: OutputFormat) -> String {
    match format {
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!(backups)),
        OutputFormat::Plain => table(backups, format).plain(),
        OutputFormat::Table if backups.is_empty() => String::new(),
        OutputFormat::Table => {
            table(backups, format).aligned_with_names(&["TO"])
                + &recovery_point_line(backups)
                + &problem_list(&backup_problems(backups))
        }
    }
}

fn table(backups: &Backups, format: OutputFormat) -> Table {
    let mut table =
        Table::new(["NODE", "STATE", "EVERY", "NEWEST", "ROWS", "SIZE", "ENCRYPTED", "KEPT", "TO"]);
    for node in &backups.nodes {
        let last = node.last.as_ref();
        table.add([
            node.name.clone(),
            state(node).to_owned(),
            cli::duration::format(Duration::from_millis(node.every_ms)),
            or_dash(last.map(|last| time_text(last.taken_ms))),
            or_dash(last.map(|last| last.rows)),
            or_dash(last.map(|last| shown(last.file_bytes, format))),
            or_dash(last.map(|last| if last.encrypted { "yes" } else { "no" })),
            node.kept.to_string(),
            node.to.clone(),
        ]);
    }
    table
}

fn state(node: &NodeBackups) -> &'static str {
    match node {
        NodeBackups { running: true, .. } => "running",
        NodeBackups { error: Some(_), .. } => "failed",
        NodeBackups { overdue: true, .. } => "overdue",
        NodeBackups { last: None, .. } => "waiting",
        _ => "ok",
    }
}
