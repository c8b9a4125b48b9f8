//! Closes a connection on which nothing arrives any more.
//!
//! An idle connection carries pings, and a busy one responses or [receipts](super::receipts). So
//! silence means that it is broken, however slow the link is.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use crate::transport::BoxStream;
use crate::transport::blockage::Blockage;

/// How often the dialer pings an idle connection, and the silence after which it closes it.
pub(super) const DIALER_PING_INTERVAL: Duration = Duration::from_secs(1);
const DIALER_SILENCE_MAX: Duration = Duration::from_secs(3);

/// The same for the other end. An earlier ping would hide from the dialer that only its own bytes
/// are lost.
pub(super) const ACCEPTOR_PING_INTERVAL: Duration = Duration::from_secs(4);
const ACCEPTOR_SILENCE_MAX: Duration = Duration::from_secs(7);

/// hyper needs a timeout for pings. This one is longer than any wait behind other frames.
pub(super) const PING_TIMEOUT: Duration = Duration::from_secs(600);

/// The most that is read while HTTP/2 waits to write, which is thousands of receipts.
const READ_AHEAD_BYTES_MAX: usize = 64 << 10;

/// A write of more than this fills a packet, even a jumbo frame.
const PACKET_BYTES_MAX: usize = 9_000;

/// Bytes that arrive this long after such a write show that it has not blocked the connection.
const PROVEN_AFTER: Duration = Duration::from_millis(500);

/// A connection that fails after two silent periods in a row. A pause of this process counts as
/// one, so the peer gets time to respond after it.
pub(super) struct Watchdog {
    stream: BoxStream,
    period: Duration,
    timer: Pin<Box<Sleep>>,
    was_silent: bool,
    /// When the first bytes were written since the last read.
    unanswered_since: Option<Instant>,
    /// When the first full packet was written since the last proof that those pass.
    unproven_since: Option<Instant>,
    read_ahead: Vec<u8>,
    blockage: Arc<Blockage>,
    /// Whether this connection started the blockage, so that its next bytes end it.
    owns_blockage: bool,
}

impl Watchdog {
    /// Watches a connection that this node has dialed, and reports its silence to `blockage`.
    pub(super) fn dialed(stream: BoxStream, blockage: Arc<Blockage>) -> Self {
        Self::new(stream, DIALER_SILENCE_MAX / 2, blockage)
    }

    /// Watches a connection that this node has accepted.
    pub(super) fn accepted(stream: BoxStream) -> Self {
        Self::new(stream, ACCEPTOR_SILENCE_MAX / 2, Arc::default())
    }

    fn new(stream: BoxStream, period: Duration, blockage: Arc<Blockage>) -> Self {
        Self {
            stream,
            period,
            timer: Box::pin(sleep(period)),
            was_silent: false,
            unanswered_since: None,
            unproven_since: None,
            read_ahead: Vec::new(),
            blockage,
            owns_blockage: false,
        }
    }

    fn received(&mut self) {
        let now = Instant::now();
        self.timer.as_mut().reset(now + self.period);
        self.was_silent = false;
        self.unanswered_since = None;
        if std::mem::take(&mut self.owns_blockage) {
            self.blockage.clear();
        }

        // On a slow link, a probe would wait behind long messages.
        if let Some(since) = self.unproven_since.take_if(|since| now >= *since + PROVEN_AFTER) {
            self.blockage.clear_unless_failed_within(now - since);
        }
    }

    /// Passes on the result of an operation, unless it is pending on a silent connection.
    fn watch<T>(
        &mut self,
        context: &mut Context<'_>,
        result: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        while result.is_pending() {
            ready!(self.timer.as_mut().poll(context));
            if self.try_read_ahead(context)? {
                self.received();
                context.waker().wake_by_ref();
                continue;
            }
            if std::mem::replace(&mut self.was_silent, true) {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }

            let now = Instant::now();
            let waited = self.unanswered_since.map_or(self.period, |since| now - since);
            self.owns_blockage = self.blockage.record(now - waited.min(self.period));
            self.timer.as_mut().reset(now + self.period);
        }
        result
    }

    /// Returns whether bytes have arrived. HTTP/2 does not read while it waits to write a ping.
    fn try_read_ahead(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        let mut space = vec![0; READ_AHEAD_BYTES_MAX - self.read_ahead.len()];
        let mut buffer = ReadBuf::new(&mut space);
        // TLS returns one record at a time, and old ones must not pass for new ones later.
        while buffer.remaining() > 0 {
            let before = buffer.remaining();
            let polled = Pin::new(&mut self.stream).poll_read(context, &mut buffer)?;
            if polled.is_pending() || buffer.remaining() == before {
                break;
            }
        }
        self.read_ahead.extend_from_slice(buffer.filled());
        Ok(!buffer.filled().is_empty())
    }
}

impl Drop for Watchdog {
    /// Nodes keep their connections open, so any end is a failure.
    fn drop(&mut self) {
        self.blockage.record(Instant::now());
    }
}

impl AsyncRead for Watchdog {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.read_ahead.is_empty() {
            let count = self.read_ahead.len().min(buffer.remaining());
            buffer.put_slice(self.read_ahead.drain(..count).as_slice());
            return Poll::Ready(Ok(()));
        }

        let before = buffer.remaining();
        let result = Pin::new(&mut self.stream).poll_read(context, buffer);
        if buffer.remaining() < before {
            self.received();
        }
        self.watch(context, result)
    }
}

impl AsyncWrite for Watchdog {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.unanswered_since.get_or_insert_with(Instant::now);
        if slices.iter().any(|slice| slice.len() > PACKET_BYTES_MAX) {
            self.unproven_since.get_or_insert_with(Instant::now);
        }
        let result = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.watch(context, result)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_flush(context);
        self.watch(context, result)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_shutdown(context);
        self.watch(context, result)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
    use tokio::time::timeout;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn connect(blockage: &Arc<Blockage>) -> (Watchdog, DuplexStream) {
        let (near, far) = tokio::io::duplex(16);
        (Watchdog::dialed(Box::new(near), Arc::clone(blockage)), far)
    }

    #[tokio::test(start_paused = true)]
    async fn a_blocked_write_waits_for_as_long_as_bytes_arrive() {
        let (mut near, mut far) = connect(&Arc::default());
        let start = Instant::now();
        let trickle = async {
            for byte in 0..10 {
                sleep(SECOND).await;
                far.write_u8(byte).await.unwrap();
            }
        };
        let write = async { (near.write_all(&[0; 17]).await.unwrap_err(), start.elapsed()) };

        let ((error, waited), ()) = tokio::join!(write, trickle);

        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(waited.as_secs(), 13);
        let mut received = [0; 10];
        near.read_exact(&mut received).await.unwrap();
        assert!(received.into_iter().eq(0..10));
    }

    #[tokio::test(start_paused = true)]
    async fn a_blockage_ends_with_late_bytes_but_not_with_a_new_connection() {
        let blockage = Arc::default();
        let (mut near, mut far) = connect(&blockage);
        timeout(2 * SECOND, near.read_u8()).await.unwrap_err();
        assert!(blockage.duration().is_some());
        far.write_u8(0).await.unwrap();
        near.read_u8().await.unwrap();
        assert_eq!(blockage.duration(), None);

        near.read_u8().await.unwrap_err();
        let (mut near, mut far) = connect(&blockage);
        far.write_u8(0).await.unwrap();
        near.read_u8().await.unwrap();
        assert_eq!(blockage.duration(), Some(DIALER_SILENCE_MAX));
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_this_process_does_not_close_the_connection() {
        let (mut near, _far) = connect(&Arc::default());
        sleep(60 * SECOND).await;
        assert!(timeout(SECOND, near.read_u8()).await.is_err());
    }
}
