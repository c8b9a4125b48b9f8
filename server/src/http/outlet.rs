//! Sends a stream of messages in chunks, which are rendered only when the peer can take them.
//!
//! A chunk counts against the memory for responses until it is written to the socket. Without
//! memory, a stream has one small chunk in flight at a time, so it slows down but never stops.

use std::iter;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt};
use runtime::account::{Account, OutOfMemory};
use runtime::budget::{MemoryBudget, Priority, Reservation, Reserved, UNRESERVED_BYTES_MAX};
use tokio::sync::oneshot;
use tokio::time::{Timeout, timeout};

use super::error::HttpError;

/// One message in parts. Each part is small, or shares bytes that are reserved already.
pub(crate) type Segments = Box<dyn Iterator<Item = Bytes> + Send>;

/// The most bytes of a value that are rendered or copied into one segment. A multiple of 3, so that
/// base64 needs no padding in between.
pub(crate) const SEGMENT_BYTES: usize = 3 << 10;

/// The size of a chunk, unless a message must stay whole.
const CHUNK_BYTES: usize = 32 << 10;

/// How messages are divided into chunks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Chunking {
    /// Messages that are ready together share a chunk.
    Joined,
    /// Each message is one chunk, as far as there is spare memory.
    PerMessage,
}

/// The memory and the time that one response may take.
#[derive(Clone, Debug)]
pub(crate) struct Outlet {
    pub(crate) account: Account,
    /// How long the peer may leave a chunk unread.
    pub(crate) stall: Duration,
}

struct Chunks<E> {
    budget: MemoryBudget,
    stall: Duration,
    chunking: Chunking,
    /// `None` after the last message.
    messages: Option<BoxStream<'static, Result<Segments, E>>>,
    message: Option<Segments>,
    /// The rest of the current segment.
    segment: Bytes,
    /// The error that follows the last chunk.
    failure: Option<E>,
    /// Ready once the chunk without a reservation is dropped.
    in_flight: Option<Pin<Box<Timeout<oneshot::Receiver<()>>>>>,
}

/// A message that is rendered already, and is small or holds its own reservation.
pub(crate) fn whole(message: impl Into<Bytes>) -> Segments {
    Box::new(iter::once(message.into()))
}

/// Renders one item after another. The items, and so their reservations, outlive the last segment.
pub(crate) fn each<T: Send + 'static>(
    items: Vec<T>,
    separator: &'static str,
    render: impl Fn(&T) -> Segments + Send + 'static,
) -> impl Iterator<Item = Bytes> + Send {
    let rendered = (0..).map_while(move |index| {
        let separator = (index > 0).then(|| Bytes::from(separator));
        Some(separator.into_iter().chain(render(items.get(index)?)))
    });
    rendered.flatten()
}

/// Ends `messages` after their first error, without waiting for a further one.
pub(crate) fn until_error<E>(
    messages: BoxStream<'static, Result<Segments, E>>,
) -> impl Stream<Item = Result<Segments, E>> {
    stream::unfold(Some(messages), |mut messages| async move {
        let message = messages.as_mut()?.next().await?;
        let rest = messages.filter(|_| message.is_ok());
        Some((message, rest))
    })
}

impl Outlet {
    /// Reserves the memory of a message that is rendered already.
    pub(crate) fn reserve(&self, bytes: Vec<u8>) -> Result<Segments, HttpError> {
        let mut reservation = Reservation::default();
        if !self.account.budget().cover(&mut reservation, bytes.len(), Priority::Urgent) {
            return Err(OutOfMemory.into());
        }
        Ok(whole(Bytes::from_owner(Reserved { bytes, reservation })))
    }

    /// Returns the chunks of `messages`. An error ends them.
    pub(crate) fn chunks<E: From<HttpError> + Send + Unpin + 'static>(
        &self,
        messages: BoxStream<'static, Result<Segments, E>>,
        chunking: Chunking,
    ) -> BoxStream<'static, Result<Bytes, E>> {
        Box::pin(Chunks {
            budget: self.account.budget().clone(),
            stall: self.stall,
            chunking,
            messages: Some(messages),
            message: None,
            segment: Bytes::new(),
            failure: None,
            in_flight: None,
        })
    }
}

/// Ordinary chunks go before waiting reads, because sending is what frees their memory.
fn priority(chunk_bytes: usize) -> Priority {
    if chunk_bytes <= CHUNK_BYTES { Priority::Admitted } else { Priority::Spare }
}

impl<E> Chunks<E> {
    /// Renders what is ready, as far as `reservation` can grow.
    fn fill(&mut self, cx: &mut Context<'_>, reservation: &mut Reservation) -> Vec<u8> {
        let is_joined = self.chunking == Chunking::Joined;
        let bytes_max = if is_joined { CHUNK_BYTES } else { 32 << 20 };
        let mut limit = UNRESERVED_BYTES_MAX;
        let mut chunk = Vec::new();
        while self.advance(cx, is_joined || chunk.is_empty()) {
            if chunk.len() == limit {
                limit *= 4;
                if limit > bytes_max || !self.budget.cover(reservation, limit, priority(limit)) {
                    break;
                }
                chunk.reserve_exact(limit - chunk.len());
            }
            let length = self.segment.len().min(limit - chunk.len());
            chunk.extend_from_slice(&self.segment.split_to(length));
        }
        chunk
    }

    /// Finds the next bytes to send, and returns whether there are any.
    fn advance(&mut self, cx: &mut Context<'_>, may_start_message: bool) -> bool {
        while self.segment.is_empty() {
            if let Some(segment) = self.message.as_mut().and_then(Iterator::next) {
                self.segment = segment;
                continue;
            }
            // The next message may be waiting for the memory of this one.
            self.drop_message();
            let Some(messages) = self.messages.as_mut().filter(|_| may_start_message) else {
                return false;
            };
            match messages.poll_next_unpin(cx) {
                Poll::Pending => return false,
                Poll::Ready(Some(Ok(message))) => self.message = Some(message),
                Poll::Ready(end) => self.end(end.and_then(Result::err)),
            }
        }
        true
    }

    fn drop_message(&mut self) {
        self.message = None;
        self.segment = Bytes::new();
    }

    fn end(&mut self, failure: Option<E>) {
        self.drop_message();
        self.messages = None;
        self.failure = failure;
    }
}

impl<E: From<HttpError> + Unpin> Stream for Chunks<E> {
    type Item = Result<Bytes, E>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(in_flight) = &mut self.in_flight {
            // The connection cannot tell this wait from a stream that has nothing to send.
            if ready!(in_flight.poll_unpin(cx)).is_err() {
                // The messages that are dropped may acknowledge writes.
                let error = HttpError::busy("busy: the response was not read in time").unknown();
                self.end(Some(error.into()));
            }
            self.in_flight = None;
        }
        let mut reservation = Reservation::default();
        let bytes = self.fill(cx, &mut reservation);
        if bytes.is_empty() {
            return match self.messages {
                Some(_) => Poll::Pending,
                None => Poll::Ready(self.failure.take().map(Err)),
            };
        }
        let is_reserved = !reservation.is_empty()
            || self.budget.grow_as(&mut reservation, bytes.capacity(), Priority::Admitted);
        if is_reserved {
            return Poll::Ready(Some(Ok(Bytes::from_owner(Reserved { bytes, reservation }))));
        }
        let (sender, dropped) = oneshot::channel();
        self.in_flight = Some(Box::pin(timeout(self.stall, dropped)));
        Poll::Ready(Some(Ok(Bytes::from_owner(Reserved { bytes, reservation: sender }))))
    }
}

#[cfg(test)]
mod tests {
    use api::Applied;

    use super::*;

    fn chunks(
        budget: &MemoryBudget,
        how: Chunking,
    ) -> BoxStream<'static, Result<Bytes, HttpError>> {
        let outlet = Outlet { account: Account::new(budget, 1), stall: Duration::from_secs(30) };
        outlet.chunks(stream::iter([1, 2].map(|byte| Ok(whole(vec![byte; 50_000])))).boxed(), how)
    }

    #[tokio::test]
    async fn message_is_one_chunk_that_is_reserved_until_it_is_dropped() {
        let budget = MemoryBudget::new(8 << 20);
        let chunk = chunks(&budget, Chunking::PerMessage).next().await.unwrap().unwrap();
        assert_eq!(chunk, vec![1; 50_000]);
        assert!(budget.used() >= chunk.len());
        drop(chunk);
        assert_eq!(budget.used(), 0);
    }

    #[tokio::test]
    async fn stream_keeps_its_pace_while_reads_fill_the_budget() {
        let budget = MemoryBudget::new(8 << 20);
        let mut reads = Reservation::default();
        while budget.grow_as(&mut reads, 1 << 10, Priority::Queued) {}
        let sent: Vec<_> = chunks(&budget, Chunking::Joined).collect().now_or_never().unwrap();
        assert_eq!(sent.len(), 100_000_usize.div_ceil(CHUNK_BYTES));
    }

    #[tokio::test(start_paused = true)]
    async fn stream_without_memory_has_one_chunk_in_flight_until_it_stalls() {
        let budget = MemoryBudget::new(8 << 20);
        let mut all = Reservation::default();
        assert!(budget.grow(&mut all, budget.capacity()));
        let mut chunks = chunks(&budget, Chunking::Joined);
        let first = chunks.next().await.unwrap().unwrap();
        assert_eq!(first.len(), UNRESERVED_BYTES_MAX);
        assert!(chunks.next().now_or_never().is_none());
        drop(first);
        let _unread = chunks.next().await.unwrap().unwrap();
        let error = chunks.next().await.unwrap().unwrap_err();
        assert_eq!((error.code.as_str(), error.applied), ("busy", Applied::Unknown));
        assert!(chunks.next().await.is_none());
    }
}
