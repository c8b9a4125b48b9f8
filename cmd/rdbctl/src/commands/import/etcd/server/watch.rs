//! Reads every change of a running etcd through a watch, in whole revisions and without a gap.

use std::sync::Arc;

use api::wire::etcd::{Event, ResponseHeader, WatchResponse};
use tonic::{Status, Streaming};

use super::connection::EtcdConnection;
use crate::error::CommandError;
use crate::exit::Exit;

/// The changes after a revision. The watch resumes there whenever it is opened again.
pub(in super::super) struct Changes {
    connection: Arc<EtcdConnection>,
    cluster_id: u64,
    /// The last revision that [`Self::next`] has returned.
    pub(in super::super) position: i64,
    watch: Option<Streaming<WatchResponse>>,
    /// The events of a revision that the next fragment may continue.
    unfinished: Vec<Event>,
}

impl Changes {
    pub(super) fn new(connection: Arc<EtcdConnection>, start: &ResponseHeader) -> Self {
        let ResponseHeader { cluster_id, revision: position, .. } = *start;
        Self { connection, cluster_id, position, watch: None, unfinished: Vec::new() }
    }

    pub(in super::super) fn is_open(&self) -> bool {
        self.watch.is_some()
    }

    pub(in super::super) async fn open(&mut self) -> Result<(), CommandError> {
        self.close();
        let opened = self.connection.watch(self.position + 1).await;
        self.watch = Some(opened.map_err(|status| self.connection.failure(&status))?);
        Ok(())
    }

    pub(in super::super) fn close(&mut self) {
        self.watch = None;
        self.unfinished.clear();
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
        let response = response.map_err(|status| self.connection.failure(&status))?;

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
        self.whole_revisions(response.events, response.fragment)
    }

    fn whole_revisions(
        &mut self,
        received: Vec<Event>,
        is_fragment: bool,
    ) -> Result<Vec<Event>, CommandError> {
        let mut events = std::mem::take(&mut self.unfinished);
        events.extend(received);
        if let Some(last) = events.last().map(revision).filter(|_| is_fragment) {
            self.unfinished = events.split_off(events.partition_point(|it| revision(it) < last));
        }

        // Every revision changes some key.
        for events in events.chunk_by(|one, other| revision(one) == revision(other)) {
            let next = self.position + 1;
            if events.first().map(revision) != Some(next) {
                return Err(lost(&format!("its watch has skipped revision {next}"), REPLACED));
            }
            self.position = next;
        }
        Ok(events)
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
