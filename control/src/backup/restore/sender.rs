//! Sends the parts of a restore to one group.
//!
//! Two batches are in flight, so that the nodes receive one while their disks sync the other. A
//! group ignores a part that is out of order. So once a batch has failed, the missing parts of both
//! are repeated singly, before the next batch starts.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::ready;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use api::GroupId;
use api::limits::ENTRY_BYTES_MAX;
use raft::group::view::Cluster;
use raft::request::INTERNAL_CALL;

use crate::Control;

/// Encoded parts with consecutive numbers.
pub(super) struct Batch {
    /// The number of the part before the first.
    pub(super) after: u64,
    pub(super) parts: Vec<Bytes>,
}

/// A batch that is being sent in one call.
struct Attempt {
    batch: Batch,
    /// How many parts the group has imported afterwards, or 0 if the call fails.
    imported: AbortOnDropHandle<u64>,
}

/// Sends batches to one group, in order.
pub(super) struct PartSender {
    control: Arc<Control>,
    cluster: Arc<Cluster>,
    gid: GroupId,
    in_flight: Option<Attempt>,
    /// Whether whole batches would time out, so that parts are only sent singly.
    is_slow: bool,
}

impl PartSender {
    pub(super) fn new(control: Arc<Control>, cluster: Arc<Cluster>, gid: GroupId) -> Self {
        Self { control, cluster, gid, in_flight: None, is_slow: false }
    }

    /// Starts to send a batch, and waits until the group has imported the one before it.
    pub(super) async fn send(&mut self, batch: Batch) -> Result<(), String> {
        if batch.parts.is_empty() {
            return Ok(());
        }
        if self.is_slow || batch.parts.iter().map(Bytes::len).sum::<usize>() > ENTRY_BYTES_MAX {
            self.flush().await?;
            return self.send_singly(&batch, 0).await;
        }

        let started = self.start(batch);
        if let Some(previous) = self.in_flight.replace(started)
            && !self.complete(previous).await?
        {
            self.flush().await?;
        }
        Ok(())
    }

    /// Waits until the group has imported all batches.
    pub(super) async fn flush(&mut self) -> Result<(), String> {
        if let Some(last) = self.in_flight.take() {
            self.complete(last).await?;
        }
        Ok(())
    }

    fn start(&self, batch: Batch) -> Attempt {
        let control = Arc::clone(&self.control);
        let cluster = Arc::clone(&self.cluster);
        let gid = self.gid;
        let parts = batch.parts.clone();
        let mut call = Box::pin(async move {
            let (first, following) = parts.split_first().expect("an empty batch is not sent");
            let call = control.call_leader(&cluster, gid, first, following);
            let response = timeout(INTERNAL_CALL.timeout, call).await;
            response.ok().and_then(Result::ok).unwrap_or(0)
        });

        // The first poll submits the parts, and in the task it could run after that of the next
        // batch. A remote leader may still reorder two batches, but rarely.
        let rest = match call.as_mut().now_or_never() {
            Some(imported) => ready(imported).left_future(),
            None => call.right_future(),
        };
        Attempt { batch, imported: AbortOnDropHandle::new(tokio::spawn(rest)) }
    }

    /// Waits until the group has imported a batch. Returns whether the attempt alone achieved that.
    async fn complete(&mut self, Attempt { batch, imported }: Attempt) -> Result<bool, String> {
        let imported = imported.await.map_err(|error| error.to_string())?;
        let is_imported = imported >= batch.after + batch.parts.len() as u64;
        if !is_imported {
            self.send_singly(&batch, imported).await?;
        }
        Ok(is_imported)
    }

    /// Sends the parts that follow the `imported` ones, each until it is applied.
    async fn send_singly(&mut self, batch: &Batch, mut imported: u64) -> Result<(), String> {
        let started = Instant::now();
        let mut sent = 0_u32;
        for (number, part) in (batch.after + 1..).zip(&batch.parts) {
            if number > imported {
                imported = self.control.send_encoded(&self.cluster, self.gid, part).await?;
                sent += 1;
            }
        }

        // At this pace, two batches should need at most half of their timeout.
        let parts = u32::try_from(batch.parts.len()).unwrap_or(u32::MAX);
        self.is_slow = started.elapsed() * parts > INTERNAL_CALL.timeout / 4 * sent;
        Ok(())
    }
}
