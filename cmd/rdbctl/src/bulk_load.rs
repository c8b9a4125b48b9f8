//! Sends the steps of a bulk load, and removes the load if it cannot be finished.

use std::sync::OnceLock;
use std::time::Duration;

use api::Applied;
use api::limits::CLIENT_ID_TTL;
use bytes::Bytes;
use client::collections::Layout;
use client::load::{ITEMS_MAX, Row};
use client::{Client, Error, LeaseId};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, sleep, timeout_at};

use crate::error::{CommandError, nothing_written, read_error, with_state};
use crate::exit::Exit;
use crate::output;
use crate::table::escape_field;

/// The size of the keys and values in one step, unless it has a single row. Small steps do not
/// delay the other collections of the group.
const STEP_BYTES: usize = 512 << 10;

/// While one step is synced, the next ones are sent and replicated.
const STEPS_IN_FLIGHT: usize = 4;

const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The collection that is loaded.
pub(crate) struct BulkLoad<'t> {
    client: &'t Client,
    name: &'t str,
    /// What messages call the load, such as `import`.
    noun: &'static str,
    /// The cluster's id for the load, after the first update.
    id: OnceLock<u32>,
}

impl<'t> BulkLoad<'t> {
    pub(crate) fn new(client: &'t Client, name: &'t str, noun: &'static str) -> Self {
        Self { client, name, noun, id: OnceLock::new() }
    }

    /// Fails before the source is read if the collection is evidently unusable.
    pub(crate) async fn check(&self) -> Result<(), CommandError> {
        let code = match self.client.collection(self.name).await {
            Ok(collection) if collection.layout != Layout::Ordered => "needs_ordered",
            Ok(collection) if collection.rows > 0 => "not_empty",
            Ok(_) => return Ok(()),
            Err(error) if error.code() == Some("no_such_collection") => return Ok(()),
            Err(error) => return Err(self.failure(error)),
        };
        self.conflict(code).map_or(Ok(()), Err)
    }

    pub(crate) async fn begin(&self, revision: u64) -> Result<(), CommandError> {
        let Err(error) = self.client.begin_load(self.name, revision).await else { return Ok(()) };
        Err(match error.applied() {
            Applied::No => nothing_written(self.failure(error)),
            _ => with_state(read_error(error), "the load may have begun; run the command again"),
        })
    }

    pub(crate) async fn add_leases(
        &self,
        leases: &[(LeaseId, Duration)],
    ) -> Result<(), CommandError> {
        for step in leases.chunks(ITEMS_MAX) {
            self.client.load_leases(self.name, step).await.map_err(read_error)?;
        }
        Ok(())
    }

    pub(crate) async fn add_rows(&self, rows: &[Row]) -> Result<(), CommandError> {
        let steps = steps(rows, row_bytes).map(|step| self.client.load_rows(self.name, step));
        let sent = stream::iter(steps).buffer_unordered(STEPS_IN_FLIGHT).try_collect::<()>();
        sent.await.map_err(read_error)
    }

    /// Applies the changes of different keys as of the source's `revision`, in at least one step.
    pub(crate) async fn update(
        &self,
        revision: u64,
        rows: &[Row],
        deleted: &[Bytes],
    ) -> Result<(), CommandError> {
        let send = async |rows: &[Row], deleted: &[Bytes]| {
            let step = async |client: &Client| {
                let known = self.id.get().copied();
                let id = client.update_load(self.name, known, revision, rows, deleted).await?;
                self.id.get_or_init(|| id);
                Ok(())
            };
            self.persist(step).await
        };

        // Deletes go first, because they make room in leases and quotas.
        let deletes = steps(deleted, Bytes::len).map(|step| send(&[], step));
        stream::iter(deletes).buffer_unordered(STEPS_IN_FLIGHT).try_collect::<()>().await?;

        let only_revision = (rows.is_empty() && deleted.is_empty()).then_some(rows);
        let puts = steps(rows, row_bytes).chain(only_revision).map(|step| send(step, &[]));
        stream::iter(puts).buffer_unordered(STEPS_IN_FLIGHT).try_collect().await
    }

    pub(crate) async fn set_leases(
        &self,
        leases: &[(LeaseId, Duration)],
    ) -> Result<(), CommandError> {
        for step in leases.chunks(ITEMS_MAX) {
            self.persist(async |client| client.set_load_leases(self.name, step).await).await?;
        }
        Ok(())
    }

    /// Sends a step for as long as the cluster is unavailable or full.
    ///
    /// An attempt that ran after a later step would bring old rows back. So all attempts have one
    /// idempotency key, and end while the cluster still remembers it.
    async fn persist(
        &self,
        step: impl AsyncFn(&Client) -> Result<(), Error>,
    ) -> Result<(), CommandError> {
        let client = self.client.with_idempotency_key(&format!("{:032x}", rand::random::<u128>()));
        let mut lost: Option<(Instant, Error)> = None;
        let mut reported = None;
        loop {
            let began = Instant::now();
            let result = match &lost {
                None => step(&client).await,
                Some((deadline, unknown)) => match timeout_at(*deadline, step(&client)).await {
                    Ok(result) if Instant::now() < *deadline => result,
                    _ => return Err(read_error(unknown.clone())),
                },
            };
            let Err(error) = result else { return Ok(()) };

            let is_full = matches!(error, Error::Rejected { status: 507, .. });
            let is_outage = matches!(error, Error::NotApplied { .. } | Error::Unknown { .. });
            if !(is_full || is_outage) || error.code() == Some("upgrade_pending") {
                return Err(read_error(error));
            }
            if error.applied() != Applied::No {
                lost.get_or_insert((began + CLIENT_ID_TTL / 2, error.clone()));
            }

            let code = error.code().map(str::to_owned);
            if reported.replace(code.clone()) != Some(code) {
                output::note(format_args!("warning: cannot write to rdb: {error}; still trying"));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    pub(crate) async fn finish(&self, rows: u64, leases: u64) -> Result<(), CommandError> {
        match self.client.finish_load(self.name, rows, leases).await {
            Ok(()) => Ok(()),
            Err(error) if error.applied() == Applied::No => {
                Err(self.abandon(read_error(error)).await)
            }
            // The collection may be serving clients already, so it must stay.
            Err(error) => {
                let state = format!(
                    "the load is complete if `rdbctl count {}` succeeds; otherwise {}, and run \
                     the command again",
                    escape_field(self.name),
                    self.how_to_drop(),
                );
                Err(with_state(read_error(error), &state))
            }
        }
    }

    /// Warns if the revisions are long despite a bump. They continue above those of a collection
    /// that was dropped, so only the cluster knows.
    pub(crate) async fn check_bump(&self) {
        let revision = self.client.collection(self.name).await.ok().and_then(|new| new.revision);
        if let Some(warning) = revision.and_then(backup::bump_warning) {
            output::note(format_args!("warning: {warning}"));
        }
    }

    /// Drops the collection, unless the failure shows that it no longer holds this load.
    pub(crate) async fn abandon(&self, failure: CommandError) -> CommandError {
        if self.is_replaced().await {
            return with_state(failure, "another client has dropped the collection");
        }

        // Only a load answers a read with `loading`. A cluster that cannot answer keeps the load.
        let read = self.client.kv(self.name).get("-").await;
        let is_loading = read.as_ref().is_err_and(|error| error.code() == Some("loading"));
        if is_loading && self.client.drop_collection(self.name).await.is_ok() {
            return with_state(failure, &format!("the unfinished {} was removed", self.noun));
        }
        let state = match read {
            Ok(_) => "another client has dropped the collection".to_owned(),
            Err(_) => format!("the unfinished {} may remain; {}", self.noun, self.how_to_drop()),
        };
        with_state(failure, &state)
    }

    async fn is_replaced(&self) -> bool {
        let Some(id) = self.id.get() else { return false };
        let probe = self.client.update_load(self.name, Some(*id), 0, &[], &[]).await;
        probe.is_err_and(|error| error.code() == Some("change_refused"))
    }

    /// Converts the error of a request for the collection.
    pub(crate) fn failure(&self, error: Error) -> CommandError {
        error.code().and_then(|code| self.conflict(code)).unwrap_or_else(|| read_error(error))
    }

    /// Explains an error code that says why the collection cannot be loaded.
    fn conflict(&self, code: &str) -> Option<CommandError> {
        let other = "name another collection with --into, or";
        let (problem, first) = match code {
            "needs_ordered" | "layout_mismatch" => ("is hashed, and cannot keep revisions", other),
            "not_empty" => ("has been written, and revisions can be kept only in a new one", other),
            "loading" => ("has an unfinished import or restore", "if that is no longer running,"),
            _ => return None,
        };
        Some(CommandError {
            exit: Exit::Conflict,
            message: format!("the collection {} {problem}", escape_field(self.name)),
            hint: format!("{first} {}", self.how_to_drop()),
        })
    }

    fn how_to_drop(&self) -> String {
        format!("delete it with `rdbctl collections drop {}`", escape_field(self.name))
    }
}

fn row_bytes(row: &Row) -> usize {
    row.key.len() + row.value.len()
}

/// Splits items into steps.
fn steps<T>(mut items: &[T], size: fn(&T) -> usize) -> impl Iterator<Item = &[T]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = items.iter().take(ITEMS_MAX).take_while(|item| {
            bytes += size(item);
            bytes <= STEP_BYTES
        });
        // This gives `None` once no item is left.
        items.split_off(..fitting.count().max(1))
    })
}
