//! `rdbctl scan`, `rdbctl list` and `rdbctl find`: list rows page by page.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::ops::ControlFlow;

use api::limits::{RANGE_ROWS_DEFAULT, RANGE_ROWS_MAX};
use clap::{Args, ValueEnum};
use client::{Client, Error, Keys, Page};

use super::output::{Item, PrintedRow, items, many};
use super::{Consistency, ConsistencyFlags};
use crate::context::Connection;
use crate::error::{CommandError, read_error, usage};
use crate::flags::OutputFormat;
use crate::input::{self, EscapeFlag};
use crate::missing;
use crate::output::{self, Output};
use crate::selection::{PrefixArgs, RangeArgs};

/// List rows in key order. With --by, list them in value order.
#[derive(Debug, Args)]
#[command(
    visible_alias = "range",
    after_help = "Examples:
  rdbctl scan users
  rdbctl scan users --prefix a --limit 10
  rdbctl scan users --start alice --end bob -o plain
  rdbctl scan users -o ndjson > users.ndjson
  rdbctl scan jobs --revision 7
  rdbctl scan scores --by value --start 100

With -o plain or -o ndjson, rows are printed as they arrive. Check the exit code to know whether
the output is complete."
)]
pub(crate) struct ScanArgs {
    /// Collection name.
    collection: String,
    /// Whether the order, the prefix and the bounds apply to keys or values.
    #[arg(long, value_enum, default_value_t = SortOrder::Key)]
    by: SortOrder,
    #[command(flatten)]
    range: RangeArgs,
    /// Read this past revision of an ordered collection.
    #[arg(long, alias = "rev", value_name = "REVISION")]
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
    #[command(flatten)]
    prefix: PrefixArgs,
    /// Text that separates the levels of a key.
    #[arg(long, alias = "separator", value_name = "TEXT", default_value = "/")]
    delimiter: OsString,
    /// Read this past revision of an ordered collection.
    #[arg(long, alias = "rev", value_name = "REVISION")]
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
    value: OsString,
    #[command(flatten)]
    escape: EscapeFlag,
    #[command(flatten)]
    paging: PageFlags,
    #[command(flatten)]
    consistency: ConsistencyFlags,
}

/// The flags for pagination.
#[derive(Debug, Args)]
struct PageFlags {
    /// Maximum number of rows [default: all, but 1000 for a table on a terminal].
    #[arg(long, value_name = "ROWS", value_parser = row_limit)]
    limit: Option<usize>,
    /// Continue from the cursor that an earlier run printed.
    #[arg(long, value_name = "CURSOR")]
    cursor: Option<String>,
}

/// Reads and prints the pages of one command.
pub(super) struct Pager<'a> {
    connection: &'a Connection,
    collection: &'a str,
    consistency: ConsistencyFlags,
    format: OutputFormat,
    limit: usize,
    cursor: Option<&'a str>,
}

pub(super) async fn scan(connection: &Connection, args: &ScanArgs) -> Result<Output, CommandError> {
    let pager = args.paging.pager(connection, &args.collection, args.consistency);
    let bounds = args.range.decode()?;
    if args.by == SortOrder::Key {
        let mut keys = bounds.keys();
        // An empty end selects none of the current rows, as in a scan by value. REST ignores an
        // empty end, so the range ends at the lowest possible key.
        if args.revision.is_none() && bounds.end.as_ref().is_some_and(Vec::is_empty) {
            keys = keys.with_end(b"\0");
        }
        return pager.print_by_key(&keys, args.revision).await;
    }
    if args.revision.is_some() {
        return Err(usage("past revisions are only sorted by key".to_owned(), "omit --by value"));
    }
    let start = input::text(&bounds.start)?;
    let end = bounds.end.as_deref().map(input::text).transpose()?;
    let prefix = Some(input::text(&bounds.prefix)?).filter(|prefix| !prefix.is_empty());
    let read_page = async |limit, cursor: Option<&str>| {
        let range = client::Range { start, end, prefix, limit: Some(limit), cursor };
        pager.client().range(&args.collection, range).await.map(split)
    };
    pager.print(many, read_page).await
}

pub(super) async fn find(connection: &Connection, args: &FindArgs) -> Result<Output, CommandError> {
    let pager = args.paging.pager(connection, &args.collection, args.consistency);
    let value = args.escape.value(&args.value)?;
    let value = input::text(&value)?;
    let read_page = async |limit, cursor: Option<&str>| {
        pager.client().find(&args.collection, value, Some(limit), cursor).await.map(split)
    };
    pager.print(many, read_page).await
}

pub(super) async fn list(connection: &Connection, args: &ListArgs) -> Result<Output, CommandError> {
    let pager = args.paging.pager(connection, &args.collection, args.consistency);
    let prefix = args.prefix.decode()?;
    let delimiter = args.prefix.escape.decode(&args.delimiter)?;
    let kv = pager.client().kv(&args.collection);
    let read_page = async |limit: usize, cursor: Option<&str>| {
        let scan = kv.scan(Keys::prefix(&prefix)).delimiter(&delimiter).keys_only();
        let page = scan.revision(args.revision).page_size(limit).cursor(cursor).page().await?;
        let rows =
            page.rows.into_iter().map(|row| Item { name: row.key, version: Some(row.version) });
        let prefixes = page.prefixes.into_iter().map(|name| Item { name, version: None });
        let mut all: Vec<_> = rows.chain(prefixes).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok((all, page.cursor))
    };
    pager.print(items, read_page).await
}

fn split(page: Page) -> (Vec<PrintedRow>, Option<String>) {
    (page.rows.into_iter().map(PrintedRow::from).collect(), page.cursor)
}

impl PageFlags {
    fn pager<'a>(
        &'a self,
        connection: &'a Connection,
        collection: &'a str,
        consistency: ConsistencyFlags,
    ) -> Pager<'a> {
        let unlimited = Pager::unlimited(connection, collection, consistency, connection.format());

        // A person sees the note about more rows, but a script would take a part for the whole.
        let is_for_person = unlimited.format == OutputFormat::Table && io::stdout().is_terminal();
        let default_limit = if is_for_person { RANGE_ROWS_DEFAULT } else { unlimited.limit };
        let limit = self.limit.unwrap_or(default_limit);
        Pager { limit, cursor: self.cursor.as_deref(), ..unlimited }
    }
}

impl<'a> Pager<'a> {
    /// Creates a pager that reads from the first row to the last.
    pub(super) fn unlimited(
        connection: &'a Connection,
        collection: &'a str,
        consistency: ConsistencyFlags,
        format: OutputFormat,
    ) -> Self {
        Self { connection, collection, consistency, format, limit: usize::MAX, cursor: None }
    }

    fn client(&self) -> Client {
        self.consistency.client(&self.connection.client)
    }

    /// Prints rows in key order. JSON has their versions only at a past `revision`.
    pub(super) async fn print_by_key(
        &self,
        keys: &Keys,
        revision: Option<u64>,
    ) -> Result<Output, CommandError> {
        let kv = self.client().kv(self.collection);
        let read_page = async |limit: usize, cursor: Option<&str>| {
            let scan = kv.scan(keys.clone()).revision(revision);
            let page = scan.page_size(limit).cursor(cursor).page().await?;
            let rows = page.rows.into_iter().map(|row| {
                let version = revision.is_some().then_some(row.version);
                PrintedRow { version, ..row.into() }
            });
            Ok((rows.collect::<Vec<_>>(), page.cursor))
        };
        self.print(many, read_page).await
    }

    /// Reads pages until it has reached the limit or there are no more. The line-based formats are
    /// printed page by page; a table and a JSON value are returned whole.
    async fn print<T>(
        &self,
        render: fn(&[T], Option<&str>, OutputFormat) -> String,
        read_page: impl AsyncFn(usize, Option<&str>) -> Result<(Vec<T>, Option<String>), Error>,
    ) -> Result<Output, CommandError> {
        let mut kept = Vec::new();
        let mut count = 0;
        let mut cursor = self.cursor.map(str::to_owned);
        loop {
            let wanted = self.limit.saturating_sub(count).min(RANGE_ROWS_MAX);
            let (rows, next) = read_page(wanted, cursor.as_deref()).await.map_err(read_error)?;
            count += rows.len();
            // A cursor that does not advance would repeat the page forever.
            let ends = next.is_none() || next == cursor || count >= self.limit;
            cursor = next;

            match self.format {
                OutputFormat::Table | OutputFormat::Json => kept.extend(rows),
                OutputFormat::Plain | OutputFormat::Ndjson => {
                    if output::text(&render(&rows, None, self.format))? == ControlFlow::Break(()) {
                        return Ok(Output::default());
                    }
                }
            }
            if ends {
                break;
            }
        }

        let note = match &cursor {
            Some(cursor) => {
                Some(format!("note: there may be more rows; continue with --cursor={cursor}"))
            }
            // The lookup needs a majority, which a stale read must not wait for.
            None if count > 0 || self.consistency.consistency == Consistency::Stale => None,
            None => missing::note(self.connection, self.collection).await,
        };
        Ok(Output { note, ..render(&kept, cursor.as_deref(), self.format).into() })
    }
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
            assert_eq!(scan.by, SortOrder::Key);
        }
    }
}
