//! `rdbctl watch`: prints the changes of a collection as they happen.

use std::ffi::OsString;

use clap::{Args, value_parser};
use client::Keys;
use client::watch::{Batch, Event, Options};
use serde_json::{Value, json};

use crate::context::Connection;
use crate::entry;
use crate::error::{CommandError, read_error};
use crate::flags::{OutputFormat, Verbosity};
use crate::follow;
use crate::input::EscapeFlag;
use crate::output::{self, Output};
use crate::selection::PrefixFlag;
use crate::table::plain_line;

/// Print the changes of a collection, a key or a prefix as they happen.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl watch jobs
  rdbctl watch jobs queued/ --prefix
  rdbctl watch jobs --cursor 7 -o json

Each line has put or delete, the version, the key, and the value or the cause of the delete.
With -o json, each line is a message with a cursor and a list of events, which is empty if the
message only reports progress. The watch resumes at another node if its node fails.")]
pub(super) struct WatchArgs {
    /// Collection name.
    collection: String,
    /// Key to watch [default: all keys].
    key: Option<OsString>,
    #[command(flatten)]
    prefix: PrefixFlag,
    /// Start after this cursor, or after this revision of an ordered collection [default: now].
    #[arg(long, value_name = "CURSOR", allow_hyphen_values = true)]
    cursor: Option<String>,
    /// Start with the changes of this revision of an ordered collection.
    #[arg(long, alias = "rev", conflicts_with = "cursor")]
    #[arg(value_parser = value_parser!(u64).range(1..))]
    revision: Option<u64>,
    /// Include the previous row in each event of the JSON output.
    #[arg(long, alias = "prev-kv")]
    previous: bool,
    /// Include the principal that made each change, as the last field of a line.
    #[arg(long)]
    authors: bool,
    #[command(flatten)]
    escape: EscapeFlag,
}

pub(super) async fn run(connection: &Connection, args: &WatchArgs) -> Result<Output, CommandError> {
    let prefix = args.prefix.decode(args.key.as_deref(), args.escape)?;
    let mut options = Options::new(match (prefix, &args.key) {
        (Some(prefix), _) => Keys::prefix(prefix),
        (None, Some(key)) => Keys::key(args.escape.key(key)?),
        (None, None) => Keys::all(),
    });
    if let Some(revision) = args.revision {
        options = options.after(revision - 1);
    }
    if let Some(cursor) = &args.cursor {
        options = options.after(cursor);
    }
    if args.previous {
        options = options.previous();
    }
    if args.authors {
        options = options.authors();
    }

    // The lookup comes first, because the watch turns the history on.
    let before = connection.look_up(connection.client.collection(&args.collection)).await;
    let watch = connection.client.watch(&args.collection, options).await.map_err(read_error)?;
    if before.is_some_and(|collection| collection.history.is_none()) {
        output::note(
            "note: this watch turned on the collection's history, which takes disk space and stays \
             on; `rdbctl collections set COLLECTION --history off` turns it off",
        );
    }

    let mut stalled = None;
    follow::print(watch, |batch: Batch| {
        if batch.stalled != stalled && connection.verbosity != Verbosity::Quiet {
            output::note(match &batch.stalled {
                Some(shards) => format!("warning: the changes of shards {shards} are delayed"),
                None => "note: no shard is delayed any more".to_owned(),
            });
        }
        stalled.clone_from(&batch.stalled);

        match connection.format() {
            OutputFormat::Table | OutputFormat::Plain => {
                batch.events.iter().map(|event| line(event, args.authors)).collect()
            }
            OutputFormat::Json | OutputFormat::Ndjson => {
                let events: Vec<_> = batch.events.iter().map(object).collect();
                let message = json!({"cursor": batch.cursor, "events": events, "stalled": stalled});
                format!("{message}\n")
            }
        }
    })
    .await
}

fn line(event: &Event, has_author: bool) -> String {
    let Event { kind, row, cause, .. } = event;
    let detail = cause.map_or(&*row.value, |cause| cause.name().as_bytes());
    let version = row.version.to_string();
    let mut fields = vec![kind.name().as_bytes(), version.as_bytes(), &row.key, detail];
    fields.extend(has_author.then(|| event.author.as_deref().unwrap_or("-").as_bytes()));
    plain_line(&fields)
}

/// Converts an event to JSON, with the fields of the REST API.
pub(super) fn object(event: &Event) -> Value {
    let mut object = entry::object(&event.row);
    object.insert("type".to_owned(), event.kind.name().into());
    if let Some(cause) = event.cause {
        object.remove("value");
        object.insert("cause".to_owned(), cause.name().into());
    }
    if let Some(previous) = &event.previous {
        object.insert("previous".to_owned(), entry::object(previous).into());
    }
    object.extend(event.time_ms().map(|time_ms| ("time_ms".to_owned(), time_ms.into())));
    object.extend(event.author.clone().map(|author| ("author".to_owned(), author.into())));
    object.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_keep_their_fields_and_stay_on_one_line() {
        let previous = json!({"key": "YQo=", "value": "/w==", "encoding": "base64", "version": 1,
                              "ttl_ms": 5});
        let wire = json!({"type": "delete", "key": "a\n", "encoding": "text", "version": 2,
                          "cause": "ttl", "previous": previous});
        let event: Event = serde_json::from_value(wire.clone()).unwrap();
        assert_eq!(object(&event), wire);
        assert_eq!(line(&event, true), "delete\t2\ta\\n\tttl\t-\n");
        let wire = json!({"type": "put", "key": "/g==", "value": "AP8=", "encoding": "base64",
                          "version": 3});
        assert_eq!(
            line(&serde_json::from_value(wire).unwrap(), false),
            "put\t3\t\\xfe\t\\u{0}\\xff\n"
        );
    }
}
