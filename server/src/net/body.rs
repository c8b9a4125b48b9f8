//! Passes a response body to hyper, and reports whether the peer reads it.
//!
//! hyper takes a frame when the peer can receive one byte of it, and buffers the rest where a stall
//! cannot be detected. So it gets large frames in pieces.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body as BoxedBody;
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use linger::Arrival;
use tokio::time::Instant;

use super::activity::Busy;
use super::cutoff::Cutoff;

/// The size of a piece, and of the send buffer of an HTTP/2 stream.
pub(super) const PIECE_BYTES: usize = 64 << 10;

type NextFrame = Option<Result<Frame<Bytes>, axum::Error>>;

/// A response body, which keeps its connection busy until hyper has taken all of it.
pub(super) struct TrackedBody {
    body: BoxedBody,
    /// What is left of a large frame.
    rest: Bytes,
    /// In HTTP/1.1 a frame is a chunk, and etcd3gw needs each message of a watch in one.
    may_split: bool,
    arrival: Arc<Arrival<Busy>>,
    cutoff: Option<Cutoff>,
}

impl TrackedBody {
    pub(super) fn new(
        body: BoxedBody,
        may_split: bool,
        arrival: Arc<Arrival<Busy>>,
        cutoff: Option<Cutoff>,
    ) -> Self {
        arrival.kept.progressed(Instant::now());
        Self { body, rest: Bytes::new(), may_split, arrival, cutoff }
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<NextFrame> {
        if self.rest.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)?) else {
                return Poll::Ready(None);
            };
            if let (Some(cutoff), Some(data)) = (&mut self.cutoff, frame.data_ref()) {
                cutoff.sent(data.len(), &self.arrival.kept);
            }
            match frame.data_ref() {
                Some(data) if self.may_split && data.len() > PIECE_BYTES => {
                    self.rest = data.clone()
                }
                _ => return Poll::Ready(Some(Ok(frame))),
            }
        }
        let piece = if self.rest.len() > PIECE_BYTES {
            self.rest.split_to(PIECE_BYTES)
        } else {
            // The last piece may outlive the request, and must not keep the whole frame in memory.
            Bytes::copy_from_slice(&std::mem::take(&mut self.rest))
        };
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }
}

impl Body for TrackedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<NextFrame> {
        let frame = self.poll_piece(cx);
        match frame {
            Poll::Ready(_) => self.arrival.kept.progressed(Instant::now()),
            // hyper polls only when the peer can receive, so the peer is not the slow side.
            Poll::Pending => self.arrival.kept.caught_up(),
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.body.size_hint().exact();
        exact.map(|bytes| SizeHint::with_exact(bytes + self.rest.len() as u64)).unwrap_or_default()
    }
}

impl Drop for TrackedBody {
    /// The rest of the request may still be on its way.
    fn drop(&mut self) {
        self.arrival.kept.caught_up();
    }
}
