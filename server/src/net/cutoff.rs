//! Aborts a long response that outlives its credentials.
//!
//! A stream ends by itself with an error, but only if its client reads it. Otherwise it is not
//! polled, and would keep its buffers and permits until the stall timeout.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::activity::Busy;
use crate::guard::Supervision;

/// How long a response has to end by itself.
const GRACE: Duration = Duration::from_secs(3);

/// A response is long from this size on, which is below the default window of HTTP/2.
const LONG_BYTES: usize = 16 << 10;

/// Supervises one response. Only a long one needs a task.
pub(super) struct Cutoff {
    /// `None` once the task has it.
    supervision: Option<Supervision>,
    /// Aborts the whole connection.
    cut: Arc<CancellationToken>,
    sent_bytes: usize,
    task: Option<AbortOnDropHandle<()>>,
}

impl Cutoff {
    pub(super) fn new(supervision: Supervision, cut: Arc<CancellationToken>) -> Self {
        Self { supervision: Some(supervision), cut, sent_bytes: 0, task: None }
    }

    /// Records that a part of the response to `request` was passed to hyper.
    pub(super) fn sent(&mut self, bytes: usize, request: &Busy) {
        self.sent_bytes = self.sent_bytes.saturating_add(bytes);
        let is_long = self.sent_bytes >= LONG_BYTES;
        let Some(supervision) = self.supervision.take_if(|_| is_long) else { return };
        let abort = request.aborter(CancellationToken::clone(&self.cut));
        self.task = Some(AbortOnDropHandle::new(tokio::spawn(async move {
            supervision.violation().await;
            sleep(GRACE).await;
            abort();
        })));
    }
}
