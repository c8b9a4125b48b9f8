//! Reads every change of a running etcd through a watch, without a gap.

use std::sync::Arc;

use api::wire::etcd::{Event, RangeRequest, ResponseHeader, WatchResponse};
use client::load::Row;
use tonic::{Status, Streaming};

use super::connection::{EtcdConnection, is_too_large};
use super::{is_compacted, row};
use crate::error::CommandError;
use crate::exit::Exit;

/// The changes after a revision. The watch resumes there whenever it is opened again.
pub(in super::super) struct Changes {
    connection: Arc<EtcdConnection>,
    cluster_id: u64,
    /// The last revision that [`Self::next`] has returned.
    pub(in super::super) position: i64,
    watch: Option<Streaming<WatchResponse>>,
    /// The newest row that was copied.
    newest_row: Option<Row>,
}

impl Changes {
    pub(super) fn new(connection: Arc<EtcdConnection>, start: &ResponseHeader) -> Self {
        let ResponseHeader { cluster_id, revision: position, .. } = *start;
        Self { connection, cluster_id, position, watch: None, newest_row: None }
    }

    pub(in super::super) fn is_open(&self) -> bool {
        self.watch.is_some()
    }

    pub(in super::super) async fn open(&mut self) -> Result<(), CommandError> {
        self.close();
        self.check_history().await?;
        let opened = self.connection.watch(self.position + 1).await;
        self.watch = Some(opened.map_err(|status| self.connection.failure(&status))?);
        Ok(())
    }

    /// Takes note of rows that are copied.
    pub(in super::super) fn record(&mut self, rows: &[Row]) {
        let newest = rows.iter().chain(&self.newest_row).max_by_key(|row| row.version);
        self.newest_row = newest.cloned();
    }

    /// Fails if etcd was restored from a snapshot, and has since passed the position again. It may
    /// then have the same cluster id, but not the same history.
    async fn check_history(&self) -> Result<(), CommandError> {
        let Some(copied) = &self.newest_row else { return Ok(()) };
        let revision = copied.version.cast_signed();
        let request = RangeRequest { key: copied.key.clone(), revision, ..RangeRequest::default() };
        let found = match self.connection.range(request).await {
            Ok(mut response) => response.kvs.pop().map(row),
            Err(status) if is_compacted(&status) => return Ok(()),
            Err(status) => return Err(self.connection.failure(&status)),
        };

        if found.as_ref() == Some(copied) {
            return Ok(());
        }
        Err(lost(
            &format!("its revision {revision} is no longer the one that was copied"),
            REPLACED,
        ))
    }

    pub(in super::super) fn close(&mut self) {
        self.watch = None;
    }

    /// Fails unless a linearizable read with this header has come from the store that is followed.
    pub(in super::super) fn check(&self, header: &ResponseHeader) -> Result<(), CommandError> {
        self.check_cluster(header)?;
        if header.revision < self.position {
            let (from, to) = (self.position, header.revision);
            return Err(lost(&format!("its revision went back from {from} to {to}"), REPLACED));
        }
        Ok(())
    }

    fn check_cluster(&self, header: &ResponseHeader) -> Result<(), CommandError> {
        if header.cluster_id == self.cluster_id {
            return Ok(());
        }
        Err(lost("its cluster id has changed", REPLACED))
    }

    /// Returns the events of the next revisions, which may be none. It is safe to cancel.
    pub(in super::super) async fn next(&mut self) -> Result<Vec<Event>, CommandError> {
        let received = match &mut self.watch {
            Some(watch) => watch.message().await,
            None => Ok(None),
        };
        let ended = || Status::unavailable("etcdserver: the watch has ended");
        let response = received.and_then(|response| response.ok_or_else(ended));
        let response = response.map_err(|status| {
            if is_too_large(&status) {
                return lost("it cannot send changes this large", "run the import again");
            }
            self.connection.failure(&status)
        })?;

        response.header.iter().try_for_each(|header| self.check_cluster(header))?;
        if response.compact_revision > 0 {
            let how =
                format!("it has compacted revision {}, which is not copied", self.position + 1);
            return Err(lost(
                &how,
                "run the import again, and pause the compactions if this repeats",
            ));
        }
        if response.canceled {
            return Err(self.connection.failure(&cancellation(response.cancel_reason)));
        }

        // Every revision changes some key.
        for events in response.events.chunk_by(|one, other| revision(one) == revision(other)) {
            let next = self.position + 1;
            if events.first().map(revision) != Some(next) {
                return Err(lost(&format!("its watch has skipped revision {next}"), REPLACED));
            }
            self.position = next;
        }
        Ok(response.events)
    }
}

const REPLACED: &str = "check that the URL still leads to the same etcd, and run the import again";

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// etcd gives only a text for a watch that it rejects.
fn cancellation(reason: String) -> Status {
    if reason.contains("permission denied") {
        return Status::permission_denied(reason);
    }
    Status::unavailable(format!("etcdserver: the watch was cancelled: {reason}"))
}

fn lost(how: &str, hint: &str) -> CommandError {
    let message = format!("cannot follow etcd: {how}");
    CommandError { exit: Exit::Conflict, message, hint: hint.to_owned() }
}
