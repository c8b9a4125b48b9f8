//! Tells the other end of a connection that its bytes arrive, while a long message is under way.
//!
//! A ping cannot show that, because it waits behind the message. A receipt is an empty HTTP/2 frame
//! of an unassigned type. Every implementation ignores such a frame (RFC 9113, section 5.5), but
//! the [watchdog](super::watchdog) below it sees incoming bytes.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use crate::transport::BoxStream;
use crate::transport::frames::{FramePosition, HEADER_BYTES};

/// A frame with the length 0, the type 0xf1, no flags and no stream.
const RECEIPT: &[u8; HEADER_BYTES] = &[0, 0, 0, 0xf1, 0, 0, 0, 0, 0];

/// How long bytes may keep arriving without a reply. Pings and responses make a receipt needless.
const RECEIPT_AFTER: Duration = Duration::from_millis(500);

/// An HTTP/2 connection that inserts receipts between the frames that are written to it. The
/// headers of calls between nodes fit into one frame, so a receipt may follow any frame.
pub(super) struct Receipts {
    stream: BoxStream,
    written: FramePosition,
    /// When the first bytes arrived since the last write.
    unanswered_since: Option<Instant>,
    /// The part of a receipt that must be written before anything else.
    unsent: &'static [u8],
}

impl Receipts {
    /// Wraps a new connection that this node has dialed.
    pub(super) fn dialed(stream: BoxStream) -> Self {
        Self { written: FramePosition::before_preface(), ..Self::accepted(stream) }
    }

    /// Wraps a new connection that this node has accepted.
    pub(super) fn accepted(stream: BoxStream) -> Self {
        Self { stream, written: FramePosition::default(), unanswered_since: None, unsent: &[] }
    }

    fn poll_unsent(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.unsent = self.unsent.split_at(count).1,
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Receipts {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;

        let now = Instant::now();
        let is_due = now >= *self.unanswered_since.get_or_insert(now) + RECEIPT_AFTER;
        if is_due && self.written.is_between_frames() && self.unsent.is_empty() {
            self.unanswered_since = None;
            self.unsent = RECEIPT;
            // The next write or flush finishes this, or reports its error.
            let _unfinished = self.poll_flush(context);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Receipts {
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
        ready!(self.poll_unsent(context))?;
        let count = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, slices))?;

        let mut left = count;
        for slice in slices {
            let taken = slice.get(..left).unwrap_or(slice);
            self.written.advance(taken);
            left -= taken.len();
        }
        self.unanswered_since = None;
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_unsent(context))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_receipt_is_sent_between_frames_and_never_inside_one() {
        let frame = [0, 0, 3, 0, 0, 0, 0, 0, 1, b'a', b'b', b'c'];
        let frames = [frame, frame].concat();
        for split in 1..=frames.len() {
            let (near, mut far) = tokio::io::duplex(1024);
            let mut near = Receipts::accepted(Box::new(near));
            let (before, after) = frames.split_at(split);

            near.write_all(before).await.unwrap();
            for _ in 0..2 {
                far.write_u8(0).await.unwrap();
                near.read_u8().await.unwrap();
                tokio::time::sleep(RECEIPT_AFTER).await;
            }
            near.write_all(after).await.unwrap();
            drop(near);

            let mut received = Vec::new();
            far.read_to_end(&mut received).await.unwrap();
            let receipt: &[u8] = if split % frame.len() == 0 { RECEIPT } else { &[] };
            assert_eq!(received, [before, receipt, after].concat());
        }
    }
}
