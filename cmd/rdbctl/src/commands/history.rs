//! `rdbctl history`: lists the last revisions of an ordered collection.
//!
//! A watch only reads forwards, so the command reads windows of revisions, each older and twice as
//! long as the one before. A role that may read only the prefix cannot learn where the history
//! starts, and so searches for that, and reads all of it as one window.

mod listing;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::time::Duration;

use clap::Args;
use cli::progress::Progress;
use client::watch::{Event, Options};
use client::{Client, Error, Keys};

use self::listing::Revision;
use crate::changes::{Changes, current_revision, history_error, require_ordered, required};
use crate::context::Connection;
use crate::error::{CommandError, usage};
use crate::flags::GlobalFlags;
use crate::output::{self, Output};
use crate::selection::PrefixArgs;
use crate::value;

/// List the last revisions of an ordered collection, newest first.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl history jobs
  rdbctl history flags dark-mode --exact --since 12h
  rdbctl history etcd --prefix /registry/configmaps/
  rdbctl history jobs --author token:web --limit 1000 -o ndjson

Each line counts the rows that a revision put, that a client deleted, and that ended with their TTL
or lease, and shows the first of their keys. All formats but plain also have the time and author.
With --exact, each line is a change of that key, with its time, author and value.
`rdbctl watch --revision` prints every change, and `rdbctl undo` reverts revisions.")]
pub(super) struct HistoryArgs {
    /// Collection name.
    collection: String,
    #[command(flatten)]
    prefix: PrefixArgs,
    /// List the changes of the one key that equals the prefix, with their values.
    #[arg(long)]
    exact: bool,
    /// List only revisions from this time on: an age such as 2h, or 2027-01-05T10:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = value::since)]
    since: Option<u64>,
    /// List only the revisions of this principal, such as token:web.
    #[arg(long, value_name = "PRINCIPAL", value_parser = parse_principal)]
    author: Option<String>,
    /// Maximum number of revisions.
    #[arg(long, value_name = "NUMBER", default_value = "20")]
    limit: NonZeroUsize,
}

/// The search for the newest revisions that changed one of the keys.
struct Search<'a> {
    client: &'a Client,
    args: &'a HistoryArgs,
    keys: Keys,
    timeout: Duration,
    progress: Progress,
    found: BTreeMap<u64, Revision>,
    /// Whether a change from before `--since` was read, so that no older one is wanted.
    has_passed_since: bool,
}

pub(super) async fn run(global: &GlobalFlags, args: &HistoryArgs) -> Result<Output, CommandError> {
    let prefix = args.prefix.decode()?;
    if args.exact && prefix.is_empty() {
        return Err(usage("--exact needs a key".to_owned(), "give it after the collection"));
    }

    let keys = if args.exact { Keys::key(prefix) } else { Keys::prefix(prefix) };
    let connection = Connection::new(global)?;
    let mut search = Search {
        client: &connection.client,
        args,
        keys,
        timeout: global.timeout,
        progress: output::progress(connection.verbosity),
        found: BTreeMap::new(),
        has_passed_since: false,
    };
    require_ordered(search.client, &args.collection).await?;
    let oldest = search.run().await.map_err(history_error)?;

    let newest_first = search.found.values().rev();
    let text = if args.exact {
        listing::changes(newest_first, connection.format())
    } else {
        listing::revisions(newest_first, connection.format())
    };
    let note = oldest.map(|oldest| format!("note: the history starts after revision {oldest}"));
    Ok(Output { note, ..text.into() })
}

/// Rejects a bare name, which would match no author without saying so.
fn parse_principal(text: &str) -> Result<String, String> {
    if text.contains(':') {
        return Ok(text.to_owned());
    }
    Err(format!("name the kind of principal too: token:{text}, user:{text} or cert:{text}"))
}

impl Search<'_> {
    /// Returns the oldest revision if the history ended before the search did.
    async fn run(&mut self) -> Result<Option<u64>, Error> {
        let name = &self.args.collection;
        let described = match self.client.collection(name).await {
            Err(Error::Rejected { status: 401 | 403, .. }) => {
                return Box::pin(self.run_within_prefix()).await;
            }
            described => described?,
        };

        let mut oldest = required(described.oldest_revision)?;
        let mut end = required(described.revision)?;
        let mut length = self.args.limit.get() as u64;
        while !self.is_complete() {
            if end <= oldest {
                return self.read_oldest(oldest).await.map(Some);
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
                    self.has_passed_since = false;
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

    /// Adds the changes of the oldest revision, which a compaction keeps and trimming does not.
    /// Returns the revision after which the history starts.
    async fn read_oldest(&mut self, oldest: u64) -> Result<u64, Error> {
        let before = oldest.saturating_sub(1);
        match self.read_window(before, oldest).await {
            Err(error) if error.code() == Some("compacted") => Ok(oldest),
            read => read.map(|()| before),
        }
    }

    /// Like [`Self::run`], for a role that may not ask for the collection's oldest revision.
    async fn run_within_prefix(&mut self) -> Result<Option<u64>, Error> {
        let name = &self.args.collection;
        let keys = self.keys.clone();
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
            self.has_passed_since = false;
            start += (end - start).div_ceil(16);
        }
        Ok((!self.is_complete()).then_some(start))
    }

    fn is_complete(&self) -> bool {
        self.has_passed_since || self.found.len() >= self.args.limit.get()
    }

    /// Adds the revisions after `start`, up to and including `end`.
    async fn read_window(&mut self, start: u64, end: u64) -> Result<(), Error> {
        let name = &self.args.collection;
        let options = Options::new(self.keys.clone()).times().authors();
        let mut changes = Changes::open(self.client, name, options, start, self.timeout).await?;
        while let Some(events) = changes.next_until(end).await? {
            for event in events.iter().filter(|event| event.row.version <= end) {
                self.add(event);
                self.progress.count(|| format!("reading revision {}", event.row.version));
            }
            while self.found.len() > self.args.limit.get() {
                self.found.pop_first();
            }
        }
        Ok(())
    }

    fn add(&mut self, event: &Event) {
        if event.time_ms() < self.args.since {
            self.has_passed_since = true;
        } else if self.args.author.is_none() || self.args.author == event.author {
            let keeps_value = self.args.exact;
            let revision = self.found.entry(event.row.version);
            revision.or_insert_with(|| Revision::new(event, keeps_value)).count(event);
        }
    }
}
