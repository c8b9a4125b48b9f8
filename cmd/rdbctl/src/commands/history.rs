//! `rdbctl history`: lists the last revisions of an ordered collection.
//!
//! A watch only reads forwards, so the command reads windows of revisions, each older and twice as
//! long as the one before. A role that may read only the prefix cannot learn where the history
//! starts, and so searches for that, and reads all of it as one window.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::time::Duration;

use api::auth::audit::time_text;
use bytes::Bytes;
use clap::Args;
use cli::progress::Progress;
use client::watch::{Cause, Event, Options};
use client::{Client, Error, Keys};
use serde_json::Value;

use crate::changes::{Changes, current_revision, history_error, require_ordered, required};
use crate::context::Connection;
use crate::entry;
use crate::error::CommandError;
use crate::flags::{GlobalFlags, OutputFormat};
use crate::output::{self, Output};
use crate::selection::PrefixArgs;
use crate::table::{Table, or_dash};

/// List the last revisions of an ordered collection, newest first.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl history jobs
  rdbctl history etcd --prefix /registry/configmaps/
  rdbctl history jobs --limit 1000 -o ndjson

Each line counts the rows that a revision put, that a client deleted, and that ended with their TTL
or lease, and shows the first of their keys. All formats but plain also have the time.
`rdbctl watch --revision` prints every change, and `rdbctl undo` reverts revisions.")]
pub(super) struct HistoryArgs {
    /// Collection name.
    collection: String,
    #[command(flatten)]
    prefix: PrefixArgs,
    /// Maximum number of revisions.
    #[arg(long, value_name = "NUMBER", default_value = "20")]
    limit: NonZeroUsize,
}

/// What one revision did to the selected keys.
#[derive(Default)]
struct RevisionSummary {
    time_ms: Option<u64>,
    puts: u64,
    deletes: u64,
    expired: u64,
    first_key: Bytes,
}

/// The search for the newest revisions that changed a key with the prefix.
struct Search<'a> {
    client: &'a Client,
    args: &'a HistoryArgs,
    prefix: Vec<u8>,
    timeout: Duration,
    wants_times: bool,
    progress: Progress,
    found: BTreeMap<u64, RevisionSummary>,
}

pub(super) async fn run(global: &GlobalFlags, args: &HistoryArgs) -> Result<Output, CommandError> {
    let connection = Connection::new(global)?;
    // Scripts rely on the columns of plain output.
    let has_time_column = connection.format() != OutputFormat::Plain;
    let mut search = Search {
        client: &connection.client,
        args,
        prefix: args.prefix.decode()?,
        timeout: global.timeout,
        wants_times: has_time_column,
        progress: output::progress(connection.verbosity),
        found: BTreeMap::new(),
    };
    require_ordered(search.client, &args.collection).await?;
    let oldest = search.run().await.map_err(history_error)?;

    let header = ["REVISION", "PUTS", "DELETES", "EXPIRED"].into_iter();
    let mut table = Table::new(header.chain(has_time_column.then_some("TIME")).chain(["KEY"]));
    let mut objects = Vec::new();
    for (revision, summary) in search.found.iter().rev() {
        let numbers = [
            ("revision", *revision),
            ("puts", summary.puts),
            ("deletes", summary.deletes),
            ("expired", summary.expired),
        ];
        let cells = numbers.map(|(_, number)| Bytes::from(number.to_string()));
        let time = has_time_column.then(|| Bytes::from(or_dash(summary.time_ms.map(time_text))));
        table.add_bytes(cells.iter().chain(&time).chain([&summary.first_key]));
        let mut object = entry::fields(&[("key", &summary.first_key[..])]);
        object.extend(numbers.map(|(name, number)| (name.to_owned(), Value::from(number))));
        object.insert("time_ms".to_owned(), summary.time_ms.into());
        objects.push(Value::from(object));
    }
    let note = oldest.map(|oldest| format!("note: the history starts after revision {oldest}"));
    Ok(Output { note, ..table.render(connection.format(), || objects).into() })
}

impl Search<'_> {
    /// Returns the oldest revision if the history ended before the limit was reached.
    async fn run(&mut self) -> Result<Option<u64>, Error> {
        let name = &self.args.collection;
        let limit = self.args.limit.get();
        let described = match self.client.collection(name).await {
            Err(Error::Rejected { status: 401 | 403, .. }) if !self.prefix.is_empty() => {
                return Box::pin(self.run_within_prefix()).await;
            }
            described => described?,
        };

        let mut oldest = required(described.oldest_revision)?;
        let mut end = required(described.revision)?;
        let mut length = limit as u64;
        while self.found.len() < limit {
            if end <= oldest {
                return Ok(Some(oldest));
            }
            let start = end.saturating_sub(length).max(oldest);
            match self.read_window(start, end).await {
                Ok(()) => {
                    end = start;
                    length = length.saturating_mul(2);
                }
                // A full history is trimmed all the time.
                Err(error) if error.code() == Some("compacted") => {
                    self.found.retain(|revision, _| *revision > end);
                    oldest = required(self.client.collection(name).await?.oldest_revision)?;
                    if oldest <= start {
                        return Err(error);
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Like [`Self::run`], for a role that may not ask for the collection's oldest revision.
    async fn run_within_prefix(&mut self) -> Result<Option<u64>, Error> {
        let name = &self.args.collection;
        let keys = Keys::prefix(&self.prefix);
        // A list leaves out what the role may not read, but a watch says so.
        self.client.watch(name, Options::new(keys.clone())).await.map(drop)?;
        let end = current_revision(self.client, name, &keys).await?;

        let mut start = 0;
        let mut readable = end;
        while start < readable {
            let middle = start.midpoint(readable);
            let options = Options::new(keys.clone());
            match Changes::open(self.client, name, options, middle, self.timeout).await {
                Ok(_) => readable = middle,
                Err(error) if error.code() == Some("compacted") => start = middle + 1,
                Err(error) => return Err(error),
            }
        }

        // A full history is trimmed all the time.
        while let Err(error) = self.read_window(start, end).await {
            if error.code() != Some("compacted") || start == end {
                return Err(error);
            }
            self.found.clear();
            start += (end - start).div_ceil(16);
        }
        Ok((self.found.len() < self.args.limit.get()).then_some(start))
    }

    /// Adds the revisions after `start`, up to and including `end`.
    async fn read_window(&mut self, start: u64, end: u64) -> Result<(), Error> {
        let name = &self.args.collection;
        let keys = Keys::prefix(&self.prefix);
        let options =
            if self.wants_times { Options::new(keys).times() } else { Options::new(keys) };
        let mut changes = Changes::open(self.client, name, options, start, self.timeout).await?;
        while let Some(events) = changes.next_until(end).await? {
            for event in &events {
                let revision = event.row.version;
                if revision <= end {
                    self.found.entry(revision).or_default().add(event);
                }
                self.progress.count(|| format!("reading revision {revision}"));
            }
            while self.found.len() > self.args.limit.get() {
                self.found.pop_first();
            }
        }
        Ok(())
    }
}

impl RevisionSummary {
    fn add(&mut self, event: &Event) {
        self.time_ms = event.time_ms();
        match event.cause {
            None => self.puts += 1,
            Some(Cause::Client) => self.deletes += 1,
            Some(_) => self.expired += 1,
        }
        if self.first_key.is_empty() {
            self.first_key = event.row.key.clone();
        }
    }
}
