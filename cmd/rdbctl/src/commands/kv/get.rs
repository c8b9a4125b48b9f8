//! `rdbctl get`: prints one row, or all rows with a prefix.

use std::ffi::OsString;

use clap::Args;
use client::Keys;

use super::{ConsistencyFlags, output, scan};
use crate::context::Connection;
use crate::error::{CommandError, read_error};
use crate::flags::OutputFormat;
use crate::input::{self, EscapeFlag};
use crate::output::Output;
use crate::selection::PrefixFlag;

/// Print the value of a row, or all rows with a prefix.
#[derive(Debug, Args)]
#[command(after_help = r"Examples:
  rdbctl get users alice
  rdbctl get users alice -n > alice.json  write the value byte for byte
  rdbctl get users alice -o json          include the version
  rdbctl get users a --prefix             print each key and its value on one line
  rdbctl get blobs 'id\x00\xff' --escaped
  rdbctl get jobs j1 --revision 7         read a past revision
  rdbctl get words --value hello          look up a value that was put without a key")]
pub(crate) struct GetArgs {
    /// Collection name.
    collection: String,
    /// Key of the row.
    #[arg(required_unless_present_any = ["member", "prefix"])]
    key: Option<OsString>,
    #[command(flatten)]
    prefix: PrefixFlag,
    /// Look up this value, which was put without a key.
    #[arg(long = "value", value_name = "VALUE", conflicts_with_all = ["key", "prefix"])]
    member: Option<OsString>,
    /// Print only the value, without a trailing newline.
    #[arg(short = 'n', long, conflicts_with = "prefix")]
    no_newline: bool,
    /// Read this past revision of an ordered collection.
    #[arg(long, alias = "rev", value_name = "REVISION", conflicts_with = "member")]
    revision: Option<u64>,
    #[command(flatten)]
    escape: EscapeFlag,
    #[command(flatten)]
    consistency: ConsistencyFlags,
}

pub(super) async fn run(connection: &Connection, args: &GetArgs) -> Result<Output, CommandError> {
    let GetArgs { collection, key, escape, .. } = args;
    let client = args.consistency.client(&connection.client);
    let format = connection.format_or(OutputFormat::Plain);
    if let Some(prefix) = args.prefix.decode(key.as_deref(), *escape)? {
        let pager = scan::Pager::unlimited(connection, collection, args.consistency, format);
        return pager.print_by_key(&Keys::prefix(prefix), args.revision).await;
    }
    let found = match &args.member {
        Some(member) => client.value_entry(collection, input::text(&escape.value(member)?)?).await,
        None => {
            let key = escape.key(key.as_deref().unwrap_or_default())?;
            client.kv(collection).get(key).revision(args.revision).await
        }
    };
    let entry = found.map_err(read_error)?.ok_or_else(CommandError::not_found)?;
    if args.no_newline && format == OutputFormat::Plain {
        return Ok(Output::bytes(entry.value.into()));
    }
    Ok(output::detailed(&entry, format))
}
