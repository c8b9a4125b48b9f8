//! `rdbctl cluster finish-upgrade`: raises the cluster version without waiting any longer.

use client::cluster::FinishedUpgrade;
use serde_json::json;

use crate::context::Connection;
use crate::error::{CommandError, RequestKind};
use crate::flags::OutputFormat;
use crate::output::Output;

pub(super) async fn run(connection: &Connection, dry_run: bool) -> Result<Output, CommandError> {
    let finished = connection.client.finish_upgrade(dry_run).await;
    let finished =
        finished.map_err(|error| CommandError::from_client(&error, RequestKind::Admin))?;

    let text = match connection.format() {
        OutputFormat::Table | OutputFormat::Plain => describe(finished),
        OutputFormat::Json | OutputFormat::Ndjson => json!(finished).to_string(),
    };
    Ok(format!("{text}\n").into())
}

fn describe(finished: FinishedUpgrade) -> String {
    let FinishedUpgrade { previous_level, level, dry_run, .. } = finished;
    if previous_level == level {
        return format!("nothing to finish: the cluster version is already {level}");
    }
    let verb = if dry_run { "would raise" } else { "raised" };
    format!("{verb} the cluster version from {previous_level} to {level}; this cannot be undone")
}
