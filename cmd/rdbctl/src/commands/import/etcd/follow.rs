//! `rdbctl import --follow`: copies an etcd that is still written, keeps the copy current through a
//! watch, and finishes the load when the user says so.
//!
//! Each page is read at the watch's position, and each event is applied only if its key has been
//! copied. So no old revision is needed for long, and compactions do no harm.
//!
//! # Invariants
//!
//! * LOAD-2: up to the last page, the collection has the rows that etcd had at the position.

mod orders;
mod switch;

use std::collections::BTreeMap;
use std::time::Duration;

use api::limits::KEY_BYTES_MAX;
use api::wire::etcd::Event;
use api::wire::etcd::event::EventType;
use bytes::Bytes;
use cli::progress::Progress;
use client::load::Row;
use futures::FutureExt;
use tokio::time::{Instant, sleep, timeout};

use self::orders::Orders;
use super::Imported;
use super::inventory::check_size;
use super::server::{self, Changes, Page, Pager, Server};
use crate::bulk_load::BulkLoad;
use crate::error::{CommandError, nothing_written};
use crate::exit::Exit;
use crate::output;
use crate::signals::until_interrupted;

/// The most bytes of events that are applied together, unless one response has more.
const BATCH_BYTES: usize = 4 << 20;

/// How often etcd is asked for its revision, and how often a log gets a line about the lag.
const LAG_INTERVAL: Duration = Duration::from_secs(1);
const LAG_LINE_INTERVAL: Duration = Duration::from_secs(10);

/// A watch that is behind, and silent for this long, is opened again. The time then doubles,
/// because the response may only be large.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// How long a round waits for events if it has nothing else to do. An order waits as long.
const IDLE_WAIT: Duration = Duration::from_millis(50);

const RETRY_PAUSE: Duration = Duration::from_millis(250);

const CAUGHT_UP: &str = "caught up with etcd; stop its clients, and then press Enter to switch";

/// Why a round has failed.
enum Failure {
    /// etcd may come back.
    Outage(CommandError),
    Fatal(CommandError),
}

/// One run of the command.
struct Follower<'t> {
    server: Server,
    target: &'t BulkLoad<'t>,
    value_bytes_max: usize,
    progress: Progress,
    changes: Changes,
    pager: Pager,
    copied_rows: u64,
    /// etcd's revision when it was last asked, and that time.
    newest: (i64, Instant),
    /// When the watch was last opened, delivered events, or was known to have all of them.
    heard_at: Instant,
    silence_max: Duration,
    shown_at: Instant,
}

/// Follows `server` until the switch, and then finishes the load.
pub(super) async fn run(
    server: Server,
    target: &BulkLoad<'_>,
    value_bytes_max: usize,
    progress: Progress,
) -> Result<Imported, CommandError> {
    let start = until_interrupted(Exit::Interrupted, server.header()).await;
    let start = start.map_err(nothing_written)?;
    target.begin(start.revision.cast_unsigned()).await?;

    let now = Instant::now();
    let mut follower = Follower {
        changes: server.changes(&start),
        server,
        target,
        value_bytes_max,
        progress,
        pager: Pager::new(),
        copied_rows: 0,
        newest: (start.revision, now),
        heard_at: now,
        silence_max: SILENCE_MAX,
        shown_at: now,
    };

    // A signal does not cancel the last step, whose outcome decides whether the load is removed.
    match Box::pin(until_interrupted(Exit::Interrupted, follower.follow())).await {
        Ok(imported) => follower.finish(imported).await,
        Err(failure) => Err(target.abandon(failure).await),
    }
}

impl From<CommandError> for Failure {
    /// Converts an error of etcd.
    fn from(error: CommandError) -> Self {
        match error.exit {
            Exit::Unavailable | Exit::Unreachable => Self::Outage(error),
            _ => Self::Fatal(error),
        }
    }
}

impl Follower<'_> {
    /// Returns once the collection has all of a quiet etcd, and lacks only its last step.
    async fn follow(&mut self) -> Result<Imported, CommandError> {
        // A cluster that lacks this step must fail now, not when the clients have been stopped.
        self.update(&[], &[]).await.map_err(
            |(Failure::Fatal(error) | Failure::Outage(error))| {
                let hint =
                    "--follow needs rdb 0.7.0 on all nodes, and a finished upgrade".to_owned();
                if error.exit == Exit::Usage { CommandError { hint, ..error } } else { error }
            },
        )?;

        let mut orders = Orders::from_stdin();
        let mut has_caught_up = false;
        let mut is_down = false;
        loop {
            orders.check_open()?;
            let result = if has_caught_up && orders.is_pending() {
                self.try_switch(&mut orders).await
            } else {
                self.round().await.map(|_| None)
            };

            match result {
                Ok(Some(imported)) => return Ok(imported),
                Ok(None) if std::mem::take(&mut is_down) => self.say("etcd is back"),
                Ok(None) => {}
                Err(Failure::Fatal(error)) => return Err(error),
                Err(Failure::Outage(error)) => {
                    if !std::mem::replace(&mut is_down, true) {
                        self.say(&format!("warning: {}; still trying", error.message));
                    }
                    self.changes.close();
                    sleep(RETRY_PAUSE).await;
                }
            }

            if !has_caught_up && self.pager.is_done() && self.changes.position >= self.newest.0 {
                has_caught_up = true;
                orders.ignore_typed();
                self.say(CAUGHT_UP);
            }
        }
    }

    /// Prints a line even with `--quiet`, because a script waits for it.
    fn say(&mut self, line: &str) {
        if self.progress.overwrites() { self.progress.note(line) } else { output::note(line) }
    }

    /// Applies the events that have arrived, and copies one page. Returns a key that has changed.
    async fn round(&mut self) -> Result<Option<Bytes>, Failure> {
        if !self.changes.is_open() || self.newest.1.elapsed() >= LAG_INTERVAL {
            self.measure_lag().await?;
        }

        let wait = if self.pager.is_done() { IDLE_WAIT } else { Duration::ZERO };
        let changed = self.apply_events(wait).await?;

        match self.server.page(&mut self.pager, self.changes.position).await? {
            Page::Rows(rows, header) => {
                self.changes.check(&header)?;
                self.copied_rows += rows.len() as u64;
                if !rows.is_empty() {
                    self.update(&rows, &[]).await?;
                }
            }
            // The watch has the revisions since, or else says that it cannot go on.
            Page::Compacted => drop(self.apply_events(IDLE_WAIT).await?),
            Page::End => {}
        }
        Ok(changed)
    }

    /// Shows how far the copy is behind, and opens the watch unless it works.
    async fn measure_lag(&mut self) -> Result<(), Failure> {
        // This also renews a token that has expired, which a watch would only report.
        let header = self.server.header().await?;
        self.changes.check(&header)?;
        if self.changes.position >= self.newest.0 {
            self.heard_at = Instant::now();
        }
        self.newest = (header.revision, Instant::now());

        if self.changes.is_open() && self.heard_at.elapsed() > self.silence_max {
            self.say("warning: etcd's watch is behind and silent; opening it again");
            self.silence_max *= 2;
            self.changes.close();
        }
        if !self.changes.is_open() {
            self.changes.open().await?;
            self.heard_at = Instant::now();
        }

        if self.progress.overwrites() || self.shown_at.elapsed() >= LAG_LINE_INTERVAL {
            let lag = header.revision - self.changes.position;
            let copying = format!("copied {} rows; ", self.copied_rows);
            let state = if self.pager.is_done() { "" } else { &copying };
            self.progress.update(&format!("{state}{lag} revisions behind etcd"));
            self.shown_at = Instant::now();
        }
        Ok(())
    }

    /// Applies the events that arrive within `wait`, or with the first. Returns one of their keys.
    async fn apply_events(&mut self, wait: Duration) -> Result<Option<Bytes>, Failure> {
        let mut changed = BTreeMap::new();
        let mut bytes = 0;
        let mut received = match wait {
            Duration::ZERO => self.changes.next().now_or_never(),
            wait => timeout(wait, self.changes.next()).await.ok(),
        };

        let mut result = Ok(());
        while let Some(events) = received.take() {
            let Ok(events) = events.map_err(|error| result = Err(error)) else { break };
            self.heard_at = Instant::now();
            for Event { r#type, kv, .. } in events {
                let kv = kv.unwrap_or_default();
                bytes += kv.key.len() + kv.value.len();
                let is_put = r#type == i32::from(EventType::Put);
                changed.insert(kv.key.clone(), is_put.then(|| server::row(kv)));
            }
            if bytes < BATCH_BYTES {
                received = self.changes.next().now_or_never();
            }
        }

        // The position has passed these events, so they are applied even if the watch has failed.
        let example = changed.keys().next().cloned();
        let mut rows = Vec::new();
        let mut deleted = Vec::new();
        for (key, row) in changed.into_iter().filter(|(key, _)| self.pager.has_passed(key)) {
            match row {
                Some(row) => rows.push(row),
                // A longer key cannot have been stored.
                None => deleted.extend((key.len() <= KEY_BYTES_MAX).then_some(key)),
            }
        }
        if !rows.is_empty() || !deleted.is_empty() {
            self.update(&rows, &deleted).await?;
        }
        result.map(|()| example).map_err(Failure::from)
    }

    async fn update(&mut self, rows: &[Row], deleted: &[Bytes]) -> Result<(), Failure> {
        rows.iter().try_for_each(|row| check_size(row, self.value_bytes_max))?;
        self.changes.record(rows);
        let revision = self.changes.position.cast_unsigned();
        self.target.update(revision, rows, deleted).await.map_err(Failure::Fatal)
    }
}
