//! `rdbctl del --prefix`: deletes any number of rows, in steps.
//!
//! The command passes over the keys once, in order. Rows that are written behind it stay, so a
//! concurrent writer does not keep it from ending. It has no state, and can simply be run again.

use std::time::{Duration, Instant};

use api::row::KeyRange;
use cli::progress::Progress;
use client::collections::Layout;
use client::stream::Stream;
use client::txn::{Op, OpResult, Txn};
use client::{Client, Error, Keys};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::confirm::confirm;
use crate::connect::stream;
use crate::context::Connection;
use crate::error::{CommandError, RequestKind, failed, with_state};
use crate::exit::Exit;
use crate::flags::{GlobalFlags, OutputFormat};
use crate::missing;
use crate::output::{self, Output};
use crate::signals::interrupt;

/// The size of the rows is not known, so the first step is small.
const STEP_ROWS_FIRST: usize = 8;
const STEP_ROWS_MAX: usize = 2_048;

/// How long a step should take on top of its round trips. The group's other writes wait for it.
const STEP_TIME: Duration = Duration::from_millis(200);

/// A prefix that takes longer to count is deleted without a total.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long steps are retried while the disks lack the space for them. Earlier steps free it once
/// their history is trimmed, or their request ids have expired after a minute.
const SPACE_WAIT_MAX: Duration = Duration::from_secs(90);
const SPACE_PAUSE: Duration = Duration::from_millis(250);

/// One run of the command.
struct Deletion<'a> {
    client: Client,
    collection: &'a str,
    prefix: &'a [u8],
    progress: Progress,
    deleted: u64,
    /// The first and the last revision that has deleted rows of an ordered collection.
    revisions: Option<[u64; 2]>,
    /// The number of rows at the start, if it is known.
    total: Option<u64>,
    /// The number of rows in the next step.
    step_rows: usize,
    fastest_step: Duration,
    /// When a step last deleted rows.
    advanced_at: Instant,
}

pub(super) async fn run(
    global: &GlobalFlags,
    collection: &str,
    prefix: &[u8],
    yes: bool,
) -> Result<Output, CommandError> {
    if prefix.is_empty() {
        confirm(yes, &format!("deleting all rows of collection `{collection}`"), collection)?;
    }

    let stream = stream(global)?;
    let connection = Connection::new(global)?;
    let mut deletion = Deletion {
        client: connection.client.clone(),
        collection,
        prefix,
        progress: output::progress(global.verbosity()),
        deleted: 0,
        revisions: None,
        total: None,
        step_rows: STEP_ROWS_FIRST,
        fastest_step: Duration::MAX,
        advanced_at: Instant::now(),
    };

    let result = tokio::select! {
        biased;
        () = interrupt() => {
            let error = failed("interrupted", "run the command again to delete the rest");
            Err(CommandError { exit: Exit::Unknown, ..error })
        }
        result = deletion.run(&stream) => {
            result.map_err(|error| CommandError::from_client(&error, RequestKind::Admin))
        }
    };

    let deleted = deletion.deleted;
    let how_to_undo = deletion.revisions.map(|[first, last]| {
        let range = if first == last { first.to_string() } else { format!("{first}-{last}") };
        format!("`rdbctl undo` with --revision {range} and the same --prefix brings the rows back")
    });
    if let Err(mut error) = result {
        if deleted > 0 {
            error.message =
                format!("stopped after at least {deleted} deleted rows: {}", error.message);
        }
        return Err(how_to_undo.iter().fold(error, |error, hint| with_state(error, hint)));
    }

    let note = match deleted {
        0 => missing::note(&connection, collection).await,
        _ => how_to_undo.map(|hint| format!("note: {hint}")),
    };
    let text = match global.output {
        Some(OutputFormat::Json | OutputFormat::Ndjson) => {
            format!("{}\n", json!({"deleted": deleted}))
        }
        _ => format!("{deleted}\n"),
    };
    Ok(Output { note, ..text.into() })
}

impl Deletion<'_> {
    async fn run(&mut self, stream: &Stream) -> Result<(), Error> {
        // A role that is limited to a prefix may list collections, but not describe one.
        let all = self.client.collections().await?;
        // A list leaves out the keys that the role may not read, whereas a count is denied.
        let counting = self.client.kv(self.collection).count(Keys::prefix(self.prefix));
        self.total = match timeout(COUNT_TIMEOUT, counting).await {
            Ok(Ok(counted)) => Some(counted.count),
            Ok(Err(denied @ Error::Rejected { status: 401 | 403, .. })) => return Err(denied),
            Ok(Err(_)) | Err(_) => None,
        };
        match all.iter().find(|listed| listed.name == self.collection) {
            Some(listed) if listed.layout == Layout::Ordered => self.delete_ranges().await,
            _ => self.delete_keys(stream).await,
        }
    }

    /// Deletes one range in each step. It uses no cursor, because a cursor reads a past revision,
    /// which the history of the deletes may push out.
    async fn delete_ranges(&mut self) -> Result<(), Error> {
        let mut rest = KeyRange::prefix(self.prefix.to_owned().into());
        loop {
            let started = Instant::now();
            let list = Op::range(keys(&rest)).keys_only().limit(self.step_rows);
            let Some(OpResult::Range { rows, more, .. }) = self.transact(list).await? else {
                return Err(Error::Garbled { message: "the list of keys is missing".to_owned() });
            };
            let Some(last) = rows.last() else { return Ok(()) };

            let next = rest.clone().after(&last.key);
            let step = KeyRange { start: rest.start.clone(), end: Some(next.start.clone()) };
            self.deleted += match self.transact(Op::delete(keys(&step))).await {
                Ok(Some(OpResult::Deleted { rows, .. })) => rows,
                Ok(_) => rows.len() as u64,
                Err(Error::Rejected { code, .. }) if code == "too_large" && rows.len() > 1 => {
                    self.step_rows = rows.len().div_ceil(8);
                    continue;
                }
                Err(error) => {
                    self.wait_for_space(error).await?;
                    continue;
                }
            };

            if !more {
                return Ok(());
            }
            rest = next;
            self.end_step(started.elapsed());
        }
    }

    /// Runs one operation, and records its revision if it may have deleted rows.
    async fn transact(&mut self, op: Op) -> Result<Option<OpResult>, Error> {
        let outcome = self.client.txn(self.collection, &Txn::new().then(op)).await?;
        let result = outcome.results.and_then(|mut results| results.pop());
        if matches!(result, None | Some(OpResult::Deleted { rows: 1.., .. })) {
            let first = self.revisions.map_or(outcome.revision, |[first, _]| first);
            self.revisions = Some([first, outcome.revision]);
        }
        Ok(result)
    }

    /// Deletes one page of keys in each step, because a hashed collection has no transactions.
    async fn delete_keys(&mut self, stream: &Stream) -> Result<(), Error> {
        let kv = self.client.kv(self.collection);
        let mut cursor: Option<String> = None;
        loop {
            let scan = kv.scan(Keys::prefix(self.prefix)).keys_only().page_size(self.step_rows);
            let page = scan.cursor(cursor.as_deref()).page().await?;
            let started = Instant::now();
            let deletes = page.rows.into_iter().map(|row| stream.delete(self.collection, row.key));
            let mut deletes: FuturesUnordered<_> = deletes.collect();
            let mut no_space = None;
            while let Some(found) = deletes.next().await {
                match found {
                    Err(error) if is_disk_full(&error) => no_space = Some(error),
                    found => {
                        self.deleted += u64::from(found?.is_some());
                        self.advanced_at = Instant::now();
                    }
                }
            }
            if let Some(error) = no_space {
                self.wait_for_space(error).await?;
                continue;
            }

            cursor = page.cursor;
            if cursor.is_none() {
                return Ok(());
            }
            self.end_step(started.elapsed());
        }
    }

    /// Prepares to repeat a failed step with fewer rows, if it only lacked disk space.
    async fn wait_for_space(&mut self, error: Error) -> Result<(), Error> {
        if !is_disk_full(&error) || self.advanced_at.elapsed() > SPACE_WAIT_MAX {
            return Err(error);
        }
        self.step_rows = self.step_rows.div_ceil(8);
        self.progress.count(|| format!("deleted {} rows; waiting for disk space", self.deleted));
        sleep(SPACE_PAUSE).await;
        Ok(())
    }

    /// Shows the progress, and adapts the next step to large rows or a rate limit.
    fn end_step(&mut self, elapsed: Duration) {
        self.progress.count(|| match self.total {
            Some(total) => format!("deleted {} of {} rows", self.deleted, total.max(self.deleted)),
            None => format!("deleted {} rows", self.deleted),
        });
        self.advanced_at = Instant::now();
        self.fastest_step = self.fastest_step.min(elapsed);
        self.step_rows = if elapsed < 2 * self.fastest_step + STEP_TIME {
            STEP_ROWS_MAX.min(2 * self.step_rows)
        } else {
            self.step_rows.div_ceil(2)
        };
    }
}

fn is_disk_full(error: &Error) -> bool {
    matches!(error, Error::Rejected { code, .. } if code == "disk_full")
}

fn keys(range: &KeyRange) -> Keys {
    match &range.end {
        Some(end) => Keys::range(&range.start, end),
        None => Keys::starting_at(&range.start),
    }
}
