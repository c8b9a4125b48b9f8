//! Data: reads and writes rows and collections.

pub mod output;

use std::ops::ControlFlow;

use api::limits::RANGE_ROWS_MAX;
use client::{Client, Error, Expected, Page, Row, Written};

use crate::cli::data::{Append, Cas, Del, Increment};
use crate::cli::{
    Collections, Consistency, ConsistencyFlags, DataVerb, Find, Get, IdempotencyFlags,
    OutputFormat, PageFlags, Put, Scan, SortOrder,
};
use crate::commands::kv::output as rows;
use crate::error::{CommandError, RequestKind};
use crate::exit::Exit;
use crate::run::{Connection, Output, deliver, read_error};

/// Does what a verb says.
pub(crate) async fn perform(
    connection: &Connection,
    verb: &DataVerb,
) -> Result<Output, CommandError> {
    let client = &connection.client;
    let listed = connection.format_or(OutputFormat::Table);
    let alone = connection.format_or(OutputFormat::Plain);
    match verb {
        DataVerb::Put(args) => Writer::new(client, &args.idempotency).put(args, listed).await,
        DataVerb::Get(args) => get(client, args, alone).await,
        DataVerb::Del(args) => Writer::new(client, &args.idempotency).del(args, alone).await,
        DataVerb::Append(args) => Writer::new(client, &args.idempotency).append(args, listed).await,
        DataVerb::Increment(args) => {
            Writer::new(client, &args.idempotency).increment(args, alone).await
        }
        DataVerb::Cas(args) => Writer::new(client, &args.idempotency).cas(args, listed).await,
        DataVerb::Scan(args) => scan(client, args, listed).await,
        DataVerb::Find(args) => find(client, args, listed).await,
        DataVerb::Collections(args) => collections(client, args, listed).await,
    }
}

/// A client for one change, whose idempotency key is known beforehand: if the
/// outcome is not, the user can settle it with that key.
struct Writer {
    client: Client,
    key: String,
}

impl Writer {
    fn new(client: &Client, idempotency: &IdempotencyFlags) -> Self {
        let made = || format!("{:032x}", rand::random::<u128>());
        let key = idempotency.idempotency_key.clone().unwrap_or_else(made);
        Self { client: client.with_idempotency_key(&key), key }
    }

    fn check<T>(&self, done: Result<T, Error>) -> Result<T, CommandError> {
        done.map_err(|error| CommandError::from_client(&error, RequestKind::Write(&self.key)))
    }

    async fn put(&self, args: &Put, format: OutputFormat) -> Result<Output, CommandError> {
        let Put { collection, key, value, member, .. } = args;
        let done = match (key, value, member) {
            (Some(key), Some(value), _) => self.client.put(collection, key, value).await,
            (_, _, Some(member)) => self.client.put_value(collection, member).await,
            _ => return Err(neither()),
        };
        Ok(rows::written(&self.check(done)?, format).into())
    }

    async fn append(&self, args: &Append, format: OutputFormat) -> Result<Output, CommandError> {
        let done = self.client.append(&args.collection, &args.key, &args.value).await;
        Ok(rows::written(&self.check(done)?, format).into())
    }

    async fn increment(
        &self,
        args: &Increment,
        format: OutputFormat,
    ) -> Result<Output, CommandError> {
        let done = self.client.increment(&args.collection, &args.key, args.by).await;
        let Written { key, value, version, .. } = self.check(done)?;
        Ok(rows::one(&Row { key, value, version: Some(version) }, format).into())
    }

    async fn cas(&self, args: &Cas, format: OutputFormat) -> Result<Output, CommandError> {
        let expected = match (&args.condition.expect, args.condition.if_version) {
            (Some(value), _) => Expected::Value(value),
            (None, Some(version)) => Expected::Version(version),
            (None, None) => Expected::Absent,
        };
        let done = self.client.cas(&args.collection, &args.key, &args.value, expected).await;
        Ok(rows::written(&self.check(done)?, format).into())
    }

    async fn del(&self, args: &Del, format: OutputFormat) -> Result<Output, CommandError> {
        let Del { collection, key, member, if_version, .. } = args;
        let done = match (key, member, if_version) {
            (Some(key), _, Some(version)) => {
                self.client.delete_version(collection, key, *version).await
            }
            (Some(key), _, None) => self.client.delete(collection, key).await,
            (None, Some(member), _) => self.client.delete_value(collection, member).await,
            (None, None, _) => return Err(neither()),
        };
        let row = self.check(done)?.ok_or_else(CommandError::not_found)?;
        let note = row.value.is_none().then(|| "note: removed; its value is not shown".to_owned());
        Ok(Output { note, ..Output::raw_if_plain(rows::one(&row, format), format) })
    }
}

async fn get(client: &Client, args: &Get, format: OutputFormat) -> Result<Output, CommandError> {
    let client = fresh(client, args.fresh);
    let found = match (&args.key, &args.member) {
        (Some(key), _) => client.get(&args.collection, key).await,
        (None, Some(member)) => client.get_value(&args.collection, member).await,
        (None, None) => return Err(neither()),
    };
    let row = found.map_err(read_error)?.ok_or_else(CommandError::not_found)?;
    let Some(value) = &row.value else {
        return Err(CommandError {
            exit: Exit::Failure,
            message: "the row has a value that is no text".to_owned(),
            hint: "read it by the interface that wrote it".to_owned(),
        });
    };
    let is_bare = args.no_newline && format == OutputFormat::Plain;
    Ok(Output::raw_if_plain(if is_bare { value.clone() } else { rows::one(&row, format) }, format))
}

async fn scan(client: &Client, args: &Scan, format: OutputFormat) -> Result<Output, CommandError> {
    let client = fresh(client, args.fresh);
    list(&args.part, format, async |limit, cursor| {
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

async fn find(client: &Client, args: &Find, format: OutputFormat) -> Result<Output, CommandError> {
    let client = fresh(client, args.fresh);
    list(&args.part, format, async |limit, cursor| {
        client.find(&args.collection, &args.value, Some(limit), cursor).await
    })
    .await
}

/// Reads pages until there are as many rows as were asked for, or no more.
/// Forms without a whole to complete are printed page by page.
async fn list(
    part: &PageFlags,
    format: OutputFormat,
    page: impl AsyncFn(usize, Option<&str>) -> Result<Page, Error>,
) -> Result<Output, CommandError> {
    let mut kept = Vec::new();
    let mut count = 0;
    let mut cursor = part.cursor.clone();
    loop {
        let wanted = part.limit.saturating_sub(count).min(RANGE_ROWS_MAX);
        let Page { rows, cursor: next } =
            page(wanted, cursor.as_deref()).await.map_err(read_error)?;
        cursor = next;
        count += rows.len();
        // A page without rows ends the loop even if a cursor says that there is more.
        let ends = rows.is_empty() || cursor.is_none() || count >= part.limit;
        match format {
            OutputFormat::Table | OutputFormat::Json => kept.extend(rows),
            OutputFormat::Plain | OutputFormat::Ndjson => {
                if deliver(&rows::many(&rows, None, format))? == ControlFlow::Break(()) {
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
        OutputFormat::Table | OutputFormat::Json => rows::many(&kept, cursor.as_deref(), format),
        OutputFormat::Plain | OutputFormat::Ndjson => String::new(),
    };
    Ok(Output { text, note, ..Output::default() })
}

async fn collections(
    client: &Client,
    verb: &Collections,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    Ok(match verb {
        Collections::List => {
            let names = client.list_collections().await.map_err(read_error)?;
            rows::collections(&names, format).into()
        }
        Collections::Create { name, idempotency } => {
            let writer = Writer::new(client, idempotency);
            writer.check(writer.client.create_collection(name).await)?;
            rows::collection(name, "there", format).into()
        }
        Collections::Drop { name, idempotency, .. } => {
            let writer = Writer::new(client, idempotency);
            writer.check(writer.client.drop_collection(name).await)?;
            rows::collection(name, "dropped", format).into()
        }
    })
}

fn fresh(client: &Client, fresh: ConsistencyFlags) -> Client {
    match fresh.consistency {
        Consistency::Linearizable => client.clone(),
        Consistency::Stale => client.stale(),
    }
}

/// The command line grammar asks for one of them; this says so a second time.
fn neither() -> CommandError {
    CommandError {
        exit: Exit::Usage,
        message: "neither a key nor a value".to_owned(),
        hint: "give a key, or --value".to_owned(),
    }
}
