//! Reads the messages of a request's body, within limits on their size, time and memory.
//!
//! Bytes are charged to the memory budget as they arrive. A message has a deadline from its first
//! byte on, and there is none between messages. `rdb.v1` and etcd's API share this reader, and each
//! words its own errors.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bytes::{Bytes, BytesMut};
use runtime::budget::{MemoryBudget, Priority, Reservation};
use tokio::time::{Sleep, sleep};

use crate::http::body::BODY_COPIES;

/// A gRPC message follows a byte that says whether it is compressed, and its length.
pub(crate) const PREFIX_BYTES: usize = 5;

/// Why a message could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unread {
    /// Its compression flag has this value, and not 0.
    Compressed(u8),
    TooLarge {
        length: usize,
        max: usize,
    },
    /// The body ended within the message.
    Truncated,
    /// The client reset the request, or its connection failed.
    Interrupted,
    /// The memory budget is used up.
    Busy,
    /// It did not arrive within this time.
    Slow(Duration),
}

/// A request's body, and what has arrived of its next message.
pub(crate) struct Intake {
    body: Body,
    buffer: BytesMut,
    budget: MemoryBudget,
    timeout: Duration,
    /// The memory for what has arrived since the last [`Self::take`].
    reservation: Reservation,
    /// Whether a message was returned since then.
    has_message: bool,
    /// The deadline, which starts when the rest of a message is first waited for.
    due: Option<Pin<Box<Sleep>>>,
}

impl Intake {
    pub(crate) fn new(body: Body, budget: &MemoryBudget, timeout: Duration) -> Self {
        Self {
            body,
            buffer: BytesMut::new(),
            budget: budget.clone(),
            timeout,
            reservation: Reservation::default(),
            has_message: false,
            due: None,
        }
    }

    /// Returns the next message, or `None` at the end of the body. `split` removes the first
    /// message from the buffer, if all of it has arrived. Dropping the future loses nothing.
    pub(crate) fn next<E: From<Unread>>(
        &mut self,
        mut split: impl FnMut(&mut BytesMut) -> Result<Option<Bytes>, E>,
    ) -> impl Future<Output = Result<Option<Bytes>, E>> {
        poll_fn(move |cx| self.poll_next(cx, &mut split))
    }

    /// Polls for the result of [`Self::next`].
    pub(crate) fn poll_next<E: From<Unread>>(
        &mut self,
        cx: &mut Context<'_>,
        mut split: impl FnMut(&mut BytesMut) -> Result<Option<Bytes>, E>,
    ) -> Poll<Result<Option<Bytes>, E>> {
        loop {
            let message = split(&mut self.buffer)?;
            self.has_message |= message.is_some();
            if self.buffer.is_empty() {
                // A stream that is idle must not keep the memory of its largest message.
                self.buffer = BytesMut::new();
            }
            if message.is_some() || !ready!(self.poll_more(cx))? {
                return Poll::Ready(Ok(message));
            }
        }
    }

    /// Takes the reservation of the messages that were returned, and ends their deadline. Until
    /// then, that deadline applies to the rest of the body too.
    pub(crate) fn take(&mut self) -> Reservation {
        self.has_message = false;
        self.due = None;
        std::mem::take(&mut self.reservation)
    }

    /// Adds the next piece of the body to the buffer. Returns false at the end of the body.
    fn poll_more(&mut self, cx: &mut Context<'_>) -> Poll<Result<bool, Unread>> {
        let is_idle = self.buffer.is_empty() && !self.has_message;
        if is_idle {
            // Only padding can have arrived, such as the line break after a JSON message.
            drop(self.take());
        }

        let data = match Pin::new(&mut self.body).poll_frame(cx) {
            Poll::Ready(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
            Poll::Ready(Some(Err(_))) => return Poll::Ready(Err(Unread::Interrupted)),
            Poll::Ready(None) if self.buffer.is_empty() => return Poll::Ready(Ok(false)),
            Poll::Ready(None) => return Poll::Ready(Err(Unread::Truncated)),
            Poll::Pending if is_idle => return Poll::Pending,
            Poll::Pending => {
                let due = self.due.get_or_insert_with(|| Box::pin(sleep(self.timeout)));
                return due.as_mut().poll(cx).map(|()| Err(Unread::Slow(self.timeout)));
            }
        };

        let bytes = BODY_COPIES * (self.buffer.len() + data.len());
        if !self.budget.cover(&mut self.reservation, bytes, Priority::Urgent) {
            return Poll::Ready(Err(Unread::Busy));
        }
        self.buffer.extend_from_slice(&data);
        Poll::Ready(Ok(true))
    }
}

/// Removes the first gRPC message and its prefix from the buffer, if all of it has arrived.
pub(crate) fn split_grpc(buffer: &mut BytesMut, max: usize) -> Result<Option<Bytes>, Unread> {
    let Some(&[flag, ref length @ ..]) = buffer.first_chunk::<PREFIX_BYTES>() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*length) as usize;
    if flag != 0 {
        return Err(Unread::Compressed(flag));
    }
    if length > max {
        return Err(Unread::TooLarge { length, max });
    }
    if buffer.len() < PREFIX_BYTES + length {
        return Ok(None);
    }
    Ok(Some(buffer.split_to(PREFIX_BYTES + length).freeze()))
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, stream};
    use fuzz::{Taken, Target};

    use super::*;

    /// Reads all messages of a body that arrives in pieces of this size, and returns them joined.
    fn read(body: &[u8], piece_bytes: usize) -> Result<Vec<u8>, Unread> {
        let mut rest = Bytes::copy_from_slice(body);
        let pieces = std::iter::from_fn(move || {
            let piece = rest.split_to(piece_bytes.min(rest.len()));
            (!piece.is_empty()).then_some(Ok::<_, std::io::Error>(piece))
        });
        let budget = MemoryBudget::new(body.len());
        let mut intake =
            Intake::new(Body::from_stream(stream::iter(pieces)), &budget, Duration::MAX);
        let mut joined = Vec::new();
        while let Some(framed) =
            intake.next(|buffer| split_grpc(buffer, 1 << 20)).now_or_never().unwrap()?
        {
            joined.extend(framed);
        }
        drop(intake.take());
        assert!(budget.grow(&mut Reservation::default(), body.len()), "memory is still reserved");
        Ok(joined)
    }

    #[test]
    fn fuzz_grpc_frames() {
        let seeds = ["\0\0\0\0\0", "\0\0\0\0\x03abc\0\0\0\0\x01d"];
        let target = Target::new("grpc frames", seeds);
        target.memory(|bytes| 8 * bytes + 4096).run(|input| {
            let whole = input.decode(|body| read(body, usize::MAX));
            assert_eq!(input.decode(|body| read(body, 3)), whole);
            match whole {
                Ok(joined) => {
                    assert_eq!(joined, input.bytes);
                    Taken::Read
                }
                Err(unread) => Taken::refused(format!("{unread:?}")),
            }
        });
    }
}
