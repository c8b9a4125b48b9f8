//! `rdbctl put`, `cas`, `append` and `increment`: write one row.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap::Args;
use client::kv::Put;
use client::{Client, LeaseId};

use super::output::{self, PrintedRow};
use crate::context::Connection;
use crate::error::{CommandError, usage};
use crate::flags::OutputFormat;
use crate::idempotency::{IdempotencyFlags, Writer};
use crate::input::{self, EscapeFlag, STDIN};
use crate::output::Output;
use crate::value;

/// Write a value under a key. With --value, add a value without a key.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl put users alice 1
  rdbctl put users alice - < alice.json    store any bytes
  rdbctl put users alice 2 --if-version 7  exit with code 6 if the row has changed
  rdbctl put sessions s1 alice --ttl 30m   delete the row after 30 minutes
  rdbctl put words --value hello           use the value's hash as the key")]
#[command(visible_alias = "set")]
pub(crate) struct PutArgs {
    /// Collection name; created if it does not exist.
    collection: String,
    /// Key of the row.
    #[arg(required_unless_present = "member")]
    key: Option<OsString>,
    /// Value to write, or `-` for stdin.
    #[arg(required_unless_present = "member", allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Add this value without a key. Does nothing if it already exists.
    #[arg(long = "value", value_name = "VALUE", conflicts_with_all = ["key", "value", "Condition"])]
    member: Option<OsString>,
    /// Write an empty value if stdin is empty, instead of failing.
    #[arg(long, conflicts_with = "member")]
    allow_empty: bool,
    #[command(flatten)]
    condition: Condition,
    #[command(flatten)]
    lifetime: LifetimeFlags,
    #[command(flatten)]
    escape: EscapeFlag,
    #[command(flatten)]
    idempotency: IdempotencyFlags,
}

/// Append to a row's value. A missing row counts as empty.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl append log today 'one more line'
  date | rdbctl append log today -")]
pub(crate) struct AppendArgs {
    /// Collection name; created if it does not exist.
    collection: String,
    /// Key of the row.
    key: OsString,
    /// Bytes to append, or `-` for stdin.
    #[arg(allow_negative_numbers = true)]
    value: OsString,
    #[command(flatten)]
    lifetime: LifetimeFlags,
    #[command(flatten)]
    escape: EscapeFlag,
    #[command(flatten)]
    idempotency: IdempotencyFlags,
}

/// Add to the integer in a row and print the result. A missing row counts as 0.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl increment visits today
  rdbctl increment requests alice --ttl 1m  count per minute
  rdbctl increment stock apples --by -5")]
#[command(visible_alias = "incr")]
pub(crate) struct IncrementArgs {
    /// Collection name; created if it does not exist.
    collection: String,
    /// Key of the row.
    key: OsString,
    /// Amount to add; may be negative.
    #[arg(long, value_name = "NUMBER", default_value_t = 1, allow_negative_numbers = true)]
    by: i64,
    #[command(flatten)]
    lifetime: LifetimeFlags,
    #[command(flatten)]
    escape: EscapeFlag,
    #[command(flatten)]
    idempotency: IdempotencyFlags,
}

/// Compare and swap: write a value if a condition holds, otherwise exit with code 6.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl cas users alice 1 --if-absent
  rdbctl cas users alice 2 --expect 1
  rdbctl cas users alice 3 --if-version 7")]
#[command(mut_group("Condition", |group| group.required(true)))]
pub(crate) struct CasArgs {
    /// Collection name; created if it does not exist.
    collection: String,
    /// Key of the row.
    key: OsString,
    /// New value, or `-` for stdin.
    #[arg(allow_negative_numbers = true)]
    value: OsString,
    #[command(flatten)]
    condition: Condition,
    #[command(flatten)]
    lifetime: LifetimeFlags,
    #[command(flatten)]
    escape: EscapeFlag,
    #[command(flatten)]
    idempotency: IdempotencyFlags,
}

/// The condition of a write.
#[derive(Debug, Args)]
#[group(multiple = false)]
struct Condition {
    /// Write only if the row has this value; `-` reads it from stdin.
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    expect: Option<OsString>,
    /// Write only if the row has this version.
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
    /// Write only if the row does not exist.
    #[arg(long)]
    if_absent: bool,
}

/// The flags that limit how long a written row lives.
#[derive(Clone, Copy, Debug, Args)]
struct LifetimeFlags {
    /// Delete the row after this time. Append and increment apply it only to a new row.
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    ttl: Option<Duration>,
    /// Delete the row when this lease ends. Append and increment apply it only to a new row.
    #[arg(long, value_name = "ID", conflicts_with = "ttl")]
    lease: Option<LeaseId>,
}

impl LifetimeFlags {
    /// Returns a client that writes rows with this lifetime.
    fn client(self, client: &Client) -> Client {
        match (self.ttl, self.lease) {
            (Some(ttl), _) => client.with_ttl(ttl),
            (None, Some(lease)) => client.with_lease(lease),
            (None, None) => client.clone(),
        }
    }
}

impl Condition {
    /// Checks that the expected and the new value do not both come from stdin.
    fn check_stdin(&self, value: &OsStr) -> Result<(), CommandError> {
        if value == STDIN && self.expect.as_deref() == Some(value) {
            let message = "only one value can be read from stdin".to_owned();
            return Err(usage(message, "pass the other value on the command line"));
        }
        Ok(())
    }

    fn apply(&self, put: Put, escape: EscapeFlag) -> Result<Put, CommandError> {
        Ok(match (&self.expect, self.if_version) {
            (Some(expected), _) => put.if_value(escape.value(expected)?),
            (None, Some(version)) => put.if_version(version),
            (None, None) if self.if_absent => put.if_absent(),
            (None, None) => put,
        })
    }
}

pub(super) async fn put(connection: &Connection, args: &PutArgs) -> Result<Output, CommandError> {
    let PutArgs { collection, condition, escape, .. } = args;
    let format = connection.format();
    let client = args.lifetime.client(&connection.client);
    if let Some(member) = &args.member {
        let writer = Writer::new(&client, &args.idempotency);
        let value = escape.value(member)?;
        let row = writer.check(writer.client.put_value(collection, input::text(&value)?).await)?;
        return Ok(output::written(row.key.as_bytes(), row.version, row.replay, format).into());
    }
    let key = escape.key(args.key.as_deref().unwrap_or_default())?;
    let value = args.value.as_deref().unwrap_or_default();
    condition.check_stdin(value)?;
    let value =
        if args.allow_empty { escape.value_or_empty(value)? } else { escape.value(value)? };
    let put = condition.apply(client.kv(collection).put(&key, value), *escape)?;
    let stored = args.idempotency.send(put).await?;
    Ok(output::written(&key, stored.version, stored.replay, format).into())
}

pub(super) async fn cas(connection: &Connection, args: &CasArgs) -> Result<Output, CommandError> {
    let client = args.lifetime.client(&connection.client);
    let key = args.escape.key(&args.key)?;
    args.condition.check_stdin(&args.value)?;
    let put = client.kv(&args.collection).put(&key, args.escape.value(&args.value)?);
    let stored = args.idempotency.send(args.condition.apply(put, args.escape)?).await?;
    Ok(output::written(&key, stored.version, stored.replay, connection.format()).into())
}

pub(super) async fn append(
    connection: &Connection,
    args: &AppendArgs,
) -> Result<Output, CommandError> {
    let writer = Writer::new(&args.lifetime.client(&connection.client), &args.idempotency);
    let key = args.escape.key(&args.key)?;
    let suffix = args.escape.value(&args.value)?;
    let updated = writer.check(writer.client.kv(&args.collection).append(&key, suffix).await)?;
    Ok(output::written(&key, updated.version, updated.replay, connection.format()).into())
}

pub(super) async fn increment(
    connection: &Connection,
    args: &IncrementArgs,
) -> Result<Output, CommandError> {
    let writer = Writer::new(&args.lifetime.client(&connection.client), &args.idempotency);
    let key = args.escape.key(&args.key)?;
    let updated =
        writer.check(writer.client.kv(&args.collection).increment(&key, args.by).await)?;
    let value = updated.value.map(|sum| sum.to_string().into());
    let row = PrintedRow { key: key.into(), value, version: Some(updated.version) };
    Ok(output::one(&row, connection.format_or(OutputFormat::Plain)))
}
