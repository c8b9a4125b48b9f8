//! `rdbctl du`: shows what takes the disk space, by collection and node or within one collection.

pub(super) mod overview;
mod sizes;

use std::ffi::OsString;

use api::limits::RANGE_ROWS_MAX;
use clap::{Args, value_parser};
use cli::size::approximate;
use client::{Bytes, Error, Keys};
use futures::StreamExt;
use serde_json::{Value, json};

use crate::context::Connection;
use crate::error::{CommandError, read_error, usage};
use crate::flags::OutputFormat;
use crate::output::{self, Output};
use crate::selection::PrefixArgs;
use crate::table::Table;
use crate::{entry, missing, size};
use sizes::{Grouping, Size, Sizes, Summary};

/// Show the biggest collections, prefixes and keys.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl du                               collections, and the files of each node
  rdbctl du app                           the biggest prefixes and keys of a collection
  rdbctl du app sessions/ --depth 2
  rdbctl du cache --delimiter : -o json

With a collection, du reads all of its rows, as an export does. A row's size is that of its key and
value. Each row counts for one prefix: its longest within --depth.
-o plain prints only the first table.")]
pub(super) struct DuArgs {
    /// Collection name.
    collection: Option<String>,
    #[command(flatten)]
    prefix: PrefixArgs,
    /// Number of levels below PREFIX by which rows are summed.
    #[arg(long, value_name = "N", default_value_t = 1, requires = "collection")]
    depth: usize,
    /// Text that separates the levels of a key.
    #[arg(long, value_name = "TEXT", default_value = "/", requires = "collection")]
    delimiter: OsString,
    /// Maximum number of prefixes and of keys, or of collections in the table.
    #[arg(long, value_name = "N", default_value_t = 20)]
    #[arg(value_parser = value_parser!(u16).range(1..=10_000))]
    limit: u16,
}

pub(super) async fn run(connection: &Connection, args: &DuArgs) -> Result<Output, CommandError> {
    let prefix = args.prefix.decode()?;
    let Some(collection) = &args.collection else {
        if !prefix.is_empty() {
            let message = "a prefix needs a collection".to_owned();
            return Err(usage(message, "use `rdbctl du COLLECTION PREFIX`"));
        }
        return overview::run(connection, args.limit.into()).await;
    };

    let delimiter = args.prefix.escape.decode(&args.delimiter)?;
    if delimiter.is_empty() {
        return Err(usage("--delimiter is empty".to_owned(), "--depth 0 sums all rows"));
    }

    let grouping = Grouping { prefix_length: prefix.len(), delimiter, depth: args.depth };
    let mut sizes = Sizes::new(grouping, args.limit.into());
    scan(connection, collection, &prefix, &mut sizes).await.map_err(read_error)?;

    let summary = sizes.finish();
    let note = match summary.total.rows {
        0 => missing::note(connection, collection).await,
        _ => None,
    };
    Ok(Output { note, ..render(&summary, connection.format()).into() })
}

/// Adds all rows with the prefix to `sizes`, in key order.
async fn scan(
    connection: &Connection,
    collection: &str,
    prefix: &[u8],
    sizes: &mut Sizes,
) -> Result<(), Error> {
    let mut of_total = String::new();
    if prefix.is_empty()
        && let Some(described) = connection.look_up(connection.client.collection(collection)).await
    {
        of_total = format!(" of {}", described.rows);
    }
    let mut progress = output::progress(connection.verbosity);

    let kv = connection.client.wait_when_throttled().kv(collection);
    let scan_from =
        |start: &[u8]| kv.scan(Keys::prefix(prefix).with_start(start)).page_size(RANGE_ROWS_MAX);
    let mut start = Bytes::new();
    let mut last = Bytes::new();
    let mut rows = scan_from(&start);
    while let Some(row) = rows.next().await {
        match row {
            Ok(row) if row.key == last => {}
            Ok(row) => {
                sizes.add(&row.key, row.value.len());
                last = row.key;
            }
            // A full disk shortens the history, which is just when this command is needed.
            Err(error) if error.code() == Some("compacted") && last != start => {
                start = last.clone();
                rows = scan_from(&start);
            }
            Err(error) => return Err(error),
        }

        let Size { rows, bytes } = sizes.total();
        progress.count(|| format!("read {rows}{of_total} rows, {}", approximate(bytes)));
    }
    Ok(())
}

fn render(summary: &Summary, format: OutputFormat) -> String {
    if matches!(format, OutputFormat::Json | OutputFormat::Ndjson) {
        return format!("{}\n", to_json(summary));
    }

    // Names come last, so that a long one does not push all sizes off the screen.
    let mut prefixes = Table::new(["SIZE", "ROWS", "PREFIX"]);
    for (prefix, Size { rows, bytes }) in &summary.prefixes {
        let is_blank = prefix.is_empty() && format == OutputFormat::Table;
        let prefix = if is_blank { "(none)".as_bytes() } else { prefix };
        let bytes = size::shown(*bytes, format);
        prefixes.add_bytes([bytes.as_bytes(), rows.to_string().as_bytes(), prefix]);
    }
    if format == OutputFormat::Plain {
        return prefixes.plain();
    }

    let mut keys = Table::new(["SIZE", "KEY"]);
    for (key, size) in &summary.keys {
        keys.add_bytes([approximate(size.bytes).as_bytes(), key]);
    }
    let total =
        format!("total: {} rows, {}\n", summary.total.rows, approximate(summary.total.bytes));
    if keys.is_empty() {
        return total;
    }
    format!("{}\n{}\n{total}", prefixes.aligned_with_names(&["PREFIX"]), keys.aligned())
}

fn to_json(summary: &Summary) -> Value {
    let prefixes = summary.prefixes.iter().map(|(prefix, Size { rows, bytes })| {
        let (texts, encoding) = entry::encode(&[prefix]);
        json!({"prefix": texts.concat(), "encoding": encoding, "rows": rows, "bytes": bytes})
    });
    let keys = summary.keys.iter().map(|(key, size)| {
        let (texts, encoding) = entry::encode(&[key]);
        json!({"key": texts.concat(), "encoding": encoding, "bytes": size.bytes})
    });
    json!({
        "rows": summary.total.rows,
        "bytes": summary.total.bytes,
        "prefixes": prefixes.collect::<Value>(),
        "keys": keys.collect::<Value>(),
    })
}
