//! `rdbctl count`: counts the rows of a collection.

use clap::Args;
use client::{Count, Range};
use serde_json::json;

use crate::context::Connection;
use crate::error::{CommandError, read_error};
use crate::flags::OutputFormat;
use crate::output::Output;

/// Count the rows of a collection, or of a range of its keys.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl count users
  rdbctl count users --prefix a
  rdbctl count jobs --revision 7 -o json")]
pub(super) struct CountArgs {
    /// Collection name.
    collection: String,
    /// Start at this key (inclusive).
    #[arg(long, value_name = "START", default_value = "", hide_default_value = true)]
    start: String,
    /// End at this key (exclusive).
    #[arg(long, value_name = "END")]
    end: Option<String>,
    /// Count only keys with this prefix.
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// Count at this past revision of an ordered collection.
    #[arg(long, value_name = "REVISION")]
    revision: Option<u64>,
}

pub(super) async fn run(connection: &Connection, args: &CountArgs) -> Result<Output, CommandError> {
    let (end, prefix) = (args.end.as_deref(), args.prefix.as_deref());
    let range = Range { start: &args.start, end, prefix, ..Range::default() };
    let counted = connection.client.count(&args.collection, range, args.revision).await;
    let Count { count, revision, .. } = counted.map_err(read_error)?;
    Ok(Output::from(match connection.format() {
        OutputFormat::Table | OutputFormat::Plain => format!("{count}\n"),
        OutputFormat::Json | OutputFormat::Ndjson => {
            format!("{}\n", json!({"count": count, "revision": revision}))
        }
    }))
}
