//! Passes a request body to its handler, and reports when that waits for the peer to send more.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use linger::{Arrival, Arriving};
use tokio::time::Instant;

use super::activity::Busy;

/// A request body.
pub(super) struct Upload {
    body: Arriving<Busy>,
    arrival: Arc<Arrival<Busy>>,
    /// What was last reported, so that a body that has arrived with its head takes no lock.
    is_starved: bool,
}

impl Upload {
    pub(super) fn new(body: Arriving<Busy>, arrival: Arc<Arrival<Busy>>) -> Self {
        Self { body, arrival, is_starved: false }
    }

    fn report(&mut self, is_starved: bool) {
        if self.is_starved != is_starved {
            self.is_starved = is_starved;
            self.arrival.kept.set_starved_since(is_starved.then(Instant::now));
        }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        self.report(frame.is_pending());
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.report(false);
    }
}
