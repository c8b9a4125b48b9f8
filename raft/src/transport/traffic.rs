//! Measures the traffic with one peer, for metrics and status.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use api::NodeId;
use api::metrics::PeerTraffic;
use runtime::meter::{Counter, DurationHistogram};

use crate::transport::BoxStream;
use crate::transport::frames::FramePosition;
use crate::transport::link_speed::LinkSpeed;

/// A slow link is reported for this long, because its load ends when its leader yields.
const SLOW_LINK_REMEMBERED: Duration = Duration::from_secs(600);

/// The meters of all connections to and from one peer.
#[derive(Default)]
pub struct Traffic {
    sent: Counter,
    received: Counter,
    pub failed_hellos: Counter,
    pub round_trips: DurationHistogram,
    /// When the link from the peer was last slow, and its bytes per second. Held only to copy them.
    slow_link: Mutex<Option<(Instant, u64)>>,
}

impl Traffic {
    /// Counts the bytes of a new connection, whose incoming frames begin at `incoming`.
    pub(super) fn count(self: &Arc<Self>, stream: BoxStream, incoming: FramePosition) -> BoxStream {
        let speed = LinkSpeed::new(incoming);
        Box::new(CountedStream { stream, traffic: Arc::clone(self), speed })
    }

    /// Returns the bytes per second of the link from the peer, if it was recently slow.
    pub fn slow_link(&self) -> Option<u64> {
        let (measured_at, speed) = (*self.slow_link.lock())?;
        (measured_at.elapsed() < SLOW_LINK_REMEMBERED).then_some(speed)
    }

    pub fn read(&self, node: NodeId) -> PeerTraffic {
        PeerTraffic {
            node,
            sent_bytes: self.sent.get(),
            received_bytes: self.received.get(),
            failed_hellos: self.failed_hellos.get(),
            round_trips: self.round_trips.read(),
        }
    }
}

struct CountedStream {
    stream: BoxStream,
    traffic: Arc<Traffic>,
    speed: LinkSpeed,
}

impl CountedStream {
    fn count_sent(&self, bytes: usize) -> usize {
        self.traffic.sent.add_many(bytes as u64);
        bytes
    }
}

impl AsyncRead for CountedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        if Pin::new(&mut self.stream).poll_read(context, buffer)?.is_pending() {
            self.speed.record_pending();
            return Poll::Pending;
        }

        let (_, bytes) = buffer.filled().split_at(before);
        self.traffic.received.add_many(bytes.len() as u64);
        if let Some(speed) = self.speed.record_read(bytes) {
            *self.traffic.slow_link.lock() = Some((Instant::now(), speed));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for CountedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes).map_ok(|sent| self.count_sent(sent))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream)
            .poll_write_vectored(context, slices)
            .map_ok(|sent| self.count_sent(sent))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
