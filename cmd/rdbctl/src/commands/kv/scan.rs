//! `rdbctl scan` and `rdbctl find`: list rows page by page.

use std::ops::ControlFlow;

use api::limits::{RANGE_ROWS_DEFAULT, RANGE_ROWS_MAX};
use clap::{Args, ValueEnum};
use client::{Client, Error, Page};

use super::ConsistencyFlags;
use super::output::many;
use crate::error::{CommandError, read_error};
use crate::flags::OutputFormat;
use crate::output::{self, Output};

/// List rows in the order of their keys, or of their values.
#[derive(Debug, Args)]
#[command(
    visible_alias = "range",
    after_help = "Examples:
  rdbctl scan users
  rdbctl scan users --prefix a --limit 10
  rdbctl scan users --start alice --end bob -o plain
  rdbctl scan users --limit 1000000 -o ndjson > users.ndjson
  rdbctl scan scores --by value --start 100

In the forms plain and ndjson rows are printed while more are read: the exit code says
whether they are all."
)]
pub(crate) struct ScanArgs {
    /// The collection.
    collection: String,
    /// What orders and bounds the rows.
    #[arg(long, value_enum, default_value_t = SortOrder::Key)]
    by: SortOrder,
    /// The first key (or value) that may be in it.
    #[arg(long, value_name = "START", default_value = "", hide_default_value = true)]
    start: String,
    /// The first that is past it.
    #[arg(long, value_name = "END")]
    end: Option<String>,
    /// What all in it start with.
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// How much of it.
    #[command(flatten)]
    paging: PageFlags,
    /// How fresh the answer must be.
    #[command(flatten)]
    consistency: ConsistencyFlags,
}

/// What orders and bounds the rows of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum SortOrder {
    /// Their keys.
    Key,
    /// Their values.
    Value,
}

/// List the rows that hold exactly a value, whatever their keys.
#[derive(Debug, Args)]
#[command(after_help = "Example:
  rdbctl find users 1")]
pub(crate) struct FindArgs {
    /// The collection.
    collection: String,
    /// The value, or `-` for stdin.
    #[arg(allow_negative_numbers = true)]
    pub(super) value: String,
    /// How much of it.
    #[command(flatten)]
    paging: PageFlags,
    /// How fresh the answer must be.
    #[command(flatten)]
    consistency: ConsistencyFlags,
}

/// How much of a list.
#[derive(Debug, Args)]
struct PageFlags {
    /// Rows at most.
    #[arg(long, value_name = "ROWS", default_value_t = RANGE_ROWS_DEFAULT)]
    #[arg(value_parser = row_limit)]
    limit: usize,
    /// Go on where an earlier list ended.
    #[arg(long, value_name = "CURSOR")]
    cursor: Option<String>,
}

pub(super) async fn scan(
    client: &Client,
    args: &ScanArgs,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let client = args.consistency.client(client);
    list(&args.paging, format, async |limit, cursor| {
        let range = client::Range {
            start: &args.start,
            end: args.end.as_deref(),
            prefix: args.prefix.as_deref(),
            limit: Some(limit),
            cursor,
        };
        match args.by {
            SortOrder::Key => client.range_by_key(&args.collection, range).await,
            SortOrder::Value => client.range(&args.collection, range).await,
        }
    })
    .await
}

pub(super) async fn find(
    client: &Client,
    args: &FindArgs,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let client = args.consistency.client(client);
    list(&args.paging, format, async |limit, cursor| {
        client.find(&args.collection, &args.value, Some(limit), cursor).await
    })
    .await
}

/// Reads pages until there are as many rows as were asked for, or no more.
/// Forms without a whole to complete are printed page by page.
async fn list(
    paging: &PageFlags,
    format: OutputFormat,
    page: impl AsyncFn(usize, Option<&str>) -> Result<Page, Error>,
) -> Result<Output, CommandError> {
    let mut kept = Vec::new();
    let mut count = 0;
    let mut cursor = paging.cursor.clone();
    loop {
        let wanted = paging.limit.saturating_sub(count).min(RANGE_ROWS_MAX);
        let Page { rows, cursor: next } =
            page(wanted, cursor.as_deref()).await.map_err(read_error)?;
        cursor = next;
        count += rows.len();
        // A page without rows ends the loop even if a cursor says that there is more.
        let ends = rows.is_empty() || cursor.is_none() || count >= paging.limit;
        match format {
            OutputFormat::Table | OutputFormat::Json => kept.extend(rows),
            OutputFormat::Plain | OutputFormat::Ndjson => {
                if output::text(&many(&rows, None, format))? == ControlFlow::Break(()) {
                    return Ok(Output::default());
                }
            }
        }
        if ends {
            break;
        }
    }
    let more = |cursor| format!("note: there may be more: the same with --cursor={cursor}");
    let note = cursor.as_ref().map(more);
    let text = match format {
        OutputFormat::Table | OutputFormat::Json => many(&kept, cursor.as_deref(), format),
        OutputFormat::Plain | OutputFormat::Ndjson => String::new(),
    };
    Ok(Output { text, note, ..Output::default() })
}

fn row_limit(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) => Err("no rows at all are too few".to_owned()),
        Ok(rows) => Ok(rows),
        Err(_) => Err("it is not a whole number".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::commands::kv::KvCommand;
    use crate::commands::{Cli, Command};

    #[test]
    fn scans_are_by_key_unless_asked_otherwise() {
        for name in ["scan", "range"] {
            let command = Cli::try_parse_from(["rdbctl", name, "c"]).unwrap().command;
            let Command::Kv(KvCommand::Scan(scan)) = command else { panic!("{command:?}") };
            assert_eq!((scan.by, &*scan.start, scan.paging.limit), (SortOrder::Key, "", 1_000));
        }
    }
}
