//! `rdbctl locks`: lists the locks of a collection with their holders.

use bytes::Bytes;
use clap::Args;
use client::lock::HeldLock;
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};

use crate::context::Connection;
use crate::entry::encode;
use crate::error::{CommandError, read_error};
use crate::missing;
use crate::output::Output;
use crate::table::{Table, or_dash};

/// The most holders' rows that are read at once. The list of locks has no values.
const CONCURRENT_READS: usize = 8;

/// List the locks and elections of a collection, with their holders.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl locks jobs
  rdbctl locks jobs -o json

HOLDER is the value that the holder published: for `rdbctl lock`, its host name and process id.
To take a lock from its holder, run `rdbctl lease revoke COLLECTION LEASE`.")]
pub(super) struct LocksArgs {
    /// Collection name.
    collection: String,
}

pub(super) async fn run(connection: &Connection, args: &LocksArgs) -> Result<Output, CommandError> {
    let locks = connection.client.locks(&args.collection).await.map_err(read_error)?;
    let rows = &connection.client.kv(&args.collection);
    let reads = stream::iter(&locks).map(|lock| async move {
        // A holder that has just released its lock has no value.
        rows.get(&lock.key).await.map(|row| row.map(|row| row.value).unwrap_or_default())
    });
    let values: Vec<Bytes> =
        reads.buffered(CONCURRENT_READS).try_collect().await.map_err(read_error)?;
    let mut table = Table::new(["LOCK", "HOLDER", "LEASE", "TOKEN", "WAITING"]);
    let mut objects = Vec::new();
    for (lock, value) in locks.iter().zip(values) {
        objects.push(object(lock, &value));
        let numbers = [or_dash(lock.lease), lock.token.to_string(), lock.waiting.to_string()];
        table.add_bytes([lock.name.clone(), value].into_iter().chain(numbers.map(Bytes::from)));
    }
    let mut output = Output::from(table.render(connection.format(), || objects));
    if locks.is_empty() {
        output.note = missing::note(connection, &args.collection).await;
    }
    Ok(output)
}

fn object(lock: &HeldLock, value: &Bytes) -> Value {
    let (texts, encoding) = encode(&[&lock.name, &lock.key, value]);
    json!({
        "name": texts.first(), "key": texts.get(1), "value": texts.get(2), "encoding": encoding,
        "lease": lock.lease, "token": lock.token, "waiting": lock.waiting,
    })
}
