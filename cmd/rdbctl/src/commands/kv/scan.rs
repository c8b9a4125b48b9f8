//! `rdbctl scan`, `rdbctl list` and `rdbctl find`: list rows page by page.

use std::ops::ControlFlow;

use api::limits::{RANGE_ROWS_DEFAULT, RANGE_ROWS_MAX};
use clap::{Args, ValueEnum};
use client::{Client, Entries, Error, ListOptions, Listing, Page, Row};

use super::ConsistencyFlags;
use super::output::{Item, as_row, items, many};
use crate::error::{CommandError, read_error, usage};
use crate::flags::OutputFormat;
use crate::output::{self, Output};

/// List rows in key order or value order.
#[derive(Debug, Args)]
#[command(
    visible_alias = "range",
    after_help = "Examples:
  rdbctl scan users
  rdbctl scan users --prefix a --limit 10
  rdbctl scan users --start alice --end bob -o plain
  rdbctl scan users --limit 1000000 -o ndjson > users.ndjson
  rdbctl scan jobs --revision 7
  rdbctl scan scores --by value --start 100

With -o plain or -o ndjson, rows are printed as they arrive. Check the exit code to know whether
the output is complete."
)]
pub(crate) struct ScanArgs {
    /// Collection name.
    collection: String,
    /// Whether the order and the bounds apply to keys or values.
    #[arg(long, value_enum, default_value_t = SortOrder::Key)]
    by: SortOrder,
    /// Start at this key or value (inclusive).
    #[arg(long, value_name = "START", default_value = "", hide_default_value = true)]
    start: String,
    /// End at this key or value (exclusive).
    #[arg(long, value_name = "END")]
    end: Option<String>,
    /// List only keys or values with this prefix.
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// Read this past revision of an ordered collection.
    #[arg(long, value_name = "REVISION")]
    revision: Option<u64>,
    #[command(flatten)]
    paging: PageFlags,
    #[command(flatten)]
    consistency: ConsistencyFlags,
}

/// The part of a row that a scan sorts and filters by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum SortOrder {
    /// Sort and filter by key.
    Key,
    /// Sort and filter by value.
    Value,
}

/// List keys without their values, like the files and folders of a directory.
#[derive(Debug, Args)]
#[command(
    visible_alias = "ls",
    after_help = "Examples:
  rdbctl list files
  rdbctl list files photos/2026/
  rdbctl list cache --delimiter :
  rdbctl list files --delimiter '' -o plain   every key, one per line

Keys that contain the delimiter after the prefix are listed once, up to and including it."
)]
pub(crate) struct ListArgs {
    /// Collection name.
    collection: String,
    /// List only keys with this prefix.
    prefix: Option<String>,
    /// Text that separates the levels of a key.
    #[arg(long, value_name = "TEXT", default_value = "/")]
    delimiter: String,
    /// Read this past revision of an ordered collection.
    #[arg(long, value_name = "REVISION")]
    revision: Option<u64>,
    #[command(flatten)]
    paging: PageFlags,
    #[command(flatten)]
    consistency: ConsistencyFlags,
}

/// List the rows that have exactly the given value.
#[derive(Debug, Args)]
#[command(after_help = "Example:
  rdbctl find users 1")]
pub(crate) struct FindArgs {
    /// Collection name.
    collection: String,
    /// Value to search for, or `-` for stdin.
    #[arg(allow_negative_numbers = true)]
    pub(super) value: String,
    #[command(flatten)]
    paging: PageFlags,
    #[command(flatten)]
    consistency: ConsistencyFlags,
}

/// The flags for pagination.
#[derive(Debug, Args)]
struct PageFlags {
    /// Maximum number of rows.
    #[arg(long, value_name = "ROWS", default_value_t = RANGE_ROWS_DEFAULT)]
    #[arg(value_parser = row_limit)]
    limit: usize,
    /// Continue from the cursor that an earlier run printed.
    #[arg(long, value_name = "CURSOR")]
    cursor: Option<String>,
}

pub(super) async fn scan(
    client: &Client,
    args: &ScanArgs,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let client = args.consistency.client(client);
    if args.revision.is_some() && args.by == SortOrder::Value {
        return Err(usage("past revisions are only sorted by key".to_owned(), "omit --by value"));
    }
    print(&args.paging, format, many, async |limit, cursor| {
        let range = client::Range {
            start: &args.start,
            end: args.end.as_deref(),
            prefix: args.prefix.as_deref(),
            limit: Some(limit),
            cursor,
        };
        match args.by {
            SortOrder::Key if args.revision.is_some() => {
                let Entries { rows, cursor, .. } =
                    client.entries(&args.collection, range, args.revision).await?;
                Ok((rows.iter().map(as_row).collect(), cursor))
            }
            SortOrder::Key => client.range_by_key(&args.collection, range).await.map(split),
            SortOrder::Value => client.range(&args.collection, range).await.map(split),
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
    print(&args.paging, format, many, async |limit, cursor| {
        client.find(&args.collection, &args.value, Some(limit), cursor).await.map(split)
    })
    .await
}

pub(super) async fn list(
    client: &Client,
    args: &ListArgs,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let (client, mut options) = (args.consistency.client(client), ListOptions::default());
    (options.delimiter, options.revision) = (Some(&*args.delimiter), args.revision);
    options.keys_only = true;
    print(&args.paging, format, items, async |limit, cursor| {
        let (prefix, limit) = (args.prefix.as_deref(), Some(limit));
        let range = client::Range { prefix, limit, cursor, ..client::Range::default() };
        let Listing { rows, prefixes, cursor, .. } =
            client.list(&args.collection, range, options).await?;
        let rows = rows.into_iter().map(|row| Item { name: row.key, version: Some(row.version) });
        let prefixes = prefixes.into_iter().map(|name| Item { name, version: None });
        let mut all = Vec::from_iter(rows.chain(prefixes));
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok((all, cursor))
    })
    .await
}

fn split(Page { rows, cursor }: Page) -> (Vec<Row>, Option<String>) {
    (rows, cursor)
}

/// Reads pages until it has `--limit` rows or there are no more. The line-based formats are printed
/// page by page; a table and a JSON value are returned whole.
async fn print<T>(
    paging: &PageFlags,
    format: OutputFormat,
    render: fn(&[T], Option<&str>, OutputFormat) -> String,
    page: impl AsyncFn(usize, Option<&str>) -> Result<(Vec<T>, Option<String>), Error>,
) -> Result<Output, CommandError> {
    let mut kept = Vec::new();
    let mut count = 0;
    let mut cursor = paging.cursor.clone();
    loop {
        let wanted = paging.limit.saturating_sub(count).min(RANGE_ROWS_MAX);
        let (rows, next) = page(wanted, cursor.as_deref()).await.map_err(read_error)?;
        cursor = next;
        count += rows.len();
        // A page without rows ends the loop even if a cursor says that there is more.
        let ends = rows.is_empty() || cursor.is_none() || count >= paging.limit;
        match format {
            OutputFormat::Table | OutputFormat::Json => kept.extend(rows),
            OutputFormat::Plain | OutputFormat::Ndjson => {
                if output::text(&render(&rows, None, format))? == ControlFlow::Break(()) {
                    return Ok(Output::default());
                }
            }
        }
        if ends {
            break;
        }
    }
    let more = |cursor| format!("note: there may be more rows; continue with --cursor={cursor}");
    let note = cursor.as_ref().map(more);
    let text = match format {
        OutputFormat::Table | OutputFormat::Json => render(&kept, cursor.as_deref(), format),
        OutputFormat::Plain | OutputFormat::Ndjson => String::new(),
    };
    Ok(Output { text, note, ..Output::default() })
}

fn row_limit(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) => Err("the limit must be positive".to_owned()),
        Ok(rows) => Ok(rows),
        Err(_) => Err("expected a positive integer".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::commands::kv::KvCommand;
    use crate::commands::{Cli, Command};

    #[test]
    fn scans_are_by_key_by_default() {
        for name in ["scan", "range"] {
            let command = Cli::try_parse_from(["rdbctl", name, "c"]).unwrap().command;
            let Command::Kv(KvCommand::Scan(scan)) = command else { panic!("{command:?}") };
            assert_eq!((scan.by, &*scan.start, scan.paging.limit), (SortOrder::Key, "", 1_000));
        }
    }
}
