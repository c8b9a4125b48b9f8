//! The commands for single rows: `put`, `get`, `del`, `append`, `increment` and `cas`.
//!
//! To add one, add a variant to [`KvCommand`] with its arguments and its function. A write goes
//! through [`Writer`], so that the user can repeat it safely. [`scan`] has the commands that list
//! rows.

mod delete_prefix;
mod output;
mod scan;

use std::io;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use client::{Client, Expected, LeaseId, Row, Written};

use crate::context::Context;
use crate::error::{CommandError, read_error};
use crate::exit::Exit;
use crate::flags::OutputFormat;
use crate::idempotency::{IdempotencyFlags, Writer};
use crate::output::Output;
use crate::runtime::block_on;
use crate::{input, value};

/// The commands that read and write rows.
#[derive(Debug, Subcommand)]
pub(super) enum KvCommand {
    /// Write a value under a key, or add a value without a key.
    #[command(after_help = "Examples:
  rdbctl put users alice 1
  rdbctl put users alice - < alice.json
  rdbctl put sessions s1 alice --ttl 30m  delete the row after 30 minutes
  rdbctl put words --value hello          use the value's hash as the key")]
    #[command(visible_alias = "set")]
    Put(PutArgs),
    /// Print the value of a row.
    #[command(after_help = "Examples:
  rdbctl get users alice
  rdbctl get users alice -n > alice.json  write the value byte for byte
  rdbctl get users alice -o json          include the version
  rdbctl get jobs j1 --revision 7         read a past revision
  rdbctl get words --value hello          look up a value that was put without a key")]
    Get(GetArgs),
    /// Delete a row and print its last value, or delete all rows with a prefix.
    #[command(after_help = "Examples:
  rdbctl del users alice
  rdbctl del users alice --if-version 7
  rdbctl del logs 2025/ --prefix  delete any number of rows, in steps
  rdbctl del words --value hello")]
    #[command(visible_aliases = ["delete", "rm"])]
    Del(DelArgs),
    /// Append to a row's value. A missing row counts as empty.
    #[command(after_help = "Examples:
  rdbctl append log today 'one more line'
  date | rdbctl append log today -")]
    Append(AppendArgs),
    /// Add to the integer in a row and print the result. A missing row counts as 0.
    #[command(after_help = "Examples:
  rdbctl increment visits today
  rdbctl increment requests alice --ttl 1m  count per minute
  rdbctl increment stock apples --by -5")]
    #[command(visible_alias = "incr")]
    Increment(IncrementArgs),
    /// Compare and swap: write a value if a condition holds, otherwise exit with code 6.
    #[command(after_help = "Examples:
  rdbctl cas users alice 1 --if-absent
  rdbctl cas users alice 2 --expect 1
  rdbctl cas users alice 3 --if-version 7")]
    Cas(CasArgs),
    Scan(scan::ScanArgs),
    List(scan::ListArgs),
    Find(scan::FindArgs),
}

/// The arguments of `put`.
#[derive(Debug, Args)]
pub(super) struct PutArgs {
    /// Collection name; created if it does not exist.
    collection: String,
    /// Key of the row.
    #[arg(required_unless_present = "member")]
    key: Option<String>,
    /// Value to write, or `-` for stdin.
    #[arg(required_unless_present = "member", allow_negative_numbers = true)]
    value: Option<String>,
    /// Add this value without a key. Does nothing if it already exists.
    #[arg(
        id = "member",
        long = "value",
        value_name = "VALUE",
        conflicts_with_all = ["key", "value"]
    )]
    member: Option<String>,
    #[command(flatten)]
    lifetime: LifetimeFlags,
    #[command(flatten)]
    idempotency: IdempotencyFlags,
}

/// The arguments of `get`.
#[derive(Debug, Args)]
pub(super) struct GetArgs {
    /// Collection name.
    collection: String,
    /// Key of the row.
    #[arg(required_unless_present = "member")]
    key: Option<String>,
    /// Look up this value, which was put without a key.
    #[arg(id = "member", long = "value", value_name = "VALUE", conflicts_with = "key")]
    member: Option<String>,
    /// Print only the value, without a trailing newline.
    #[arg(short = 'n', long)]
    no_newline: bool,
    /// Read this past revision of an ordered collection.
    #[arg(long, value_name = "REVISION", conflicts_with = "member")]
    revision: Option<u64>,
    #[command(flatten)]
    consistency: ConsistencyFlags,
}

/// The arguments of `del`.
#[derive(Debug, Args)]
pub(super) struct DelArgs {
    /// Collection name.
    collection: String,
    /// Key of the row.
    #[arg(required_unless_present = "member")]
    key: Option<String>,
    /// Delete this value, which was put without a key.
    #[arg(id = "member", long = "value", value_name = "VALUE", conflicts_with = "key")]
    member: Option<String>,
    /// Delete only if the row has this version, otherwise exit with code 6.
    #[arg(long, value_name = "VERSION", conflicts_with = "member")]
    if_version: Option<u64>,
    /// Delete all rows whose keys start with KEY, and print their number. This is not atomic.
    #[arg(long, conflicts_with_all = ["member", "if_version", "idempotency_key"])]
    prefix: bool,
    /// Do not prompt for confirmation if the prefix is empty.
    #[arg(long, requires = "prefix")]
    yes: bool,
    #[command(flatten)]
    idempotency: IdempotencyFlags,
}

/// The arguments of `append`.
#[derive(Debug, Args)]
pub(super) struct AppendArgs {
    /// Collection name; created if it does not exist.
    collection: String,
    /// Key of the row.
    key: String,
    /// Text to append, or `-` for stdin.
    #[arg(allow_negative_numbers = true)]
    value: String,
    #[command(flatten)]
    lifetime: LifetimeFlags,
    #[command(flatten)]
    idempotency: IdempotencyFlags,
}

/// The arguments of `increment`.
#[derive(Debug, Args)]
pub(super) struct IncrementArgs {
    /// Collection name; created if it does not exist.
    collection: String,
    /// Key of the row.
    key: String,
    /// Amount to add; may be negative.
    #[arg(long, value_name = "NUMBER", default_value_t = 1, allow_negative_numbers = true)]
    by: i64,
    #[command(flatten)]
    lifetime: LifetimeFlags,
    #[command(flatten)]
    idempotency: IdempotencyFlags,
}

/// The arguments of `cas`.
#[derive(Debug, Args)]
pub(super) struct CasArgs {
    /// Collection name; created if it does not exist.
    collection: String,
    /// Key of the row.
    key: String,
    /// New value, or `-` for stdin.
    #[arg(allow_negative_numbers = true)]
    value: String,
    #[command(flatten)]
    condition: Condition,
    #[command(flatten)]
    lifetime: LifetimeFlags,
    #[command(flatten)]
    idempotency: IdempotencyFlags,
}

/// The condition of a `cas`. Exactly one of the flags must be given.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Condition {
    /// Write only if the row has this value; `-` reads it from stdin.
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    expect: Option<String>,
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

/// The flag that selects the consistency of a read.
#[derive(Clone, Copy, Debug, Args)]
struct ConsistencyFlags {
    /// Consistency of the read.
    #[arg(long, value_enum, default_value_t = Consistency::Linearizable)]
    consistency: Consistency,
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Consistency {
    /// See every write that was acknowledged before the read began.
    #[value(alias = "l")]
    Linearizable,
    /// Read the contacted node's state, which may be arbitrarily old.
    #[value(alias = "s")]
    Stale,
}

impl KvCommand {
    /// The values that may be `-` for stdin.
    fn values_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::Put(put) => put.value.iter_mut().chain(&mut put.member).collect(),
            Self::Get(get) => get.member.iter_mut().collect(),
            Self::Del(del) => del.member.iter_mut().collect(),
            Self::Append(append) => vec![&mut append.value],
            Self::Cas(cas) => {
                std::iter::once(&mut cas.value).chain(&mut cas.condition.expect).collect()
            }
            Self::Find(find) => vec![&mut find.value],
            Self::Increment(_) | Self::Scan(_) | Self::List(_) => Vec::new(),
        }
    }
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

impl ConsistencyFlags {
    /// Returns a client that reads with this consistency.
    fn client(self, client: &Client) -> Client {
        match self.consistency {
            Consistency::Linearizable => client.clone(),
            Consistency::Stale => client.stale(),
        }
    }
}

pub(super) fn run(context: Context, mut command: KvCommand) -> Result<Output, CommandError> {
    if let KvCommand::Del(DelArgs { prefix: true, collection, key: Some(key), yes, .. }) = &command
    {
        return block_on(delete_prefix::run(&context.discover().global, collection, key, *yes));
    }
    input::resolve(command.values_mut(), &mut io::stdin().lock())?;
    let connection = context.connect()?;
    let (client, table) = (&connection.client, connection.format());
    let plain = connection.format_or(OutputFormat::Plain);
    block_on(async {
        match &command {
            KvCommand::Put(args) => put(client, args, table).await,
            KvCommand::Get(args) => get(client, args, plain).await,
            KvCommand::Del(args) => del(client, args, plain).await,
            KvCommand::Append(args) => append(client, args, table).await,
            KvCommand::Increment(args) => increment(client, args, plain).await,
            KvCommand::Cas(args) => cas(client, args, table).await,
            KvCommand::Scan(args) => scan::scan(client, args, table).await,
            KvCommand::List(args) => scan::list(client, args, table).await,
            KvCommand::Find(args) => scan::find(client, args, table).await,
        }
    })
}

async fn put(
    client: &Client,
    args: &PutArgs,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let writer = Writer::new(&args.lifetime.client(client), &args.idempotency);
    let PutArgs { collection, key, value, member, .. } = args;
    let done = match (key, value, member) {
        (Some(key), Some(value), _) => writer.client.put(collection, key, value).await,
        (_, _, Some(member)) => writer.client.put_value(collection, member).await,
        _ => return Err(neither()),
    };
    Ok(output::written(&writer.check(done)?, format).into())
}

async fn get(
    client: &Client,
    args: &GetArgs,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let client = args.consistency.client(client);
    let found = match (&args.key, &args.member, args.revision) {
        (Some(key), _, Some(revision)) => client.entry_at(&args.collection, key, revision).await,
        (Some(key), _, None) => client.entry(&args.collection, key).await,
        (None, Some(member), _) => client.value_entry(&args.collection, member).await,
        (None, None, _) => return Err(neither()),
    };
    let entry = found.map_err(read_error)?.ok_or_else(CommandError::not_found)?;
    let row = output::as_row(&entry);
    let Some(value) = &row.value else {
        return Err(CommandError {
            exit: Exit::Failure,
            message: "the row's value is not valid UTF-8".to_owned(),
            hint: "read the row through the API that wrote it".to_owned(),
        });
    };
    let is_bare = args.no_newline && format == OutputFormat::Plain;
    let text = if is_bare { value.clone() } else { output::detailed(&entry, format) };
    Ok(Output::raw_if_plain(text, format))
}

async fn del(
    client: &Client,
    args: &DelArgs,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let writer = Writer::new(client, &args.idempotency);
    let DelArgs { collection, key, member, if_version, .. } = args;
    let done = match (key, member, if_version) {
        (Some(key), _, Some(version)) => {
            writer.client.delete_version(collection, key, *version).await
        }
        (Some(key), _, None) => writer.client.delete(collection, key).await,
        (None, Some(member), _) => writer.client.delete_value(collection, member).await,
        (None, None, _) => return Err(neither()),
    };
    let row = writer.check(done)?.ok_or_else(CommandError::not_found)?;
    let note = row.value.is_none().then(|| "note: deleted; the value is not shown".to_owned());
    Ok(Output { note, ..Output::raw_if_plain(output::one(&row, format), format) })
}

async fn append(
    client: &Client,
    args: &AppendArgs,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let writer = Writer::new(&args.lifetime.client(client), &args.idempotency);
    let done = writer.client.append(&args.collection, &args.key, &args.value).await;
    Ok(output::written(&writer.check(done)?, format).into())
}

async fn increment(
    client: &Client,
    args: &IncrementArgs,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let writer = Writer::new(&args.lifetime.client(client), &args.idempotency);
    let done = writer.client.increment(&args.collection, &args.key, args.by).await;
    let Written { key, value, version, .. } = writer.check(done)?;
    Ok(output::one(&Row { key, value, version: Some(version) }, format).into())
}

async fn cas(
    client: &Client,
    args: &CasArgs,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let writer = Writer::new(&args.lifetime.client(client), &args.idempotency);
    let expected = match (&args.condition.expect, args.condition.if_version) {
        (Some(value), _) => Expected::Value(value),
        (None, Some(version)) => Expected::Version(version),
        (None, None) => Expected::Absent,
    };
    let done = writer.client.cas(&args.collection, &args.key, &args.value, expected).await;
    Ok(output::written(&writer.check(done)?, format).into())
}

/// The error for a command with neither a key nor `--value`. clap already rejects that, so this is
/// only a fallback.
fn neither() -> CommandError {
    CommandError {
        exit: Exit::Usage,
        message: "a key or a value is required".to_owned(),
        hint: "pass a key, or --value".to_owned(),
    }
}
