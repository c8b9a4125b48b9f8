//! Sends the steps of a bulk load, and removes the load if it cannot be finished.

use std::time::Duration;

use api::Applied;
use client::collections::Layout;
use client::load::{ITEMS_MAX, Row};
use client::{Client, Error, LeaseId};
use futures::{StreamExt, TryStreamExt, stream};

use crate::error::{CommandError, nothing_written, read_error, with_state};
use crate::exit::Exit;
use crate::output;
use crate::table::escape_field;

/// The size of the keys and values in one step, unless it has a single row. Small steps do not
/// delay the other collections of the group.
const STEP_BYTES: usize = 512 << 10;

/// While one step is synced, the next ones are sent and replicated.
const STEPS_IN_FLIGHT: usize = 4;

/// The collection that is loaded.
pub(crate) struct BulkLoad<'t> {
    client: &'t Client,
    name: &'t str,
    /// What messages call the load, such as `import`.
    noun: &'static str,
}

impl<'t> BulkLoad<'t> {
    pub(crate) fn new(client: &'t Client, name: &'t str, noun: &'static str) -> Self {
        Self { client, name, noun }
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

    pub(crate) async fn add_rows(&self, mut rows: &[Row]) -> Result<(), CommandError> {
        let steps = std::iter::from_fn(|| {
            let step = rows.split_off(..step_length(rows)?)?;
            Some(self.client.load_rows(self.name, step))
        });
        let sent = stream::iter(steps).buffer_unordered(STEPS_IN_FLIGHT).try_collect::<()>();
        sent.await.map_err(read_error)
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

/// Returns how many of the rows go into the next step, or `None` if there are none.
fn step_length(rows: &[Row]) -> Option<usize> {
    let mut bytes = 0;
    let fitting = rows.iter().take(ITEMS_MAX).take_while(|row| {
        bytes += row.key.len() + row.value.len();
        bytes <= STEP_BYTES
    });
    (!rows.is_empty()).then(|| fitting.count().max(1))
}
