//! Measures the traffic with one peer, for metrics.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use api::NodeId;
use api::metrics::PeerTraffic;
use runtime::meter::{Counter, DurationHistogram};

use crate::transport::BoxStream;

/// The meters of all connections to and from one peer.
#[derive(Default)]
pub(crate) struct Traffic {
    sent: Counter,
    received: Counter,
    pub(crate) failed_hellos: Counter,
    pub(crate) round_trips: DurationHistogram,
}

impl Traffic {
    /// Counts the bytes of a connection from now on.
    pub(super) fn count(self: &Arc<Self>, stream: BoxStream) -> BoxStream {
        Box::new(CountedStream { stream, traffic: Arc::clone(self) })
    }

    pub(crate) fn read(&self, node: NodeId) -> PeerTraffic {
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
        Pin::new(&mut self.stream).poll_read(context, buffer).map_ok(|()| {
            let bytes = buffer.filled().len() - before;
            self.traffic.received.add_many(bytes as u64);
        })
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
