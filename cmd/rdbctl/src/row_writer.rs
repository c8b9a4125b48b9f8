//! Writes batches of rows over one stream, as fast as the caller's role allows.
//!
//! Rows are sent in windows. The window doubles while all its rows are accepted. When the role's
//! limits reject some, it shrinks to the number that passed, and those rows are sent again after a
//! pause. A throttled row was not applied, so sending it again is safe.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use client::collections::Layout;
use client::stream::{Condition, Stream};
use client::{Client, Error};
use futures::FutureExt;
use futures::future::join_all;
use records::Record;
use tokio::time::sleep;

use crate::error::{CommandError, RequestKind};
use crate::table::escape_field;

/// The largest window. It fits a principal's default share of the queues.
pub(crate) const WINDOW_ROWS_MAX: usize = 2_048;

/// The pause after a throttled window. A node accumulates up to one second of a role's rate, so a
/// shorter pause loses no allowance.
const THROTTLE_PAUSE: Duration = Duration::from_millis(250);

pub(crate) struct RowWriter {
    stream: Stream,
    client: Client,
    /// The layout that all collections must have, whatever their rows say.
    layout: Option<Layout>,
    /// The layouts of the existing collections, once they were needed.
    existing: Option<BTreeMap<String, Layout>>,
    /// The number of rows that are sent at once.
    window: usize,
    /// Whether only absent keys are written.
    pub(crate) keeps_existing: bool,
    /// Values above this size are written through etcd's API.
    pub(crate) native_bytes_max: usize,
}

impl RowWriter {
    pub(crate) fn new(stream: &Stream, client: &Client, layout: Option<Layout>) -> Self {
        Self {
            stream: stream.fail_when_throttled(),
            client: client.clone(),
            layout,
            existing: None,
            window: WINDOW_ROWS_MAX,
            keeps_existing: false,
            native_bytes_max: usize::MAX,
        }
    }

    /// Creates the batch's collections with the requested layout, or else with that of their rows.
    /// Fails if one exists with the other layout.
    pub(crate) async fn create_collections(&mut self, rows: &[Record]) -> Result<(), CommandError> {
        for row in rows {
            let Some(layout) = self.layout.or(row.is_ordered.then_some(Layout::Ordered)) else {
                continue;
            };
            if let Err(error) = self.ensure_collection(&row.collection, layout).await {
                let mut failure = failure_of(row, &error);
                if self.layout.is_none() && error.code() == Some("layout_mismatch") {
                    "drop the collection to get the layout of the export, or pass --layout hashed"
                        .clone_into(&mut failure.hint);
                }
                return Err(failure);
            }
        }
        Ok(())
    }

    /// Looks before it creates, because a role may be allowed to write a collection, but no more.
    async fn ensure_collection(&mut self, name: &str, layout: Layout) -> Result<(), Error> {
        let existing = match &mut self.existing {
            Some(existing) => existing,
            unknown => {
                let all = self.client.collections().await?;
                unknown.insert(all.into_iter().map(|it| (it.name, it.layout)).collect())
            }
        };
        if existing.get(name) != Some(&layout) {
            self.client.create_collection_with(name, layout, None).await?;
            existing.insert(name.to_owned(), layout);
        }
        Ok(())
    }

    async fn put_row(&self, row: &Record) -> Result<(), Error> {
        let Record { collection, key, value, ttl_ms, .. } = row;
        if ttl_ms.is_none() && value.len() > self.native_bytes_max {
            let version = self.keeps_existing.then_some(0);
            let put = self.client.put_through_etcd(collection, key, value, version);
            return Box::pin(put).await?.then_some(()).ok_or(Error::Conflict { present: None });
        }

        let expiring = ttl_ms.map(|ms| self.stream.with_ttl(Duration::from_millis(ms)));
        let stream = expiring.as_ref().unwrap_or(&self.stream);
        let written = if self.keeps_existing {
            stream.put_if(collection, key.clone(), value.clone(), Condition::Absent).await
        } else {
            stream.put(collection, key.clone(), value.clone()).await
        };
        written.map(drop)
    }

    /// Stores a batch. After each window, `report` gets the number of leading rows that are done,
    /// and whether the window was throttled. Returns the number of existing rows that were kept.
    pub(crate) async fn put(
        &mut self,
        batch: &[Record],
        mut report: impl FnMut(usize, bool),
    ) -> Result<u64, CommandError> {
        let mut kept = 0;
        let mut pending = last_of_each_key(batch);
        while !pending.is_empty() {
            let sent: Vec<_> = pending.drain(..self.window.min(pending.len())).collect();
            let puts = sent.iter().map(|(_, row)| self.put_row(row).map(was_kept));
            let results = join_all(puts).await;

            // Going backwards returns the rejected rows to the queue in their original order.
            let mut accepted = 0;
            let mut failure = None;
            for ((place, row), result) in sent.iter().copied().zip(results).rev() {
                kept += u64::from(result == Ok(true));
                let Err(error) = result else {
                    accepted += 1;
                    continue;
                };
                pending.push_front((place, row));
                if !error.is_throttled() {
                    failure = Some((row, error));
                }
            }

            let is_throttled = accepted < sent.len() && failure.is_none();
            report(pending.front().map_or(batch.len(), |(place, _)| *place), is_throttled);
            if let Some((row, error)) = failure {
                return Err(failure_of(row, &error));
            }

            if is_throttled {
                self.window = accepted.max(1);
                sleep(THROTTLE_PAUSE).await;
            } else {
                self.window = (2 * self.window).min(WINDOW_ROWS_MAX);
            }
        }
        Ok(kept)
    }
}

/// Returns whether a put found a row to keep. That row's value is dropped at once, because a window
/// of small rows may meet large ones.
fn was_kept(result: Result<(), Error>) -> Result<bool, Error> {
    match result {
        Ok(()) => Ok(false),
        Err(Error::Conflict { .. }) => Ok(true),
        Err(error) => Err(error),
    }
}

/// Returns the rows that no later row replaces, in order and with their positions in the batch.
/// Concurrent writes to one key could be applied in any order.
fn last_of_each_key(batch: &[Record]) -> VecDeque<(usize, &Record)> {
    let mut last = BTreeMap::new();
    for (place, row) in batch.iter().enumerate() {
        last.insert((&row.collection, &row.key), (place, row));
    }
    let by_place: BTreeMap<_, _> = last.into_values().collect();
    by_place.into_iter().collect()
}

fn failure_of(row: &Record, error: &Error) -> CommandError {
    let failure = CommandError::from_client(error, RequestKind::Read);
    let name = format!("{}/{}", escape_field(&row.collection), escape_field(&row.key));
    let line = if row.line == 0 { String::new() } else { format!("line {}, ", row.line) };
    CommandError { message: format!("{line}row {name}: {}", failure.message), ..failure }
}
