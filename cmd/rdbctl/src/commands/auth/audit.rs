//! `rdbctl auth audit`: prints the audit log.

use std::ops::ControlFlow;

use clap::Args;
use client::Client;
use client::auth::Record;

use super::objects;
use crate::error::{CommandError, read_error};
use crate::flags::OutputFormat;
use crate::output::{self, Output};
use crate::table::Table;

/// Print the audit log of administrative acts, as JSON lines.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl auth audit
  rdbctl auth audit --after 120 >> audit.ndjson
  rdbctl auth audit -o table")]
pub(crate) struct AuditArgs {
    /// Print only the records after this record number.
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    after: u64,
}

/// Reads the whole log. The line-based formats are printed page by page; a table and a JSON value
/// are returned whole.
pub(super) async fn run(
    client: &Client,
    args: &AuditArgs,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let mut kept = Vec::new();
    let is_whole = matches!(format, OutputFormat::Table | OutputFormat::Json);
    let mut after = args.after;
    loop {
        let records = client.audit(after).await.map_err(read_error)?;
        let Some(last) = records.last() else { return Ok(render(&kept, format).into()) };
        if let Some(warning) = records.first().and_then(|first| gap(after, first.number)) {
            output::note(warning);
        }
        after = last.number;
        if is_whole {
            kept.extend(records);
        } else if output::text(&render(&records, format))? == ControlFlow::Break(()) {
            return Ok(Output::default());
        }
    }
}

/// Returns a warning if records are missing between the numbers `after` and `next`.
fn gap(after: u64, next: u64) -> Option<String> {
    let first = after.saturating_add(1);
    (first < next).then(|| {
        format!("warning: the audit log no longer has the records {first} to {}", next - 1)
    })
}

/// Formats records of the audit log.
fn render(records: &[Record], format: OutputFormat) -> String {
    let mut table = Table::new(["NUMBER", "TIME", "WHO", "FROM", "ACTION", "DETAIL"]);
    for Record { number, time, actor, action, detail } in records.iter().cloned() {
        table.add([
            number.to_string(),
            time,
            actor.principal,
            actor.address,
            action,
            detail.to_string(),
        ]);
    }
    table.render(format, || objects(records))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_records_cause_a_warning() {
        assert_eq!([gap(0, 1), gap(120, 121)], [None, None]);
        assert!(gap(120, 500).unwrap().ends_with("records 121 to 499"));
    }
}
