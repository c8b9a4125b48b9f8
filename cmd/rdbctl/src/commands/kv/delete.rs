//! `rdbctl del`: deletes one row, or all rows with a prefix.

use std::ffi::OsString;

use clap::{ArgGroup, Args};
use client::{Client, Error};

use super::delete_prefix;
use super::output::{self, PrintedRow};
use crate::context::{Connection, Context};
use crate::error::CommandError;
use crate::flags::OutputFormat;
use crate::idempotency::{IdempotencyFlags, Writer};
use crate::input::{self, EscapeFlag};
use crate::output::Output;
use crate::runtime::block_on;
use crate::selection::PrefixFlag;

/// Delete a row and print its last value, or delete all rows with a prefix.
#[derive(Debug, Args)]
#[command(visible_aliases = ["delete", "rm"])]
#[command(group = ArgGroup::new("steps_or_once").args(["prefix", "idempotency_key"]))]
#[command(after_help = "Examples:
  rdbctl del users alice
  rdbctl del users alice --if-version 7
  rdbctl del logs 2025/ --prefix
  rdbctl del words --value hello

With --prefix, the command deletes any number of rows in steps, so not atomically, and prints their
number. The last value of a single row is printed only if the key and the value are UTF-8.")]
pub(crate) struct DelArgs {
    /// Collection name.
    collection: String,
    /// Key of the row.
    #[arg(required_unless_present_any = ["member", "prefix"])]
    key: Option<OsString>,
    #[command(flatten)]
    prefix: PrefixFlag,
    /// Delete this value, which was put without a key.
    #[arg(long = "value", value_name = "VALUE", conflicts_with_all = ["key", "prefix"])]
    member: Option<OsString>,
    /// Delete only if the row has this version, otherwise exit with code 6.
    #[arg(long, value_name = "VERSION", conflicts_with_all = ["member", "prefix"])]
    if_version: Option<u64>,
    /// Do not prompt for confirmation if the prefix is empty.
    #[arg(long, requires = "prefix")]
    yes: bool,
    #[command(flatten)]
    escape: EscapeFlag,
    #[command(flatten)]
    idempotency: IdempotencyFlags,
}

pub(super) fn run(context: Context, args: &DelArgs) -> Result<Output, CommandError> {
    match args.prefix.decode(args.key.as_deref(), args.escape)? {
        Some(prefix) => {
            let global = context.discover().global;
            block_on(delete_prefix::run(&global, &args.collection, &prefix, args.yes))
        }
        None => block_on(delete_row(&context.connect()?, args)),
    }
}

async fn delete_row(connection: &Connection, args: &DelArgs) -> Result<Output, CommandError> {
    let writer = Writer::new(&connection.client, &args.idempotency);
    let deleted = match &args.member {
        Some(member) => {
            let value = args.escape.value(member)?;
            let deleted = writer.client.delete_value(&args.collection, input::text(&value)?).await;
            deleted.map(|row| row.map(PrintedRow::from))
        }
        None => {
            let key = args.escape.key(args.key.as_deref().unwrap_or_default())?;
            delete_key(&writer.client, args, key).await
        }
    };
    let row = writer.check(deleted)?.ok_or_else(CommandError::not_found)?;
    let note = row.value.is_none().then(|| "note: deleted; the value is not shown".to_owned());
    Ok(Output { note, ..output::one(&row, connection.format_or(OutputFormat::Plain)) })
}

async fn delete_key(
    client: &Client,
    args: &DelArgs,
    key: Vec<u8>,
) -> Result<Option<PrintedRow>, Error> {
    // Only the calls for text return the deleted value.
    if let Ok(key) = str::from_utf8(&key) {
        let row = match args.if_version {
            Some(version) => client.delete_version(&args.collection, key, version).await?,
            None => client.delete(&args.collection, key).await?,
        };
        return Ok(row.map(PrintedRow::from));
    }
    let mut delete = client.kv(&args.collection).delete(&key);
    if let Some(version) = args.if_version {
        delete = delete.if_version(version);
    }
    let deleted = delete.await?;
    Ok(deleted.map(|row| PrintedRow { key: key.into(), value: None, version: Some(row.version) }))
}
