//! `rdbctl count`: counts the rows of a collection.

use clap::Args;
use client::Count;
use serde_json::json;

use crate::context::Connection;
use crate::error::{CommandError, read_error};
use crate::flags::OutputFormat;
use crate::missing;
use crate::output::Output;
use crate::selection::RangeArgs;

/// Count the rows of a collection, or of a range of its keys.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl count users
  rdbctl count users --prefix a
  rdbctl count jobs --revision 7 -o json")]
pub(super) struct CountArgs {
    /// Collection name.
    collection: String,
    #[command(flatten)]
    range: RangeArgs,
    /// Count at this past revision of an ordered collection.
    #[arg(long, alias = "rev", value_name = "REVISION")]
    revision: Option<u64>,
}

pub(super) async fn run(connection: &Connection, args: &CountArgs) -> Result<Output, CommandError> {
    let keys = args.range.decode()?.keys();
    let counted = connection.client.kv(&args.collection).count(keys).revision(args.revision).await;
    let Count { count, revision, .. } = counted.map_err(read_error)?;
    let note = match count {
        0 => missing::note(connection, &args.collection).await,
        _ => None,
    };
    let text = match connection.format() {
        OutputFormat::Table | OutputFormat::Plain => format!("{count}\n"),
        OutputFormat::Json | OutputFormat::Ndjson => {
            format!("{}\n", json!({"count": count, "revision": revision}))
        }
    };
    Ok(Output { note, ..text.into() })
}
